//! The difference between two lists: Myers, "An O(ND) difference algorithm and its variations", 1986.
//!
//! This is not the crate `similar`, because that can end a long search only by the clock, and every build would need it.

use std::ops::Range;

/// The search ends after so many changes, and starts again at the point that it has reached. So its time grows with the
/// length of the lists, and not with its square. The result can then have more changes than necessary.
const SEARCHED_CHANGES_MAX: usize = 128;

/// How many elements of the old and of the new list come before a point.
type Point = (usize, usize);

/// A part of the old list, and the part of the new one that replaces it.
pub(super) type Replaced = (Range<usize>, Range<usize>);

/// Returns the parts of both lists that differ, in ascending order.
pub(super) fn between<T: PartialEq>(old: &[T], new: &[T]) -> Vec<Replaced> {
    let mut found = Vec::<Replaced>::new();
    let mut start = skip_equal(old, new, (0, 0));
    while start != (old.len(), new.len()) {
        let (changes, end) = search(old, new, start);
        for (before, after) in changes {
            match found.last_mut() {
                Some((removed, inserted)) if (removed.end, inserted.end) == before => {
                    (removed.end, inserted.end) = after;
                }
                _ => found.push((before.0..after.0, before.1..after.1)),
            }
        }
        start = end;
    }
    found
}

/// Returns the fewest removals and insertions of single elements that lead from this point to the end, or to a far point.
/// Each change is a pair of points.
fn search<T: PartialEq>(old: &[T], new: &[T], start: Point) -> (Vec<(Point, Point)>, Point) {
    // For each number of changes, the farthest points, by the number of removals among the changes.
    let mut farthest = vec![vec![Some(start)]];
    let (mut end, mut removals) = (start, 0);
    while end != (old.len(), new.len()) && farthest.len() <= SEARCHED_CHANGES_MAX {
        let previous = &farthest[farthest.len() - 1];
        let next = |removals| Some(skip_equal(old, new, change(old, new, previous, removals)?.1));
        let points: Vec<Option<Point>> = (0..=previous.len()).map(next).collect();
        let reached = points.iter().zip(0..).filter_map(|(point, removals)| Some(((*point)?, removals)));
        if let Some(best) = reached.max_by_key(|((old, new), _)| old + new) {
            (end, removals) = best;
        }
        farthest.push(points);
    }

    let mut changes = Vec::new();
    for previous in farthest[..farthest.len() - 1].iter().rev() {
        let Some((before, after)) = change(old, new, previous, removals) else { break };
        changes.push((before, after));
        removals -= after.0 - before.0;
    }
    changes.reverse();
    (changes, end)
}

/// Returns the last change on the way to the farthest point with this number of removals. `previous` has the farthest
/// points with one change less.
fn change<T>(old: &[T], new: &[T], previous: &[Option<Point>], removals: usize) -> Option<(Point, Point)> {
    let point = |removals: usize| previous.get(removals).copied().flatten();
    let before_removal = removals.checked_sub(1).and_then(point).filter(|point| point.0 < old.len());
    let before_insertion = point(removals).filter(|point| point.1 < new.len());
    let removal = before_removal.map(|before| (before, (before.0 + 1, before.1)));
    let insertion = before_insertion.map(|before| (before, (before.0, before.1 + 1)));
    removal.into_iter().chain(insertion).max_by_key(|(_, after)| *after)
}

fn skip_equal<T: PartialEq>(old: &[T], new: &[T], (old_at, new_at): Point) -> Point {
    let equal = old[old_at..].iter().zip(&new[new_at..]).take_while(|(old, new)| old == new).count();
    (old_at + equal, new_at + equal)
}
