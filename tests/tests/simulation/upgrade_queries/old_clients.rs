//! Old and new programs share eventually consistent records through one member, in a trial and after it.

use std::collections::{BTreeMap, HashMap};

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Simulation, limit_batches};
use netabase::{Change, Changes, Counter, Error, Eventual, Record, RecordOf, Result, Schema};
use netabase_tests::{Random, deploy, impl_from, next_change, record};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{single_node, soon};

/// Runs random calls of both programs against a map, for record types with these additional fields.
macro_rules! share_records {
    ($module:ident, is_merged: $is_merged:literal, $($field:tt)*) => {
        mod $module {
            use super::*;

            pub(super) mod old {
                use super::*;

                #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
                pub(crate) struct Step {
                    pub(crate) number: u64,
                }

                #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
                #[netabase(consistency = "eventual")]
                pub(crate) struct Task {
                    #[netabase(key)]
                    pub(crate) id: u64,
                    #[netabase(index)]
                    pub(crate) list: u64,
                    #[netabase(index)]
                    pub(crate) legacy: u64,
                    pub(crate) steps: Vec<Step>,
                    $($field)*
                }
            }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            struct Step {
                number: u64,
                minutes: u64,
            }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(consistency = "eventual", since(2, "Step::minutes"))]
            struct Task {
                #[netabase(key)]
                id: u64,
                #[netabase(index, renamed(2, from = "list"))]
                board: u64,
                #[netabase(index, retired = 2)]
                #[serde(skip)]
                legacy: u64,
                steps: Vec<Step>,
                #[netabase(since = 2)]
                due: u64,
                $($field)*
            }

            fn steps() -> Vec<Step> {
                (0..3).map(|number| Step { number, minutes: 0 }).collect()
            }

            fn of_old(task: &old::Task) -> Fields {
                let steps = task.steps.iter().map(|step| (step.number, 0)).collect();
                Fields { board: task.list, legacy: task.legacy, steps, due: 0 }
            }

            fn of_new(task: &Task) -> Fields {
                let steps = task.steps.iter().map(|step| (step.number, step.minutes)).collect();
                Fields { board: task.board, legacy: task.legacy, steps, due: task.due }
            }

            #[test]
            fn all_programs_equal_the_model() {
                Simulation::seeds(3).run(run);
            }

            async fn run(mut random: Random) -> Result<()> {
                limit_batches(2 + random.index(8));
                let mut cluster = single_node::<old::Task>().await?;
                let mut model = BTreeMap::new();
                for id in 0..IDS {
                    let steps = steps().iter().map(|step| old::Step { number: step.number }).collect();
                    let task = old::Task { id, list: id % 3, legacy: id % 3, steps, ..Default::default() };
                    model.insert(id, of_old(&task));
                    cluster.node(0).put_record(task).await?;
                }

                let node = deploy::<Task>(&mut cluster, 0).await?;
                let new = [node.clone(), cluster.client_with::<Task>().await?];
                let json = [node.json()?, new[1].json()?, cluster.tool().await?];
                let old = cluster.client_with::<old::Task>().await?;
                let mut watch = old.watch(old::Task::by_legacy(1)).await?;
                let mut watched = ids(&model, |fields| fields.legacy == 1);
                for step in 0..2 * STEPS {
                    if step == STEPS {
                        node.finish_upgrade().await?;
                        new[1].caught_up().await?;
                    }
                    let is_trial = step < STEPS;
                    let id = random.index(IDS as usize) as u64;
                    let number = random.index(3) as u64;
                    let db = &new[random.index(2)];
                    let fields = model.get_mut(&id).expect("no record is removed yet");
                    match random.index(7) {
                        0 => {
                            let task = old.get_record::<old::Task>(id).await?.expect("it exists");
                            store(&old, &task, old::Task { list: number, ..task.clone() }, $is_merged).await?;
                            fields.board = number;
                        }
                        1 => {
                            let change = move |task: &mut old::Task| {
                                task.legacy = number;
                                task.steps.rotate_left(1);
                                task.touch();
                            };
                            old.update_record::<old::Task>(id, change).await?;
                            fields.legacy = number;
                            fields.steps.rotate_left(1);
                        }
                        2 => {
                            let task = db.query(Task::range(id..=id)).await?.remove(0);
                            store(db, &task, Task { board: number, ..task.clone() }, $is_merged).await?;
                            fields.board = number;
                        }
                        3 => {
                            db.update_record::<Task>(id, move |task| task.legacy = number).await?;
                            fields.legacy = number;
                        }
                        4 => {
                            let json = &json[random.index(3)];
                            let read = json.get_record("task", &json!(id)).await?.expect("it exists");
                            let mut task = read.clone();
                            task["board"] = json!(number);
                            if $is_merged {
                                json.save_changes("task", &read, &task).await?;
                            } else {
                                json.put_record("task", &task).await?;
                            }
                            fields.board = number;
                        }
                        _ => {
                            let change = move |task: &mut Task| {
                                task.due = number + 1;
                                task.steps[0].minutes = number + 1;
                            };
                            match db.update_record::<Task>(id, change).await {
                                Err(Error::UpgradePending { .. }) if is_trial => {}
                                updated => {
                                    assert!(updated?.is_some() && !is_trial);
                                    fields.due = number + 1;
                                    fields.steps[0].1 = number + 1;
                                }
                            }
                        }
                    }

                    // After the switch, the retired field is no longer kept.
                    let of_old_client = old.query(old::Task::all()).await?;
                    for task in of_old_client.iter().filter(|_| !is_trial) {
                        model.entry(task.id).and_modify(|fields: &mut Fields| fields.legacy = task.legacy);
                    }
                    let expected: Vec<_> = model.values().map(Fields::in_old_program).collect();
                    assert_eq!(of_old_client.iter().map(of_old).collect::<Vec<_>>(), expected, "step {step}");
                    let all = db.query(Task::all()).await?;
                    assert_eq!(all.iter().map(of_new).collect::<Vec<_>>(), Vec::from_iter(model.values().cloned()));

                    let found = old.query(old::Task::by_list(number)).await?;
                    let expected = ids(&model, |fields| fields.board == number);
                    assert_eq!(found.iter().map(|task| task.id).collect::<Vec<_>>(), expected);
                    if !is_trial {
                        continue;
                    }
                    let expected = ids(&model, |fields| fields.legacy == number);
                    assert_eq!(old.count(old::Task::by_legacy(number)).await?, expected.len() as u64);
                    follow(&mut watch, &mut watched, |task: &old::Task| (task.id, task.legacy == 1)).await?;
                    assert_eq!(watched, ids(&model, |fields| fields.legacy == 1), "step {step}");
                }

                node.update_record::<Task>(0, |task| task.due = 99).await?;
                assert!(matches!(old.remove_records(old::Task::by_legacy(0)).await, Err(Error::Codec { .. })));
                assert_eq!(node.count(Task::all()).await?, IDS);
                cluster.shutdown().await
            }
        }
    };
}

const IDS: u64 = 6;
const STEPS: usize = 30;

/// A task of the model. Each step has its number and its minutes.
#[derive(Clone, Debug, PartialEq)]
struct Fields {
    board: u64,
    legacy: u64,
    steps: Vec<(u64, u64)>,
    due: u64,
}

impl Fields {
    fn in_old_program(&self) -> Fields {
        Fields { steps: self.steps.iter().map(|(number, _)| (*number, 0)).collect(), due: 0, ..self.clone() }
    }
}

fn ids(model: &BTreeMap<u64, Fields>, is_selected: impl Fn(&Fields) -> bool) -> Vec<u64> {
    model.iter().filter(|(_, fields)| is_selected(fields)).map(|(id, _)| *id).collect()
}

/// Applies the waiting changes to the sorted ids that a watch selects.
async fn follow<R: Record>(watch: &mut Changes<R>, ids: &mut Vec<u64>, read: impl Fn(&R) -> (u64, bool)) -> Result<()> {
    while let Some(change) = soon(next_change(watch)).await {
        let (record, is_selected) = match change? {
            Change::Put { record, .. } => (record, true),
            Change::Remove { previous: Some(previous), has_left: true, .. } => (previous, false),
            Change::Remove { .. } => panic!("no record is removed"),
        };
        let (id, meets_query) = read(&record);
        assert!(meets_query, "the watch delivers {id}, which it does not select");
        ids.retain(|other| *other != id);
        ids.extend(is_selected.then_some(id));
        ids.sort_unstable();
    }
    Ok(())
}

/// A put only creates a record with merged fields.
async fn store<R: Schema + RecordOf<R> + Eventual>(
    db: &Netabase<R>,
    read: &R,
    edited: R,
    is_merged: bool,
) -> Result<()> {
    if is_merged { db.save_changes(read, &edited).await } else { db.put_record(edited).await }.map(drop)
}

share_records!(with_a_map, is_merged: false, pub(crate) labels: HashMap<u64, u64>,);
share_records!(with_a_merged_field, is_merged: true, #[netabase(merge)] pub(crate) edits: Counter,);

impl with_a_map::old::Task {
    /// The map gives each conversion other bytes.
    fn touch(&mut self) {
        self.labels.extend((0..20).map(|label| (label, label)));
    }
}

impl with_a_merged_field::old::Task {
    fn touch(&mut self) {
        self.edits.add(1);
    }
}

record!(InEuros(name = "price", consistency = "eventual") { #[netabase(index)] amount: u64, name: String });
record!(InCents(name = "price", consistency = "eventual", version = 2, from = InEuros, into = InEuros) {
    #[netabase(index)] amount: u64,
    name: String,
});
impl_from!(InEuros => InCents, |InEuros { id, amount, name }| InCents { id, amount: amount * 100, name });
impl_from!(InCents => InEuros, |InCents { id, amount, name }| InEuros { id, amount: amount / 100, name });

#[test]
fn an_old_client_queries_in_its_unit_and_keeps_the_cents() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<InEuros>().await?;
        cluster.node(0).put_record(InEuros { id: 1, amount: 3, name: "tea".into() }).await?;
        let db = deploy::<InCents>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        db.put_record(InCents { id: 2, amount: 1_050, name: "cake".into() }).await?;

        let old = cluster.client_with::<InEuros>().await?;
        let found: Vec<u64> = old.query(InEuros::by_amount(3..=10)).await?.iter().map(|price| price.amount).collect();
        assert_eq!(found, [3, 10]);
        old.update_record::<InEuros>(2, |price| price.name = "pie".into()).await?;
        assert_eq!(db.get_record::<InCents>(2).await?, Some(InCents { id: 2, amount: 1_050, name: "pie".into() }));
        old.update_record::<InEuros>(2, |price| price.amount = 11).await?;
        assert_eq!(db.count(InCents::by_amount(1_100)).await?, 1);
        cluster.shutdown().await
    });
}

/// Regression: the copy still assumed the old version, so its `into` dropped the cents although no old node was left.
#[test]
fn a_copy_that_has_missed_the_switch_loses_nothing_to_into() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<InEuros>().await?;
        let device = Device::default();
        cluster.start_copy(&device).await?.shutdown().await?;
        let db = deploy::<InCents>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;

        cluster.take_offline(&device);
        let copy = cluster.start_copy_with::<InCents>(&device).await?;
        let price = InCents { id: 1, amount: 1_050, name: "cake".into() };
        let stored = copy.put_record(price.clone()).await;
        assert!(matches!(stored, Err(Error::UpgradePending { .. })), "its last node had a trial: {stored:?}");
        cluster.shutdown().await?;

        let mut cluster = Cluster::<InEuros>::start(1).await?;
        let device = Device::default();
        cluster.start_copy(&device).await?.shutdown().await?;
        deploy::<InCents>(&mut cluster, 0).await?;
        cluster.take_offline(&device);
        let copy = cluster.start_copy_with::<InCents>(&device).await?;
        copy.put_record(price.clone()).await?;
        assert_eq!(copy.get_record::<InCents>(1).await?, Some(price));
        cluster.shutdown().await
    });
}

#[test]
fn an_old_client_neither_sees_nor_replaces_a_new_variant() {
    mod old {
        use super::*;

        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub(super) enum State {
            Open,
        }

        #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(consistency = "eventual")]
        pub(super) struct Ticket {
            #[netabase(key)]
            pub(super) id: u64,
            pub(super) state: State,
        }
    }

    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum State {
        Open,
        Escalated,
    }

    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(consistency = "eventual", since(2, "State::Escalated"))]
    struct Ticket {
        #[netabase(key)]
        id: u64,
        state: State,
    }

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<old::Ticket>().await?;
        let db = deploy::<Ticket>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        db.put_records([Ticket { id: 1, state: State::Open }, Ticket { id: 2, state: State::Escalated }]).await?;

        let old = cluster.client_with::<old::Ticket>().await?;
        assert_eq!((old.count(old::Ticket::all()).await?, old.query(old::Ticket::all()).await?.len()), (1, 1));
        assert!(old.get_record::<old::Ticket>(2).await?.is_none());
        let refused = old.put_record(old::Ticket { id: 2, state: old::State::Open }).await;
        assert!(refused.is_err_and(|error| error.to_string().contains("update this program")));
        assert!(old.remove_record::<old::Ticket>(2).await.is_err());
        assert_eq!(old.remove_records(old::Ticket::all()).await?, 1);
        assert_eq!(db.count(Ticket::all()).await?, 1);
        cluster.shutdown().await
    });
}
