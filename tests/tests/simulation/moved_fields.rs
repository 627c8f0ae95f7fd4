//! A value for a moved field reaches the step, or its write is refused.

use std::time::Duration;

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Migrations, Result, Tuning};
use netabase_tests::{record, test_in_simulation};
use serde_json::json;

test_in_simulation!(a_late_value_is_refused, a_write_across_the_switch_is_moved_or_refused);

record!(Old(name = "task") { time: u64, minutes: u64 });
record!(Unmarked(name = "task") { #[netabase(retired = 2)] #[serde(skip)] time: u64, minutes: u64 });
record!(Task(name = "task") {
    #[netabase(renamed(2, from = "time"), retired = 3, moved_by = "move")]
    #[serde(skip)]
    hours: u64,
    minutes: u64,
});

/// The step leaves the tasks from this key on in their old version, so reads fill their hours until the conversion.
const FIRST_SKIPPED: u64 = 10;

fn steps() -> Migrations<Task> {
    Migrations::<Task>::new().for_each("move", |tx, task: Task| {
        if task.id < FIRST_SKIPPED { tx.put_record(Task { minutes: task.hours * 60, ..task }) } else { Ok(()) }
    })
}

async fn in_trial() -> Result<Cluster<Old>> {
    let mut cluster = Cluster::<Old>::start(1).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_records((0..20).map(|id| Old { id, time: 1, minutes: 0 })).await?;
    cluster.change_migrations(steps())?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    Ok(cluster)
}

#[track_caller]
fn assert_refused<T>(result: Result<T>) {
    let error = result.err().expect("the write is refused");
    assert!(error.to_string().contains("the step `move` has moved"), "{error}");
}

#[test]
fn a_store_refuses_an_unmarked_field_and_a_late_value() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    let path = directory.path().join("store");
    Store::<Old>::open(&path, StoreKind::Redb)?.put_record(Old { id: 1, time: 1, minutes: 0 })?;

    let unmarked = Migrations::<Unmarked>::new().for_each("move", |_, _: Unmarked| Ok(()));
    let error = Store::open_with_migrations(&path, StoreKind::Redb, unmarked).map(drop).expect_err("it has no mark");
    assert!(error.to_string().contains("a step may read the retired field `time` of `task`"), "{error}");

    let store = Store::open_with_migrations(&path, StoreKind::Redb, steps())?;
    assert_refused(store.put_record(Task { id: 1, hours: 2, minutes: 0 }));
    assert_refused(store.update_record::<Task>(1, |task| task.hours = 2));
    store.update_record::<Task>(1, |task| task.minutes += 1)?;
    assert_eq!(store.query(Task::all())?, [Task { id: 1, hours: 0, minutes: 61 }]);
    Ok(())
}

async fn a_late_value_is_refused() -> Result<()> {
    let cluster = in_trial().await?;
    let node = cluster.node_with::<Task>(0);
    node.put_record(Task { id: 1, hours: 2, minutes: 0 }).await?;
    node.finish_upgrade().await?;
    assert_refused(cluster.tool().await?.update_record("task", &json!(1), &json!({"hours": 3})).await);

    for db in [node, cluster.client_with::<Task>().await?] {
        assert_refused(db.put_record(Task { id: 1, hours: 3, minutes: 0 }).await);
        assert_refused(db.update_record::<Task>(1, |task| task.hours = 3).await);
        db.put_record(Task { id: 2, hours: 0, minutes: 5 }).await?;

        let script = db.json()?;
        for field in ["time", "hours"] {
            assert_refused(script.put_record("task", &json!({"id": 1, field: 3, "minutes": 0})).await);
            assert_refused(script.update_record("task", &json!(1), &json!({field: 0})).await);
        }
        script.update_record("task", &json!(FIRST_SKIPPED), &json!({"minutes": 5})).await?;
        assert_eq!(db.get_record(1).await?, Some(Task { id: 1, hours: 0, minutes: 120 }));
    }
    cluster.shutdown().await
}

async fn a_write_across_the_switch_is_moved_or_refused() -> Result<()> {
    let cluster = in_trial().await?;
    let handles = [cluster.node_with::<Task>(0), cluster.client_with::<Task>().await?];
    let writers = (0..6).map(|id| write_until_refused(&handles[id as usize % 2], id));
    let (last_hours, _) = futures::try_join!(try_join_all(writers), handles[0].finish_upgrade())?;

    let tasks = handles[0].query(Task::all()).await?;
    for (id, hours) in last_hours.into_iter().enumerate() {
        assert_eq!(tasks[id].minutes, hours * 60);
        assert_eq!(tasks[id + FIRST_SKIPPED as usize].minutes, hours);
    }
    cluster.shutdown().await
}

/// Returns the last acknowledged hours. Each attempt also updates a field that stays, which must always work.
async fn write_until_refused(db: &Netabase<Task>, id: u64) -> Result<u64> {
    for hours in 2..1_000 {
        let task = Task { id, hours, minutes: 0 };
        let set_hours = async {
            match id % 3 {
                0 => db.put_record(task).await.map(drop),
                1 => db.put_records([task]).await.map(drop),
                _ => db.update_record::<Task>(id, move |task| task.hours = hours).await.map(drop),
            }
        };
        let count = db.update_record::<Task>(id + FIRST_SKIPPED, |task| task.minutes += 1);

        let (written, counted) = futures::join!(set_hours, count);
        counted?;
        if written.is_err() {
            assert_refused(written);
            return Ok(hours - 1);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("no write was refused");
}
