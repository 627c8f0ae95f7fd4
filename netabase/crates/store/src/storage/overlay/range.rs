//! Reads the rows of an overlay between two bounds, in one direction.

use std::ops::Bound;

use super::{Child, Node, Overlay, Row, child_of};
use crate::storage::inline_key::InlineKey;

/// It keeps no path from the root, and so needs no allocation. After the last leaf of a branch, it searches again.
pub(in crate::storage) struct Range<'a> {
    root: Option<&'a Node>,
    place: Place<'a>,
    end: Bound<InlineKey>,
    reverse: bool,
    /// The key of the last row of this leaf, unless the range ends there.
    continues_after: Option<&'a InlineKey>,
}

/// The remaining rows of a leaf, and the remaining leaves of its branch.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    rows: &'a [Row],
    leaves: &'a [Child],
}

impl Overlay {
    pub(in crate::storage) fn range(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Range<'_> {
        let (start, end) = if reverse { (upper, lower) } else { (lower, upper) };
        let root = self.root.as_deref();
        let mut range =
            Range { root, place: Place::default(), end: end.map(InlineKey::new), reverse, continues_after: None };
        range.seek(start.map(InlineKey::new).as_ref());
        range
    }
}

impl<'a> Range<'a> {
    fn seek(&mut self, start: Bound<&InlineKey>) {
        let place = self.root.and_then(|root| find(root, start, self.reverse));
        self.enter(place.unwrap_or_default());
    }

    /// Leaves out the rows beyond the end.
    fn enter(&mut self, Place { rows, leaves }: Place<'a>) {
        let (before_end, last) = if self.reverse {
            (rows_from(rows, self.end.as_ref()), rows.first())
        } else {
            (rows_until(rows, self.end.as_ref()), rows.last())
        };

        self.continues_after = if before_end.len() == rows.len() { last.map(|(key, _)| key) } else { None };
        self.place = Place { rows: before_end, leaves };
    }

    /// Returns `None` at the end.
    fn enter_next_leaf(&mut self) -> Option<()> {
        let last = self.continues_after?;
        match take_next(&mut self.place.leaves, self.reverse).map(|leaf| &*leaf.node) {
            Some(Node::Leaf(rows)) => self.enter(Place { rows, ..self.place }),
            _ => self.seek(Bound::Excluded(last)),
        }
        Some(())
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = &'a Row;

    #[inline]
    fn next(&mut self) -> Option<&'a Row> {
        if self.place.rows.is_empty() {
            self.enter_next_leaf()?;
        }
        take_next(&mut self.place.rows, self.reverse)
    }
}

/// Returns the place of the first row from `start` on, in this direction.
fn find<'a>(node: &'a Node, start: Bound<&InlineKey>, reverse: bool) -> Option<Place<'a>> {
    let children = match node {
        Node::Leaf(rows) => {
            let rows = if reverse { rows_until(rows, start) } else { rows_from(rows, start) };
            return (!rows.is_empty()).then_some(Place { rows, leaves: &[] });
        }
        Node::Branch(children) => children,
    };

    let mut rest = match start {
        Bound::Included(key) | Bound::Excluded(key) if reverse => &children[..=child_of(children, key)],
        Bound::Included(key) | Bound::Excluded(key) => &children[child_of(children, key)..],
        Bound::Unbounded => children,
    };
    loop {
        let child = &*take_next(&mut rest, reverse)?.node;
        match (find(child, start, reverse), child) {
            (Some(place), Node::Leaf(_)) => return Some(Place { leaves: rest, ..place }),
            (Some(place), Node::Branch(_)) => return Some(place),
            (None, _) => {}
        }
    }
}

fn take_next<'a, T>(items: &mut &'a [T], reverse: bool) -> Option<&'a T> {
    if reverse { items.split_off_last() } else { items.split_off_first() }
}

fn rows_from<'a>(rows: &'a [Row], lower: Bound<&InlineKey>) -> &'a [Row] {
    match lower {
        Bound::Included(lower) => &rows[rows.partition_point(|(key, _)| key < lower)..],
        Bound::Excluded(lower) => &rows[rows.partition_point(|(key, _)| key <= lower)..],
        Bound::Unbounded => rows,
    }
}

fn rows_until<'a>(rows: &'a [Row], upper: Bound<&InlineKey>) -> &'a [Row] {
    match upper {
        Bound::Included(upper) => &rows[..rows.partition_point(|(key, _)| key <= upper)],
        Bound::Excluded(upper) => &rows[..rows.partition_point(|(key, _)| key < upper)],
        Bound::Unbounded => rows,
    }
}
