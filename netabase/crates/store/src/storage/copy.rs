//! Copies selected rows of a store into a new one, whose history begins after the copy.

use std::ops::Bound;

use super::changes::Floor;
use super::engine::{Engine, StoreError};
use super::layout;
use super::sum::Sum;
use super::view::{Rows, View};
use crate::Error;

impl View {
    /// Fills an empty engine with the rows that `is_kept` selects by their key and value. Of the meta rows, it gets only the format
    /// and the schema. This view must have no history. The copy counts as one round, which is returned.
    pub(crate) fn copy_into(
        &self,
        engine: &dyn Engine,
        is_kept: impl Fn(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<u64, Error> {
        let mut kept_sum = Sum::default();
        let mut other_sum = Sum::default();
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        for row in self.scan(Bound::Unbounded, Bound::Unbounded, false)? {
            let (key, value) = row?;
            let is_copied = !layout::is_meta(&key) && is_kept(&key, &value)?;
            if Sum::covers(&key) {
                let sum = if is_copied { &mut kept_sum } else { &mut other_sum };
                sum.add(&key, &value);
            }

            if is_copied {
                batch_bytes += key.len() + value.len();
                batch.push((key, Some(value)));
            }
            if batch_bytes >= engine.step_bytes() {
                engine.write(&mut batch.drain(..), true).map_err(StoreError::into_error)?;
                batch_bytes = 0;
            }
        }

        other_sum.join(kept_sum);
        if other_sum != self.sum {
            return Err(StoreError::Damaged("its rows do not match their checksum".to_owned()).into_error());
        }

        for key in [layout::META_FORMAT, layout::META_DESCRIPTOR].map(layout::meta_key) {
            let value = self.get(&key)?;
            batch.push((key, value));
        }
        let round = self.applied + 1;
        batch.extend([layout::applied_row(round), kept_sum.row(), Floor { round: round + 1, dropped: 0 }.row()]);
        engine.write(&mut batch.into_iter(), true).map_err(StoreError::into_error)?;
        Ok(round)
    }
}
