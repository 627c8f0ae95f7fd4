//! One step of a removal by query.
//!
//! Invariants:
//! - A record is removed only if the query selects it in the batch that removes it.
//! - If the rules refuse one record, the step removes none.

use bytes::Bytes;

use super::Batch;
use super::stored::stored_value;
use crate::command::{Applied, Refusal, Write};
use crate::error::{ErrorInternal as _, Result};
use crate::schema::{Plan, RecordVtable, Selector};
use crate::storage::{RowsExt, layout};

/// The most keys in one step. Other writes wait for it.
pub const REMOVAL_KEYS_MAX: usize = 128;

impl Batch<'_> {
    /// Removes those of these records that the plan selects. [`Applied::number`] counts them. After the inner error, the batch
    /// can continue.
    pub(in crate::eventual) fn remove_selected(
        &mut self,
        plan: &Plan,
        vtable: &RecordVtable,
        keys: Vec<Bytes>,
    ) -> Result<Result<Applied>> {
        self.join_changed()?;
        let removals = match self.checked_removals(plan, vtable, keys) {
            Ok(removals) => removals,
            Err(error) => return Ok(Err(error)),
        };

        let mut removed = 0;
        for removal in &removals {
            match self.write_unmerged(removal)? {
                Ok(applied) => removed += u64::from(applied.existed),
                Err(refusal) => return Ok(Err(refusal.into_error(self.catalog).after_writes(removed))),
            }
        }
        Ok(Ok(Applied { number: Some(removed), ..Applied::new(self.next_round(), false) }))
    }

    fn checked_removals(&self, plan: &Plan, vtable: &RecordVtable, keys: Vec<Bytes>) -> Result<Vec<Write>> {
        let record = plan.record;
        let selector = Selector::new(plan, vtable)?;
        let mut removals = Vec::new();
        for key in keys {
            if !self.selects(plan, &selector, &key)? {
                continue;
            }
            let removal = Write::Remove { record, key };
            if let Some(error) = self.scope_error(&removal)? {
                return Err(error);
            }
            if !self.may_write(&removal)? {
                return Err(Refusal::NotAllowed { record }.into_error(self.catalog));
            }
            removals.push(removal);
        }
        Ok(removals)
    }

    /// Returns whether the user would get this record from the plan, without its limit.
    fn selects(&self, plan: &Plan, selector: &Selector, key: &[u8]) -> Result<bool> {
        let is_readable = |value: &Bytes| self.rights.as_ref().is_none_or(|rights| rights.may_read(plan.record, value));
        let Some(value) = stored_value(&self.draft, plan.record, key)?.filter(is_readable) else { return Ok(false) };
        let Some(index_key) = selector.position(key, &value)? else { return Ok(false) };

        // In an index, a change can move the record before the start of the plan.
        let Some(index) = plan.index else { return Ok(true) };
        let row = layout::index_key(plan.record, index, &index_key, key);
        let start = self.draft.row_to_resume_after(plan, index, &selector.vtable)?;
        Ok(start.is_none_or(|start| if plan.reverse { row < start } else { row > start }))
    }
}
