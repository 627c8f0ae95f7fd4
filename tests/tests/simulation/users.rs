//! No user passes a rule with many records, or uses up what the others need.

use std::time::Duration;

use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{ClientRules, Error, Netabase, NetabaseSchema, Record as _, Result, Role};
use netabase_tests::boards::{Boards, Grant, Note, rules};
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Team {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Admin {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Team, cascade))]
    team: u64,
}

#[derive(NetabaseSchema)]
enum Teams {
    Team(Team),
    Admin(Admin),
}

fn simulate(test: impl AsyncFn(Random) -> Result<()>) {
    Simulation::seeds(1).time_limit(Duration::from_secs(7_200)).run(test);
}

fn open_teams() -> ClientRules<Teams, ()> {
    ClientRules::new(|_| Some(())).allow_reads::<Admin>(|(), _| true).allow_writes::<Team>(|(), _, _| true)
}

async fn team_of(admins: u64, rules: ClientRules<Teams, ()>) -> Result<Cluster<Teams>> {
    let cluster = Cluster::start(1).client_rules(rules).await?;
    cluster.node(0).put_record(Team { id: 0 }).await?;
    cluster.node(0).put_records((0..admins).map(|id| Admin { id, team: 0 })).await?;
    Ok(cluster)
}

#[test]
fn the_last_admin_stays_after_each_kind_of_removal() {
    simulate(async |_| {
        for admins in [3, 300] {
            let rules = open_teams()
                .allow_writes_with::<Admin>(|(), _, _, all| Ok(all.query(Admin::all().limit(2))?.len() > 1));
            let cluster = team_of(admins, rules).await?;
            let db = cluster.client().await?;
            for removed in
                [db.remove_records(Admin::all()).await.map(drop), db.remove_record::<Team>(0).await.map(drop)]
            {
                assert!(matches!(removed, Err(Error::NotAuthorized { .. })), "{admins}: {removed:?}");
            }
            assert_eq!(db.remove_records(Admin::range(1..)).await?, admins - 1);
            assert_eq!(db.count(Admin::all()).await?, 1);
        }
        Ok(())
    });
}

#[test]
fn the_last_admin_stays_if_a_large_removal_meets_a_small_one() {
    simulate(async |_| {
        let rules =
            open_teams().allow_writes_with::<Admin>(|(), _, _, all| Ok(all.query(Admin::all().limit(2))?.len() > 1));
        let cluster = team_of(0, rules).await?;
        let db = cluster.client().await?;
        cluster.delay_messages(Duration::from_millis(1)..Duration::from_millis(40));
        for pause_ms in (0..120).step_by(8) {
            cluster.node(0).put_records((0..260).map(|id| Admin { id, team: 0 })).await?;
            let small = async {
                tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                db.remove_record::<Admin>(0).await
            };
            let outcomes = futures::future::join(db.remove_records(Admin::range(1..)), small).await;
            assert_ne!(outcomes.0.is_ok(), outcomes.1.is_ok(), "after {pause_ms} ms: {outcomes:?}");
        }
        Ok(())
    });
}

#[test]
fn a_removal_can_include_the_record_that_allows_it() {
    simulate(async |_| {
        for admins in [3, 300] {
            let rules =
                open_teams().allow_writes_with::<Admin>(|(), _, _, all| Ok(all.get_record::<Admin>(1)?.is_some()));
            let cluster = team_of(admins, rules).await?;
            assert_eq!(cluster.client().await?.remove_records(Admin::all()).await?, admins);
        }
        Ok(())
    });
}

#[test]
fn without_names_a_known_request_id_is_refused_for_another_token() {
    simulate(async |_| {
        let cluster = team_of(0, open_teams()).await?;
        let first = cluster.client_with_token("one").await?;
        let receipt = first.request_id([1; 16]).put_record(Team { id: 1 }).await?;
        first.set_token("renewed")?;
        for db in [first, cluster.client_with_token("one").await?] {
            assert_eq!(db.request_id([1; 16]).put_record(Team { id: 1 }).await?, receipt);
        }

        let other = cluster.client_with_token("two").await?.request_id([1; 16]).put_record(Team { id: 2 }).await;
        assert!(other.is_err_and(|error| error.to_string().contains("name_users")));
        Ok(())
    });
}

/// Only a node with an address creates invites.
#[tokio::test]
async fn a_shared_invite_replaces_only_an_expired_one() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = Netabase::<Teams>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = |seconds| node.shared_invite(Role::Client, Duration::from_secs(seconds));
    invite(1).await?;
    futures::future::try_join_all((1..256).map(|_| invite(3_600))).await?;

    wait_until(async || invite(3_600).await.is_ok()).await;
    assert!(invite(3_600).await.is_err_and(|error| error.to_string().contains("256 valid")));
    node.shutdown().await
}

/// Only over sockets does a client lack the level of its member at first.
#[tokio::test]
async fn the_invite_of_a_short_job_with_a_key_file_outlasts_many_others() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node =
        Netabase::<Teams>::start().data_dir(directory.path().join("node")).listen("/ip4/127.0.0.1/tcp/0").await?;
    let until_round =
        async |round| wait_until(async || node.state_hash().await.is_ok_and(|state| state.round >= round)).await;
    let before = node.put_record(Team { id: 0 }).await?.round().unwrap_or_default();
    let invite = node.invite(Role::Client).await?;
    let run_job = async || {
        Netabase::<Teams>::connect(invite.clone()).identity_file(directory.path().join("key")).await?.shutdown().await
    };

    // The rounds have the invite and the address of the node, and then the admission of the job and its report.
    until_round(before + 2).await;
    run_job().await?;
    until_round(before + 4).await;

    futures::future::try_join_all((0..1_030).map(|_| node.invite(Role::Client))).await?;
    run_job().await?;
    node.shutdown().await
}

#[test]
#[ignore = "takes minutes: `.ci/long` runs it"]
fn page_loads_replace_neither_a_backend_nor_an_offline_device() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        cluster.node(0).put_record(Grant::of("ada", "team", true)).await?;
        let backend = cluster.client_with_token("user ada").await?;
        let phone = Device::default();
        cluster.start_device(&phone, "user ada").await?.shutdown().await?;

        for _ in 0..10_000 {
            cluster.client_with_token("user eve").await?.shutdown().await?;
        }

        let device = cluster.start_device(&phone, "user ada").await?;
        device.subscribe("team").await?;
        for (id, db) in [(1, &backend), (2, &device)] {
            db.put_record(Note::of("team", id, "")).await?;
        }
        wait_until(async || backend.count(Note::all()).await.is_ok_and(|count| count == 2)).await;
        Ok(())
    });
}
