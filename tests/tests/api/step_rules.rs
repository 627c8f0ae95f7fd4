//! Migration steps in rare cases: steps that change their own source, skipped releases with new constraints, and programs that
//! change while a migration is running.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, Simulation};
use netabase::{Migrations, Result, Tuning};
use netabase_tests::LateBug;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key, generated)]
    id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "task")]
struct OldTask {
    #[netabase(key)]
    id: u64,
    #[netabase(references(User, clear))]
    helper: Option<u64>,
    #[serde(with = "as_text")]
    hours: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(references(User, clear))]
    helper: Option<u64>,
    #[netabase(retired = 2, discarded)]
    #[serde(skip, with = "as_text")]
    hours: u64,
    #[netabase(since = 2, references(User))]
    owner: u64,
    #[netabase(since = 2, unique(since = 3))]
    minutes: u64,
}

mod as_text {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&number.to_string())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        Ok(String::deserialize(deserializer)?.parse().unwrap_or_default())
    }
}

#[derive(NetabaseSchema)]
enum Old {
    User(User),
    Task(OldTask),
}

#[derive(NetabaseSchema)]
enum New {
    User(User),
    Task(Task),
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "task")]
struct MovedTask {
    #[netabase(key)]
    id: u64,
    #[netabase(references(User, clear))]
    helper: Option<u64>,
    #[netabase(retired = 2, moved_by = "move")]
    #[serde(skip, with = "as_text")]
    hours: u64,
    #[netabase(since = 2)]
    minutes: u64,
}

#[derive(NetabaseSchema)]
enum MovedField {
    User(User),
    Task(MovedTask),
}

#[derive(NetabaseSchema)]
enum MovedType {
    User(User),
    #[netabase(retired, moved_by = "move")]
    Task(OldTask),
}

fn old_tasks() -> impl Iterator<Item = OldTask> {
    (1..=4).map(|id| OldTask { id, helper: Some(2), hours: id })
}

fn old_store() -> Result<TempDir> {
    let directory = tempfile::tempdir().or_abort()?;
    let store = open(&directory, Migrations::<Old>::new())?;
    store.put_records([User { id: 1 }, User { id: 2 }])?;
    store.put_records(old_tasks())?;
    Ok(directory)
}

fn open<S: netabase::Schema>(directory: &TempDir, steps: Migrations<S>) -> Result<Store<S>> {
    Store::open_with_migrations(directory.path().join("store"), StoreKind::Redb, steps)
}

fn with_minutes(steps: Migrations<New>) -> Migrations<New> {
    steps.for_each("minutes", |tx, task: Task| tx.put_record(Task { owner: 1, minutes: task.hours * 60, ..task }))
}

fn minutes(store: &Store<New>) -> Result<Vec<u64>> {
    store.verify()?;
    Ok(store.query(Task::by_owner(1))?.iter().map(|task| task.minutes).collect())
}

#[track_caller]
fn assert_stops<T>(result: Result<T>, expected: &str) {
    let error = result.err().expect("the steps stop");
    assert!(matches!(error, Error::MigrationFailed { .. }) && error.to_string().contains(expected), "{error}");
}

#[test]
fn a_step_puts_no_new_record_under_the_placeholder() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<Old>::new().for_each("add users", |tx, _: OldTask| tx.put_record(User { id: 0 }));
    assert_stops(open(&directory, steps), "`create_record`");
    Ok(())
}

#[test]
fn a_step_skips_the_records_that_it_adds_or_removes() -> Result<()> {
    let directory = old_store()?;
    let steps = |failing_id| {
        Migrations::<Old>::new().for_each("copy", move |tx, task: OldTask| {
            tx.remove_record::<OldTask>(2)?;
            tx.update_record::<OldTask>(3, |third| third.hours += 100)?;
            tx.insert_record(OldTask { id: task.id + 10, ..task })?;
            if task.id == failing_id { Err(Error::abort("not yet")) } else { Ok(()) }
        })
    };
    assert_stops(open(&directory, steps(4)), "`copy` has stopped at the key 4: not yet");

    let tasks = open(&directory, steps(0))?.query(OldTask::all())?;
    let hours = Vec::from_iter(tasks.iter().map(|task| (task.id, task.hours)));
    assert_eq!(hours, [(1, 1), (3, 303), (4, 4), (11, 1), (13, 103), (14, 4)]);
    Ok(())
}

#[test]
fn a_later_release_takes_over_a_failed_step() -> Result<()> {
    let directory = old_store()?;
    let bug = LateBug::default();
    bug.arm();
    let failing = Migrations::<Old>::new().for_each("double", move |tx, task: OldTask| {
        assert!(task.id != 3 || bug.strike().is_ok(), "a bug");
        tx.put_record(OldTask { hours: task.hours * 2, ..task })
    });
    assert_stops(open(&directory, failing), "at the key 3: it panicked: a bug");
    assert_stops(open(&directory, Migrations::<New>::new()), "this program lacks it");

    // These puts have no owner yet, and the same minutes.
    let double = Migrations::<New>::new()
        .for_each("double", |tx, task: Task| tx.put_record(Task { hours: task.hours * 2, ..task }));
    assert_eq!(minutes(&open(&directory, with_minutes(double))?)?, [120, 240, 360, 480]);
    Ok(())
}

#[test]
fn a_violation_that_no_step_corrects_stops_the_erasure() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<New>::new()
        .for_each("rewrite", |tx, task: Task| tx.put_record(task))
        .for_each("forgetful", |_, _: Task| Ok(()));
    assert_stops(open(&directory, steps.clone()), "Do that in a new step");

    assert_eq!(minutes(&open(&directory, with_minutes(steps))?)?, [60, 120, 180, 240]);
    Ok(())
}

#[test]
fn a_skipped_record_without_its_reference_stops_the_erasure() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<New>::new().for_each("all but one", |tx, task: Task| {
        if task.id == 3 { Ok(()) } else { tx.put_record(Task { owner: 1, minutes: task.id, ..task }) }
    });
    assert_stops(open(&directory, steps.clone()), "at the key 3: it is the last step");
    assert_stops(open(&directory, steps.clone()), "Do that in a new step");

    assert_eq!(minutes(&open(&directory, with_minutes(steps))?)?, [60, 120, 180, 240]);
    Ok(())
}

#[test]
fn skipped_duplicates_stop_the_erasure() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<New>::new().for_each("remove one duplicate", |tx, _: Task| {
        if tx.get_record::<User>(0)?.is_none() {
            tx.insert_record(User { id: 0 })?;
        }
        tx.remove_record::<Task>(1)
    });
    assert_stops(open(&directory, steps.clone()), "the keys 2 and 3 have the same value");

    assert_eq!(minutes(&open(&directory, with_minutes(steps))?)?, [120, 180, 240]);
    Ok(())
}

#[test]
fn a_step_in_a_store_queries_a_new_index() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<New>::new().for_each("count", |tx, task: Task| {
        let waiting = tx.count(Task::by_owner(0))?;
        let done = tx.count(Task::by_owner(1))?;
        tx.put_record(Task { owner: 1, minutes: waiting * 10 + done, ..task })
    });

    assert_eq!(minutes(&open(&directory, steps)?)?, [40, 31, 22, 13]);
    Ok(())
}

#[test]
fn a_cleared_reference_keeps_the_retired_values() -> Result<()> {
    let directory = old_store()?;
    let steps = Migrations::<New>::new().for_each("replace the helper", |tx, user: User| {
        if user.id == 2 {
            tx.remove_record::<User>(2)?;
            assert_eq!(tx.create_record(user)?.id, 3);
        }
        Ok(())
    });

    let store = open(&directory, with_minutes(steps))?;
    assert_eq!(minutes(&store)?, [60, 120, 180, 240]);
    assert_eq!(store.count(Task::by_helper(2))?, 0);
    Ok(())
}

#[test]
fn a_refused_program_changes_nothing() -> Result<()> {
    let directory = old_store()?;
    let unrelated = Migrations::<New>::new().for_each("users", |_, _: User| Ok(()));
    assert_stops(open(&directory, unrelated), "none has corrected this `Task`");

    let twice = with_minutes(with_minutes(Migrations::new()));
    assert!(matches!(open(&directory, twice), Err(Error::Configuration { option: "migrations", .. })));

    assert_eq!(open(&directory, Migrations::<Old>::new())?.get_record::<OldTask>(4)?.map(|task| task.hours), Some(4));
    Ok(())
}

#[tokio::test]
async fn a_restored_backup_runs_only_the_steps_that_it_lacks() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    let backup = directory.path().join("backup");
    let founding = Migrations::<Old>::new().for_each("founding", |_, _: User| Err(Error::abort("it is done")));
    let db = Netabase::<Old>::start().data_dir(directory.path().join("old")).migrations(founding).await?;
    db.put_records([User { id: 1 }, User { id: 2 }]).await?;
    db.put_records(old_tasks()).await?;
    db.backup(&backup).await?;
    db.shutdown().await?;

    let restored = &directory.path().join("restored");
    Netabase::<New>::restore(&backup, restored).await?;
    let start = || Netabase::<New>::start().data_dir(restored);
    let founding = Migrations::<New>::new().for_each("founding", |_, _: User| Err(Error::abort("it is done")));
    let bug = LateBug::default();
    let in_step = bug.clone();
    let failing = founding.clone().for_each("minutes", move |tx, task: Task| {
        tx.put_record(Task { owner: 1, minutes: task.hours * 60, ..task })?;
        if task.id == 3 { in_step.strike() } else { Ok(()) }
    });

    let trial = start().migrations(failing.clone()).tuning(Tuning::default().upgrade_trial(true)).await?;
    trial.check_upgrade().await?;
    assert_eq!(trial.upgrade_plan().await?[0].converted, ["each record with the step `minutes` (0 of 4 done)"]);
    bug.arm();
    assert_stops(trial.finish_upgrade().await, "a bug");
    assert_stops(trial.remove_record::<Task>(1).await, "was refused");
    trial.put_record(User { id: 3 }).await?;
    trial.shutdown().await?;

    assert_stops(start().migrations(failing).await, "a bug");
    assert_stops(start().await, "this program lacks it");
    let db = start().migrations(with_minutes(founding)).await?;
    assert_eq!(db.get_record::<Task>(4).await?.map(|task| task.minutes), Some(240));
    db.shutdown().await
}

fn move_hours() -> Migrations<MovedField> {
    Migrations::<MovedField>::new()
        .for_each("move", |tx, task: MovedTask| tx.put_record(MovedTask { minutes: task.hours * 60, ..task }))
}

#[track_caller]
fn assert_lacks_step<T>(result: Result<T>) {
    let error = result.err().expect("the program is refused");
    assert!(error.to_string().contains("`moved_by = \"move\"`, but this program lacks that step"), "{error}");
}

#[test]
fn a_store_without_the_moving_step_erases_nothing() -> Result<()> {
    let directory = old_store()?;
    assert_lacks_step(open(&directory, Migrations::<MovedField>::new()));
    assert_lacks_step(open(&directory, Migrations::<MovedType>::new().for_each("another", |_, _: User| Ok(()))));

    assert_eq!(open(&directory, move_hours())?.get_record::<MovedTask>(4)?.map(|task| task.minutes), Some(240));
    Ok(())
}

#[tokio::test]
async fn a_node_without_the_moving_step_does_not_start() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    assert_lacks_step(Netabase::<MovedField>::start().data_dir(directory.path().join("node")).await);
    Ok(())
}

#[test]
fn an_old_client_writes_a_moved_field_only_until_the_switch() {
    Simulation::seeds(1).run(async |_| write_across_the_switch().await);
}

async fn write_across_the_switch() -> Result<()> {
    let mut cluster = Cluster::<Old>::start(1).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_record(OldTask { id: 1, helper: None, hours: 1 }).await?;
    cluster.change_migrations(move_hours())?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;

    let client = cluster.client_with::<Old>().await?;
    client.put_record(OldTask { id: 1, helper: None, hours: 2 }).await?;
    let node = cluster.node_with::<MovedField>(0);
    node.finish_upgrade().await?;

    let late = client.put_record(OldTask { id: 1, helper: None, hours: 3 }).await;
    assert!(matches!(late, Err(Error::SchemaMismatch { .. })), "{late:?}");
    assert_eq!(node.get_record::<MovedTask>(1).await?.map(|task| task.minutes), Some(120));
    cluster.shutdown().await
}

/// Regression: a step ran again after a typo in its name was corrected.
#[tokio::test(flavor = "multi_thread")]
async fn a_step_runs_once_whatever_it_is_called() -> Result<()> {
    let double = |steps: Migrations<Old>, name: &str| {
        steps.for_each(name, |tx, task: OldTask| tx.put_record(OldTask { hours: task.hours * 2, ..task }))
    };
    let directory = tempfile::tempdir().or_abort()?;
    let start = |steps| Netabase::<Old>::start().data_dir(directory.path().join("node")).migrations(steps);
    let node = start(Migrations::new()).await?;
    node.put_records([User { id: 1 }, User { id: 2 }]).await?;
    node.put_records(old_tasks()).await?;
    node.shutdown().await?;
    let store = old_store()?;

    let renamed = double(Migrations::new(), "double").renamed_from("duoble");
    for (steps, hours) in [
        (double(Migrations::new(), "duoble"), Some(2)),
        (double(Migrations::new(), "double"), None),
        (renamed.clone(), Some(2)),
        (double(renamed, "again"), Some(4)),
        (double(Migrations::new().deleted("duoble"), "third"), None),
        (double(Migrations::new().deleted("duoble").deleted("again"), "third"), Some(8)),
    ] {
        let in_store = open(&store, steps.clone()).and_then(|store| store.get_record::<OldTask>(1));
        let in_node = async {
            let node = start(steps).await?;
            let task = node.get_record::<OldTask>(1).await;
            node.shutdown().await.and(task)
        };
        for task in [in_store, in_node.await] {
            match task {
                Ok(task) => assert_eq!(task.map(|task| task.hours), hours),
                Err(error) => assert!(hours.is_none() && error.to_string().contains(".renamed_from("), "{error}"),
            }
        }
    }
    Ok(())
}
