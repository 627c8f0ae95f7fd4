//! Erases the returned values for `forget_history`, since they may be whole records. A repetition is still not executed.
//!
//! The results of a day do not fit into one round. So a node searches them on its own thread, and each command names some of them.

use bytes::Bytes;

use super::row::{Recorded, rows_after};
use super::usage;
use crate::Error;
use crate::command::RequestId;
use crate::storage::{Draft, Rows, WriteSet, layout};

/// The ids in one command. Their values take at most 1 MiB.
const IDS_MAX: usize = 256;

/// Returns the stored ids of the next rows with a value, for [`EraseValues`](crate::command::RequestsStep::EraseValues). It may
/// read all rows, so call it on a thread that may block.
pub fn requests_with_values(rows: &dyn Rows, after: Option<RequestId>) -> Result<Vec<RequestId>, Error> {
    let mut ids = Vec::new();
    for row in rows_after(rows, after)? {
        let (id, recorded) = row?;
        if has_value(&recorded) {
            ids.push(id);
        }
        if ids.len() == IDS_MAX {
            break;
        }
    }
    Ok(ids)
}

pub(super) fn erase_values(draft: &mut Draft<'_>, stored_ids: &[RequestId]) -> Result<(), Error> {
    for id in stored_ids {
        let key = layout::request_key(id.0);
        let Some(row) = draft.get(&key)? else { continue };
        let recorded = Recorded::decode(&row)?;
        if !has_value(&recorded) {
            continue;
        }

        usage::subtract(draft, &recorded)?;
        let erased = Recorded { value: Bytes::new(), ..recorded };
        usage::add(draft, &erased)?;
        draft.write(WriteSet::of_rows([(key, Some(erased.encode()?))]));
    }
    Ok(())
}

/// Below protocol level 7, the rows are few, and the start of an erasure does this.
pub(in crate::machine) fn erase_all_values(draft: &mut Draft<'_>) -> Result<(), Error> {
    let mut ids = requests_with_values(draft, None)?;
    while let Some(&last) = ids.last() {
        erase_values(draft, &ids)?;
        ids = requests_with_values(draft, Some(last))?;
    }
    Ok(())
}

/// One byte says whether an update has found its record.
fn has_value(recorded: &Recorded) -> bool {
    recorded.value.len() > 1
}
