//! Calls through `JsonRecords`.

use netabase::{JsonQuery, JsonRecords, Result};
use serde_json::{Value, json};

use super::{Way, direction, has_fingerprint, plan_outcome};
use crate::call::{Bounds, Call, Edit, Op, Outcome, Select, Selection, plain};
use crate::coverage::covered;
use crate::reference::is_expired;

pub(super) async fn run(way: &Way, db: &JsonRecords, call: &Call) -> Result<Outcome> {
    let place = way.place;
    let name = &call.table.name();
    Ok(match &call.op {
        Op::Get(key) => Outcome::of(covered!(place, db.get_record(name, &json_key(key))).await?),
        Op::GetAll(keys) => {
            let keys: Vec<_> = keys.iter().map(|key| json_key(key)).collect();
            Outcome::of(covered!(place, db.get_records(name, &keys)).await?)
        }
        Op::Query(select) => Outcome::of(covered!(place, db.query(name, &query(select))).await?),
        Op::First(select) => Outcome::of(covered!(place, db.first(name, &query(select))).await?),
        Op::Count(select) => Outcome::of(covered!(place, db.count(name, &query(select))).await?),
        Op::CountBy(select) => Outcome::of(covered!(place, db.count_by(name, &query(select), 1)).await?),
        Op::Totals(select, of) => Outcome::of(covered!(place, db.totals(name, &query(select), of)).await?),
        Op::TotalsBy { select, by, of } => {
            Outcome::of(covered!(place, db.totals_by(name, &query(select), by, of)).await?)
        }
        Op::Explain(select) => plan_outcome(select, &covered!(place, db.explain(name, &query(select))).await?),
        Op::Pages(select) => {
            let mut rows = Vec::new();
            let mut token = None;
            loop {
                let page = covered!(place, db.page(name, &query(select), token.as_ref())).await?;
                assert!(Some(page.records.len()) <= select.limit, "a page exceeds its limit");
                rows.extend(page.records.into_iter().map(|entry| entry.record));
                token = page.next;
                if token.is_none() {
                    break Outcome::of(rows);
                }
            }
        }
        Op::History(key) => {
            let start = covered!(place, db.history_start(name)).await;
            let last = covered!(place, db.history(name, Some(&json_key(key)), 1)).await.map(|mut writes| writes.pop());
            let before = last.as_ref().ok().and_then(Option::as_ref);
            let earlier = covered!(place, db.history_page(name, Some(&json_key(key)), before, 2)).await?;
            let last = last?;
            assert!(start? >= 1);
            assert!(last.iter().all(|last| earlier.iter().all(|write| write.round <= last.round && write != last)));
            Outcome::of(last.and_then(|write| write.record).filter(|row| !is_expired(row)))
        }
        Op::HasUsedNumber(number) => Outcome::of(covered!(place, db.last_number(name)).await?.unwrap_or(0) >= *number),

        Op::SkipNumbers(last) => Outcome::of(covered!(place, db.skip_numbers(name, *last)).await.map(|()| last)?),
        Op::Put(row) => Outcome::of(covered!(place, db.put_record(name, row)).await?.existed()),
        Op::Insert(row) => Outcome::of(covered!(place, db.insert_record(name, row)).await?.existed()),
        Op::Create(row) => {
            let row = covered!(place, db.with_new_key(name, row.clone())).await?;
            db.insert_record(name, &row).await?;
            Outcome::of(row)
        }
        Op::Patch(key, field, value) => {
            let patch = json!({ field: value });
            Outcome::of(covered!(place, db.update_record(name, &json_key(key), &patch)).await?.is_some())
        }
        Op::Remove(key) => Outcome::of(covered!(place, db.remove_record(name, &json_key(key))).await?.existed()),
        Op::SaveChanges(key, edit) => {
            let Some(before) = db.get_record(name, &json_key(key)).await?.map(plain) else {
                return Ok(Outcome::of(false));
            };
            Outcome::of(covered!(place, db.save_changes(name, &before, &edit.apply(before.clone()))).await?.existed())
        }
        Op::Take(key) | Op::Undo(key) => {
            let removed = covered!(place, db.take_record(name, &json_key(key))).await?;
            if let (Op::Undo(_), Some(removed)) = (&call.op, &removed) {
                covered!(place, db.restore_record(removed)).await?;
            }
            Outcome::of(removed.as_ref().map(|removed| removed.record()))
        }
        Op::Move(key, id) => {
            Outcome::of(covered!(place, db.move_record(name, &json_key(key), &json!({"id": id}))).await?.is_some())
        }
        Op::ImportMissing(row) => Outcome::of(covered!(place, db.import_records(name, vec![row.clone()])).await?),
        Op::UpdateAll(select, Edit::Set(field, value)) => {
            Outcome::of(covered!(place, db.update_records(name, &query(select), &json!({ field: value }))).await?)
        }
        Op::RemoveAll(select) => Outcome::of(covered!(place, db.remove_records(name, &query(select))).await?),
        Op::PutAll(rows) => Outcome::of(covered!(place, db.put_records(name, rows.clone())).await?.existed()),
        Op::Import(rows) => {
            let checked = covered!(place, db.check_records(name, rows)).await?.into_iter().collect::<Result<_>>()?;
            let mut existed = false;
            for receipt in covered!(place, db.put_checked(checked, |_| true)).await? {
                existed |= receipt?.existed();
            }
            Outcome::of(existed)
        }
        op => unreachable!("JSON has no {op:?}"),
    })
}

pub(super) async fn with_request_id(way: &Way, db: &JsonRecords, id: [u8; 16], call: &Call) -> Result<Outcome> {
    let db = db.request_id(id);
    let db = if has_fingerprint(id) { db.fingerprint(call.to_string()) } else { db };
    run(way, &db, call).await
}

pub(super) fn json_key(key: &[u64]) -> Value {
    if let [only] = key { json!(only) } else { json!(key) }
}

pub(crate) fn query(select: &Select) -> JsonQuery {
    let mut query = selection(select.by);
    if let Some(other) = select.and {
        query = query.and(selection(other));
    }
    if let Some(other) = select.and_not {
        query = query.and_not(selection(other));
    }
    if let Some(other) = select.or {
        // Without a condition of its own, a query cannot have an `or`.
        query = query.and(JsonQuery::all()).or(selection(other));
    }
    if let Some(total) = select.group_order {
        query = query.order_groups_by(total);
    }
    if let Some(index) = select.order_by {
        query = query.order_by(index);
    }
    if let Some(limit) = select.limit {
        query = query.limit(limit);
    }
    query = query.offset(select.offset);
    if select.reverse {
        query = query.reverse();
    }
    select.then_by.iter().fold(query, |query, then| query.then_by(then.index, direction(then.descends)))
}

pub(super) fn selection(Selection { index, bounds }: Selection) -> JsonQuery {
    let query = index.map_or_else(JsonQuery::all, |index| JsonQuery::index(format!("by_{index}")));
    match bounds {
        Bounds::Any => query,
        Bounds::Is(value) => query.equals(value),
        Bounds::Between(from, below) => query.from(from).below(below),
        Bounds::Above(start, None) => query.above(start),
        Bounds::Above(start, Some(end)) => query.above(start).through(end),
        Bounds::Leading(first, from, below) => query.leading(first).from(from).below(below),
        Bounds::Text(text) | Bounds::Words(text) => query.equals(text),
        Bounds::StartsWith(prefix) => query.starts_with(prefix),
        Bounds::Missing => query.missing(),
        Bounds::AnyOf(values) => query.any_of(values),
        Bounds::OwnedBy(owner) => query.matching(JsonQuery::index("owner").equals(owner)),
        Bounds::ReferredBy(referrer, field, owner) => {
            let referrers = owner.map_or_else(JsonQuery::all, |owner| JsonQuery::index("owner").equals(owner));
            JsonQuery::referred_by(referrer.name(), field, referrers)
        }
        Bounds::InProjectOf(owner) => {
            query.matching(selection(Selection { index: Some("project"), bounds: Bounds::OwnedBy(owner) }))
        }
    }
}
