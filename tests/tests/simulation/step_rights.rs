//! Changes a field that a rule reads. Hidden records must stay hidden at each stage.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{ClientRules, Migrations, RecordOf, Result, Schema, ScopeAccess, Tuning};
use netabase_tests::boards::{self, Boards, Grant, Note};
use netabase_tests::{LateBug, record};
use serde_json::json;

const PUBLIC: u8 = 0;
const PRIVATE: u8 = 1;
const LAST_KEY: u64 = 9;

record!(Old(name = "note") { level: u8 });

record!(Retyped(name = "note") {
    #[netabase(renamed(2, from = "level"))]
    #[netabase(retyped(2, from = u8, with = |level| level != PUBLIC, back = |it| Some(u8::from(it))))]
    is_private: bool,
});

record!(Filled(name = "note") {
    level: u8,
    #[netabase(since = 2)]
    is_public: bool,
    #[netabase(since = 2)]
    is_private: bool,
});

#[test]
fn a_retyped_field_keeps_records_hidden() {
    Simulation::seeds(1).run(async |_| {
        let rules = open_writes::<Retyped>().allow_reads(|(), note: &Retyped| !note.is_private);
        upgrade(Migrations::new(), rules, Retyped { id: LAST_KEY, is_private: false }).await
    });
}

#[test]
fn a_type_can_stay_available_during_a_migration() {
    Simulation::seeds(1).run(async |_| {
        let steps = Migrations::<Filled>::new()
            .for_each("publish", |tx, note: Filled| tx.put_record(Filled { is_public: note.level == PUBLIC, ..note }));
        let rules = open_writes::<Filled>().allow_reads(|(), note: &Filled| note.is_public);
        upgrade(
            steps,
            rules.serve_during_migrations::<Filled>(),
            Filled { id: LAST_KEY, level: PUBLIC, is_public: true, is_private: false },
        )
        .await
    });
}

/// The rule once saw `is_private: false` in each record that the step had not reached, and in all of the history.
#[test]
fn no_rule_sees_a_default_that_a_step_replaces() {
    let steps = |bug: LateBug| {
        Migrations::<Filled>::new().for_each("hide", move |tx, note: Filled| {
            if note.id == 4 {
                bug.strike()?;
            }
            tx.put_record(Filled { is_private: note.level == PRIVATE, ..note })
        })
    };
    Simulation::seeds(1).run(async |_| {
        let rules = open_writes::<Old>().allow_reads(|(), note: &Old| note.level == PUBLIC);
        let mut cluster = Cluster::start(3).client_rules(rules).tuning(Tuning::default().upgrade_trial(true)).await?;
        let public = |id| Old { id, level: PUBLIC };
        cluster.node(0).put_records([public(1), Old { id: 2, level: PRIVATE }, Old { id: 4, level: PRIVATE }]).await?;
        cluster.converged().await?;
        let user = cluster.user_with::<Old>("ada").await?;
        let mut changes = user.watch(Old::all()).await?;
        let mut live = user.live(Old::all()).await?;
        assert_eq!(live.next().await.transpose()?, Some(vec![public(1)]));

        cluster.change_client_rules(open_writes::<Filled>().allow_reads(|(), note: &Filled| !note.is_private));
        let bug = LateBug::default();
        roll_out(&mut cluster, steps(bug.clone())).await?;
        assert_withheld(&user).await;
        assert_eq!(cluster.node_with::<Filled>(0).count(Filled::all()).await?, 3);

        cluster.node_with::<Filled>(0).check_upgrade().await?;
        bug.arm();
        let failed = cluster.node_with::<Filled>(0).finish_upgrade().await;
        assert!(matches!(failed, Err(Error::MigrationFailed { .. })), "{failed:?}");
        assert_withheld(&user).await;
        let either = async {
            tokio::select! { biased; _ = changes.next() => {}, _ = live.next() => {} }
        };
        assert!(tokio::time::timeout(Duration::from_secs(2), either).await.is_err());

        roll_out(&mut cluster, steps(LateBug::default())).await?;
        cluster.node_with::<Filled>(0).wait_for_migrations().await?;
        assert!(matches!(changes.next().await, Some(Err(Error::Lagged { .. }))));
        cluster.node_with::<Filled>(0).put_record(Filled { id: 3, ..Filled::default() }).await?;
        assert!(matches!(changes.next().await, Some(Ok(Change::Put { record: Old { id: 3, .. }, .. }))));
        assert_eq!(live.next().await.transpose()?, Some(vec![public(1), public(3)]));

        // The history stays closed after a release has deleted the step.
        roll_out(&mut cluster, Migrations::new()).await?;
        assert!(matches!(user.watch(Old::all()).from_round(1).await, Err(Error::Compacted { .. })));
        cluster.node_with::<Filled>(0).watch(Filled::all()).from_round(1).await?;
        cluster.shutdown().await
    });
}

fn hide() -> Migrations<Filled> {
    Migrations::<Filled>::new()
        .for_each("hide", |tx, note: Filled| tx.put_record(Filled { is_private: note.level == PRIVATE, ..note }))
}

/// The private note of an old app once got `is_private: false`, and everybody could read it.
#[test]
fn an_old_client_creates_no_record_whose_field_a_step_has_filled() {
    Simulation::seeds(1).run(async |_| {
        let rules = || open_writes::<Filled>().allow_reads(|(), note: &Filled| !note.is_private);
        let mut cluster = Cluster::<Old>::start(1).await?;
        cluster.node(0).put_record(Old { id: 1, level: PUBLIC }).await?;
        cluster.change_migrations(hide())?;
        cluster.change_client_rules(rules());
        // The second start has only what the first one has stored.
        for _ in 0..2 {
            cluster.stop(0).await?;
            cluster.restart(0).await?;
            cluster.node_with::<Filled>(0).wait_for_migrations().await?;
        }

        let user = cluster.user_with::<Old>("ada").await?;
        let secret = || Old { id: 2, level: PRIVATE };
        let refusals = [
            user.put_record(secret()).await.err(),
            user.insert_record(secret()).await.err(),
            user.transaction(|tx| async move { tx.put_record(secret()) }).await.err(),
            user.json()?.put_record("note", &json!({"id": 2, "level": PRIVATE})).await.err(),
        ];
        for refusal in refusals {
            let is_explained = |reason: &str| reason.contains("serve_during_migrations");
            assert!(matches!(&refusal, Some(Error::Codec { reason, .. }) if is_explained(reason)), "{refusal:?}");
        }
        assert_eq!(cluster.node_with::<Filled>(0).count(Filled::all()).await?, 1);
        user.put_record(Old { id: 1, level: PUBLIC }).await?;

        let updated = cluster.user_with::<Filled>("ada").await?;
        updated.put_record(Filled { id: 2, level: PRIVATE, is_public: false, is_private: true }).await?;
        assert_eq!(user.linearizable().count(Old::all()).await?, 1);
        cluster.shutdown().await
    });
}

/// Such a type was served until the first write of the step.
#[test]
fn a_type_is_withheld_if_the_step_of_another_one_may_fill_it() {
    record!(Secret(name = "secret") {});

    #[derive(NetabaseSchema)]
    enum App {
        Filled(Filled),
        Secret(Secret),
    }

    Simulation::seeds(1).run(async |_| {
        let rules = ClientRules::<App, ()>::new(|_| Some(())).allow_reads(|(), note: &Filled| !note.is_private);
        let tuning = Tuning::default().upgrade_trial(true);
        let mut cluster = Cluster::<App>::start(1).client_rules(rules).tuning(tuning).await?;
        cluster.node(0).put_records([1, 2].map(|id| Filled { id, ..Filled::default() })).await?;
        cluster.node(0).put_record(Secret { id: 2 }).await?;
        cluster.change_migrations(Migrations::<App>::new().for_each("hide", |tx, secret: Secret| {
            tx.put_record(Filled { id: secret.id, level: PRIVATE, is_public: false, is_private: true })
        }))?;
        cluster.stop(0).await?;
        cluster.restart(0).await?;

        let user = cluster.client_with_token("ada").await?;
        let early = user.get_record::<Filled>(2).await;
        assert!(matches!(early, Err(Error::MigrationPending { .. })), "{early:?}");

        cluster.node(0).finish_upgrade().await?;
        cluster.node(0).wait_for_migrations().await?;
        assert_eq!(user.linearizable().count(Filled::all()).await?, 1);
        cluster.shutdown().await
    });
}

async fn roll_out(cluster: &mut Cluster<Old>, steps: Migrations<Filled>) -> Result<()> {
    cluster.change_migrations(steps)?;
    for host in 0..3 {
        cluster.stop(host).await?;
        cluster.restart(host).await?;
    }
    Ok(())
}

async fn assert_withheld(user: &Netabase<Old>) {
    let errors = [
        user.get_record::<Old>(4).await.err(),
        user.query(Old::all()).await.err(),
        user.count(Old::all()).await.err(),
        user.watch(Old::all()).with_current().await.err(),
        user.live(Old::all()).await.err(),
        user.transaction(|tx| async move { tx.get_record::<Old>(4).await }).await.err(),
        user.transaction(|tx| async move { tx.query(Old::all()).await }).await.err(),
    ];
    assert!(errors.iter().all(|error| matches!(error, Some(Error::MigrationPending { .. }))), "{errors:?}");

    let written = user.put_record(Old { id: 4, level: PUBLIC }).await;
    assert!(matches!(written, Err(Error::UpgradePending { .. })), "{written:?}");
}

#[test]
fn a_device_keeps_its_write_until_a_step_has_given_the_right() {
    let by_write_rule = || {
        boards::rules().allow_scopes(|_, _: &String, _| Ok(ScopeAccess::Write)).allow_writes_with::<Note>(
            |_, _, _, records| Ok(records.query(Grant::all())?.iter().any(|grant| grant.may_write)),
        )
    };
    Simulation::seeds(1).run(async |_| {
        for rules in [boards::rules(), by_write_rule()] {
            let mut cluster =
                Cluster::start(1).client_rules(rules).tuning(Tuning::default().upgrade_trial(true)).await?;
            cluster.node(0).put_record(Grant::of("ada", "team", false)).await?;
            let steps = Migrations::<Boards>::new()
                .for_each("promote", |tx, grant: Grant| tx.put_record(Grant { may_write: true, ..grant }));
            cluster.change_migrations(steps)?;
            cluster.stop(0).await?;
            cluster.restart(0).await?;

            let device = cluster.start_device(&Device::default(), "user ada").await?;
            device.subscribe("team".to_owned()).await?;
            let mut arrivals = cluster.node(0).watch(Note::all()).await?;
            device.put_record(Note::of("team", 1, "kept")).await?;
            assert!(tokio::time::timeout(Duration::from_secs(5), arrivals.next()).await.is_err());

            cluster.node(0).finish_upgrade().await?;
            assert!(matches!(tokio::time::timeout(Duration::from_secs(60), arrivals.next()).await, Ok(Some(Ok(_)))));
            device.shutdown().await?;
            cluster.shutdown().await?;
        }
        Ok::<_, Error>(())
    });
}

fn open_writes<S: Schema + RecordOf<S>>() -> ClientRules<S, ()> {
    ClientRules::new(|_: &str| Some(())).allow_writes::<S>(|(), _, _| true)
}

/// The notes with even keys are private. `last` is public, and marks the end of the history.
async fn upgrade<S: Schema + RecordOf<S>>(steps: Migrations<S>, rules: ClientRules<S, ()>, last: S) -> Result<()> {
    let mut cluster = Cluster::<Old>::start(1).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_records([Old { id: 1, level: PUBLIC }, Old { id: 2, level: PRIVATE }]).await?;
    cluster.change_migrations(steps)?;
    cluster.change_client_rules(rules);
    cluster.stop(0).await?;
    cluster.restart(0).await?;

    let user = cluster.user_with::<Old>("ada").await?;
    assert_eq!(user.get_record::<Old>(2).await?, None);

    let node = cluster.node_with::<S>(0);
    node.finish_upgrade().await?;
    user.put_record(Old { id: 4, level: PRIVATE }).await?;
    assert_eq!(user.query(Old::all()).await?, [Old { id: 1, level: PUBLIC }]);

    node.put_record(last).await?;
    let mut history = user.watch(Old::all()).from_round(1).await?;
    loop {
        match history.next().await.expect("the node is running")? {
            Change::Put { record: Old { id: LAST_KEY, .. }, .. } => break,
            Change::Put { record: Old { id: 1, .. }, .. } => {}
            other => panic!("the user has received {other:?}"),
        }
    }
    cluster.shutdown().await
}
