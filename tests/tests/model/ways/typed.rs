//! Calls with Rust types: on a handle, a `Store`, their transactions, with a request id, and linearizable.

use std::sync::Mutex;

use futures::TryStreamExt as _;
use netabase::store::{Store, StoreTx};
use netabase::{Error, Eventual, Netabase, RecordOf, Result, Schema, StoreKind, Totals, Tx};
use serde_json::{Value, json};

use super::{Place, outcome, plan_outcome, refusal};
use crate::call::{Call, Edit, Op, Outcome, Row, Transaction};
use crate::coverage::covered;
use crate::schema::{Handle, OfRelease, StoreApp, Typed, first, next, with_release, with_type};

/// The reads that all handles have. They share no trait, and only some of them need `await`.
macro_rules! read {
    ($place:expr, $db:ident, $op:expr $(, $wait:tt)?) => {
        match $op {
            Op::Get(key) => Outcome::of(covered!($place, $db.get_record::<R>(R::key_from(key)))$(.$wait)??),
            Op::GetAll(keys) => {
                let keys: Vec<_> = keys.iter().map(|key| R::key_from(key)).collect();
                Outcome::of(covered!($place, $db.get_records::<R>(keys))$(.$wait)??)
            }
            Op::Query(select) => Outcome::of(covered!($place, $db.query(R::query(select)))$(.$wait)??),
            Op::First(select) => Outcome::of(covered!($place, $db.first(R::query(select)))$(.$wait)??),
            Op::Count(select) => Outcome::of(covered!($place, $db.count(R::query(select)))$(.$wait)??),
            Op::CountBy(select) if select.by.index == Some("labels") => {
                Outcome::of(covered!($place, $db.count_by::<String, R>(R::query(select)))$(.$wait)??)
            }
            Op::CountBy(select) => Outcome::of(covered!($place, $db.count_by::<u64, R>(R::query(select)))$(.$wait)??),
            Op::Totals(select, of) => {
                Outcome::of(plain_totals(&covered!($place, $db.totals(R::query(select), R::by(of)))$(.$wait)??))
            }
            Op::TotalsBy { select, by, of } => {
                let groups = covered!($place, $db.totals_by(R::query(select), R::by(by), R::by(of)))$(.$wait)??;
                groups_outcome(&groups)
            }
            Op::Pages(select) => {
                let mut records = Vec::new();
                let mut token = None;
                loop {
                    let page = covered!($place, $db.page(R::query(select), token))$(.$wait)??;
                    assert!(Some(page.records.len()) <= select.limit, "a page exceeds its limit");
                    records.extend(page.records);
                    token = page.next;
                    if token.is_none() {
                        break Outcome::of(records);
                    }
                }
            }
            Op::Load(select) => {
                let mut rows = Vec::new();
                let mut token = None;
                loop {
                    let page = covered!($place, $db.load(R::with_references(select), token))$(.$wait)??;
                    for record in page.records {
                        rows.push(record.with_targets(&page.referenced)?);
                    }
                    token = page.next;
                    if token.is_none() {
                        break Outcome::of(rows);
                    }
                }
            }
            op => unreachable!("this handle has no {op:?}"),
        }
    };
}

/// The calls of both kinds of transactions.
macro_rules! in_transaction {
    ($place:expr, $tx:ident, $call:ident $(, $wait:tt)?) => {
        match &$call.op {
            Op::Create(row) => with_type!($call.table, generated, {
                Outcome::of(covered!($place, $tx.create_record(R::from_row(row)))$(.$wait)??)
            }),
            op => with_type!($call.table, agreed, match op {
                Op::Put(row) => covered!($place, $tx.put_record(R::from_row(row))).map(|()| Outcome::Done)?,
                Op::Insert(row) => covered!($place, $tx.insert_record(R::from_row(row))).map(|()| Outcome::Done)?,
                Op::Remove(key) => covered!($place, $tx.remove_record::<R>(R::key_from(key))).map(|()| Outcome::Done)?,
                Op::Update(key, edit) => {
                    Outcome::of(covered!($place, $tx.update_record::<R>(R::key_from(key), change(edit)))$(.$wait)??)
                }
                Op::RemoveAll(select) => Outcome::of(covered!($place, $tx.remove_records(R::query(select)))$(.$wait)??),
                Op::UpdateAll(select, edit) => {
                    Outcome::of(covered!($place, $tx.update_records(R::query(select), change(edit)))$(.$wait)??)
                }
                op => read!($place, $tx, op $(, $wait)?),
            }),
        }
    };
}

/// The writes of one record that return a receipt. `$other` takes the remaining calls.
macro_rules! write_or {
    ($place:expr, $db:ident, $op:expr, $other:expr $(, $wait:tt)?) => {
        match $op {
            Op::Put(row) => Outcome::of(covered!($place, $db.put_record(R::from_row(row)))$(.$wait)??.existed()),
            Op::Insert(row) => Outcome::of(covered!($place, $db.insert_record(R::from_row(row)))$(.$wait)??.existed()),
            Op::Remove(key) => {
                Outcome::of(covered!($place, $db.remove_record::<R>(R::key_from(key)))$(.$wait)??.existed())
            }
            _ => $other,
        }
    };
}

fn plain_totals(totals: &Totals<u64>) -> Value {
    let Totals { count, values, min, max, .. } = totals;
    json!({"count": count, "values": values, "sum": totals.sum().ok(), "min": min, "max": max})
}

fn groups_outcome(groups: &[(Option<u64>, Totals<u64>)]) -> Outcome {
    Outcome::of(groups.iter().map(|(value, totals)| json!([value, plain_totals(totals)])).collect::<Value>())
}

fn with_ids(rows: &[Row], ids: impl Iterator<Item = u64>) -> Outcome {
    let mut created = Vec::new();
    for (row, id) in rows.iter().zip(ids) {
        let mut row = row.clone();
        row["id"] = json!(id);
        created.push(row);
    }
    Outcome::of(created)
}

fn change<R: Typed>(edit: &Edit) -> impl Fn(&mut R) + Send + Sync + 'static {
    let edit = edit.clone();
    move |record| record.edit(&edit)
}

pub(super) async fn on_handle(place: Place, handle: &Handle, call: &Call) -> Result<Outcome> {
    with_release!(
        handle,
        db,
        match &call.op {
            Op::Transaction(transaction) => {
                let closure = Closure::new(place, transaction);
                let run = |tx| closure.run(release::Tagged(tx));
                let result = match transaction.uses_try {
                    true => covered!(place, db.try_transaction(run)).await,
                    false => covered!(place, db.transaction(run)).await,
                };
                Ok(closure.outcome(result.map(|(_, returned)| returned)))
            }
            Op::Create(row) => with_type!(call.table, generated, {
                Ok(Outcome::of(covered!(place, db.create_record(R::from_row(row))).await?.1))
            }),
            Op::CreateAll(rows) => with_type!(call.table, generated, {
                let records: Vec<_> = rows.iter().map(R::from_row).collect();
                let (_, keys) = covered!(place, db.create_records(records)).await?;
                Ok(with_ids(rows, keys.iter().map(|key| key.0)))
            }),
            op @ (Op::SaveChanges(..) | Op::Take(_) | Op::Undo(_) | Op::ImportMissing(_) | Op::Move(..)) => {
                with_type!(call.table, [Task, Note], Box::pin(eventual_on_handle::<_, R>(place, db, op)).await)
            }
            op => {
                with_type!(
                    call.table,
                    all,
                    Ok(write_or!(place, db, op, Box::pin(other_on_handle::<_, R>(place, db, op)).await?, await))
                )
            }
        }
    )
}

async fn eventual_on_handle<S: Schema, R: Typed + Clone + RecordOf<S> + Eventual>(
    place: Place,
    db: &Netabase<S>,
    op: &Op,
) -> Result<Outcome> {
    Ok(match op {
        Op::SaveChanges(key, edit) => {
            let Some(before) = db.get_record::<R>(R::key_from(key)).await? else { return Ok(Outcome::of(false)) };
            let mut after = before.clone();
            after.edit(edit);
            Outcome::of(covered!(place, db.save_changes(&before, &after)).await?.existed())
        }
        Op::Take(key) | Op::Undo(key) => {
            let removed = covered!(place, db.take_record::<R>(R::key_from(key))).await?;
            if let (Op::Undo(_), Some(removed)) = (op, &removed) {
                covered!(place, db.restore_record(removed)).await?;
            }
            Outcome::of(removed.as_ref().map(|removed| removed.record()))
        }
        Op::Move(key, id) => {
            let new_id = change(&Edit::Set("id".to_owned(), (*id).into()));
            Outcome::of(covered!(place, db.move_record::<R>(R::key_from(key), new_id)).await?.is_some())
        }
        Op::ImportMissing(row) => Outcome::of(covered!(place, db.import_records([R::from_row(row)])).await?),
        op => unreachable!("{op:?} is also for agreed records"),
    })
}

async fn other_on_handle<S: Schema, R: Typed + RecordOf<S>>(
    place: Place,
    db: &Netabase<S>,
    op: &Op,
) -> Result<Outcome> {
    Ok(match op {
        Op::Update(key, edit) => {
            let updated = covered!(place, db.update_record::<R>(R::key_from(key), change(edit))).await?;
            Outcome::of(updated.map(|(_, record)| record))
        }
        Op::PutAll(rows) => {
            let records: Vec<_> = rows.iter().map(R::from_row).collect();
            Outcome::of(covered!(place, db.put_records(records)).await?.existed())
        }
        Op::UpdateAll(select, edit) => {
            Outcome::of(covered!(place, db.update_records(R::query(select), change(edit))).await?)
        }
        Op::RemoveAll(select) => Outcome::of(covered!(place, db.remove_records(R::query(select))).await?),
        Op::Stream(select) => Outcome::of(covered!(place, db.stream(R::query(select))).try_collect::<Vec<_>>().await?),
        Op::Explain(select) => {
            covered!(place, db.wait_for_index(R::query(select))).await?;
            plan_outcome(select, &covered!(place, db.explain(R::query(select))).await?)
        }
        op => read!(place, db, op, await),
    })
}

pub(super) async fn linearizable(place: Place, handle: &Handle, call: &Call) -> Result<Outcome> {
    with_release!(
        handle,
        db,
        with_type!(call.table, agreed, {
            let db = db.linearizable();
            let Op::Stream(select) = &call.op else { return Ok(read!(place, db, &call.op, await)) };
            let records = covered!(place, db.stream(R::query(select))).await?;
            Ok(Outcome::of(records.try_collect::<Vec<_>>().await?))
        })
    )
}

pub(super) async fn with_request_id(place: Place, handle: &Handle, id: [u8; 16], call: &Call) -> Result<Outcome> {
    with_release!(handle, db, {
        let db = db.request_id(id);
        let needs_fingerprint = matches!(call.op, Op::Transaction(_) | Op::Update(..));
        let db = if needs_fingerprint || super::has_fingerprint(id) {
            covered!(place, db.fingerprint(call.to_string()))
        } else {
            db
        };
        Ok(match &call.op {
            Op::Transaction(transaction) => {
                let closure = Closure::new(place, transaction);
                let run = |tx| closure.run(release::Tagged(tx));
                let result = match transaction.uses_try {
                    true => covered!(place, db.try_transaction(run)).await,
                    false => covered!(place, db.transaction(run)).await,
                };
                closure.outcome(result.map(|(_, returned)| returned))
            }
            Op::Create(row) => with_type!(call.table, generated, {
                Outcome::of(covered!(place, db.create_record(R::from_row(row))).await?.1)
            }),
            Op::Update(key, edit) => with_type!(call.table, agreed, {
                let receipt = covered!(place, db.update_record::<R>(R::key_from(key), change(edit))).await?;
                receipt.map_or(Outcome::of(()), |_| Outcome::Done)
            }),
            op => with_type!(call.table, agreed, write_or!(place, db, op, unreachable!("{op:?} takes no id"), await)),
        })
    })
}

pub(super) fn on_store(store: &Store<StoreApp>, call: &Call) -> Result<Outcome> {
    use first as release;

    let place = Place::Store;
    Ok(match &call.op {
        Op::Transaction(transaction) => {
            let closure = Closure::new(place, transaction);
            closure.outcome(match transaction.uses_try {
                true => covered!(place, store.try_transaction(|tx| closure.run_on_store(tx))),
                false => covered!(place, store.transaction(|tx| closure.run_on_store(tx))),
            })
        }
        Op::Create(row) => {
            with_type!(call.table, generated, Outcome::of(covered!(place, store.create_record(R::from_row(row)))?))
        }
        Op::CreateAll(rows) => with_type!(call.table, generated, {
            let keys = covered!(place, store.create_records(rows.iter().map(R::from_row)))?;
            with_ids(rows, keys.iter().map(|key| key.0))
        }),
        op => with_type!(call.table, stored, write_or!(place, store, op, other_on_store::<R>(store, op)?)),
    })
}

fn other_on_store<R: Typed + RecordOf<StoreApp>>(store: &Store<StoreApp>, op: &Op) -> Result<Outcome> {
    let place = Place::Store;
    Ok(match op {
        Op::Update(key, edit) => {
            Outcome::of(covered!(place, store.update_record::<R>(R::key_from(key), change(edit)))?)
        }
        Op::PutAll(rows) => Outcome::of(covered!(place, store.put_records(rows.iter().map(R::from_row)))?.existed()),
        Op::UpdateAll(select, edit) => {
            Outcome::of(covered!(place, store.update_records(R::query(select), change(edit)))?)
        }
        Op::RemoveAll(select) => Outcome::of(covered!(place, store.remove_records(R::query(select)))?),
        Op::Stream(select) => Outcome::of(covered!(place, store.stream(R::query(select))).collect::<Result<Vec<_>>>()?),
        Op::Explain(select) => plan_outcome(select, &covered!(place, store.explain(R::query(select)))?),
        Op::Backup(select) => {
            let directory = tempfile::tempdir().expect("a temporary directory can be created");
            let path = directory.path().join("backup");
            covered!(place, store.backup(&path))?;
            Outcome::of(Store::<StoreApp>::open(path, StoreKind::Redb)?.query(R::query(select))?)
        }
        op => read!(place, store, op),
    })
}

/// The closure of a transaction. It returns the number of its run, since a request id stores too few bytes for the outcomes.
struct Closure<'c> {
    place: Place,
    transaction: &'c Transaction,
    runs: Mutex<Vec<Vec<Outcome>>>,
}

impl<'c> Closure<'c> {
    fn new(place: Place, transaction: &'c Transaction) -> Self {
        Closure { place, transaction, runs: Mutex::default() }
    }

    async fn run(&self, tx: OfRelease<Tx<first::App>, Tx<next::App>>) -> Result<usize> {
        let mut outcomes = Vec::new();
        let run = self.runs.lock().expect("no run has panicked").len();
        for call in &self.transaction.in_run(run).calls {
            let result =
                with_release!(&tx, tx, Box::pin(async { Ok(in_transaction!(self.place, tx, call, await)) }).await);
            outcomes.push(outcome(result));
        }
        self.end_run(outcomes)
    }

    fn run_on_store(&self, tx: &StoreTx<'_, StoreApp>) -> Result<usize> {
        use first as release;

        let run = |call: &Call| Ok(in_transaction!(self.place, tx, call));
        self.end_run(self.transaction.calls.iter().map(run).map(outcome).collect())
    }

    fn end_run(&self, outcomes: Vec<Outcome>) -> Result<usize> {
        let mut runs = self.runs.lock().expect("no run has panicked");
        runs.push(outcomes);
        if self.transaction.aborts { Err(Error::abort("the test aborts")) } else { Ok(runs.len()) }
    }

    /// A success without a run, as in a repetition, is [`Outcome::Done`].
    fn outcome(&self, result: Result<usize>) -> Outcome {
        let mut runs = self.runs.lock().expect("no run has panicked");
        match result {
            Ok(_) if runs.is_empty() => return Outcome::Done,
            Ok(run) => assert_eq!(run, runs.len(), "a transaction must return the value of its last run"),
            Err(_) => {}
        }
        let outcomes = runs.pop().unwrap_or_default();
        Outcome::Transaction { outcomes, run: runs.len(), refusal: result.err().map(refusal) }
    }
}
