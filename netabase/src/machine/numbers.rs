//! The numbers for generated keys. No number is given out twice, also after its record was removed or never stored.

use std::ops::Bound;

use bytes::Bytes;

use crate::Error;
use crate::command::{Applied, Outcome, Refusal};
use crate::schema::{RecordId, decode_all};
use crate::storage::{Draft, Rows, WriteSet, as_slice, layout};

/// Takes the next number of a record type. It is also above every stored key, such as those of an import.
pub(crate) fn take_number(draft: &mut Draft<'_>, record: RecordId, round: u64) -> Result<Outcome, Error> {
    let (row_key, prefix) = (layout::number_key(record), layout::record_prefix(record));
    let taken = draft.get(&row_key)?;
    let upper = layout::successor(&prefix);
    let last = draft.scan(Bound::Included(&prefix), as_slice(&upper), true)?.next().transpose()?;
    let stored = last.and_then(|(row_key, _)| layout::split_record_key(&row_key));
    let greatest = taken.iter().chain(&stored).filter_map(|key| decode_all::<u64>(key).ok()).max();
    let Some(number) = greatest.unwrap_or(0).checked_add(1) else {
        return Ok(Err(Refusal::undecodable(
            record,
            "no number is left for its key: remove the last record".to_owned(),
        )));
    };
    let mut rows = WriteSet::default();
    rows.replace(row_key, taken.as_deref(), Some(Bytes::copy_from_slice(&number.to_be_bytes())));
    draft.write(rows);
    Ok(Ok(Applied { number: Some(number), ..Applied::new(round, false) }))
}
