//! Turns the search for a text into ranges and conditions on an index of words.

use std::ops::Bound;

use super::Search;
use crate::schema::condition::Condition;
use crate::schema::key::words::{self, Searched};
use crate::schema::key::{Key, escape, length_of};
use crate::schema::{Bounds, KeyForm};

/// Each letter of a script without spaces is a word. These many find few enough records to check them for the whole phrase.
const LETTERS_MAX: usize = 8;

impl Search {
    /// If the search names a text in the last field of its index, selects the records with all words of that text.
    pub(super) fn by_words(self, form: &KeyForm) -> Search {
        let Some(((prefix, text), index)) = self.searched_text(form).zip(self.index) else { return self };
        let Searched { words, phrases } = Searched::of(&text);

        // The records that a release up to 0.1.2 has written have only its words.
        let as_released = Some(words::split_as_released(&text)).filter(|released| *released != words);
        let mut search = self.with_all(&prefix, words);
        if let Some(words) = as_released {
            search = search.or(self.with_all(&prefix, words));
        }

        search.conditions.extend(phrases.into_iter().map(|phrase| Condition::Phrase(index, phrase)));
        search
    }

    /// The last word may be unfinished. `prefix` has the fields before the words.
    fn with_all(&self, prefix: &[u8], mut words: Vec<String>) -> Search {
        let Some(last) = words.pop() else { return Search::new(self.index, Bounds::nothing().after_fields(prefix)) };
        let mut start = prefix.to_vec();
        escape(last.as_bytes(), &mut start);

        // The page tokens of the releases are positions among the rows of the longest word.
        words.sort_by(|one, other| other.len().cmp(&one.len()).then_with(|| one.cmp(other)));
        words.dedup();
        let mut letters = 0;
        words.retain(|word| {
            let is_letter = word.starts_with(words::has_no_spaces);
            letters += usize::from(is_letter);
            !is_letter || letters <= LETTERS_MAX
        });

        let whole = words.iter().map(|word| Bounds::only([prefix, &word.to_bytes()].concat()));
        let searches = whole.chain([Bounds::starting_with(start)]).map(|bounds| Search::new(self.index, bounds));
        searches.reduce(Search::and).expect("there is the search for the last word")
    }

    /// Returns the encoded fields before the words, and the text.
    fn searched_text(&self, form: &KeyForm) -> Option<(Vec<u8>, String)> {
        let fields = form.fields();
        let Bound::Included(key) = &self.bounds.lower else { return None };
        let (prefix, mut text) = key.split_at(length_of(fields.split_last()?.1, key)?);
        let text = String::decode(&mut text).ok().filter(|_| self.bounds.all_start_with(key))?;
        Some((prefix.to_vec(), text))
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::NetabaseSchema;
    use crate::schema::index::distinct;
    use crate::schema::value::computed;
    use crate::schema::{QueryInternal as _, Record, Selector};

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Offer {
        #[netabase(key)]
        id: u64,
        #[netabase(index(words))]
        title: String,
    }

    fn finds(search: &str, value: &[u8]) -> bool {
        let selector = Selector::new(&Offer::by_title(search).plan::<Offer>(), &Offer::__VTABLE).unwrap();
        selector.position(&1_u64.to_bytes(), value).unwrap().is_some()
    }

    #[test]
    fn a_record_with_the_words_of_a_release_is_found_as_before_and_gets_new_ones_by_a_conversion() {
        let title = "Acme™ ノートパソコン";
        let current = Offer { id: 1, title: title.into() }.__encode().unwrap();
        let mut released = computed::split(&current).unwrap().0.to_vec();
        let keys = distinct(words::split_as_released(title).iter().map(Key::to_bytes).collect());
        computed::append(&mut released, Some(&[keys]));

        assert_eq!(Offer::__VTABLE.check_computed_keys(&released), Ok(()));
        for search in ["acme", "Acme™", "ノート", title] {
            assert!(finds(search, &released) && finds(search, &current), "{search}");
        }
        assert!(!finds("パソコン", &released));
        assert!(finds("パソコン", &(Offer::__VTABLE.convert)(&released).unwrap()));
    }
}
