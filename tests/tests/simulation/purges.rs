//! A large removal with `matching` is one decision.

use std::collections::BTreeSet;
use std::time::Duration;

use netabase::testing::{Cluster, Simulation};
use netabase::{Error, NetabaseSchema, Record as _, matching};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Project {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    is_trashed: bool,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Project))]
    project: u64,
}

#[derive(NetabaseSchema)]
enum Projects {
    Project(Project),
    Task(Task),
}

#[test]
fn a_purge_leaves_the_tasks_that_a_restored_project_has_shown() {
    Simulation::seeds(1).time_limit(Duration::from_secs(600)).run(async |_| {
        let cluster = Cluster::<Projects>::start(1).await?;
        let (db, janitor) = (cluster.node(0), cluster.client().await?);
        cluster.delay_messages(Duration::from_millis(20)..Duration::from_millis(21));

        let mut outcomes = BTreeSet::new();
        for pause_ms in (0..450).step_by(15).chain([5_000]) {
            db.put_record(Project { id: 1, is_trashed: true }).await?;
            db.put_records((0..260).map(|id| Task { id, project: 1 })).await?;
            let restore = async {
                tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                db.put_record(Project { id: 1, is_trashed: false }).await?;
                db.linearizable().count(Task::all()).await
            };

            let purge = janitor.remove_records(Task::by_project(matching(Project::by_is_trashed(true))));
            let (removed, shown) = tokio::try_join!(purge, restore)?;
            assert_eq!(removed + shown, 260, "with a restore after {pause_ms} ms");
            outcomes.insert(removed);
        }
        assert_eq!(outcomes, [0, 260].into());
        Ok::<_, Error>(())
    });
}
