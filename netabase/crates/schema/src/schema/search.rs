//! What a query selects, and how it finds it: the rows of one index or of the records, and conditions on each of them. Typed
//! queries and those in JSON both build this.

use std::collections::BTreeSet;

use super::plan::{Condition, Plan};
use super::{Bounds, IndexId, KeyForm, RecordId};

#[derive(Clone, Debug)]
pub struct Search {
    pub(super) index: Option<IndexId>,
    pub(super) bounds: Bounds,
    pub(super) conditions: Vec<Condition>,
}

impl Search {
    pub fn new(index: Option<IndexId>, bounds: Bounds) -> Search {
        Search { index, bounds, conditions: Vec::new() }
    }

    /// Selects the records without a key in this index. They have no rows, so this scans.
    pub fn missing_in(index: IndexId) -> Search {
        Search::new(None, Bounds::everything()).and_not(Search::new(Some(index), Bounds::everything()))
    }

    /// Selects the same records without the index, as a filter must.
    pub fn by_scan(self) -> Search {
        Search::new(None, Bounds::everything()).and(self)
    }

    pub fn and(mut self, other: Search) -> Search {
        self.conditions.extend(other.into_conditions());
        self
    }

    pub fn and_not(mut self, other: Search) -> Search {
        self.conditions.push(Condition::Not(other.into_conditions()));
        self
    }

    fn into_conditions(mut self) -> Vec<Condition> {
        if self.index.is_some() || self.bounds != Bounds::everything() {
            self.conditions.insert(0, Condition::Has(self.index, self.bounds));
        }
        self.conditions
    }

    /// `form` returns the layout of an index or a filter in this program. The node may have another version.
    pub fn into_plan(mut self, record: RecordId, form: impl Fn(IndexId) -> Option<KeyForm>) -> Plan {
        let checked: BTreeSet<IndexId> = Condition::leaves(&self.conditions).into_iter().flatten().collect();
        self.conditions
            .extend(checked.into_iter().filter_map(|index| Some(Condition::Layout(index, form(index)?.layout()))));
        Plan { conditions: self.conditions, ..Plan::of(record, self.index, self.bounds) }
    }

    /// If the index ends in words and the search names a text there, selects the records with all words of that text.
    #[cfg(feature = "search")]
    pub fn by_words(self, form: &KeyForm) -> Search {
        use super::key::{Key, escape, words};

        let Some((prefix, text)) = self.searched_text(form) else { return self };
        let mut words = words::split(&text);
        let Some(last) = words.pop() else {
            let nothing = std::ops::Bound::Excluded(prefix.clone());
            return Search::new(self.index, Bounds::between(std::ops::Bound::Included(prefix), nothing));
        };
        let mut start = prefix.clone();
        escape(last.as_bytes(), &mut start);
        // The longest word is probably the rarest one, so its rows are read.
        words.sort_by(|one, other| other.len().cmp(&one.len()).then_with(|| one.cmp(other)));
        words.dedup();
        let whole = words.iter().map(|word| Bounds::only([&prefix[..], &word.to_bytes()].concat()));
        let searches = whole.chain([Bounds::starting_with(start)]).map(|bounds| Search::new(self.index, bounds));
        searches.reduce(Search::and).unwrap_or(self)
    }

    #[cfg(not(feature = "search"))]
    pub fn by_words(self, _: &KeyForm) -> Search {
        self
    }

    /// Returns the encoded fields before the words, and the text.
    #[cfg(feature = "search")]
    fn searched_text(&self, form: &KeyForm) -> Option<(Vec<u8>, String)> {
        use super::key::{Key, length_of};

        let mut fields = form.fields();
        fields.pop().filter(|last| last.is_words())?;
        let std::ops::Bound::Included(key) = &self.bounds.lower else { return None };
        let (prefix, mut text) = key.split_at(length_of(&fields, key)?);
        let text = String::decode(&mut text).ok().filter(|_| self.bounds.all_start_with(key))?;
        Some((prefix.to_vec(), text))
    }
}
