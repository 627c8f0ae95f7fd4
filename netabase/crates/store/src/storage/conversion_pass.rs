//! The progress of converting the rows of a record type: the end of its version row. The machine writes it, and queries read
//! it to tell an index that is being built from one that cannot be built.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::layout;
use super::view::Rows;
use crate::Error;
use crate::schema::codec::{self, CodecError};
use crate::schema::{RecordId, ValueVersion};

/// One pass over the rows of a record type, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConversionPass {
    /// The key of the last row that was tried. `None` at the start.
    pub after: Option<Bytes>,
    /// The number of rows in this pass that could not be converted.
    pub stuck: u64,
    /// The reason for the first of them, with its key and the remedy.
    pub reason: Option<String>,
    /// Whether all rows were tried and some could not be converted. The next step then starts a new pass.
    pub is_complete: bool,
    /// `None` until the first step with values of the leader. Encoded after the other fields, and only if it is `Some`, so
    /// that the row of protocol level 1 keeps its bytes.
    #[serde(skip)]
    pub proposed: Option<ProposedPass>,
}

/// What a pass stores from protocol level 2 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProposedPass {
    pub(crate) first_stuck: Option<StuckRow>,
}

/// A record that could not be converted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StuckRow {
    pub(crate) key: Bytes,
    /// The key of the index row with which another record holds one of its unique values.
    pub(crate) taken_by: Option<Bytes>,
}

impl ConversionPass {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, CodecError> {
        match &self.proposed {
            None => codec::encode(self),
            Some(proposed) => codec::encode(&(self, proposed)),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<ConversionPass> {
        codec::decode(bytes).ok().or_else(|| {
            let (pass, proposed) = codec::decode(bytes).ok()?;
            Some(ConversionPass { proposed: Some(proposed), ..pass })
        })
    }

    /// Returns whether the pass has ended with rows that could not be converted, and no write has corrected the first of them
    /// since then. Otherwise the conversion continues without the user.
    pub(crate) fn is_stuck<R: Rows + ?Sized>(&self, rows: &R, record: RecordId, active: u8) -> Result<bool, Error> {
        let first = self.proposed.as_ref().and_then(|proposed| proposed.first_stuck.as_ref());
        let Some(StuckRow { key, taken_by }) = first.filter(|_| self.is_complete) else { return Ok(self.is_complete) };
        let Some(row) = rows.get(&layout::record_key(record, key))? else { return Ok(false) };
        if layout::split_record_value(&row).is_some_and(|(_, value)| ValueVersion::of(&value) == active) {
            return Ok(false);
        }
        taken_by.as_ref().map_or(Ok(true), |index_row| Ok(rows.get(index_row)?.is_some()))
    }
}
