//! What a request needs to know about the rows before it reads them. Nothing here returns a record.

use super::access::Access;
use crate::error::{Error, Result};
use crate::schema::{After, Condition, Plan, RecordId, RecordVtable};
use crate::storage::{MixedIndex, Rows, RowsExt, not_in_index};

#[derive(Clone, Copy)]
pub(crate) struct RowVersions<'r> {
    pub(super) rows: &'r dyn Rows,
    pub(super) access: &'r Access,
}

impl RowVersions<'_> {
    /// Returns the oldest stored version of a record type, and the active one.
    pub(crate) fn versions_of(self, record: RecordId) -> Result<Option<(u8, u8)>> {
        self.rows.versions_of(record)
    }

    /// The reason for a stuck conversion has the keys of records that this client may not be allowed to read.
    fn without_keys(self, error: Error) -> Error {
        match error {
            Error::ConversionStuck { record, records, .. } if !self.access.is_unlimited() => {
                let reason = "ask an operator to correct the records that `status()` names on a node".to_owned();
                Error::ConversionStuck { record, records, reason }
            }
            other => other,
        }
    }

    /// Fails while migration steps may still fill this type.
    pub(crate) fn check_settled(self, record: RecordId) -> Result<()> {
        self.access.check_settled(self.rows, record).map(drop)
    }

    /// Fails unless the changes from this round on have all values that migration steps give them.
    pub(crate) fn check_history(self, record: RecordId, first_round: u64) -> Result<()> {
        let settled_round = self.access.check_settled(self.rows, record)?;
        if first_round.max(1) <= settled_round {
            return Err(Error::Compacted { oldest: settled_round + 1 });
        }
        Ok(())
    }

    /// Refuses a plan whose success or error would tell something about a record that the client may not read.
    pub(crate) fn check_plan(self, plan: &Plan, vtable: &RecordVtable) -> Result<()> {
        self.check_settled(plan.record)?;
        Condition::targets(&plan.conditions).into_iter().try_for_each(|target| self.check_settled(target))?;

        let RowVersions { rows, access } = self;
        if plan.limit == Some(0) {
            MixedIndex::check_built(rows, plan, vtable).map_err(|error| self.without_keys(error))?;
        }
        if !access.is_unlimited()
            && let Err(error @ Error::ConversionStuck { .. }) = MixedIndex::of(rows, plan, vtable)
        {
            return Err(self.without_keys(error));
        }
        // Otherwise the success of the query would show that this record has a key between the bounds.
        if let (Some(After::Key(key)), Some(id)) = (&plan.after, plan.sorted_by())
            && (plan.order.is_some()
                || vtable.versions().filter_map(|version| version.index(id)).any(|index| index.many.is_some()))
            && !rows.stored(plan.record, key)?.is_some_and(|(_, value)| access.may_read(plan.record, &value))
        {
            return Err(not_in_index(vtable));
        }
        Ok(())
    }
}
