//! Follows the guide's two ways to change a field that a rule reads. Hidden records must stay hidden at each stage.

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{ClientRules, Migrations, RecordOf, Result, Schema, Tuning};
use netabase_tests::record;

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
    #[netabase(retired = 2)]
    #[serde(skip)]
    level: u8,
    #[netabase(since = 2)]
    is_public: bool,
});

#[test]
fn a_retyped_field_keeps_records_hidden() {
    Simulation::seeds(1).run(async |_| {
        let rules = open_writes::<Retyped>().allow_reads(|(), note: &Retyped| !note.is_private);
        upgrade(Migrations::new(), rules, Retyped { id: LAST_KEY, is_private: false }).await
    });
}

#[test]
fn a_default_that_denies_keeps_records_hidden_until_a_step_fills_it() {
    Simulation::seeds(1).run(async |_| {
        let steps = Migrations::<Filled>::new()
            .for_each("publish", |tx, note: Filled| tx.put_record(Filled { is_public: note.level == PUBLIC, ..note }));
        let rules = open_writes::<Filled>().allow_reads(|(), note: &Filled| note.is_public);
        upgrade(steps, rules, Filled { id: LAST_KEY, level: PUBLIC, is_public: true }).await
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
