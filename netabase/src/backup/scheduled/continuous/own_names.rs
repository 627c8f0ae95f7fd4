//! Compares the latest objects of a series with those that this process has written. It is pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use crate::backup::place::Name;

#[derive(Debug)]
pub(super) struct OwnNames {
    /// An upload of the previous process may still arrive, but has an earlier time.
    started: SystemTime,
    /// The earlier objects were compared already.
    pub(super) first_number: Option<u64>,
    /// By their texts, which have rounded times.
    names: BTreeMap<String, OwnName>,
}

#[derive(Debug)]
struct OwnName {
    number: u64,
    is_uploaded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// Another process writes the same series.
    Foreign,
    Missing,
}

impl OwnNames {
    pub(super) fn new(started: SystemTime) -> Self {
        OwnNames { started, first_number: None, names: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, name: &Name) {
        self.first_number.get_or_insert(name.number);
        if Some(name.number) >= self.first_number {
            self.names.insert(name.to_string(), OwnName { number: name.number, is_uploaded: false });
        }
    }

    pub(super) fn on_uploaded(&mut self, name: &Name) {
        // No restore needs the earlier ones, and the schedule may delete them.
        if name.is_full() {
            self.names.values_mut().filter(|own| own.number < name.number).for_each(|own| own.is_uploaded = false);
        }
        if let Some(own) = self.names.get_mut(&name.to_string()) {
            own.is_uploaded = true;
        }
    }

    /// Returns the names that a listing must have if it begins now.
    pub(super) fn uploaded(&self) -> BTreeSet<String> {
        self.names.iter().filter(|(_, own)| own.is_uploaded).map(|(text, _)| text.clone()).collect()
    }

    /// The next listing can begin after this one.
    pub(super) fn compare(&mut self, listed: &[Name], uploaded: &BTreeSet<String>) -> Option<Difference> {
        let is_foreign = |name: &&Name| name.time > self.started && !self.names.contains_key(&name.to_string());
        let last_foreign = listed.iter().filter(is_foreign).map(|name| name.number).max();
        let texts = BTreeSet::from_iter(listed.iter().map(Name::to_string));
        let is_missing =
            |text: &String| !texts.contains(text) && self.names.get(text).is_some_and(|own| own.is_uploaded);
        let has_missing = uploaded.iter().any(is_missing);

        let compared = uploaded.iter().filter_map(|text| Some(self.names.get(text)?.number));
        if let Some(last) = compared.chain(last_foreign).max() {
            self.first_number = Some(last + 1);
            self.names.retain(|_, own| own.number > last);
        }
        last_foreign.map(|_| Difference::Foreign).or(has_missing.then_some(Difference::Missing))
    }
}
