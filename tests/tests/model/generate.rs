//! Draws random calls. It reads the model, so that most calls concern stored records.

mod values;

use netabase::testing::Random;
use serde_json::Value;

use self::values::Values;
use crate::call::{Call, Edit, INVALID_PRIORITY, INVALID_WORD, Op, Row, Select, Table, Transaction};
use crate::reference::{Caller, Model, RowId};

/// An [`Op`] without its arguments.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Get,
    GetAll,
    Query,
    First,
    Count,
    CountBy,
    Totals,
    TotalsBy,
    Pages,
    Load,
    Stream,
    Explain,
    History,
    Backup,
    HasUsedNumber,
    Put,
    Insert,
    Create,
    Update,
    Patch,
    SaveChanges,
    Remove,
    Take,
    Undo,
    ImportMissing,
    Move,
    PutAll,
    CreateAll,
    Import,
    RemoveAll,
    UpdateAll,
    SkipNumbers,
    Transaction,
    Operations,
}

impl Kind {
    /// The reads that all typed handles have.
    pub(crate) const READS: &[Kind] = &[
        Kind::Get,
        Kind::GetAll,
        Kind::Query,
        Kind::First,
        Kind::Count,
        Kind::CountBy,
        Kind::Totals,
        Kind::TotalsBy,
        Kind::Pages,
    ];
    /// The writes of a transaction.
    pub(crate) const WRITES: &[Kind] =
        &[Kind::Put, Kind::Insert, Kind::Create, Kind::Update, Kind::Remove, Kind::RemoveAll];

    pub(crate) fn exists_for(self, table: Table) -> bool {
        match self {
            Kind::Create | Kind::CreateAll | Kind::HasUsedNumber | Kind::SkipNumbers => table.is_generated(),
            Kind::Transaction | Kind::Operations => !table.is_eventual(),
            Kind::Totals | Kind::TotalsBy => table != Table::Member,
            _ => true,
        }
    }
}

pub(crate) fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.index(choices.len())].clone()
}

pub(crate) fn agreed_table(random: &mut Random) -> Table {
    use Table::{Claim, Issue, Member, Project};
    pick(random, &[Member, Project, Project, Project, Issue, Issue, Issue, Issue, Claim, Claim])
}

fn as_patch(edit: Edit) -> (String, Value) {
    match edit {
        Edit::Set(field, value) => (field, value),
        Edit::Raise => ("priority".to_owned(), 1.into()),
        Edit::Like => ("likes".to_owned(), serde_json::json!({"add": 7})),
    }
}

/// Gives a single write a value that the check of its table refuses, if that has one.
fn make_invalid(table: Table, op: &mut Op) {
    let (field, value) = match table {
        Table::Issue => ("title".to_owned(), Value::from(INVALID_WORD)),
        Table::Task | Table::Note => ("priority".to_owned(), Value::from(INVALID_PRIORITY)),
        Table::Member | Table::Project | Table::Claim => return,
    };
    match op {
        Op::Put(row) | Op::Insert(row) | Op::Create(row) => row[field] = value,
        Op::Update(_, edit) | Op::SaveChanges(_, edit) | Op::UpdateAll(_, edit) => *edit = Edit::Set(field, value),
        Op::Patch(key, ..) => *op = Op::Patch(key.clone(), field, value),
        _ => {}
    }
}

pub(crate) struct Generator<'g> {
    random: &'g mut Random,
    /// Includes the earlier writes of the call that is being drawn.
    model: Model,
    caller: Caller,
    /// The record that the calls of one step prefer, so that they affect each other.
    focus: Option<RowId>,
    /// Whether an explicit key may be the next generated one. Not in races: JSON takes a number in a call of its own.
    may_name_next_number: bool,
}

impl<'g> Generator<'g> {
    pub(crate) fn new(random: &'g mut Random, model: &Model, caller: Caller, focus: Option<RowId>) -> Self {
        Generator { random, model: model.clone(), caller, may_name_next_number: focus.is_none(), focus }
    }

    pub(crate) fn values(&mut self) -> Values<'_> {
        Values {
            random: self.random,
            model: &self.model,
            user: self.caller.user,
            new_field: self.caller.new_field,
            may_name_next_number: self.may_name_next_number,
            focus: self.focus.as_ref(),
        }
    }

    /// Returns a record for the calls of a race. It may be missing.
    pub(crate) fn focus(mut self, table: Table) -> RowId {
        self.may_name_next_number = false;
        (table, self.values().key_with(table, 600))
    }

    pub(crate) fn call(&mut self, kind: Kind, table: Table) -> Call {
        let mut values = self.values();
        let mut op = match kind {
            Kind::Get => Op::Get(values.key(table)),
            Kind::GetAll => Op::GetAll((0..values.random.below(6)).map(|_| values.key(table)).collect()),
            Kind::Query => Op::Query(values.select(table)),
            Kind::First => Op::First(values.select(table)),
            Kind::Count => Op::Count(values.select(table)),
            Kind::CountBy => Op::CountBy(values.select_groups(table)),
            Kind::Totals => Op::Totals(values.select_totals(table), values.summed(table)),
            Kind::TotalsBy => Op::TotalsBy {
                select: values.select_grouped_totals(table),
                by: values.sortable(table),
                of: values.summed(table),
            },
            Kind::Pages => Op::Pages(Select { limit: Some(1 + values.random.index(5)), ..values.select(table) }),
            Kind::Load => Op::Load(Select { limit: Some(1 + values.random.index(5)), ..values.select(table) }),
            Kind::Stream => Op::Stream(values.select(table)),
            Kind::Explain => Op::Explain(values.select(table)),
            Kind::History => Op::History(values.key(table)),
            Kind::Backup => Op::Backup(values.select(table)),
            Kind::Put => Op::Put(values.row(table)),
            Kind::Insert => Op::Insert(values.row(table)),
            Kind::Create => Op::Create(values.row(table)),
            Kind::Update => Op::Update(values.key(table), values.edit(table)),
            Kind::Patch => {
                let (field, value) = as_patch(values.edit(table));
                Op::Patch(values.key(table), field, value)
            }
            Kind::Remove => Op::Remove(values.key(table)),
            Kind::SaveChanges => Op::SaveChanges(values.key(table), values.edit(table)),
            Kind::Take => Op::Take(values.key(table)),
            Kind::Undo => {
                let key = values.key(table);
                // An outcome cannot show that only the second half of the call was refused.
                let undo = Call { table, op: Op::Undo(key.clone()) };
                if self.model.effect(self.caller, &undo).is_refused() { Op::Take(key) } else { undo.op }
            }
            Kind::ImportMissing => Op::ImportMissing(values.row(table)),
            // The model does not know which keys have had a record, so the new one is unused.
            Kind::Move => Op::Move(values.key(table), 1_000 + values.random.below(1 << 40)),
            Kind::RemoveAll => Op::RemoveAll(values.select(table)),
            Kind::UpdateAll => self.update_all(table),
            Kind::HasUsedNumber => Op::HasUsedNumber(self.model.highest_number(table)),
            Kind::SkipNumbers => Op::SkipNumbers(self.model.highest_number(table) + 100),
            Kind::PutAll => Op::PutAll(self.independent_rows(table)),
            Kind::CreateAll => Op::CreateAll(self.new_rows(table)),
            Kind::Import => Op::Import(self.independent_rows(table)),
            Kind::Transaction => {
                let count = 1 + self.random.index(5);
                let calls = self.calls(
                    count,
                    table,
                    &[Kind::READS, &[Kind::Load, Kind::UpdateAll], Kind::WRITES, Kind::WRITES].concat(),
                );
                let aborts = self.random.happens(150);
                Op::Transaction(Transaction { calls, aborts, uses_try: self.random.happens(500) })
            }
            Kind::Operations => {
                let count = 2 + self.random.index(2);
                Op::Operations(self.calls(count, table, &[Kind::Put, Kind::Create, Kind::Remove]))
            }
        };
        if self.random.happens(50) {
            make_invalid(table, &mut op);
        }
        Call { table, op }
    }

    /// The model cannot tell which records a call changes before a refused one, or how its steps affect a reference in its query. So
    /// such a call gets at most one record.
    fn update_all(&mut self, table: Table) -> Op {
        let mut select = self.values().select(table);
        let mut edit = self.values().edit(table);
        if self.caller.uses_json {
            let (field, value) = as_patch(edit);
            edit = Edit::Set(field, value);
        }

        let selections = [Some(select.by), select.and, select.and_not, select.or];
        let crosses_reference = selections.into_iter().flatten().any(|selection| selection.bounds.crosses_reference());
        let call = Call { table, op: Op::UpdateAll(select.clone(), edit.clone()) };
        if crosses_reference || self.model.effect(self.caller, &call).is_refused() {
            select.limit = Some(1);
        }
        Op::UpdateAll(select, edit)
    }

    /// Returns a transaction with this many calls of one kind for each table.
    pub(crate) fn bulk(&mut self, kind: Kind, counts: &[(Table, usize)], aborts: bool) -> Call {
        let tables = counts.iter().flat_map(|&(table, count)| std::iter::repeat_n(table, count));
        let calls = tables.map(|table| self.next_in_transaction(kind, table)).collect();
        Call { table: counts[0].0, op: Op::Transaction(Transaction { calls, aborts, uses_try: false }) }
    }

    fn calls(&mut self, count: usize, preferred: Table, kinds: &[Kind]) -> Vec<Call> {
        let mut calls = Vec::new();
        while calls.len() < count {
            let table = if self.random.happens(650) { preferred } else { agreed_table(self.random) };
            let kind = pick(self.random, kinds);
            if kind.exists_for(table) {
                calls.push(self.next_in_transaction(kind, table));
            }
        }
        calls
    }

    fn next_in_transaction(&mut self, kind: Kind, table: Table) -> Call {
        // A refused transaction over HTTP does not show its numbers, so the model could not tell what such a key names.
        self.may_name_next_number &= !(self.caller.uses_json && kind == Kind::Create);
        let mut call = self.call(kind, table);
        // A new record or the other call of a race could make it stop halfway.
        if let Op::UpdateAll(select, _) = &mut call.op {
            select.limit = Some(1);
        }
        // The number of a new record is not known yet.
        if call.op.writes() && kind != Kind::Create {
            let effect = self.model.effect(self.caller, &call);
            if !effect.is_refused() {
                self.model.apply(effect);
            }
        }
        call
    }

    /// A refused `create_records` does not show the keys of its other records. So this returns only rows that it accepts.
    fn new_rows(&mut self, table: Table) -> Vec<Row> {
        let mut after = self.model.clone();
        let mut rows = Vec::new();
        for position in 0..2 + self.random.below(6) {
            let mut row = self.values().row(table);
            // No row refers to this number.
            row["id"] = Value::from(self.model.highest_number(table) + (1 << 40) + position);
            let effect = after.effect(self.caller, &Call { table, op: Op::Create(row.clone()) });
            if !effect.is_refused() {
                after.apply(effect);
                rows.push(row);
            }
        }
        rows
    }

    /// `put_records` stores its records in any order, and may store some after a refused one. So no record depends on another
    /// one, and only the last one can be refused.
    fn independent_rows(&mut self, table: Table) -> Vec<Row> {
        let mut after = self.model.clone();
        let mut rows: Vec<Row> = Vec::new();
        for _ in 0..2 + self.random.below(6) {
            let row = self.values().row(table);
            let put = Call { table, op: Op::Put(row.clone()) };
            let effect = after.effect(self.caller, &put);
            let is_repeated = rows.iter().any(|other| table.key_of(other) == table.key_of(&row));
            if is_repeated || effect.is_refused() != self.model.effect(self.caller, &put).is_refused() {
                continue;
            }

            rows.push(row);
            if effect.is_refused() {
                break;
            }
            after.apply(effect);
        }
        rows
    }
}
