//! Finds the earlier form of each struct in an edited record.
//!
//! Both records are first paired place by place. A struct that is left over has moved if an earlier one that is left over looks the
//! same, or has its identity: its `id`, or else its key in a map, or else its first text.
//!
//! Invariant: a struct that has kept its place and its identity is never paired with another one.

mod leftovers;

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use self::leftovers::{Departures, Holder, Leftover};
use super::Outline;
use super::origins::{differences, first_text, id, origins};
use super::replaced::LastingIds;
use super::sight::{Sight, owner_of};

/// Tells equal structs apart, while both records stay where they are.
type Address = *const Outline;

pub(super) struct Counterparts<'o, 's> {
    sight: Sight<'s>,
    lasting_ids: LastingIds,
    earlier: BTreeMap<Address, &'o Outline>,
    /// The structs of both records that have the identity of their counterpart.
    settled: BTreeSet<Address>,
    /// Those that only have its place, and so may have been renamed, with the number of fields that differ.
    renamed: BTreeMap<Address, usize>,
    /// The structs that have come from another place, or are new in the place of one that has left.
    moved: BTreeSet<Address>,
}

impl<'o, 's> Counterparts<'o, 's> {
    pub(super) fn between(now: &Outline, earlier: &'o Outline, sight: Sight<'s>) -> Self {
        let mut found = Counterparts {
            sight,
            lasting_ids: LastingIds::of(&sight.seen(now), &sight.seen(earlier)),
            earlier: BTreeMap::new(),
            settled: BTreeSet::new(),
            renamed: BTreeMap::new(),
            moved: BTreeSet::new(),
        };
        found.settle(now, earlier);
        found.follow_moves(now, earlier);
        found
    }

    pub(super) fn earlier(&self, now: &Outline) -> Option<&'o Outline> {
        self.earlier.get(&ptr::from_ref(now)).copied()
    }

    pub(super) fn has_moved(&self, now: &Outline) -> bool {
        self.moved.contains(&ptr::from_ref(now))
    }

    pub(super) fn is_settled(&self, part: &Outline) -> bool {
        self.settled.contains(&ptr::from_ref(part))
    }

    fn differences_in_place(&self, part: &Outline) -> Option<usize> {
        self.renamed.get(&ptr::from_ref(part)).copied()
    }

    fn settle(&mut self, now: &Outline, earlier: &'o Outline) {
        self.settled.extend([now, earlier].map(ptr::from_ref));
        self.link(now, earlier);
    }

    fn link(&mut self, now: &Outline, earlier: &'o Outline) {
        self.earlier.insert(now, earlier);
        self.pair_parts(now, earlier);
    }

    fn pair(&mut self, now: &Outline, earlier: &'o Outline) {
        if owner_of(now) != owner_of(earlier) {
            return;
        }
        if owner_of(now).is_none() {
            return self.pair_parts(now, earlier);
        }

        let [ours, theirs] = [now, earlier].map(|part| self.sight.seen(part));
        if id(&ours).or(first_text(&ours)) == id(&theirs).or(first_text(&theirs)) {
            self.settle(now, earlier);
        } else {
            self.renamed.extend([now, earlier].map(|part| (ptr::from_ref(part), differences(&ours, &theirs))));
            self.link(now, earlier);
        }
    }

    fn pair_unless_replaced(&mut self, now: &Outline, earlier: &'o Outline) {
        if id(now) == id(earlier) || !self.lasting_ids.is_another(&self.sight.seen(now), &self.sight.seen(earlier)) {
            self.pair(now, earlier);
        }
    }

    fn pair_parts(&mut self, now: &Outline, earlier: &'o Outline) {
        match (now, earlier) {
            (Outline::Seq(_), _) if now.find(&|part| owner_of(part).is_some()).is_none() => {}
            (Outline::Seq(ours), Outline::Seq(theirs)) => {
                let seen = |list: &[Outline]| Vec::from_iter(list.iter().map(|element| self.sight.seen(element)));
                for (element, origin) in ours.iter().zip(origins(&seen(ours), &seen(theirs))) {
                    if let Some(origin) = origin {
                        self.pair(element, &theirs[origin]);
                    }
                }
            }
            (Outline::Map(ours), Outline::Map(theirs)) => {
                let theirs = BTreeMap::from_iter(theirs.iter().map(|(key, value)| (key, value)));
                for (ours, theirs) in ours.iter().filter_map(|(key, value)| Some((value, *theirs.get(key)?))) {
                    self.pair_unless_replaced(ours, theirs);
                }
            }
            (Outline::Option(Some(ours)), Outline::Option(Some(theirs)))
            | (Outline::Newtype(ours), Outline::Newtype(theirs)) => self.pair(ours, theirs),
            _ => {
                let parts = self.sight.parts(now).into_iter().zip(self.sight.parts(earlier));
                for (ours, theirs) in parts.filter_map(|(ours, theirs)| ours.zip(theirs)) {
                    self.pair_unless_replaced(ours, theirs);
                }
            }
        }
    }

    fn follow_moves(&mut self, now: &Outline, earlier: &'o Outline) {
        let arrivals = Leftover::all_in(now, self);
        if arrivals.is_empty() {
            return;
        }

        let mut departures = Departures::of(earlier, &arrivals, self);
        let edited_in_place =
            arrivals.iter().filter_map(|it| Some((self.sight.seen(self.earlier(it.part)?), &it.seen)));
        let edits = BTreeSet::from_iter(edited_in_place);
        for arrival in &arrivals {
            if self.is_settled(arrival.part) {
                continue;
            }

            let before = self.earlier(arrival.part).map(|before| self.sight.seen(before));
            let is_swapped = before.is_some_and(|before| edits.contains(&(arrival.seen.clone(), &before)));
            let fits = |departure: &Leftover<'_>| self.may_have_moved(arrival, departure, is_swapped);
            if let Some(origin) = departures.origin_of(arrival, self, &fits) {
                self.detach(arrival.part);
                self.settle(arrival.part, origin);
            }
        }

        for Leftover { part, .. } in arrivals.iter().filter(|arrival| arrival.holder == Holder::List) {
            if !self.is_settled(part) && self.earlier(part).is_some_and(|before| self.is_settled(before)) {
                self.detach(part);
            }
        }
    }

    /// Without an id, a struct may also have got the value of another one by chance, as when two states advance.
    fn may_have_moved(&self, arrival: &Leftover<'_>, departure: &Leftover<'_>, is_swapped: bool) -> bool {
        let if_moved = differences(&arrival.seen, &departure.seen);
        if [arrival, departure].iter().filter_map(|it| self.differences_in_place(it.part)).any(|it| it <= if_moved) {
            return false;
        }
        if id(&arrival.seen).is_some() {
            return true;
        }
        if let (Holder::Map(ours), Holder::Map(theirs)) = (arrival.holder, departure.holder) {
            return ours == theirs;
        }

        let is_in_same_element = self.earlier(arrival.element).is_some_and(|it| ptr::eq(it, departure.element));
        match [arrival, departure].map(|it| it.fills_same_slot) {
            [false, false] => true,
            [true, true] => is_in_same_element && is_swapped,
            _ => is_in_same_element,
        }
    }

    /// Undoes the pairs that a struct and its parts have only by its place.
    fn detach(&mut self, part: &Outline) {
        self.unlink(part);
        self.moved.insert(part);
    }

    fn unlink(&mut self, part: &Outline) {
        if !self.has_moved(part) {
            self.earlier.remove(&ptr::from_ref(part));
            part.parts().into_iter().for_each(|(_, inner)| self.unlink(inner));
        }
    }
}
