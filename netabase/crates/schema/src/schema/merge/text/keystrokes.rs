//! The difference between a contribution and the previous one of its writer, if it is small.

use super::characters::{count, take};
use super::contribution::{Character, Place, TextContribution};
use super::order::RUN_CHARACTERS_MAX;
use super::ranges::Ranges;

/// The maximum number of inserted strings and removed characters. For more, the tree is faster.
const STEPS_MAX: u64 = 64;

pub(super) struct Keystrokes<'c> {
    /// The first character of each string, and its place.
    pub(super) inserted: Vec<(Character, Place<Character>, &'c str)>,
    pub(super) removed: Vec<Character>,
    /// The characters whose letters the writer has dropped, since others have removed them.
    pub(super) dropped: Vec<Character>,
}

impl<'c> Keystrokes<'c> {
    /// Returns `None` if `new` has more changes, or if it is not `old` with changes.
    pub(super) fn between(old: &TextContribution, new: &'c TextContribution, writer: u64) -> Option<Self> {
        let (author, length) = (new.author(writer), old.length());
        if !new.continues(old) || count(&old.text) != length.checked_sub(old.removed.count())? {
            return None;
        }
        if (&old.returns.withdrawn, &old.returns.letters) != (&new.returns.withdrawn, &new.returns.letters) {
            return None;
        }

        let own = old.removed.difference(&new.removed);
        let dropped = old.returns.dropped.difference(&new.returns.dropped);
        own.iter().all(|numbers| new.removed.contains_all(numbers) && numbers.end <= length).then_some(())?;
        dropped.without(&own).is_empty().then_some(())?;
        let mut removed = Vec::from_iter(own.iter().map(|numbers| (author, numbers.clone())));
        let nothing = Ranges::default();
        for (index, (other, theirs)) in new.others.iter().enumerate() {
            let before = old.others.get(index).map_or(&nothing, |(_, before)| before);
            for numbers in before.difference(theirs).iter() {
                theirs.contains_all(numbers).then_some(())?;
                removed.push((*other, numbers.clone()));
            }
        }
        let mut text = new.text.strip_prefix(&*old.text_without(&own))?;
        let changed = removed.iter().map(|(_, numbers)| numbers.end - numbers.start);
        let steps = changed.fold((new.blocks.len() - old.blocks.len()) as u64, u64::saturating_add);
        let is_small = steps <= STEPS_MAX && count(text) <= RUN_CHARACTERS_MAX;
        (is_small && count(text) == new.length() - length).then_some(())?;

        let (mut inserted, mut number) = (Vec::new(), length);
        let extended = old.blocks.last().map(|last| new.blocks[old.blocks.len() - 1].length - last.length);
        let extension = extended.filter(|extended| *extended > 0).map(|extended| (extended, None));
        let blocks = new.blocks[old.blocks.len()..].iter().map(|block| (block.length, Some(block.place)));
        for (length, place) in extension.into_iter().chain(blocks) {
            let place = match place {
                Some(place) => new.resolve(author, place),
                None => Place::After(Character { author, number: number.checked_sub(1)? }),
            };
            let typed = Some(take(&mut text, length)).filter(|typed| length > 0 && count(typed) == length)?;
            inserted.push((Character { author, number }, place, typed));
            number = number.checked_add(length)?;
        }
        let characters = |(author, numbers)| Iterator::map(numbers, move |number| Character { author, number });
        let is_dropped = |it: &Character| it.author == author && new.returns.dropped.contains(it.number);
        let (dropped, removed) = removed.into_iter().flat_map(characters).partition(is_dropped);
        Some(Keystrokes { inserted, removed, dropped })
    }
}
