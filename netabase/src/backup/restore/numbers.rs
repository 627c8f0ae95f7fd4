//! Leaves out the generated keys and the ids of sequences that lost writes may have used.
//!
//! A user whose id was lost may still have it in a token, and would get the rights of the next user with that id.

use std::sync::Arc;

use bytes::Bytes;

use super::Restored;
use crate::backup::place::LastState;
use crate::error::Result;
use crate::machine::skip_numbers;
use crate::schema::{Record, RecordId};
use crate::sequence::Sequence;
use crate::storage::{Engine, Rows, Store, StoreError, WriteSet, layout};

/// So many numbers are left out for each loss.
pub(super) const SKIPPED_NUMBERS: u64 = 1_000_000;

/// Whether the node of a backup has written after it.
#[derive(Clone, Debug, Default)]
pub(crate) enum LaterWrites {
    #[default]
    Possible,
    /// The caller has stated that.
    None,
    /// The node has stopped with this state, and has uploaded all of it.
    NoneAfter(LastState),
}

impl LaterWrites {
    pub(crate) fn are_possible(&self, restored: &Restored, round: u64) -> bool {
        match self {
            LaterWrites::Possible => true,
            LaterWrites::None => false,
            LaterWrites::NoneAfter(last) => restored.series.as_ref() != Some(&last.series) || round != last.round,
        }
    }
}

/// Advances all counters of a store that no node has opened yet. Returns whether it has any.
pub(crate) fn skip_lost_numbers(engine: &Arc<dyn Engine>, count: u64) -> Result<bool> {
    let store = Store::open_for_reading(Arc::clone(engine))?;
    let mut changes = skip_numbers(&store, count)?;
    changes.extend(advance_sequences(&store.view(), count)?);
    if changes.is_empty() {
        return Ok(false);
    }

    let mut sum = store.sum();
    let mut rows = Vec::new();
    for change in changes {
        sum.join(change.sum);
        rows.extend(change.rows.into_iter().map(|(key, row)| (Bytes::copy_from_slice(&key), row)));
    }
    rows.push(sum.row());
    rows.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));

    engine.write(&mut rows.into_iter(), true).map_err(StoreError::into_error)?;
    Ok(true)
}

fn advance_sequences(rows: &dyn Rows, count: u64) -> Result<Option<WriteSet>> {
    let prefix = layout::record_prefix(RecordId::named(Sequence::__VTABLE.name));
    let mut advanced = WriteSet::default();
    for row in rows.scan_prefix(&prefix)? {
        let (key, row) = row?;
        let Some((round, value)) = layout::split_record_value(&row) else {
            return Err(StoreError::Damaged("the row of a sequence is too short".to_owned()).into_error());
        };

        let mut sequence = Sequence::__decode(&value)?;
        sequence.next = sequence.next.saturating_add(count);
        advanced.replace(key, Some(&row), Some(layout::record_value(round, &sequence.__encode()?)));
    }
    Ok((!advanced.rows.is_empty()).then_some(advanced))
}
