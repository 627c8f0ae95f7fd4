//! A large removal is one decision: while its caller and the leader die, and while other callers write its records.

use std::collections::HashSet;
use std::time::Duration;

use netabase::testing::{Cluster, Simulation, limit_batches, spawn};
use netabase::{Change, ClientRules, Error, Netabase, NetabaseSchema, Record as _, Result};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Project {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Project, cascade))]
    project: u64,
    #[netabase(unique)]
    code: u64,
}

/// Each node would encode the set in another order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Board {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Project, clear))]
    favourite: Option<u64>,
    #[netabase(references(Project, clear))]
    projects: HashSet<u64>,
}

#[derive(NetabaseSchema)]
enum App {
    Project(Project),
    Issue(Issue),
    Board(Board),
}

const BOARDS: u64 = 10;
const MESSAGE_DELAY: std::ops::Range<Duration> = Duration::from_millis(1)..Duration::from_millis(3);

/// Starts three nodes. Project 1 has the issues, and is on each board.
async fn start(issues: u64) -> Result<Cluster<App>> {
    let cluster = Cluster::<App>::start(3).await?;
    let db = cluster.node(0);
    db.put_records((1..=5).map(|id| Project { id })).await?;
    db.put_records((0..issues).map(|id| Issue { id, project: 1, code: id })).await?;
    db.put_records((0..BOARDS).map(|id| Board { id, favourite: Some(1), projects: (1..=5).collect() })).await?;
    cluster.converged().await?;
    cluster.delay_messages(MESSAGE_DELAY);
    Ok(cluster)
}

/// Returns whether project 1 is removed, and fails if that has happened in part.
async fn is_removed(db: &Netabase<App>, issues: u64) -> Result<bool> {
    // This waits while the project is locked.
    let is_removed = db.update_record::<Project>(1, |_| {}).await?.is_none();
    assert_eq!(db.count(Issue::all()).await?, if is_removed { 0 } else { issues });

    let favourite = (!is_removed).then_some(1);
    let board = |id| Board { id, favourite, projects: (2..=5).chain(favourite).collect() };
    assert_eq!(db.query(Board::all()).await?, Vec::from_iter((0..BOARDS).map(board)));
    Ok(is_removed)
}

/// Kills the caller and the leader after this many rounds of the removal. Returns whether it has happened.
async fn kill_after(rounds: u64, issues: u64) -> Result<bool> {
    let mut cluster = start(issues).await?;
    let leader = cluster.leader().await?;
    let caller = (leader + 1) % 3;
    let survivor = cluster.node((leader + 2) % 3);
    let mut changes = survivor.watch(Project::all()).await?;

    let first = survivor.status().await?.applied_round;
    let removal = spawn(cluster.node(caller).remove_record::<Project>(1));
    while survivor.status().await?.applied_round < first + rounds {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.crash(leader).await;
    cluster.crash(caller).await;
    let acknowledged = removal.await.expect("it does not panic").is_ok();
    cluster.restart_together(&[leader, caller]).await?;
    cluster.leader().await?;

    let has_happened = is_removed(&survivor, issues).await?;
    assert!(has_happened || !acknowledged);
    if !has_happened {
        assert!(survivor.remove_record::<Project>(1).await?.existed());
        assert!(is_removed(&survivor, issues).await?);
    }
    // The project is swept last.
    while !matches!(changes.next().await.expect("the node runs")?, Change::Remove { .. }) {}
    cluster.converged().await?;
    cluster.shutdown().await?;
    Ok(has_happened)
}

#[test]
fn a_kill_in_any_round_leaves_all_or_none() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        limit_batches(4);
        // 1 round is refused, 1 begins, 9 mark, 1 decides, and 3 finish.
        let mut outcomes = Vec::new();
        for rounds in 1..=14 {
            outcomes.push(kill_after(rounds, 20).await?);
        }
        assert!(!outcomes[0] && outcomes[13], "{outcomes:?}");
        Ok(())
    });
}

#[test]
#[ignore = "it takes minutes: `.ci/long` runs it"]
fn a_kill_during_a_cascade_of_100_000_records_leaves_all_or_none() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        // The marks take 197 rounds, and the sweep 391.
        assert!(!kill_after(150, 100_000).await?);
        assert!(kill_after(400, 100_000).await?);
        Ok(())
    });
}

#[test]
fn a_caller_gets_its_result_although_the_leader_dies() {
    Simulation::seeds(6).run(async |mut random| -> Result<()> {
        limit_batches(4);
        let mut cluster = start(60).await?;
        let leader = cluster.leader().await?;
        let db = if random.below(2) == 0 { cluster.client().await? } else { cluster.node((leader + 1) % 3) };
        let removal = spawn(db.remove_records(Project::range(..2)));
        sleep(Duration::from_millis(random.below(250))).await;
        cluster.crash(leader).await;

        assert_eq!(removal.await.expect("it does not panic")?, 1);
        assert!(is_removed(&db, 60).await?);
        cluster.shutdown().await
    });
}

#[test]
fn busy_writers_neither_starve_a_removal_nor_lose_a_record() {
    Simulation::seeds(6).run(async |mut random| -> Result<()> {
        limit_batches(4);
        let cluster = start(60).await?;
        let db = cluster.client().await?;
        let writer = cluster.node(random.below(3) as usize);

        let add_until_refused = async {
            for id in 100.. {
                match writer.put_record(Issue { id, project: 1, code: id }).await {
                    Err(Error::MissingReference { .. }) => break,
                    added => added.map(drop)?,
                }
            }
            Ok::<_, Error>(())
        };
        // Each put moves an issue before it is marked, waits for the decision, or replaces a doomed one.
        let moved: Vec<_> = (0..60).step_by(5).map(|id| Issue { id, project: 2, code: id }).collect();
        let rescue = async {
            for issue in &moved {
                writer.put_record(issue.clone()).await?;
            }
            Ok(())
        };
        tokio::try_join!(biased; db.remove_record::<Project>(1), add_until_refused, rescue)?;

        assert_eq!(db.linearizable().query(Issue::all()).await?, moved);
        cluster.converged().await?;
        cluster.shutdown().await
    });
}

/// Regression test: the leader began a sweep only with its next housekeeping, which runs every 100 ms.
#[test]
fn the_sweep_follows_the_decision_at_once() {
    Simulation::seeds(2).run(async |_| -> Result<()> {
        limit_batches(4);
        let cluster = Cluster::<App>::start(1).await?;
        let db = cluster.node(0);
        db.put_records((0..8).map(|id| Project { id })).await?;
        db.put_records((0..80).map(|id| Issue { id, project: id % 8, code: id })).await?;
        cluster.converged().await?;

        let began = tokio::time::Instant::now();
        for project in 0..8 {
            assert_eq!(db.remove_records(Issue::by_project(project)).await?, 10);
        }
        assert!(began.elapsed() < Duration::from_millis(400), "{:?}", began.elapsed());
        cluster.shutdown().await
    });
}

#[test]
fn records_that_are_not_swept_yet_count_as_missing() {
    Simulation::seeds(2).run(async |_| -> Result<()> {
        limit_batches(2);
        let cluster = start(200).await?;
        let db = cluster.node(0);
        let mut changes = db.watch(Issue::all()).await?;
        let removal = spawn(db.remove_record::<Project>(1));
        changes.next().await.expect("the node runs")?;

        assert_eq!(db.count(Issue::by_project(1)).await?, 0);
        assert!(!db.remove_record::<Issue>(197).await?.existed());
        let new = Issue { id: 199, project: 1, code: 198 };
        assert!(matches!(db.insert_record(new.clone()).await, Err(Error::MissingReference { .. })));
        db.insert_record(Project { id: 1 }).await?;
        let replace = db.transaction(async |tx| {
            tx.insert_record(new.clone())?;
            tx.count(Issue::all()).await
        });
        assert_eq!(replace.await?.1, 1);
        let mut removal = std::pin::pin!(removal);
        assert!(futures::poll!(&mut removal).is_pending(), "the writes came during the sweep");

        removal.await.expect("it does not panic")?;
        assert_eq!(db.query(Issue::by_code(..)).await?, [new]);
        assert_eq!(db.count(Project::all()).await?, 5);
        cluster.converged().await?;
        cluster.shutdown().await
    });
}

#[test]
fn a_small_removal_clears_references_in_one_round() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        for is_client in [false, true] {
            let cluster = start(3).await?;
            let db = if is_client { cluster.client().await? } else { cluster.node(1) };
            let mut changes = db.watch(Board::all()).await?;
            let receipt = db.request_id([1; 16]).remove_record::<Project>(1).await?;
            assert!(receipt.existed() && is_removed(&db, 3).await?);
            assert_eq!(Some(changes.next().await.expect("the node runs")?.cursor().round()), receipt.round());
            cluster.converged().await?;
            cluster.shutdown().await?;
        }
        Ok(())
    });
}

#[test]
fn a_watch_that_starts_during_the_sweep_shows_each_record_before_its_removal() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        limit_batches(2);
        let cluster = start(40).await?;
        let db = cluster.node(0);
        let mut early = db.watch(Issue::all()).await?;
        let removal = spawn(db.remove_record::<Project>(1));
        early.next().await.expect("the node runs")?;

        let mut late = db.watch(Issue::all()).with_current().await?;
        let mut shown = HashSet::new();
        loop {
            match late.next().await.expect("the node runs")? {
                Change::Put { record, .. } => assert!(shown.insert(record.id)),
                Change::Remove { key, .. } => assert!(shown.remove(&key.0), "{key:?} was never shown"),
            }
            if shown.is_empty() {
                break;
            }
        }
        removal.await.expect("it does not panic")?;
        cluster.shutdown().await
    });
}

#[test]
fn a_rule_may_read_more_for_a_cascade_than_one_transaction() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        let rules = ClientRules::new(|_| Some(()))
            .allow_reads(|_, _: &Issue| true)
            .allow_writes(|_, _, _: Option<&Project>| true)
            .allow_writes_with(|_, _, _: Option<&Issue>, agreed| Ok(agreed.query(Project::all())?.len() == 60));
        let cluster = Cluster::<App>::start(1).client_rules(rules).await?;
        let db = cluster.node(0);
        db.put_records((0..60).map(|id| Project { id })).await?;
        db.put_records((0..200).map(|id| Issue { id, project: 1, code: id })).await?;

        cluster.client_with_token("ada").await?.remove_record::<Project>(1).await?;
        assert_eq!(db.count(Issue::all()).await?, 0);
        cluster.shutdown().await
    });
}
