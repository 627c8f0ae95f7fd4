//! A position among the rows of a snapshot. It lends each row, so a reader copies only those that it keeps.

use bytes::Bytes;

use super::engine::{Rows, StoreError};

/// Gets the key and the value of a row.
pub(super) type IsSkipped<'f> = &'f mut dyn FnMut(&[u8], &[u8]) -> bool;

/// Starts before the first row. It has no row after the last one, and after an error.
pub trait RowCursor {
    fn advance(&mut self) -> Result<(), StoreError>;

    /// Advances to the first row that is not skipped. An engine may do that faster than row by row.
    fn advance_past(&mut self, is_skipped: IsSkipped<'_>) -> Result<(), StoreError> {
        self.advance()?;
        while self.row().is_some_and(|(key, value)| is_skipped(key, value)) {
            self.advance()?;
        }
        Ok(())
    }

    /// Returns the key and the value.
    fn row(&self) -> Option<(&[u8], &[u8])>;

    fn owned_row(&self) -> Option<(Bytes, Bytes)> {
        self.row().map(|(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)))
    }
}

pub type BoxedCursor<'a> = Box<dyn RowCursor + 'a>;

pub(super) fn rows_of(mut cursor: BoxedCursor<'_>) -> Rows<'_> {
    Box::new(std::iter::from_fn(move || cursor.advance().map(|()| cursor.owned_row()).transpose()))
}

/// Returns the cursor of an engine that returns owned rows anyway.
pub fn cursor_of(rows: Rows<'_>) -> BoxedCursor<'_> {
    Box::new(OwnedRows { rest: Some(rows), row: None })
}

struct OwnedRows<'a> {
    rest: Option<Rows<'a>>,
    row: Option<(Bytes, Bytes)>,
}

impl RowCursor for OwnedRows<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        self.row = None;
        let Some(mut rest) = self.rest.take() else { return Ok(()) };
        self.row = rest.next().transpose()?;
        self.rest = self.row.is_some().then_some(rest);
        Ok(())
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.row.as_ref().map(|(key, value)| (&key[..], &value[..]))
    }

    fn owned_row(&self) -> Option<(Bytes, Bytes)> {
        self.row.clone()
    }
}
