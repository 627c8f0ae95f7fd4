//! An upgrade checks all records before it switches, and exactly one set of constraints holds at any moment.

use std::collections::BTreeSet;
use std::time::Duration;

use netabase::testing::{Cluster, Simulation, limit_batches};
use netabase::{Error, Netabase, NetabaseSchema, Record as _, Result, Schema, Tuning};
use netabase_tests::{Random, record};
use tokio::time::sleep;

record!(Team(name = "team") {});
record!(Fax(name = "fax") {});
record!(Badge(name = "badge") {});
record!(OldUser(name = "user") {
    #[netabase(unique)] login: u64,
    phone: u64,
    #[netabase(index)] team: u64,
    guest_of: Option<u64>,
    #[netabase(references(Team, cascade))] sponsor: u64,
});

record!(User(name = "user") {
    #[netabase(unique, renamed(2, from = "login"))] handle: u64,
    #[netabase(unique(since = 2))] phone: u64,
    #[netabase(index, references(Team, cascade, since = 2))] team: u64,
    #[netabase(references(Team, clear, since = 2))] guest_of: Option<u64>,
    #[netabase(references(Team, cascade, retired = 2))] sponsor: u64,
});

#[derive(NetabaseSchema)]
enum Old {
    Team(Team),
    User(OldUser),
    Fax(Fax),
}

#[derive(NetabaseSchema)]
enum New {
    Team(Team),
    User(User),
    Badge(Badge),
    #[netabase(retired)]
    Fax(Fax),
}

const USERS: u64 = 30;

fn user(id: u64) -> User {
    User { id, handle: id, phone: id, team: id % 2, guest_of: Some(2), sponsor: 3 }
}

async fn roll_out<S: Schema>(cluster: &mut Cluster<Old>) -> Result<Netabase<S>> {
    cluster.change_schema::<S>()?;
    for host in 0..cluster.len() {
        cluster.stop(host).await?;
        cluster.restart(host).await?;
    }
    cluster.leader().await?;
    Ok(cluster.node_with::<S>(0))
}

/// Starts a cluster with valid records, and the trial of the new program.
async fn trial(nodes: usize, random: &mut Random) -> Result<(Cluster<Old>, Netabase<New>)> {
    limit_batches([2, 7, 1_000][random.below(3) as usize]);
    let mut cluster = Cluster::<Old>::start(nodes).tuning(Tuning::default().upgrade_trial(true)).await?;
    let old = cluster.node(0);
    old.put_record(Fax { id: 1 }).await?;
    old.put_records((0..4).map(|id| Team { id })).await?;
    old.put_records((0..USERS).map(|id| OldUser {
        id,
        login: id,
        phone: id,
        team: id % 2,
        guest_of: Some(2),
        sponsor: 3,
    }))
    .await?;

    let db = roll_out::<New>(&mut cluster).await?;
    db.check_upgrade().await?;
    Ok((cluster, db))
}

async fn status_of_users<S: Schema>(db: &Netabase<S>) -> Result<netabase::RecordStatus> {
    Ok(db.status().await?.records.into_iter().find(|it| it.name == "user").expect("both schemas have users"))
}

#[test]
fn a_trial_names_violations_and_lets_the_old_program_return() {
    Simulation::seeds(3).run(async |mut random| -> Result<()> {
        for nodes in [1, 3] {
            let (mut cluster, db) = trial(nodes, &mut random).await?;
            sleep(Duration::from_secs(40)).await;
            assert!(matches!(db.put_record(Badge { id: 1 }).await, Err(Error::UpgradePending { .. })));

            db.put_record(User { phone: 7, ..user(8) }).await?;
            let duplicate = db.finish_upgrade().await.expect_err("two users have one phone").to_string();
            assert!(duplicate.contains("keys 7 and 8 have the same value in the unique index `phone`"), "{duplicate}");
            assert_eq!(status_of_users(&db).await?.stuck.map(|(records, _)| records), Some(1));
            db.put_record(user(8)).await?;
            db.check_upgrade().await?;

            db.remove_record::<Team>(1).await?;
            let orphans = db.check_upgrade().await;
            assert!(matches!(orphans, Err(Error::ConversionStuck { records: 15, .. })), "{orphans:?}");
            assert!(matches!(db.wait_for_index(User::by_team(1)).await, Err(Error::ConversionStuck { .. })));

            let old = roll_out::<Old>(&mut cluster).await?;
            old.put_record(Team { id: 1 }).await?;
            assert_eq!(old.count(OldUser::by_login(..)).await?, USERS);
            assert_eq!(old.count(Fax::all()).await?, 1);

            let db = roll_out::<New>(&mut cluster).await?;
            db.finish_upgrade().await?;
            db.put_record(Badge { id: 1 }).await?;
            db.wait_for_index(User::by_phone(0)).await?;
            cluster.converged().await?;
            cluster.shutdown().await?;
        }
        Ok(())
    });
}

#[test]
fn the_new_constraints_hold_for_records_that_are_not_converted() {
    Simulation::seeds(4).run(async |mut random| -> Result<()> {
        let (cluster, db) = trial(3, &mut random).await?;
        db.finish_upgrade().await?;

        for duplicate in [User { handle: 29, ..user(99) }, User { phone: 29, ..user(3) }] {
            assert!(matches!(db.put_record(duplicate).await, Err(Error::UniqueViolation { .. })));
        }
        for team in [3, 1, 2] {
            db.remove_record::<Team>(team).await?;
        }
        db.put_record(User { guest_of: None, phone: 29, ..user(0) }).await?;
        assert_eq!(status_of_users(&db).await?.oldest, Some(1), "the conversion has not begun");

        db.wait_for_index(User::by_phone(0)).await?;
        let expected = (2..USERS).step_by(2).map(|id| User { guest_of: None, ..user(id) });
        assert_eq!(db.query(User::by_phone(..29)).await?, Vec::from_iter(expected));
        cluster.converged().await?;
        cluster.shutdown().await
    });
}

#[test]
fn steady_writes_and_a_crash_let_no_duplicate_through_the_switch() {
    Simulation::seeds(6).run(async |mut random| -> Result<()> {
        let (mut cluster, _) = trial(3, &mut random).await?;
        cluster.delay_messages(Duration::from_millis(2)..Duration::from_millis(6));
        let leader = cluster.leader().await?;
        let db = cluster.node_with::<New>((leader + 1) % 3);

        let crash_after = Duration::from_millis(random.below(100));
        let crash = async {
            sleep(crash_after).await;
            cluster.crash(leader).await;
            cluster.restart(leader).await
        };
        // Each duplicate lasts for one round. The writer ends when one is refused.
        let write = async {
            loop {
                let id = 1 + random.below(USERS - 1);
                if random.below(4) == 0 {
                    match db.put_record(User { phone: 0, ..user(id) }).await {
                        Err(Error::UniqueViolation { .. }) => return Ok(()),
                        stored => stored.map(drop)?,
                    }
                    assert_eq!(status_of_users(&db).await?.active, Some(1), "a duplicate is stored");
                }
                db.put_record(user(id)).await?;
            }
        };
        let finish = async {
            loop {
                match db.finish_upgrade().await {
                    Err(Error::ConversionStuck { .. }) => {}
                    finished => return finished,
                }
            }
        };
        tokio::try_join!(biased; crash, write, finish)?;

        db.wait_for_index(User::by_phone(0)).await?;
        let phones: BTreeSet<_> = db.query(User::by_phone(..)).await?.iter().map(|user| user.phone).collect();
        assert_eq!(phones, (0..USERS).collect());
        cluster.converged().await?;
        cluster.shutdown().await
    });
}
