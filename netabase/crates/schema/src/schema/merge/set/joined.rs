//! The contributions to a set, and the elements to which they add up.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Set;
use super::undoable::{Undoable, WriteNumber, settled};
use crate::schema::codec::{self, CodecError};
use crate::schema::merge::joined::LastSequence;
use crate::schema::merge::{Joined, OwnWrite};

/// If contributions have touched more elements since the last call of `value`, all are joined again.
const TOUCHED_MAX: usize = 16;

/// Everything that one writer has changed in a set.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Ord + Deserialize<'de>"))]
pub struct SetContribution<T> {
    /// The elements that the writer has inserted, each with the sequence of that write.
    pub(super) inserted: BTreeMap<T, u64>,
    /// For each other writer, those of its insertions that this one has removed.
    pub(super) removed: BTreeMap<u64, BTreeMap<T, u64>>,
    #[serde(skip, default = "Undoable::default")]
    pub(super) undoable: Undoable<T>,
}

impl<T> Default for SetContribution<T> {
    fn default() -> Self {
        SetContribution { inserted: BTreeMap::new(), removed: BTreeMap::new(), undoable: Undoable::default() }
    }
}

impl<T: Ord> SetContribution<T> {
    fn has_removed(&self, writer: u64, element: &T, sequence: u64) -> bool {
        let removed = self.removed.get(&writer).and_then(|removed| removed.get(element));
        removed.is_some_and(|removed| *removed >= sequence)
    }

    /// Returns the elements of the insertions and removals that the other contribution lacks.
    fn elements_beyond<'c>(&'c self, other: &'c Self) -> impl Iterator<Item = &'c T> {
        let removed = self.removed.iter().map(|(writer, ours)| (ours, other.removed.get(writer)));
        removed.chain([(&self.inserted, Some(&other.inserted))]).flat_map(|(ours, theirs)| {
            let differs = move |(element, at): &(&T, &u64)| theirs.and_then(|theirs| theirs.get(element)) != Some(*at);
            ours.iter().filter(differs).map(|(element, _)| element)
        })
    }

    /// Drops insertions that another writer has removed, and removals of insertions that their writers have dropped. So
    /// the size does not grow with the number of changes.
    ///
    /// A node that receives the second kind before the first one shows the element until it has both.
    fn tidy(&mut self, writer: u64, others: &BTreeMap<u64, SetContribution<T>>) {
        let removers: Vec<_> = others.values().filter(|other| other.removed.contains_key(&writer)).collect();
        let is_removed =
            |element: &T, sequence| removers.iter().any(|other| other.has_removed(writer, element, sequence));
        self.inserted.retain(|element, sequence| !is_removed(element, *sequence));
        self.removed.retain(|other, removed| {
            let other = others.get(other);
            removed.retain(|element, sequence| other.is_some_and(|other| other.has_insertion(element, *sequence)));
            !removed.is_empty()
        });
    }
}

#[doc(hidden)]
#[derive(Debug)]
pub struct JoinedSet<T> {
    contributions: BTreeMap<u64, SetContribution<T>>,
    /// The result of the last call of `value`.
    elements: BTreeSet<T>,
    /// The elements that may have changed since then, up to one more than `TOUCHED_MAX`.
    touched: Vec<T>,
    /// Whether that call had undoable writes, which `touched` does not cover.
    had_undoable: bool,
}

impl<T> Default for JoinedSet<T> {
    fn default() -> Self {
        JoinedSet {
            contributions: BTreeMap::new(),
            elements: BTreeSet::new(),
            touched: Vec::new(),
            had_undoable: false,
        }
    }
}

impl<T: Ord + Clone> JoinedSet<T> {
    /// Returns the first insertion of an element that no writer has removed.
    fn shown(&self, element: &T) -> Option<&T> {
        let (mut inserted, mut removed) = (Vec::new(), BTreeMap::<u64, u64>::new());
        for (writer, contribution) in &self.contributions {
            inserted.extend(contribution.inserted.get_key_value(element).map(|insertion| (writer, insertion)));
            for (of, elements) in &contribution.removed {
                if let Some(&sequence) = elements.get(element) {
                    removed.entry(*of).and_modify(|last| *last = sequence.max(*last)).or_insert(sequence);
                }
            }
        }
        let first = inserted.into_iter().find(|(writer, (_, sequence))| removed.get(writer) < Some(sequence));
        first.map(|(_, (element, _))| element)
    }

    /// Calls `visit` with each insertion that no writer has removed: its writer, its element and its sequence.
    fn visit_insertions(&self, mut visit: impl FnMut(u64, &T, u64)) {
        // Each start of a node is a writer. Comparing each one with all others would take the square of their number.
        let mut removers = BTreeMap::<u64, Vec<&SetContribution<T>>>::new();
        for contribution in self.contributions.values() {
            contribution.removed.keys().for_each(|writer| removers.entry(*writer).or_default().push(contribution));
        }
        for (writer, contribution) in &self.contributions {
            let removers = removers.get(writer).map_or(&[][..], Vec::as_slice);
            for (element, sequence) in &contribution.inserted {
                if !removers.iter().any(|other| other.has_removed(*writer, element, *sequence)) {
                    visit(*writer, element, *sequence);
                }
            }
        }
    }

    fn has_undoable(&self) -> bool {
        self.contributions.values().any(|it| !it.undoable.is_empty())
    }

    fn settled(&self) -> Cow<'_, BTreeMap<u64, SetContribution<T>>> {
        if self.has_undoable() { Cow::Owned(settled(&self.contributions)) } else { Cow::Borrowed(&self.contributions) }
    }

    /// Returns the stored contribution of a writer, without the parts that it no longer needs.
    fn continued(&self, writer: u64) -> SetContribution<T> {
        let mut contribution = self.contributions.get(&writer).cloned().unwrap_or_default();
        contribution.tidy(writer, &self.contributions);
        contribution
    }

    /// Adds the changes of a written set. Its removals name the insertions of all writers except `skipped`.
    fn add_changes(&self, to: &mut SetContribution<T>, written: &Set<T>, sequence: u64, skipped: Option<u64>) {
        let all = self.settled();
        for (element, is_inserted) in &written.changes {
            if *is_inserted {
                to.inserted.insert(element.clone(), sequence);
                continue;
            }

            to.inserted.remove(element);
            to.undoable.writes.values_mut().for_each(|write| _ = write.inserted.remove(element));
            for (writer, contribution) in all.iter().filter(|(writer, _)| Some(**writer) != skipped) {
                if let Some(sequence) = contribution.inserted.get(element) {
                    to.removed.entry(*writer).or_default().insert(element.clone(), *sequence);
                }
            }
        }
    }

    fn all_elements(&self) -> BTreeSet<T> {
        let mut elements = BTreeSet::new();
        self.visit_insertions(|_, element, _| _ = elements.insert(element.clone()));
        elements
    }
}

impl<T: Ord + Clone + Serialize + DeserializeOwned + Send + 'static> Joined<Set<T>> for JoinedSet<T> {
    type Contribution = SetContribution<T>;
    /// The insertions that no writer has removed, and the removals of insertions whose writers are still missing.
    type Fold = BTreeMap<u64, SetContribution<T>>;
    /// `None` if the write has not changed this set.
    type Inverse = Option<WriteNumber>;

    fn encode(contribution: &mut SetContribution<T>) -> Result<Bytes, String> {
        let encode = || {
            let mut encoded = codec::encode(contribution)?;
            if !contribution.undoable.is_empty() {
                codec::encode_into(&contribution.undoable, &mut encoded)?;
            }
            Ok(encoded.into())
        };
        encode().map_err(|error: CodecError| error.to_string())
    }

    fn decode(&self, _writer: u64, mut bytes: &[u8]) -> Result<SetContribution<T>, String> {
        let mut decode = || {
            let mut contribution: SetContribution<T> = codec::decode_from(&mut bytes)?;
            if !bytes.is_empty() {
                contribution.undoable = codec::decode(bytes)?;
            }
            Ok(contribution)
        };
        decode().map_err(|error: CodecError| error.to_string())
    }

    fn receive(&mut self, writer: u64, new: SetContribution<T>) {
        let nothing = SetContribution::default();
        let old = self.contributions.get(&writer).unwrap_or(&nothing);
        let touched = new.elements_beyond(old).chain(old.elements_beyond(&new));
        self.touched.extend(touched.take(TOUCHED_MAX + 1 - self.touched.len()).cloned());
        self.contributions.insert(writer, new);
    }

    fn exclude(&mut self, writer: u64, _sequence: u64) {
        // This calls no `Ord` of the user, which may have panicked for the same contribution.
        if let Some(old) = self.contributions.remove(&writer) {
            let elements = old.inserted.into_keys().chain(old.removed.into_values().flat_map(BTreeMap::into_keys));
            self.touched.extend(elements.take(TOUCHED_MAX + 1 - self.touched.len()));
        }
    }

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        let Some(own) = self.contributions.get(&writer) else { return false };
        let mut removals = own.undoable.writes.values().chain([own]).flat_map(|part| &part.removed);
        let removes_ahead = removals.any(|(of, removed)| {
            let (inserted, last) = (self.contributions.get(of).map(|other| &other.inserted), last_sequence(*of));
            removed.iter().any(|(element, at)| *at > last && inserted.and_then(|it| it.get(element)) != Some(at))
        });
        removes_ahead || own.undoable.withdrawn.iter().any(|(of, sequence)| *sequence > last_sequence(*of))
    }

    fn contribute(&mut self, written: &Set<T>, OwnWrite { writer, sequence }: OwnWrite) -> SetContribution<T> {
        let mut contribution = self.continued(writer);
        self.add_changes(&mut contribution, written, sequence, Some(writer));
        contribution
    }

    fn contribute_undoably(&mut self, written: &Set<T>, write: OwnWrite) -> (SetContribution<T>, Self::Inverse) {
        let mut contribution = self.continued(write.writer);
        if written.changes.is_empty() {
            return (contribution, None);
        }

        let mut changes = SetContribution::default();
        self.add_changes(&mut changes, written, write.sequence, None);
        let number = (write.writer, write.sequence);
        contribution.add_undoable(number, changes);
        (contribution, Some(number))
    }

    fn withdraw(&mut self, inverse: Self::Inverse, write: OwnWrite) -> SetContribution<T> {
        let mut contribution = self.continued(write.writer);
        match inverse {
            Some((writer, sequence)) if writer == write.writer => _ = contribution.undoable.writes.remove(&sequence),
            _ => contribution.undoable.withdrawn.extend(inverse),
        }
        contribution
    }

    fn value(&mut self) -> Set<T> {
        let has_undoable = self.has_undoable();
        if has_undoable {
            self.elements =
                JoinedSet { contributions: settled(&self.contributions), ..JoinedSet::default() }.all_elements();
        } else if self.had_undoable || self.touched.len() > TOUCHED_MAX {
            self.elements = self.all_elements();
        } else {
            for element in &self.touched {
                // Elements that are equal by their `Ord` can have different bytes, so this replaces the shown one.
                self.elements.remove(element);
                let shown = self.shown(element).cloned();
                self.elements.extend(shown);
            }
        }
        // Not earlier: after a panic of the user's `Ord`, the next call must fail, too.
        self.touched.clear();
        self.had_undoable = has_undoable;
        Set::unchanged(self.elements.clone())
    }

    fn can_fold(&self) -> bool {
        !self.has_undoable()
    }

    fn fold(&mut self, writers: &[u64]) -> Self::Fold {
        let mut fold = Self::Fold::new();
        self.visit_insertions(|writer, element, sequence| {
            fold.entry(writer).or_default().inserted.insert(element.clone(), sequence);
        });
        for (writer, contribution) in &self.contributions {
            for (of, elements) in contribution.removed.iter().filter(|(of, _)| writers.binary_search(of).is_err()) {
                fold.entry(*writer).or_default().removed.insert(*of, elements.clone());
            }
        }
        fold
    }

    fn of_fold(contributions: Self::Fold) -> Self {
        let mut set = JoinedSet { contributions, ..JoinedSet::default() };
        set.elements = set.all_elements();
        set
    }
}
