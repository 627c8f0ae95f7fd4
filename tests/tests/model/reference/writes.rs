//! What a single write changes, and why it is refused.

use std::collections::BTreeSet;

use serde_json::json;

use super::reads::index_values;
use super::{Caller, Effect, Model, NewField, RowId};
use crate::call::{BARRED, Call, Edit, INVALID_PRIORITY, INVALID_WORD, Op, Refusal, Row, Table, elements, number};

#[derive(Clone, Copy, PartialEq)]
enum OnRemoval {
    Restrict,
    Cascade,
    Clear,
}

struct Reference {
    owner: Table,
    field: &'static str,
    target: Table,
    rule: OnRemoval,
}

const REFERENCES: &[Reference] = &[
    Reference { owner: Table::Issue, field: "project", target: Table::Project, rule: OnRemoval::Cascade },
    Reference { owner: Table::Issue, field: "parent", target: Table::Issue, rule: OnRemoval::Cascade },
    Reference { owner: Table::Issue, field: "duplicate_of", target: Table::Issue, rule: OnRemoval::Restrict },
    Reference { owner: Table::Issue, field: "moved_from", target: Table::Project, rule: OnRemoval::Clear },
    Reference { owner: Table::Issue, field: "related", target: Table::Issue, rule: OnRemoval::Clear },
    Reference { owner: Table::Claim, field: "issue", target: Table::Issue, rule: OnRemoval::Restrict },
    Reference { owner: Table::Claim, field: "paid_by", target: Table::Project, rule: OnRemoval::Cascade },
];

const UNIQUE_INDEXES: &[(Table, &str)] = &[(Table::Project, "name"), (Table::Claim, "desk")];

impl Reference {
    fn targets(&self, row: &Row) -> Vec<RowId> {
        elements(&row[self.field]).iter().map(|key| (self.target, vec![number(key)])).collect()
    }
}

pub(super) fn effect(model: &Model, caller: Caller, call: &Call) -> Effect {
    let table = call.table;
    let user = caller.user;
    let visible = |key: &[u64]| model.get(table, key).filter(|row| model.may_read(user, table, row));
    match &call.op {
        Op::Put(row) => {
            let row = completed(model, caller, table, row);
            let replaces_other = model.get(table, &table.key_of(&row)).is_some_and(|stored| *stored != row);
            let mut effect = put(model, user, table, row);
            effect.refuse_if(table == Table::Note && replaces_other, Refusal::InvalidRequest);
            effect
        }
        Op::Insert(row) => {
            let mut effect = Effect { may_have_existed: false, ..put(model, user, table, row.clone()) };
            effect.refuse_if(model.get(table, &table.key_of(row)).is_some(), Refusal::AlreadyExists);
            effect
        }
        Op::Create(row) => Effect { value: row.clone(), ..put(model, user, table, row.clone()) },
        Op::Update(key, edit) => match visible(key) {
            Some(row) => {
                let row = edit.apply(row.clone());
                Effect { value: row.clone(), ..put(model, user, table, row) }
            }
            None => Effect::default(),
        },
        Op::Patch(key, field, value) => {
            let update = Op::Update(key.clone(), Edit::Set(field.clone(), value.clone()));
            let update = effect(model, caller, &Call { table, op: update });
            // No rule lets a user write any member.
            let may_be_forbidden = user.is_some() && table == Table::Member;
            Effect { value: json!(!update.value.is_null()), may_have_existed: false, may_be_forbidden, ..update }
        }
        Op::Remove(key) => {
            let existed = model.get(table, key).is_some();
            let may_have_existed = model.expired.contains(&(table, key.clone()));
            Effect { value: json!(existed), may_have_existed, ..remove(model, user, [(table, key.clone())].into()) }
        }
        Op::SaveChanges(key, edit) => match visible(key).map(|row| (row, edit.apply(row.clone()))) {
            Some((before, after)) if *before != after => put(model, user, table, after),
            _ => Effect { value: json!(false), ..Effect::default() },
        },
        Op::Take(key) => match visible(key) {
            Some(row) => Effect { value: row.clone(), ..remove(model, user, [(table, key.clone())].into()) },
            None => Effect::default(),
        },
        Op::Undo(key) => match visible(key) {
            Some(row) => Effect { value: row.clone(), ..put(model, user, table, row.clone()) },
            None => Effect::default(),
        },
        Op::Move(key, id) => match visible(key) {
            Some(row) => {
                let moved = Edit::Set("id".to_owned(), json!(id)).apply(row.clone());
                let mut effect = Effect { value: json!(true), ..put(model, user, table, moved) };
                effect.changes.insert((table, key.clone()), None);
                let is_barred = row.get(BARRED).is_some_and(|barred| !barred.is_null());
                effect.refuse_if(is_barred && caller.new_field == NewField::Lacking, Refusal::InvalidRequest);
                effect
            }
            None => Effect { value: json!(false), ..Effect::default() },
        },
        Op::ImportMissing(row) => {
            let insert = put(model, user, table, row.clone());
            let id = (table, table.key_of(row));
            if model.rows.contains_key(&id) {
                return Effect { value: json!(0), may_be_forbidden: insert.is_refused(), ..Effect::default() };
            }
            let restore = model.trash.get(&id).map(|removed| put(model, user, table, Row::clone(removed)));
            Effect { value: json!(1), ..restore.unwrap_or(insert) }
        }
        Op::RemoveAll(select) => {
            let rows = model.query(user, table, select);
            let selected = rows.iter().map(|row| (table, table.key_of(row))).collect();
            Effect { value: json!(rows.len()), ..remove(model, user, selected) }
        }
        Op::UpdateAll(select, edit) => {
            let rows = model.query(user, table, select);
            let mut all = Effect { value: json!(rows.len()), ..Effect::default() };
            let mut after = model.clone();
            for row in rows {
                let one = put(&after, user, table, edit.apply(row.clone()));
                one.refusals.iter().for_each(|refusal| all.refuse_if(true, refusal.clone()));
                all.changes.extend(one.changes.clone());
                after.apply(one);
            }
            all
        }
        Op::SkipNumbers(last) => {
            let mut effect = Effect { value: json!(last), skipped: Some((table, *last)), ..Effect::default() };
            effect.refuse_if(user.is_some(), Refusal::NotAllowed);
            effect
        }
        op => unreachable!("{op:?} is not a single write"),
    }
}

/// Adds the stored value of a field that the caller lacks.
fn completed(model: &Model, caller: Caller, table: Table, row: &Row) -> Row {
    let mut row = row.clone();
    let stored = model.get(table, &table.key_of(&row)).and_then(|stored| stored.get(BARRED));
    if let Some(barred) = stored.filter(|_| caller.new_field == NewField::Lacking) {
        row[BARRED] = barred.clone();
    }
    row
}

fn put(model: &Model, user: Option<u64>, table: Table, row: Row) -> Effect {
    let id = (table, table.key_of(&row));
    let mut effect = Effect { value: json!(model.rows.contains_key(&id)), ..Effect::default() };
    effect.may_have_existed = model.expired.contains(&id);
    effect.refuse_if(!model.may_write(user, &id, Some(&row)), Refusal::NotAllowed);
    let has_invalid_title = row["title"].as_str().is_some_and(|title| title.contains(INVALID_WORD));
    effect.refuse_if(has_invalid_title || row["priority"] == INVALID_PRIORITY, Refusal::CheckFailed);

    for (_, index) in UNIQUE_INDEXES.iter().filter(|unique| unique.0 == table) {
        let value = index_values(table, Some(index), &row);
        let mut others = model.rows(table).filter(|other| table.key_of(other) != id.1);
        effect
            .refuse_if(others.any(|other| index_values(table, Some(index), other) == value), Refusal::UniqueViolation);
    }
    for target in REFERENCES.iter().filter(|it| it.owner == table).flat_map(|it| it.targets(&row)) {
        effect.refuse_if(target != id && !model.rows.contains_key(&target), Refusal::MissingReference);
    }

    effect.changes.insert(id, Some(row));
    effect
}

/// One decision for all selected records and their cascades.
fn remove(model: &Model, user: Option<u64>, selected: BTreeSet<RowId>) -> Effect {
    let mut removed = selected.clone();
    loop {
        let next = surviving_referrers(model, &removed, OnRemoval::Cascade);
        if next.is_empty() {
            break;
        }
        removed.extend(next);
    }

    let mut effect = Effect { cascaded: removed.len() - selected.len(), ..Effect::default() };
    let is_hidden = |id: &RowId| !model.may_read(user, id.0, &model.rows[id]);
    for id in surviving_referrers(model, &removed, OnRemoval::Restrict) {
        effect.refuse_if(true, Refusal::StillReferenced);
        effect.refuse_if(is_hidden(&id), Refusal::NotAllowed);
    }
    for id in surviving_referrers(model, &removed, OnRemoval::Clear) {
        let row = cleared(id.0, &model.rows[&id], &removed);
        effect.refuse_if(is_hidden(&id) || !model.may_write(user, &id, Some(&row)), Refusal::NotAllowed);
        effect.changes.insert(id, Some(row));
        effect.cascaded += 1;
    }
    for id in removed {
        effect.refuse_if(!model.may_write(user, &id, None), Refusal::NotAllowed);
        effect.refuse_if(!selected.contains(&id) && is_hidden(&id), Refusal::NotAllowed);
        effect.changes.insert(id, None);
    }
    effect
}

fn cleared(table: Table, row: &Row, removed: &BTreeSet<RowId>) -> Row {
    let mut cleared = row.clone();
    for Reference { field, target, .. } in
        REFERENCES.iter().filter(|it| it.owner == table && it.rule == OnRemoval::Clear)
    {
        let mut kept = elements(&row[field]).iter().filter(|key| !removed.contains(&(*target, vec![number(key)])));
        cleared[field] = if row[field].is_array() { kept.cloned().collect() } else { json!(kept.next()) };
    }
    cleared
}

/// Returns the records that are not removed, and refer to a removed one with this rule.
fn surviving_referrers(model: &Model, removed: &BTreeSet<RowId>, rule: OnRemoval) -> Vec<RowId> {
    let refers = |table: Table, row: &Row| {
        let references = REFERENCES.iter().filter(|it| it.owner == table && it.rule == rule);
        references.flat_map(|it| it.targets(row)).any(|target| removed.contains(&target))
    };
    let referrers = model.rows.iter().filter(|(id, row)| !removed.contains(id) && refers(id.0, row));
    referrers.map(|(id, _)| id.clone()).collect()
}
