//! The reference model: one ordered map, and full scans. It follows the manual, and uses nothing of the library.

mod judge;
mod reads;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::{Value, json};

pub(crate) use self::judge::Judge;
pub(crate) use self::reads::selects;
use crate::call::{BARRED, Call, Key, Refusal, Row, Select, Table, number, remove_barred_if};

/// An expiry time that no run reaches. Any other one has passed when the model is compared.
pub(crate) const FAR_FUTURE_SECONDS: u64 = 4_000_000_000;

pub(crate) type RowId = (Table, Key);

#[derive(Clone, Default)]
pub(crate) struct Model {
    /// Has no expired records.
    rows: BTreeMap<RowId, Rc<Row>>,
    /// The records that have expired since their last write. The library may still store them.
    expired: BTreeSet<RowId>,
    /// The notes that were removed or moved, unless their keys have got records since.
    trash: BTreeMap<RowId, Rc<Row>>,
    /// The generated keys that were ever stored or given out.
    used_numbers: BTreeSet<(Table, u64)>,
}

/// All that the meaning of a call may depend on.
#[derive(Clone, Copy, Default)]
pub(crate) struct Caller {
    /// `None` if no rules limit the caller.
    pub(crate) user: Option<u64>,
    pub(crate) uses_json: bool,
    /// The nodes decide about each note of a device alone.
    pub(crate) is_device: bool,
    /// How many records the cascades of a transaction may take. `None` for a `Store`.
    pub(crate) cascade_max: Option<usize>,
    pub(crate) new_field: NewField,
}

/// What a program can do with the field [`BARRED`].
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum NewField {
    /// It does not see the field, and its writes keep the stored value.
    #[default]
    Lacking,
    /// It writes no value yet, since the cluster may not have switched.
    Pending,
    Usable,
}

impl NewField {
    /// Returns what the program sees of these rows.
    pub(crate) fn view(self, rows: impl serde::Serialize) -> Value {
        let mut rows = json!(rows);
        if self == NewField::Lacking {
            remove_barred_if(&mut rows, |_| true);
        }
        rows
    }
}

/// What a call returns and changes, unless it is refused.
#[derive(Default)]
pub(crate) struct Effect {
    value: Value,
    changes: BTreeMap<RowId, Option<Row>>,
    /// A number that is used up without a record.
    skipped: Option<(Table, u64)>,
    /// All reasons to refuse the call. The library may name any of them.
    refusals: Vec<Refusal>,
    /// Whether the write replaces an expired record, which `Receipt::existed` counts until the log has removed it.
    may_have_existed: bool,
    /// Whether the rules may refuse the call before it finds that there is nothing to change.
    may_be_forbidden: bool,
    /// The number of records that a removal reaches through references.
    cascaded: usize,
}

impl Effect {
    pub(crate) fn is_refused(&self) -> bool {
        !self.refusals.is_empty()
    }

    fn refuse_if(&mut self, condition: bool, refusal: Refusal) {
        if condition && !self.refusals.contains(&refusal) {
            self.refusals.push(refusal);
        }
    }
}

impl Model {
    pub(crate) fn get(&self, table: Table, key: &[u64]) -> Option<&Row> {
        self.rows.get(&(table, key.to_vec())).map(|row| &**row)
    }

    /// Returns the records of a table in the order of their keys.
    pub(crate) fn rows(&self, table: Table) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(move |(id, _)| id.0 == table).map(|(_, row)| &**row)
    }

    pub(crate) fn highest_number(&self, table: Table) -> u64 {
        self.used_numbers.range((table, 0)..=(table, u64::MAX)).next_back().map_or(0, |used| used.1)
    }

    /// Takes a read or a single write. The row of a `Create` must have its number.
    pub(crate) fn effect(&self, caller: Caller, call: &Call) -> Effect {
        if call.op.writes() {
            let effect = writes::effect(self, caller, call);
            return Effect { value: caller.new_field.view(&effect.value), ..effect };
        }
        match reads::result(self, caller, call) {
            Ok(value) => Effect { value: caller.new_field.view(value), ..Effect::default() },
            Err(refusal) => Effect { refusals: vec![refusal], ..Effect::default() },
        }
    }

    pub(crate) fn apply(&mut self, effect: Effect) {
        self.used_numbers.extend(effect.skipped);
        for (id, row) in effect.changes {
            if id.0.is_generated() && row.is_some() {
                self.used_numbers.insert((id.0, id.1[0]));
            }
            if row.as_ref().is_some_and(is_expired) {
                self.expired.insert(id.clone());
            } else {
                self.expired.remove(&id);
            }
            if let Some(row) = row.filter(|row| !is_expired(row)) {
                self.trash.remove(&id);
                self.rows.insert(id, Rc::new(row));
            } else {
                self.trash.extend(self.rows.remove_entry(&id).filter(|(id, _)| id.0 == Table::Note));
            }
        }
    }

    pub(crate) fn query(&self, user: Option<u64>, table: Table, select: &Select) -> Vec<&Row> {
        reads::query(self, user, table, select)
    }

    pub(crate) fn may_read(&self, user: Option<u64>, table: Table, row: &Row) -> bool {
        let Some(user) = user else { return true };
        match table {
            Table::Member => row["user"] == user,
            Table::Project => true,
            Table::Issue | Table::Claim => owns(user, row),
            Table::Task => has_task(user, row),
            Table::Note => self.get(Table::Member, &[user, number(&row["team"])]).is_some(),
        }
    }

    fn may_write(&self, user: Option<u64>, (table, key): &RowId, after: Option<&Row>) -> bool {
        let Some(user) = user else { return true };
        let both = || self.get(*table, key).into_iter().chain(after);
        let is_allowed = match table {
            Table::Member => false,
            Table::Project | Table::Claim => true,
            Table::Task => both().all(|task| has_task(user, task)),
            Table::Issue => {
                let teams = self.rows(Table::Member).filter(|member| member["user"] == user).count();
                teams == 2 || both().all(|issue| issue["priority"] != 3)
            }
            Table::Note => {
                let member = self.get(Table::Member, &[user, key[0]]);
                member.is_some_and(|it| it["may_write"] == true) && after.is_none_or(|it| number(&it["likes"]) <= 3)
            }
        };
        is_allowed && both().all(|row| owns(user, row))
    }
}

/// Tasks are eventually consistent, so only their keys can hide them.
fn has_task(user: u64, task: &Row) -> bool {
    number(&task["id"]) % 3 != user
}

fn owns(user: u64, row: &Row) -> bool {
    (row["owner"] == 0 || row["owner"] == user) && row[BARRED] != user
}

pub(crate) fn is_expired(row: &Row) -> bool {
    row["expires"]["secs_since_epoch"].as_u64().is_some_and(|seconds| seconds < FAR_FUTURE_SECONDS)
}
