//! Finds the elements of an edited list in the earlier list.
//!
//! An unchanged element is found wherever it has moved. A changed one is found by its field `id`. Without that, a renamed element
//! looks like a replaced one. It is then found by its first text, or else by its place after the last element that was found.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Outline;

/// Bounds the search for a changed element if a long list was replaced.
const REMOVED_NEIGHBOURS_MAX: usize = 64;

/// Returns for each element of a list its position in the earlier list. A new one has none.
pub(super) fn origins(now: &[Outline], earlier: &[Outline]) -> Vec<Option<usize>> {
    let mut origins = unchanged(now, earlier);
    let mut taken: BTreeSet<usize> = origins.iter().flatten().copied().collect();
    let mut link = |at: usize, origin: usize| {
        if origins[at].is_none() && taken.insert(origin) {
            origins[at] = Some(origin);
        }
    };

    let theirs = by_identity(earlier);
    for (identity, ours) in by_identity(now) {
        if let ([at], Some([origin])) = (&ours[..], theirs.get(identity).map(Vec::as_slice)) {
            let element = &now[*at];
            let stays = now.len() == earlier.len()
                && differences(element, &earlier[*at]) < differences(element, &earlier[*origin]);
            if id(element).is_some() || !stays {
                link(*at, *origin);
            }
        }
    }

    let mut start = 0;
    let mut place = 0;
    for run in origins.chunk_by_mut(|one, next| one.is_none() && next.is_none()) {
        let changed = &now[start..start + run.len()];
        start += run.len();
        if let [Some(origin)] = run {
            place = *origin + 1;
            continue;
        }

        let gone = &earlier[place..taken.range(place..).next().copied().unwrap_or(earlier.len())];
        let stays = now.len() == earlier.len() && changed.len() == gone.len();
        let mut next = 0;
        for (offset, element) in changed.iter().enumerate().take(gone.len()) {
            let fits = |before: &Outline| {
                // Several drafts may have the same id, until they get real ones.
                let has_other_id = id(before).is_some_and(|old| theirs[old].len() == 1 && Some(old) != id(element));
                !has_other_id && (stays || fields(element).len() > 1 && differences(element, before) == 1)
            };
            // After a removal, any of these may have moved up to this place.
            let removed = gone.len().saturating_sub(changed.len()).min(REMOVED_NEIGHBOURS_MAX);
            let mut fitting = (offset.max(next)..=offset + removed).filter(|at| fits(&gone[*at]));
            if let (Some(only), None) = (fitting.next(), fitting.next()) {
                run[offset] = Some(place + only);
                next = only + 1;
            }
        }
    }
    origins
}

pub(super) fn fields(element: &Outline) -> Vec<(Option<&'static str>, &Outline)> {
    match (element, &element.parts()[..]) {
        (Outline::Option(_) | Outline::Newtype(_) | Outline::Variant(_), [(_, inner)]) => fields(inner),
        (_, parts) => parts.to_vec(),
    }
}

/// Serde may have renamed the field to `Id`, `ID` or `_id`.
pub(super) fn is_id(field: &str) -> bool {
    field.trim_start_matches('_').eq_ignore_ascii_case("id")
}

pub(super) fn id(element: &Outline) -> Option<&Outline> {
    let (_, id) = fields(element).into_iter().find(|(name, _)| name.is_some_and(is_id))?;
    Some(id).filter(|id| **id != Outline::Option(None))
}

pub(super) fn first_text(element: &Outline) -> Option<&Outline> {
    fields(element)
        .into_iter()
        .filter(|(name, _)| !name.is_some_and(is_id))
        .map(|(_, field)| field)
        .find(|field| matches!(field, Outline::Text(_) | Outline::Bytes(_)))
}

/// Returns the positions of the elements by their `id`, or else by their first text. A number may be a quantity or a position.
fn by_identity(elements: &[Outline]) -> BTreeMap<&Outline, Vec<usize>> {
    let mut positions = BTreeMap::<_, Vec<usize>>::new();
    for (at, element) in elements.iter().enumerate() {
        if let Some(identity) = id(element).or_else(|| first_text(element)) {
            positions.entry(identity).or_default().push(at);
        }
    }
    positions
}

pub(super) fn differences(ours: &Outline, theirs: &Outline) -> usize {
    fields(ours).into_iter().zip(fields(theirs)).filter(|(ours, theirs)| ours != theirs).count()
}

fn unchanged(now: &[Outline], earlier: &[Outline]) -> Vec<Option<usize>> {
    // First those that have stayed in their place, so that they are not taken for equal ones elsewhere.
    let mut origins = vec![None; now.len()];
    if now.len() == earlier.len() {
        (0..now.len()).filter(|at| now[*at] == earlier[*at]).for_each(|at| origins[at] = Some(at));
    } else {
        let start = now.iter().zip(earlier).take_while(|(now, earlier)| now == earlier).count();
        let from_end = (start..now.len()).rev().zip((start..earlier.len()).rev());
        let end = from_end.take_while(|(at, origin)| now[*at] == earlier[*origin]);
        (0..start).zip(0..).chain(end).for_each(|(at, origin)| origins[at] = Some(origin));
    }

    // Then those that have moved.
    let taken: BTreeSet<usize> = origins.iter().flatten().copied().collect();
    let mut unmatched = BTreeMap::<&Outline, VecDeque<usize>>::new();
    for origin in (0..earlier.len()).filter(|origin| !taken.contains(origin)) {
        unmatched.entry(&earlier[origin]).or_default().push_back(origin);
    }
    for (element, origin) in now.iter().zip(&mut origins).filter(|(_, origin)| origin.is_none()) {
        *origin = unmatched.get_mut(element).and_then(VecDeque::pop_front);
    }
    origins
}

#[cfg(test)]
mod tests {
    use super::Outline;

    /// Each word is an element, and its letters are the fields with these names. Returns the origins as digits, and `-` for none.
    fn origins(names: &[&'static str], now: &str, earlier: &str) -> String {
        let element = |word: &str| {
            let values =
                word.chars().map(|letter| Some(letter.to_digit(10).map_or(Outline::Text(letter.into()), Outline::U32)));
            Outline::Struct("Item", names.iter().copied().zip(values).collect())
        };
        let [now, earlier] = [now, earlier].map(|list| Vec::from_iter(list.split(' ').map(element)));
        super::origins(&now, &earlier).iter().map(|origin| origin.map_or("-".to_owned(), |at| at.to_string())).collect()
    }

    /// Regression test: an edit gave the hidden fields of an element to another one that looked the same.
    #[test]
    fn equal_elements_are_told_apart_by_their_places() {
        assert_eq!(origins(&["name"], "b a", "a a"), "01");
        assert_eq!(origins(&["name"], "b b", "a b"), "01");
        assert_eq!(origins(&["name"], "b a", "a b a"), "12");
        assert_eq!(origins(&["name"], "c a b", "a b c"), "201");
        assert_eq!(origins(&["name"], "a x b", "a b"), "0-1");
        assert_eq!(origins(&["name"], "b x", "a b"), "1-");
    }

    #[test]
    fn a_removal_gives_no_element_the_place_of_another() {
        assert_eq!(origins(&["name", "size"], "b0 x0", "a0 b0 c0"), "12");
        assert_eq!(origins(&["name", "size"], "b0 x0 y0", "a0 b0 c0"), "12-");
        assert_eq!(origins(&["name", "size"], "x0", "a0 b0"), "-");
        assert_eq!(origins(&["name", "size"], "a2 a3", "x1 a1 a3"), "12");
    }

    #[test]
    fn an_id_decides_wherever_it_stands() {
        assert_eq!(origins(&["position", "id"], "0b 1a", "0a 1b"), "10");
        assert_eq!(origins(&["position", "id"], "0c 1a 2b", "0a 1b"), "-01");
        assert_eq!(origins(&["position", "id"], "0a 1c", "0a 1b"), "0-");
        assert_eq!(origins(&["id", "name"], "1a 2b", "0a 0b"), "01");
    }

    #[test]
    fn without_an_id_the_first_text_decides_and_then_the_place() {
        assert_eq!(origins(&["name", "position"], "b0 a1", "a0 b1"), "10");
        assert_eq!(origins(&["name", "position"], "b0 c1", "a0 b1 c2"), "12");
        assert_eq!(origins(&["name", "position"], "x0 b1 c2", "a0 b1"), "01-");
        assert_eq!(origins(&["quantity", "name"], "2a 3b", "1a 2b"), "01");
        assert_eq!(origins(&["position", "name"], "0b 1c", "0a 1b 2c"), "12");
        assert_eq!(origins(&["state", "name", "size"], "ya1 xb2", "xa1 yb2"), "01");
    }
}
