//! Gives an edited record the values back that its writer could not see.
//!
//! ```text
//! stored                  [{ id: 1, cents: 1050, count: 1 }]
//! read, after `into`      [{ id: 1, cents: 1000, count: 1 }]
//! edited                  [{ id: 1, cents: 1000, count: 2 }]
//! the result is           [{ id: 1, cents: 1050, count: 2 }]
//! ```
//! All values have the same version. A stored part *hides* values if it differs from the read one.
//!
//! | The part | The result |
//! | --- | --- |
//! | is not edited | the stored one |
//! | hides nothing, or is a single value | the edited one |
//! | is a struct, a tuple or a map | that of each field or key. A value with an `id` may get a new key |
//! | is a list whose elements have an `id` | that of each `id` |
//! | is another list | the stored elements that hide values, if the edit has left them as they were |
//! | is anything else | a conflict |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

use super::sight::{Sight, named_fields, named_fields_mut, owner_of};
use crate::schema::outline::{Outline, Path};

/// From this length on, an array of bytes is a single value, such as a hash.
const BINARY_BYTES_MIN: usize = 16;

pub(super) struct ThreeWay<'t> {
    pub(super) sight: Sight,
    /// The places at which the writer has ids and keys itself. Elsewhere, a hand-written `From` has made them up. `None` without one.
    pub(super) identified: Option<&'t BTreeSet<Path>>,
    /// The *choices* that keep their stored part. Each edited field of the record is one. Across a `From`, so is each edited part that hides
    /// values: the `From` may have derived it from another part.
    pub(super) kept: &'t BTreeSet<usize>,
}

pub(super) struct Merged {
    /// It has the stored part in the place of each conflict.
    pub(super) record: Outline,
    pub(super) conflict: Option<Path>,
    pub(super) choices: usize,
}

impl ThreeWay<'_> {
    pub(super) fn merge(&self, edited: &Outline, read: &Outline, stored: &Outline) -> Merged {
        let mut run = Run { rules: self, path: Path::new(), depth: 0, choices: 0, conflict: None, removed: Vec::new() };
        let record = run.part(edited, read, stored);

        match self.first_moved(run.removed, edited, read) {
            Some(path) => Merged { record: stored.clone(), conflict: Some(path), choices: run.choices },
            None => Merged { record, conflict: run.conflict, choices: run.choices },
        }
    }

    /// A removed struct may in truth have moved, or have got another id. Then the edit has added one that looks like it.
    fn first_moved(&self, removed: Vec<(Path, Outline)>, edited: &Outline, read: &Outline) -> Option<Path> {
        removed.first()?;
        let mut added = BTreeMap::<_, isize>::new();
        let mut count = |part: &Outline, change: isize| {
            self.sight.traces(part).for_each(|trace| *added.entry(trace).or_default() += change);
        };
        for (record, change) in [(edited, 1), (read, -1)] {
            visit(record, &mut Path::new(), &mut |part, _| {
                if named_fields(part).is_some() {
                    count(part, change);
                }
            });
        }
        removed.iter().for_each(|(_, part)| count(part, 1));

        let has_moved = |part: &Outline| self.sight.traces(part).any(|trace| added[&trace] > 0);
        removed.into_iter().find_map(|(path, part)| has_moved(&part).then_some(path))
    }
}

/// Returns the places of the maps, and of the structs with an `id`.
pub(super) fn identified_places(record: &Outline) -> BTreeSet<Path> {
    let mut places = BTreeSet::from([Path::new()]);
    visit(record, &mut Path::new(), &mut |part, path| {
        if matches!(part, Outline::Map(_)) || Sight::default().id(part).is_some() {
            places.insert(path.clone());
        }
    });
    places
}

fn visit(value: &Outline, path: &mut Path, on_part: &mut dyn FnMut(&Outline, &Path)) {
    on_part(value, path);
    for (name, part) in value.parts() {
        path.extend(name);
        visit(part, path, on_part);
        path.truncate(path.len() - usize::from(name.is_some()));
    }
}

struct Run<'r> {
    rules: &'r ThreeWay<'r>,
    path: Path,
    depth: usize,
    choices: usize,
    conflict: Option<Path>,
    /// The read structs with an `id` that the edit has removed, although they hide values.
    removed: Vec<(Path, Outline)>,
}

impl Run<'_> {
    fn part(&mut self, edited: &Outline, read: &Outline, stored: &Outline) -> Outline {
        let sight = self.rules.sight;
        if edited == read || sight.seen(edited) == sight.seen(read) {
            return stored.clone();
        }

        let hides = hides_values(stored, read);
        if self.depth == 1 || (self.depth > 1 && hides && self.rules.identified.is_some()) {
            self.choices += 1;
            if self.rules.kept.contains(&(self.choices - 1)) {
                return stored.clone();
            }
        }
        if self.depth > 0 && (!hides || is_single_value(stored)) {
            return edited.clone();
        }
        if self.depth > 0 && self.id(read).is_some() && self.id(edited) != self.id(read) {
            self.removed.push((self.path.clone(), read.clone()));
            return edited.clone();
        }

        self.depth += 1;
        let merged = self.parts(edited, read, stored);
        self.depth -= 1;
        merged.unwrap_or_else(|| self.on_conflict(stored).clone())
    }

    fn on_conflict<T>(&mut self, stored: T) -> T {
        self.conflict.get_or_insert_with(|| self.path.clone());
        stored
    }

    fn sees_identities(&self) -> bool {
        self.rules.identified.is_none_or(|places| places.contains(&self.path))
    }

    fn id<'o>(&self, value: &'o Outline) -> Option<&'o Outline> {
        self.rules.sight.id(value).filter(|_| self.sees_identities())
    }

    /// Returns `None` for a conflict.
    fn parts(&mut self, edited: &Outline, read: &Outline, stored: &Outline) -> Option<Outline> {
        match (edited, read, stored) {
            (Outline::Seq(edited), Outline::Seq(read), Outline::Seq(stored)) => {
                self.list(edited, read, stored).map(Outline::Seq)
            }
            (Outline::Map(edited), Outline::Map(read), Outline::Map(stored)) => {
                self.map(edited, read, stored).map(Outline::Map)
            }
            _ if [read, stored]
                .iter()
                .any(|it| (discriminant(*it), owner_of(it)) != (discriminant(edited), owner_of(edited))) =>
            {
                None
            }
            _ if named_fields(edited).is_some() => self.fields(edited, read, stored),
            _ => {
                let mut merged = edited.clone();
                let parts = merged.parts_mut();
                if parts.is_empty() || [read, stored].iter().any(|it| it.parts().len() != parts.len()) {
                    return None;
                }
                for (part, ((name, read), (_, stored))) in
                    parts.into_iter().zip(read.parts().into_iter().zip(stored.parts()))
                {
                    self.path.extend(name);
                    *part = self.part(part, read, stored);
                    self.path.truncate(self.path.len() - usize::from(name.is_some()));
                }
                Some(merged)
            }
        }
    }

    fn fields(&mut self, edited: &Outline, read: &Outline, stored: &Outline) -> Option<Outline> {
        // The variants of a tagged enum are structs with one name.
        let names = |value| Some(Vec::from_iter(named_fields(value)?.iter().map(|(name, _)| *name)));
        if names(edited) != names(read) || names(edited) != names(stored) {
            return None;
        }

        let owner = owner_of(edited)?;
        let mut merged = edited.clone();
        let others = named_fields(read)?.iter().zip(named_fields(stored)?);
        let depth = self.path.len();
        for ((name, field), ((_, read), (_, stored))) in named_fields_mut(&mut merged)?.iter_mut().zip(others) {
            self.path.extend(owner.1.into_iter().chain([*name]));
            *field = match (&*field, read, stored) {
                _ if self.rules.sight.lacks(owner, name) || field == read => stored.clone(),
                (Some(field), Some(read), Some(stored)) => Some(self.part(field, read, stored)),
                // `skip_serializing_if` has left one of them out.
                _ if read == stored || stored.as_ref().is_none_or(is_single_value) => field.clone(),
                _ => self.on_conflict(stored.clone()),
            };
            self.path.truncate(depth);
        }
        Some(merged)
    }

    fn list(&mut self, edited: &[Outline], read: &[Outline], stored: &[Outline]) -> Option<Vec<Outline>> {
        let ids = [edited, read, stored].map(|list| self.by_id(list));
        if let [Some(in_edited), Some(in_read), Some(in_stored)] = &ids
            && in_read.keys().all(|id| in_stored.contains_key(id))
        {
            let mut merged = Vec::new();
            for element in edited {
                let id = self.id(element)?;
                merged.push(match (in_read.get(id), in_stored.get(id)) {
                    (Some(read), Some(stored)) => self.part(element, read, stored),
                    (None, Some(_)) => return None,
                    _ => element.clone(),
                });
            }
            for (position, element) in stored.iter().enumerate() {
                let id = self.id(element)?;
                match in_read.get(id) {
                    None => merged.insert(position.min(merged.len()), element.clone()),
                    Some(read) if !in_edited.contains_key(id) && hides_values(element, read) => {
                        self.removed.push((self.path.clone(), (*read).clone()));
                    }
                    Some(_) => {}
                }
            }
            return Some(merged);
        }

        let [seen, seen_read, seen_stored] =
            [edited, read, stored].map(|list| Vec::from_iter(list.iter().map(|it| self.rules.sight.seen(it))));
        if seen.starts_with(&seen_read) {
            // A `From` may give a new element the id of a stored one.
            let id_of = |element| self.rules.sight.id(element).filter(|_| !self.sees_identities());
            let taken = BTreeSet::from_iter(stored.iter().filter_map(id_of));
            let added = &edited[read.len()..];
            return added.iter().filter_map(id_of).all(|id| !taken.contains(id)).then(|| [stored, added].concat());
        }
        if read.len() != stored.len() {
            return None;
        }

        // In a list of the same length, the elements that hide nothing may have changed in their places.
        let plain = BTreeSet::from_iter(read.iter().map(|it| it.clone().with_sorted_maps()));
        let hides = |position: &usize| !plain.contains(&stored[*position].clone().with_sorted_maps());
        let mut hiding = (0..stored.len()).filter(hides);
        if edited.len() == stored.len() && hiding.all(|position| seen[position] == seen_stored[position]) {
            return Some(Vec::from_iter(
                (0..edited.len()).map(|at| if hides(&at) { &stored[at] } else { &edited[at] }.clone()),
            ));
        }

        // Otherwise the edit may only have added and sorted elements. Equal ones must not need to be told apart.
        let mut unplaced = BTreeMap::<&Outline, VecDeque<&Outline>>::new();
        for (seen, element) in seen_stored.iter().zip(stored) {
            let equal = unplaced.entry(seen).or_default();
            equal.front().is_none_or(|first| *first == element).then(|| equal.push_back(element))?;
        }
        let placed = seen
            .iter()
            .zip(edited)
            .map(|(seen, new)| unplaced.get_mut(seen).and_then(VecDeque::pop_front).unwrap_or(new));
        let merged = Vec::from_iter(placed.cloned());
        unplaced.values().all(VecDeque::is_empty).then_some(merged)
    }

    /// Returns `None` unless each element has an id of its own.
    fn by_id<'o>(&self, list: &'o [Outline]) -> Option<BTreeMap<&'o Outline, &'o Outline>> {
        let by_id: BTreeMap<_, _> =
            list.iter().map(|element| Some((self.id(element)?, element))).collect::<Option<_>>()?;
        (by_id.len() == list.len() && self.sees_identities()).then_some(by_id)
    }

    fn map(&mut self, edited: &[Entry], read: &[Entry], stored: &[Entry]) -> Option<Vec<Entry>> {
        if !self.sees_identities() {
            return None;
        }
        let [in_edited, in_read, in_stored] =
            [edited, read, stored].map(|entries| BTreeMap::from_iter(entries.iter().map(|(key, value)| (key, value))));

        let mut renames = self.renames(edited, read);
        renames.retain(|key, old_key| !in_stored.contains_key(key) && in_stored.contains_key(old_key));
        let old_keys = BTreeSet::from_iter(renames.values().copied());

        let mut merged = Vec::new();
        for (key, value) in edited {
            let old_key = renames.get(key).copied().unwrap_or(key);
            let value = match (in_read.get(old_key), in_stored.get(old_key)) {
                (Some(read), Some(stored)) => self.part(value, read, stored),
                (Some(read), None) if *read == value => continue,
                (None, Some(stored)) if *stored != value && !is_single_value(stored) => return None,
                _ => value.clone(),
            };
            merged.push((key.clone(), value));
        }

        let has_new_key = in_edited.keys().any(|key| !in_read.contains_key(key));
        for (key, value) in stored.iter().filter(|(key, _)| !in_edited.contains_key(key)) {
            match in_read.get(key) {
                None => merged.push((key.clone(), value.clone())),
                Some(read) if old_keys.contains(key) || !hides_values(value, read) => {}
                Some(read) if self.id(read).is_some() => self.removed.push((self.path.clone(), (*read).clone())),
                // The writer may have renamed the key, or moved the value.
                Some(_) if has_new_key || !is_single_value(value) => return None,
                Some(_) => {}
            }
        }
        Some(merged)
    }

    /// Returns the old key for each new one whose value has kept an `id` of its own.
    fn renames<'o>(&self, edited: &'o [Entry], read: &'o [Entry]) -> BTreeMap<&'o Outline, &'o Outline> {
        let keys_by_id = |entries: &'o [Entry]| {
            let keys = BTreeMap::from_iter(entries.iter().filter_map(|(key, value)| Some((self.id(value)?, key))));
            (keys.len() == entries.len()).then_some(keys)
        };
        let Some((new_keys, old_keys)) = keys_by_id(edited).zip(keys_by_id(read)) else { return BTreeMap::new() };

        let [edited, read] = [&new_keys, &old_keys].map(|keys| BTreeSet::from_iter(keys.values().copied()));
        let pairs = new_keys.iter().filter_map(|(id, key)| Some((*key, *old_keys.get(id)?)));
        pairs.filter(|(key, old_key)| !read.contains(key) && !edited.contains(old_key)).collect()
    }
}

type Entry = (Outline, Outline);

fn hides_values(stored: &Outline, read: &Outline) -> bool {
    stored != read && stored.clone().with_sorted_maps() != read.clone().with_sorted_maps()
}

/// The writer replaces such a value as a whole: 12 euros take the place of 1,050 cents.
fn is_single_value(value: &Outline) -> bool {
    match value {
        Outline::Option(Some(inner)) | Outline::Newtype(inner) => is_single_value(inner),
        Outline::Tuple(parts) => parts.len() >= BINARY_BYTES_MIN && parts.iter().all(|it| matches!(it, Outline::U8(_))),
        _ => value.parts().is_empty(),
    }
}
