//! The replicated part of `forget_history`: its round, and the nodes that have yet to rewrite their files.
//!
//! A node that is down finds itself in that list when it returns.

use bytes::Bytes;

use super::requests::erase_all_values;
use super::roster::Roster;
use crate::Error;
use crate::command::{ErasureStep, MemberId};
use crate::level::Level;
use crate::schema::codec;
use crate::storage::layout::ERASURE_KEY;
use crate::storage::{Draft, Rows, StoreError, WriteSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    pub round: u64,
    pub pending: Vec<MemberId>,
    /// The nodes whose engines cannot erase.
    pub incomplete: Vec<MemberId>,
}

impl Erasure {
    /// Returns the last one. Its round is 0 if there was none.
    pub fn load(rows: &dyn Rows) -> Result<Erasure, Error> {
        rows.get(ERASURE_KEY)?.map_or(Ok(Erasure::default()), |row| Erasure::decode(&row))
    }

    fn decode(mut row: &[u8]) -> Result<Erasure, Error> {
        let (round, pending) = codec::decode_from(&mut row).map_err(damaged)?;
        let incomplete = if row.is_empty() { Vec::new() } else { codec::decode(row).map_err(damaged)? };
        Ok(Erasure { round, pending, incomplete })
    }

    /// Without incomplete nodes, the row has the bytes of protocol level 4.
    fn encode(&self) -> Result<Vec<u8>, Error> {
        let mut row = codec::encode(&(self.round, &self.pending)).map_err(damaged)?;
        if !self.incomplete.is_empty() {
            codec::encode_into(&self.incomplete, &mut row).map_err(damaged)?;
        }
        Ok(row)
    }
}

pub(super) fn execute(
    roster: &Roster,
    draft: &mut Draft<'_>,
    step: &ErasureStep,
    round: u64,
    level: Level,
) -> Result<(), Error> {
    let mut erasure = Erasure::load(draft)?;
    match step {
        ErasureStep::Begin => {
            let nodes = roster.nodes();
            erasure = Erasure { round, pending: nodes.map(|(id, _)| id.clone()).collect(), incomplete: Vec::new() };
            if level < Level::SEVENTH {
                erase_all_values(draft)?;
            }
        }
        ErasureStep::Done { node, round } if *round == erasure.round => erasure.pending.retain(|other| other != node),
        ErasureStep::Incomplete { node, round } if *round == erasure.round => {
            erasure.incomplete.extend(erasure.pending.extract_if(.., |other| other == node));
        }
        ErasureStep::Done { .. } | ErasureStep::Incomplete { .. } => {}
    }

    let row = erasure.encode()?;
    draft.write(WriteSet::of_row(draft, Bytes::from_static(ERASURE_KEY), Some(row.into()))?);
    Ok(())
}

fn damaged(error: impl std::fmt::Display) -> Error {
    StoreError::Damaged(format!("the row of an erasure: {error}")).into_error()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this row.
    #[test]
    fn a_stored_erasure_stays_valid() {
        for (row, incomplete) in [(&[7, 1, 2, 8, 9][..], 0), (&[7, 1, 2, 8, 9, 1, 2, 5, 6], 1)] {
            let stored = Erasure::decode(row).unwrap();
            assert_eq!((stored.round, stored.pending.len(), stored.incomplete.len()), (7, 1, incomplete));
            assert_eq!(stored.encode().unwrap(), row);
        }
    }
}
