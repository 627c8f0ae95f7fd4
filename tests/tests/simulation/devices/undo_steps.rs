//! An undo takes back only the own change. The model `rules` mixes it with all other calls.

mod editors;

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Counter, Error, Netabase, NetabaseSchema, Record as _, Result, Set, Text};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::simulate;

const KEY: (u64, u64) = (1, 1);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Task {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    is_done: bool,
    #[netabase(merge)]
    title: Text,
    #[netabase(merge)]
    tags: Set<u8>,
    #[netabase(merge)]
    likes: Counter,
}

/// It has no merged fields, and so no trash.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Pin {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    x: u64,
    y: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields = false)]
struct Whole {
    #[netabase(key, scope)]
    team: u64,
    value: u64,
}

#[derive(Clone, Debug, NetabaseSchema)]
enum Tasks {
    Task(Task),
    Pin(Pin),
    Whole(Whole),
}

type Db = Netabase<Tasks>;

fn task(id: u64, title: &str) -> Task {
    Task { team: 1, id, title: title.into(), tags: [1].into_iter().collect(), ..Task::default() }
}

fn pin(id: u64, x: u64, y: u64) -> Pin {
    Pin { team: 1, id, x, y }
}

/// Two apps that are offline, except in `sync`.
struct Pair {
    cluster: Cluster<Tasks>,
    ada: Db,
    bob: Db,
    is_ada_first: bool,
}

impl Pair {
    async fn start(are_devices: bool, is_ada_first: bool) -> Result<Pair> {
        let cluster = Cluster::<Tasks>::start(1).await?;
        cluster.node(0).insert_record(task(1, "Buy milk today")).await?;
        cluster.node(0).insert_record(pin(1, 0, 0)).await?;

        let open = async || {
            if !are_devices {
                return cluster.start_copy(&Device::default()).await;
            }
            let db = cluster.start_device(&Device::default(), "").await?;
            db.subscribe(1_u64).await.map(|()| db)
        };
        let (ada, bob) = (open().await?, open().await?);
        let pair = Pair { cluster, ada, bob, is_ada_first };
        pair.sync().await.map(|_| pair)
    }

    async fn sync_one(db: &Db) -> Result<()> {
        db.resume_sync()?;
        db.synced().await?;
        sleep(Duration::from_secs(2)).await;
        db.synced().await?;
        db.pause_sync()
    }

    /// Returns the records on which all agree.
    async fn sync(&self) -> Result<(Vec<Task>, Vec<Pin>)> {
        let order = if self.is_ada_first { [&self.ada, &self.bob] } else { [&self.bob, &self.ada] };
        for db in [order, order].concat() {
            Pair::sync_one(db).await?;
        }

        let records = async |db: &Db| Ok::<_, Error>((db.query(Task::all()).await?, db.query(Pin::all()).await?));
        let of_node = records(&self.cluster.node(0)).await?;
        for db in order {
            assert_eq!(records(db).await?, of_node);
            assert!(db.refused_writes::<Task>().await?.is_empty() && db.refused_writes::<Pin>().await?.is_empty());
        }
        Ok(of_node)
    }
}

/// Runs a test on devices and on full copies, with either app as the first to sync.
fn on_each_pair(test: impl AsyncFn(&Pair) -> Result<()>) {
    for (are_devices, is_ada_first) in [(true, true), (true, false), (false, true), (false, false)] {
        println!("devices: {are_devices}, Ada syncs first: {is_ada_first}");
        simulate(async |_| test(&Box::pin(Pair::start(are_devices, is_ada_first)).await?).await);
    }
}

/// Also runs it with a sync of Ada between her write and its undo. The test calls its second argument there.
fn also_with_a_sent_write(test: impl AsyncFn(&Pair, Sent) -> Result<()>) {
    on_each_pair(async |pair| test(pair, Sent(false)).await);
    on_each_pair(async |pair| test(pair, Sent(true)).await);
}

struct Sent(bool);

impl Sent {
    async fn maybe_sync(&self, db: &Db) -> Result<()> {
        if self.0 { Pair::sync_one(db).await } else { Ok(()) }
    }
}

#[test]
fn the_concurrent_changes_to_merged_fields_stay() {
    also_with_a_sent_write(async |pair, sent| {
        let edit_of_bob = |task: &mut Task| {
            task.title.replace_range(4..8, "bread");
            task.tags.remove(&1);
            task.likes.add(2);
        };
        pair.bob.update_record::<Task>(KEY, edit_of_bob).await?;
        let step = pair.ada.undo_step();
        let edit_of_ada = |task: &mut Task| {
            task.title.replace_range(0..task.title.len(), "x");
            task.tags.set([3]);
            task.likes.add(1);
        };
        step.update_record::<Task>(KEY, edit_of_ada).await?;

        sent.maybe_sync(&pair.ada).await?;
        // The node drops the deleted letters meanwhile.
        sleep(Duration::from_secs(200)).await;
        assert!(step.undo().await? && !step.undo().await?);
        assert_eq!(pair.ada.get_record(KEY).await?, Some(task(1, "Buy milk today")));

        let expected = Task { tags: Set::default(), likes: 2.into(), ..task(1, "Buy bread today") };
        assert_eq!(pair.sync().await?.0, [expected]);
        Ok(())
    });
}

#[test]
fn an_earlier_concurrent_change_to_a_plain_field_stays() {
    on_each_pair(async |pair| {
        pair.bob.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        pair.bob.update_record::<Pin>(KEY, |pin| pin.x = 5).await?;
        sleep(Duration::from_secs(1)).await;
        let step = pair.ada.undo_step();
        step.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        step.put_record(pin(1, 9, 9)).await?;
        Pair::sync_one(&pair.ada).await?;
        assert!(step.undo().await?);
        Pair::sync_one(&pair.ada).await?;

        let (tasks, pins) = pair.sync().await?;
        assert!(tasks[0].is_done && pins == [pin(1, 5, 0)], "{tasks:?} {pins:?}");
        Ok(())
    });
}

#[test]
fn a_field_stays_if_it_was_set_again_or_has_replaced_a_concurrent_value() {
    on_each_pair(async |pair| {
        pair.bob.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        sleep(Duration::from_secs(1)).await;
        let step = pair.ada.undo_step();
        step.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        step.update_record::<Pin>(KEY, |pin| pin.x = 1).await?;
        pair.sync().await?;
        for x in [0, 1] {
            pair.bob.update_record::<Pin>(KEY, move |pin| pin.x = x).await?;
        }
        let before = pair.sync().await?;

        assert!(!step.undo().await?);
        assert_eq!(pair.sync().await?, before);
        Ok(())
    });
}

#[test]
fn a_record_returns_when_each_removal_was_undone() {
    also_with_a_sent_write(async |pair, sent| {
        let all = pair.sync().await?;
        let steps = [pair.ada.undo_step(), pair.bob.undo_step()];
        for step in &steps {
            step.remove_record::<Task>(KEY).await?;
            assert_eq!(step.remove_records(Pin::all()).await?, 1);
        }

        sent.maybe_sync(&pair.ada).await?;
        assert!(steps[0].undo().await?);
        assert_eq!(pair.sync().await?, (vec![], vec![]));
        assert!(steps[1].undo().await?);
        assert_eq!(pair.sync().await?, all);
        Ok(())
    });
}

#[test]
fn two_undos_of_removals_that_have_met_bring_the_record_back() {
    on_each_pair(async |pair| {
        let all = pair.sync().await?;
        let steps = [pair.ada.undo_step(), pair.bob.undo_step()];
        for step in &steps {
            step.remove_record::<Task>(KEY).await?;
            step.remove_record::<Pin>(KEY).await?;
        }
        pair.sync().await?;

        assert!(!steps[0].undo().await?);
        pair.sync().await?;
        assert!(steps[1].undo().await?);
        assert_eq!(pair.sync().await?, all);
        Ok(())
    });
}

#[test]
fn an_undone_insert_stays_if_someone_has_changed_it() {
    on_each_pair(async |pair| {
        let step = pair.ada.undo_step();
        for id in [2, 3, 4] {
            step.insert_record(task(id, "Gift")).await?;
            step.insert_record(pin(id, 0, 0)).await?;
        }
        let edit = async |id| {
            pair.bob.update_record::<Task>((1, id), |task| task.title.push_str(" for Sam")).await?;
            pair.bob.update_record::<Pin>((1, id), |pin| pin.x = 1).await
        };
        pair.sync().await?;
        edit(2).await?;
        pair.sync().await?;
        edit(3).await?;

        assert!(step.undo().await?);
        let (tasks, pins) = pair.sync().await?;
        assert_eq!(tasks[1..], [2, 3].map(|id| task(id, "Gift for Sam")));
        assert_eq!(pins[1..], [2, 3].map(|id| pin(id, 1, 0)));
        assert!(pair.bob.trash(Task::all()).await?.is_empty());
        Ok(())
    });
}

#[test]
fn an_undone_insert_leaves_a_concurrent_one() {
    // With `true`, both have met before the undo.
    for has_met in [false, true] {
        on_each_pair(async |pair| {
            pair.bob.insert_record(Task { team: 1, id: 2, ..Task::default() }).await?;
            pair.bob.insert_record(pin(2, 5, 5)).await?;
            sleep(Duration::from_secs(1)).await;
            let step = pair.ada.undo_step();
            step.insert_record(task(2, "Gift")).await?;
            step.insert_record(pin(2, 9, 9)).await?;
            if has_met {
                Pair::sync_one(&pair.ada).await?;
                Pair::sync_one(&pair.bob).await?;
            }

            step.undo().await?;
            let (tasks, pins) = pair.sync().await?;
            assert_eq!((tasks.len(), &pins[1..]), (2, &[if has_met { pin(2, 9, 9) } else { pin(2, 5, 5) }][..]));
            Ok(())
        });
    }
}

#[test]
fn a_removal_after_an_undo_ends_no_unseen_change() {
    on_each_pair(async |pair| {
        pair.bob.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        pair.bob.update_record::<Pin>(KEY, |pin| pin.x = 5).await?;
        Pair::sync_one(&pair.bob).await?;
        let step = pair.ada.undo_step();
        step.update_record::<Task>(KEY, |task| task.is_done = true).await?;
        step.update_record::<Pin>(KEY, |pin| pin.x = 9).await?;
        step.undo().await?;
        pair.ada.remove_record::<Task>(KEY).await?;
        pair.ada.remove_record::<Pin>(KEY).await?;

        Pair::sync_one(&pair.ada).await?;
        assert!(pair.ada.get_record::<Task>(KEY).await?.is_some_and(|task| task.is_done));
        assert_eq!(pair.ada.get_record(KEY).await?, Some(pin(1, 5, 0)));
        Ok(())
    });
}

#[test]
fn many_steps_lead_back_to_the_start() {
    also_with_a_sent_write(async |pair, sent| {
        let ada = &pair.ada;
        let mut steps = Vec::new();
        let mut next = async || {
            sent.maybe_sync(ada).await?;
            steps.push((ada.undo_step(), ada.query(Task::all()).await?, ada.query(Pin::all()).await?));
            Ok::<_, Error>(steps[steps.len() - 1].0.clone())
        };
        next().await?.update_record::<Task>(KEY, |task| task.title.remove(0..4)).await?;
        next().await?.update_record::<Task>(KEY, |task| _ = task.tags.remove(&1)).await?;
        next().await?.save_changes(&pin(1, 0, 0), &pin(1, 1, 0)).await?;
        next().await?.update_record::<Pin>(KEY, |pin| pin.x = 2).await?;
        next().await?.remove_record::<Task>(KEY).await?;
        next().await?.restore_from_trash::<Task>(KEY).await?;
        next().await?.update_record::<Task>(KEY, |task| _ = task.tags.insert(1)).await?;
        next().await?.move_record::<Task>(KEY, |task| task.id = 2).await?;
        next().await?.move_record::<Pin>(KEY, |pin| pin.id = 2).await?;
        next().await?.update_record::<Task>((1, 2), |task| task.is_done = true).await?;
        next().await?.remove_record::<Pin>((1, 2)).await?;
        for _ in 0..2 {
            next().await?.insert_record(pin(3, 7, 7)).await?;
            next().await?.insert_record(task(3, "Like")).await?;
            next().await?.remove_record::<Pin>((1, 3)).await?;
            next().await?.remove_record::<Task>((1, 3)).await?;
        }
        next().await?.insert_record(task(4, "Draft")).await?;
        for (from, to) in [(4, 5), (5, 4)] {
            next().await?.move_record::<Task>((1, from), move |task| task.id = to).await?;
        }

        while let Some((step, tasks, pins)) = steps.pop() {
            assert!(step.undo().await?, "step {}", steps.len());
            sent.maybe_sync(ada).await?;
            assert_eq!((ada.query(Task::all()).await?, ada.query(Pin::all()).await?), (tasks, pins));
        }
        assert_eq!(pair.sync().await?, (vec![task(1, "Buy milk today")], vec![pin(1, 0, 0)]));
        Ok(())
    });
}

#[test]
fn a_write_that_could_not_be_undone_is_refused() {
    simulate(async |_| {
        let cluster = Cluster::<Tasks>::start(1).await?;
        let of_client = cluster.client().await?.undo_step();
        let whole = cluster.node(0).undo_step().put_record(Whole { team: 1, value: 1 }).await;
        for refused in [of_client.insert_record(pin(1, 0, 0)).await, whole] {
            assert!(matches!(refused, Err(Error::InvalidCall { call: "undo_step", .. })), "{refused:?}");
        }
        assert!(!of_client.undo().await?);
        assert_eq!(cluster.node(0).count(Pin::all()).await? + cluster.node(0).count(Whole::all()).await?, 0);
        Ok(())
    });
}
