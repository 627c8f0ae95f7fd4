//! A scan over a view: merges the overlays and the snapshot into one ordered sequence.
//!
//! If several layers have a key, the uppermost one decides. A removed row yields nothing.

use std::cmp::Ordering;
use std::collections::btree_map;
use std::ops::Bound;

use bytes::Bytes;

use super::cursor::BoxedCursor;
use super::engine::{StoreError, is_empty_range};
use super::gaps::GAP_ROWS_MIN;
use super::inline_key::InlineKey;
use super::overlay::{self, Overlay};
use super::view::{Layers, Pending};
use crate::Error;

/// A key and a value.
type LentRow<'r> = (&'r [u8], &'r [u8]);

/// Rows in key order, or in reverse. Ends after the first error. As an iterator it copies each row, and `advance` only lends it.
pub struct Scan<'a> {
    /// The rows of the round that is being applied, `active`, and `flushing`: the uppermost layer first.
    overlays: [Option<Cursor<'a>>; 3],
    base: Option<BoxedCursor<'a>>,
    /// The current row, if it is in an overlay. The base is then at its next row.
    in_overlay: Option<(&'a [u8], &'a Bytes)>,
    reverse: bool,
    layers: &'a Layers,
    /// The bound at which the scan ends, if the layers have gaps.
    end: Option<Bound<Bytes>>,
}

impl<'a> Scan<'a> {
    pub(super) fn over(
        pending: Option<&'a Pending>,
        layers: &'a Layers,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        reverse: bool,
    ) -> Result<Self, Error> {
        let end = (!layers.gaps.is_empty()).then(|| if reverse { lower } else { upper }.map(Bytes::copy_from_slice));
        let mut scan = Scan { overlays: [None, None, None], base: None, in_overlay: None, reverse, layers, end };
        scan.seek(lower, upper)?;
        if let Some(rows) = pending.filter(|_| scan.base.is_some()) {
            scan.overlays[0] = Cursor::new(Run::Pending(rows.range::<[u8], _>((lower, upper))), reverse);
        }
        Ok(scan)
    }

    /// Sets the range of all layers but the round that is being applied.
    fn seek(&mut self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<(), Error> {
        let (layers, reverse) = (self.layers, self.reverse);
        if is_empty_range(lower, upper) {
            self.overlays[1..].fill_with(|| None);
            self.base = None;
            return Ok(());
        }

        let overlay = |rows: &'a Overlay| {
            if rows.is_empty() {
                return None;
            }
            Cursor::new(Run::Overlay(rows.range(lower, upper, reverse)), reverse)
        };
        self.overlays[2] = layers.flushing.as_ref().and_then(overlay);
        self.overlays[1] = overlay(&layers.active);
        self.base = Some(layers.base.cursor(lower, upper, reverse).map_err(|error| self.end_with(error))?);
        Ok(())
    }

    #[cold]
    fn jump_over_gap(&mut self, removed: &[u8]) -> Result<(), Error> {
        let Some(((first, last), end)) = self.layers.gaps.around(removed).zip(self.end.clone()) else { return Ok(()) };
        let end = end.as_ref().map(|end| &end[..]);
        if self.reverse {
            self.seek(end, Bound::Included(first))?
        } else {
            self.seek(Bound::Included(last), end)?
        }
        self.advance_base()
    }

    /// Moves to the next row, and returns its key and its value.
    #[inline]
    pub fn advance(&mut self) -> Result<Option<LentRow<'_>>, Error> {
        self.move_on()?;
        Ok(self.row())
    }

    /// Like `advance`, but first passes rows of the engine for as long as they are skipped, and at most `rows_max`. Returns their number.
    ///
    /// This is only a shortcut: the row at which it ends may be one to skip, too.
    #[inline]
    pub(super) fn advance_past(
        &mut self,
        rows_max: usize,
        is_skipped: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<usize, Error> {
        let overlay_key = self.overlay_head().map(|(key, _)| key);
        let before = if self.reverse { Ordering::Greater } else { Ordering::Less };
        let mut skipped = 0;
        if let (None, Some(base)) = (self.in_overlay.take(), &mut self.base) {
            let advanced = base.advance_past(&mut |key, value| {
                let skips = skipped < rows_max
                    && overlay_key.is_none_or(|next| key.cmp(next) == before)
                    && is_skipped(key, value);
                skipped += usize::from(skips);
                skips
            });
            advanced.map_err(|error| self.end_with(error))?;
        }

        self.merge_overlays()?;
        Ok(skipped)
    }

    /// Returns the same row again.
    #[inline]
    pub fn row(&self) -> Option<LentRow<'_>> {
        match self.in_overlay {
            Some((key, value)) => Some((key, value)),
            None => self.base.as_ref()?.row(),
        }
    }

    /// Returns the value of the current row. That of an overlay needs no copy.
    #[inline]
    pub(super) fn owned_value(&self) -> Option<Bytes> {
        match self.in_overlay {
            Some((_, value)) => Some(value.clone()),
            None => self.row().map(|(_, value)| Bytes::copy_from_slice(value)),
        }
    }

    #[inline]
    fn advance_base(&mut self) -> Result<(), Error> {
        let advanced = self.base.as_mut().map_or(Ok(()), |base| base.advance());
        advanced.map_err(|error| self.end_with(error))
    }

    #[cold]
    fn end_with(&mut self, error: StoreError) -> Error {
        self.overlays = [None, None, None];
        self.base = None;
        error.into_error()
    }

    fn order(&self, ours: &[u8], theirs: &[u8]) -> Ordering {
        if self.reverse { theirs.cmp(ours) } else { ours.cmp(theirs) }
    }

    /// The next row of the overlays. It may be a removed one.
    #[inline]
    fn overlay_head(&self) -> Option<(&'a [u8], &'a Option<Bytes>)> {
        if let [None, None, None] = self.overlays {
            return None;
        }
        let heads = self.overlays.iter().flatten().map(|cursor| cursor.head);
        // For equal keys `reduce` keeps the first item, which is from the uppermost layer.
        heads.reduce(|upper, lower| if self.order(lower.0, upper.0) == Ordering::Less { lower } else { upper })
    }

    fn advance_overlays(&mut self, key: &[u8]) {
        for overlay in &mut self.overlays {
            if overlay.as_mut().is_some_and(|cursor| cursor.head.0 == key && cursor.advance().is_none()) {
                *overlay = None;
            }
        }
    }

    #[inline]
    fn move_on(&mut self) -> Result<(), Error> {
        if self.in_overlay.take().is_none() {
            self.advance_base()?;
        }
        self.merge_overlays()
    }

    /// Makes the next row of the overlays the current one, unless that of the base comes first.
    #[inline]
    fn merge_overlays(&mut self) -> Result<(), Error> {
        let mut removed_rows = 0;
        while let Some((key, value)) = self.overlay_head() {
            let base = self.base.as_ref().and_then(|base| base.row());
            match base.map_or(Ordering::Less, |(base_key, _)| self.order(key, base_key)) {
                Ordering::Greater => break,
                Ordering::Equal => self.advance_base()?,
                Ordering::Less => {}
            }

            self.advance_overlays(key);
            if let Some(value) = value {
                self.in_overlay = Some((key, value));
                break;
            }
            removed_rows += 1;
            if removed_rows % (GAP_ROWS_MIN / 4) == 0 {
                self.jump_over_gap(key)?;
            }
        }
        Ok(())
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.move_on() {
            return Some(Err(error));
        }
        match self.in_overlay {
            Some((key, value)) => Some(Ok((Bytes::copy_from_slice(key), value.clone()))),
            None => self.base.as_ref()?.owned_row().map(Ok),
        }
    }
}

/// A position in an overlay. There is always a row at it.
struct Cursor<'a> {
    head: (&'a [u8], &'a Option<Bytes>),
    rest: Run<'a>,
    reverse: bool,
}

enum Run<'a> {
    Overlay(overlay::Range<'a>),
    Pending(btree_map::Range<'a, InlineKey, Option<Bytes>>),
}

impl<'a> Run<'a> {
    fn next(&mut self, reverse: bool) -> Option<(&'a [u8], &'a Option<Bytes>)> {
        let row = match (self, reverse) {
            (Run::Overlay(rows), _) => rows.next().map(|(key, value)| (key, value)),
            (Run::Pending(rows), false) => rows.next(),
            (Run::Pending(rows), true) => rows.next_back(),
        };
        row.map(|(key, value)| (&key[..], value))
    }
}

impl<'a> Cursor<'a> {
    fn new(mut rest: Run<'a>, reverse: bool) -> Option<Self> {
        Some(Cursor { head: rest.next(reverse)?, rest, reverse })
    }

    /// Returns `None` at the end.
    fn advance(&mut self) -> Option<()> {
        self.head = self.rest.next(self.reverse)?;
        Some(())
    }
}
