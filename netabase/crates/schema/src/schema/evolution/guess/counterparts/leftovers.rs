//! Collects the structs that were not recognised in their places, and looks them up by their values and identities.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Counterparts;
use crate::schema::evolution::guess::origins::{first_text, id};
use crate::schema::evolution::guess::replaced::type_and_id;
use crate::schema::evolution::guess::sight::{Owner, Sight, owner_of};
use crate::schema::outline::Outline;

/// Bounds the search among structs that look the same.
const TWINS_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Holder<'o> {
    List,
    /// Under this key.
    Map(&'o Outline),
    Field,
    /// A field of a struct that is itself new or gone. Without an id, its value comes and goes with that struct.
    FieldOfLeftover,
}

#[derive(Clone)]
pub(super) struct Leftover<'o> {
    pub(super) part: &'o Outline,
    pub(super) seen: Outline,
    pub(super) holder: Holder<'o>,
    /// The innermost element of a collection around it, or else the record.
    pub(super) element: &'o Outline,
    /// Whether the other record has a struct in the same field, or under the same key.
    pub(super) fills_same_slot: bool,
}

/// The type, the id or key, and the first text, as far as they are needed.
type Identity = (Owner, Option<Outline>, Option<Outline>);

impl<'o> Leftover<'o> {
    /// Returns the outer ones before those inside of them.
    pub(super) fn all_in(record: &'o Outline, found: &Counterparts<'_, '_>) -> Vec<Leftover<'o>> {
        let mut leftovers = Vec::new();
        let mut unvisited = VecDeque::from([(record, Holder::Field, record)]);
        while let Some((part, holder, element)) = unvisited.pop_front() {
            let is_struct = owner_of(part).is_some();
            let may_be_renamed = found.differences_in_place(part).is_some();
            if is_struct && !found.is_settled(part) {
                let seen = found.sight.seen(part);
                if holder != Holder::FieldOfLeftover || id(&seen).is_some() {
                    let fills_same_slot = may_be_renamed && holder != Holder::List;
                    leftovers.push(Leftover { part, seen, holder, element, fills_same_slot });
                }
            }

            let element = if is_struct && matches!(holder, Holder::List | Holder::Map(_)) { part } else { element };
            let holder = match part {
                Outline::Map(entries) => {
                    // The order of a `HashMap` must not choose among twins.
                    let sorted = BTreeSet::from_iter(entries);
                    unvisited.extend(sorted.into_iter().map(|(key, value)| (value, Holder::Map(key), element)));
                    continue;
                }
                Outline::Seq(_) => Holder::List,
                _ if may_be_renamed || found.is_settled(part) => Holder::Field,
                Outline::Struct(..) => Holder::FieldOfLeftover,
                _ => holder,
            };
            unvisited.extend(found.sight.parts(part).into_iter().flatten().map(|inner| (inner, holder, element)));
        }
        leftovers
    }

    fn has_id(&self) -> bool {
        type_and_id(&self.seen).is_some()
    }

    fn identity(&self, with_local_ids: &BTreeSet<Owner>) -> Option<Identity> {
        let owner = owner_of(self.part)?;
        let text = || first_text(&self.seen).cloned();
        Some(match (id(&self.seen), self.holder) {
            (Some(id), _) if with_local_ids.contains(&owner) => (owner, Some(id.clone()), Some(text()?)),
            (Some(id), _) => (owner, Some(id.clone()), None),
            _ if self.fills_same_slot => return None,
            (None, Holder::Map(key)) => (owner, Some(key.clone()), text()),
            (None, _) => (owner, None, Some(text()?)),
        })
    }
}

/// The leftovers of the earlier record.
pub(super) struct Departures<'o> {
    /// Those that look like an arrival.
    by_value: BTreeMap<Outline, VecDeque<Leftover<'o>>>,
    /// The others, and all with an id. Such a struct may have gone to several places.
    by_identity: BTreeMap<Identity, Vec<Leftover<'o>>>,
    with_local_ids: BTreeSet<Owner>,
    /// All structs with an id, also those that stay. A writer may have copied one into a field.
    originals: BTreeMap<Outline, Vec<&'o Outline>>,
}

impl<'o> Departures<'o> {
    pub(super) fn of(record: &'o Outline, arrivals: &[Leftover<'_>], found: &Counterparts<'_, '_>) -> Departures<'o> {
        let with_local_ids = types_with_local_ids(record, found.sight);
        let mut by_value = BTreeMap::from_iter(arrivals.iter().map(|arrival| (arrival.seen.clone(), VecDeque::new())));
        let mut by_identity = BTreeMap::<_, Vec<_>>::new();
        for departure in Leftover::all_in(record, found) {
            let twins = by_value.get_mut(&departure.seen);
            if (twins.is_none() || departure.has_id())
                && let Some(identity) = departure.identity(&with_local_ids)
            {
                by_identity.entry(identity).or_default().push(departure.clone());
            }
            if let Some(twins) = twins {
                twins.push_back(departure);
            }
        }

        let mut originals = BTreeMap::<_, Vec<_>>::new();
        for part in found.sight.structs_in(record) {
            let seen = found.sight.seen(part);
            if type_and_id(&seen).is_some() && by_value.contains_key(&seen) {
                originals.entry(seen).or_default().push(part);
            }
        }
        Departures { by_value, by_identity, with_local_ids, originals }
    }

    pub(super) fn origin_of(
        &mut self,
        arrival: &Leftover<'_>,
        found: &Counterparts<'_, '_>,
        fits: &dyn Fn(&Leftover<'_>) -> bool,
    ) -> Option<&'o Outline> {
        let is_free = |departure: &Leftover<'_>| !found.is_settled(departure.part);
        let twins = self.by_value.get_mut(&arrival.seen)?;
        twins.drain(..twins.iter().position(is_free).unwrap_or(twins.len()));
        if let Some(twin) = twins.iter().take(TWINS_MAX).find(|twin| is_free(twin) && fits(twin)) {
            return Some(twin.part);
        }
        if arrival.holder == Holder::Field
            && let Some([original]) = self.originals.get(&arrival.seen).map(Vec::as_slice)
        {
            return Some(original);
        }

        let [only] = &self.by_identity.get(&arrival.identity(&self.with_local_ids)?)?[..] else { return None };
        ((is_free(only) || only.has_id()) && fits(only)).then_some(only.part)
    }
}

/// If structs with different texts have one id, each list has its own numbers.
fn types_with_local_ids(record: &Outline, sight: Sight<'_>) -> BTreeSet<Owner> {
    let mut first_with_id = BTreeMap::new();
    let mut types = BTreeSet::new();
    for seen in sight.seen(record).inner_structs() {
        let content = first_text(seen).unwrap_or(seen);
        if let Some((owner, id)) = owner_of(seen).zip(id(seen))
            && *first_with_id.entry((owner, id.clone())).or_insert_with(|| content.clone()) != *content
        {
            types.insert(owner);
        }
    }
    types
}
