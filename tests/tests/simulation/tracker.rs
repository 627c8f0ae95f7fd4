//! Tasks create and remove projects and issues during random faults, on nodes and clients, and compute the keys of one index in
//! different ways. No reader may see a reference to a missing record, no number may be given out twice, and at the end all indexes
//! must match the records.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use netabase::testing::{Cluster, Simulation, spawn};
use netabase::{Error, Netabase, Record as _, Result, Tuning};
use netabase_tests::Random;
use netabase_tests::tracker::{Issue, LABELS, Project, RANK, Rank, Tracker};

const NODES: usize = 3;

#[derive(Default)]
struct Shared {
    /// The current handle of each node, and a client.
    handles: RwLock<Vec<Netabase<Tracker>>>,
    stop: AtomicBool,
    numbers: Mutex<BTreeSet<u64>>,
    removed: Mutex<BTreeSet<u64>>,
}

/// Creates a project whose issues exceed one step of a cascade, and often removes it again.
async fn live_and_die(shared: &Shared, db: &Netabase<Tracker>, random: &mut Random) -> Result<()> {
    let project = db.create_record(Project { id: 0 }).await?.1.id;
    assert!(shared.numbers.lock().expect("no panic").insert(project), "{project} was given out twice");
    RANK.set(Rank { priority_min: 0, is_by_project: true, count: random.below(3) });
    let first = project * 1_000;
    let count = if random.below(2) == 0 { 300 } else { 10 };
    let issues: Vec<_> = (first..first + count)
        .map(|id| Issue { parent: (random.below(3) == 0).then_some(first), ..Issue::random(random, id, project) })
        .collect();
    db.transaction(async |tx| issues.iter().try_for_each(|issue| tx.put_record(issue.clone()))).await?;
    if count == 10 {
        let urgent = Issue::by_project(project).and(Issue::by_priority(3));
        db.remove_records(urgent.clone()).await?;
        assert_eq!(db.count(urgent).await?, 0);
        return Ok(());
    }
    db.remove_record::<Project>(project).await?;
    shared.removed.lock().expect("no panic").insert(project);
    Ok(())
}

async fn check_references(db: &Netabase<Tracker>) -> Result<()> {
    let read = db.transaction(async |tx| Ok((tx.query(Project::all()).await?, tx.query(Issue::all()).await?)));
    let (_, (projects, issues)) = read.await?;
    let ids: BTreeSet<u64> = issues.iter().map(|issue| issue.id).collect();
    for issue in &issues {
        assert!(projects.contains(&Project { id: issue.project }), "{issue:?} has no project");
        assert!(issue.parent.is_none_or(|parent| ids.contains(&parent)), "{issue:?} has no parent");
    }
    Ok(())
}

async fn work(shared: Arc<Shared>, is_reader: bool, mut random: Random) {
    while !shared.stop.load(Ordering::Relaxed) {
        let db = shared.handles.read().expect("no panic")[random.below(NODES as u64 + 1) as usize].clone();
        let result =
            if is_reader { check_references(&db).await } else { live_and_die(&shared, &db, &mut random).await };
        let cause = match &result {
            Err(Error::Batch { source, .. }) => Some(&**source),
            other => other.as_ref().err(),
        };
        if let Some(error @ (Error::Codec { .. } | Error::CascadeTooLarge { .. } | Error::StillReferenced { .. })) =
            cause
        {
            panic!("{error}");
        }
        tokio::time::sleep(Duration::from_millis(random.below(if is_reader { 400 } else { 2_000 }))).await;
    }
}

#[test]
fn references_and_indexes_hold_during_faults() {
    Simulation::seeds(2).run(async |mut random| -> Result<()> {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(5));
        let mut cluster = Cluster::<Tracker>::start(NODES).tuning(tuning).await?;
        let (shared, client) = (Arc::new(Shared::default()), cluster.client().await?);
        let renew = |cluster: &Cluster<Tracker>| {
            let nodes =
                (0..NODES).map(|node| if cluster.is_running(node) { cluster.node(node) } else { client.clone() });
            *shared.handles.write().unwrap() = nodes.chain([client.clone()]).collect();
        };
        renew(&cluster);
        let tasks: Vec<_> = (0..3)
            .map(|task| spawn(work(Arc::clone(&shared), task == 0, Random::new(random.below(u64::MAX)))))
            .collect();
        for _ in 0..6 {
            cluster.inject_random_fault(&mut random).await;
            renew(&cluster);
            tokio::time::sleep(Duration::from_millis(random.below(1_000))).await;
            cluster.repair().await?;
            renew(&cluster);
        }
        shared.stop.store(true, Ordering::Relaxed);
        for task in tasks {
            task.await.expect("no task panics");
        }
        cluster.converged().await?;

        let db = cluster.node(random.below(NODES as u64) as usize);
        live_and_die(&shared, &db, &mut random).await?;
        check_references(&db).await?;
        let (issues, removed) = (db.query(Issue::all()).await?, shared.removed.lock().unwrap().clone());
        assert!(issues.iter().all(|issue| !removed.contains(&issue.project)));
        let having = |has: &dyn Fn(&Issue) -> bool| issues.iter().filter(|issue| has(issue)).count() as u64;
        for label in LABELS {
            assert_eq!(
                db.count(Issue::by_labels(label)).await?,
                having(&|issue| issue.labels.iter().any(|it| it == label))
            );
        }
        assert_eq!(db.count(Issue::by_title("crash")).await?, having(&|issue| issue.title.contains("rash")));
        db.remove_records(Project::all()).await?;
        // Reading a row without a record is an error.
        assert_eq!(db.query(Issue::by_rank(..)).await?, []);
        cluster.converged().await?;
        cluster.shutdown().await
    });
}
