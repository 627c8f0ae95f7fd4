//! Reads rows whose keys often follow each other, as those of records that were written one after the other.
//!
//! A scan returns the next row in a fraction of the time that a search takes.

use std::ops::Bound;

use bytes::Bytes;

use crate::error::Result;
use crate::storage::{Rows, Scan, View};

/// After a scan that was of no use, this many rows are searched before the next one begins.
const READS_UNTIL_SCAN: u32 = 16;

pub(super) struct InOrder<'v> {
    view: &'v View,
    /// The rows after `next`.
    scan: Option<Scan<'v>>,
    next: Option<(Bytes, Bytes)>,
    reads_until_scan: u32,
}

impl<'v> InOrder<'v> {
    pub(super) fn new(view: &'v View) -> Self {
        InOrder { view, scan: None, next: None, reads_until_scan: 0 }
    }

    /// Returns the row with this key.
    pub(super) fn get(&mut self, key: &Bytes) -> Result<Option<Bytes>> {
        if self.next.as_ref().is_none_or(|(next, _)| next != key) {
            if self.reads_until_scan > 0 {
                self.reads_until_scan -= 1;
                return self.view.get(key);
            }
            self.reads_until_scan = READS_UNTIL_SCAN;
            self.scan = Some(self.view.scan(Bound::Included(key), Bound::Unbounded, false)?);
            self.advance()?;
        } else {
            self.reads_until_scan = 0;
        }
        let Some((_, row)) = self.next.take_if(|(next, _)| next == key) else { return Ok(None) };
        self.advance()?;
        Ok(Some(row))
    }

    fn advance(&mut self) -> Result<()> {
        self.next = self.scan.as_mut().and_then(Iterator::next).transpose()?;
        Ok(())
    }
}
