//! Compares and replaces the parts of an outline at any depth. A path has the position in [`Outline::parts`] at each level.

use std::collections::BTreeSet;

use super::{Outline, Path};

/// A path in which `None` stands for all elements of a list or a map.
type Column = Vec<Option<usize>>;

impl Outline {
    /// Returns the corresponding parts of two values. None if they have other lengths, variants or keys.
    pub(super) fn paired_parts<'o>(&'o self, other: &'o Outline) -> Vec<(&'o Outline, &'o Outline)> {
        if let (Outline::Map(ours), Outline::Map(theirs)) = (self, other)
            && ours.iter().map(|(key, _)| key).ne(theirs.iter().map(|(key, _)| key))
        {
            return Vec::new();
        }

        let [ours, theirs] = [self, other].map(Outline::parts);
        if ours.iter().map(|(name, _)| name).ne(theirs.iter().map(|(name, _)| name)) {
            return Vec::new();
        }
        ours.into_iter().zip(theirs).map(|((_, ours), (_, theirs))| (ours, theirs)).collect()
    }

    /// Returns whether each part of this value is that of one of the others.
    pub(super) fn is_mix_of(&self, first: &Outline, second: &Outline) -> bool {
        if self == first || self == second {
            return true;
        }
        let mut parts = self.paired_parts(first).into_iter().zip(self.paired_parts(second)).peekable();
        parts.peek().is_some() && parts.all(|((part, first), (_, second))| part.is_mix_of(first, second))
    }

    /// Returns the names that lead to the first collection that has more elements in the other value.
    pub(super) fn lacks_elements_of(&self, other: &Outline) -> Option<Path> {
        let [ours, theirs] = [self, other].map(Outline::parts);
        if matches!(other, Outline::Seq(_) | Outline::Map(_)) && ours.len() < theirs.len() {
            return Some(Path::new());
        }
        theirs.into_iter().enumerate().find_map(|(position, (name, theirs))| {
            let ours = if name.is_some() { ours.iter().find(|it| it.0 == name) } else { ours.get(position) };
            let rest = ours.map_or(&Outline::Unit, |it| it.1).lacks_elements_of(theirs)?;
            Some(name.into_iter().chain(rest).collect())
        })
    }

    /// Returns the paths of the parts that differ, one level below this path.
    pub(super) fn differing_parts(&self, other: &Outline, path: &[usize]) -> Vec<Vec<usize>> {
        let Some((ours, theirs)) = self.nested_part(path).zip(other.nested_part(path)) else { return Vec::new() };
        let differing = ours.paired_parts(theirs).into_iter().enumerate().filter(|(_, (ours, theirs))| ours != theirs);
        differing.map(|(position, _)| [path, &[position]].concat()).collect()
    }

    pub(super) fn with_nested_part_of(&self, other: &Outline, path: &[usize]) -> Option<Outline> {
        self.with_nested_part(path, other.nested_part(path)?.clone())
    }

    pub(super) fn with_nested_part(&self, path: &[usize], part: Outline) -> Option<Outline> {
        let mut whole = self.clone();
        *path.iter().try_fold(&mut whole, |outer, position| outer.parts_mut().into_iter().nth(*position))? = part;
        Some(whole)
    }

    fn nested_part(&self, path: &[usize]) -> Option<&Outline> {
        path.iter().try_fold(self, |outer, position| outer.parts().get(*position).map(|(_, part)| *part))
    }

    pub(super) fn differing_columns(&self, other: &Outline) -> BTreeSet<Column> {
        let pairs = self.paired_parts(other);
        if pairs.is_empty() && self != other {
            return BTreeSet::from([Column::new()]);
        }

        let is_collection = matches!(self, Outline::Seq(_) | Outline::Map(_));
        let mut columns = BTreeSet::new();
        for (position, (ours, theirs)) in pairs.into_iter().enumerate() {
            let first = [(!is_collection).then_some(position)];
            columns.extend(ours.differing_columns(theirs).iter().map(|rest| [&first, &rest[..]].concat()));
        }
        columns
    }

    pub(super) fn take_column(&mut self, other: &Outline, column: &[Option<usize>]) {
        let Some((first, rest)) = column.split_first() else { return self.clone_from(other) };
        if self.paired_parts(other).is_empty() {
            return;
        }

        for (position, (ours, (_, theirs))) in self.parts_mut().into_iter().zip(other.parts()).enumerate() {
            if first.is_none_or(|first| first == position) {
                ours.take_column(theirs, rest);
            }
        }
    }
}
