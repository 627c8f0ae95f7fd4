//! Finds out which of the names that a struct or an enum lists are aliases.
//!
//! serde lists the aliases of a field or variant next to its name, in alphabetical order. So each name is offered to the
//! visitor in a pass of its own: names with the same answer belong to the same member.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::{DeserializeSeed, IntoDeserializer};

use super::mode::PassAborted;

/// Identifies the field or variant that a name stands for. `None` if the visitor does not show that.
pub(super) type Member = Option<u64>;

#[derive(Debug)]
pub(super) struct Names {
    listed: &'static [&'static str],
    /// For the names that were offered: their member, and its own name if the visitor has told it.
    answers: Vec<(Member, Option<&'static str>)>,
}

impl Names {
    pub(super) fn new(listed: &'static [&'static str]) -> Names {
        Names { listed, answers: Vec::new() }
    }

    /// Returns the name to offer next. `None` if all are known.
    pub(super) fn question(&self) -> Option<&'static str> {
        self.listed.get(self.answers.len()).copied()
    }

    pub(super) fn offered(&self) -> usize {
        self.answers.len()
    }

    /// Whether the previous name stands for this member, too.
    pub(super) fn is_repeated(&self, member: Member) -> bool {
        member.is_some() && self.answers.last().is_some_and(|(last, _)| *last == member)
    }

    pub(super) fn answer(&mut self, member: Member, own_name: Option<&'static str>) {
        self.answers.push((member, own_name));
    }

    /// Returns the names of each member, and its own one if the visitor has told it.
    pub(super) fn groups(&self) -> impl Iterator<Item = (&'static [&'static str], Option<&'static str>)> {
        let mut rest = self.listed;
        self.answers.chunk_by(|(one, _), (next, _)| one.is_some() && one == next).map(move |answers| {
            let names = rest.split_off(..answers.len()).expect("each answer has a name");
            (names, answers.iter().find_map(|(_, own_name)| *own_name))
        })
    }

    /// Returns one name for each member. Among aliases, prefers the one for which `is_written` holds.
    pub(super) fn members(&self, is_written: &dyn Fn(&str) -> bool) -> Vec<&'static str> {
        let written = |names: &[&'static str]| names.iter().copied().find(|name| names.len() > 1 && is_written(name));
        self.groups().map(|(names, own_name)| own_name.or_else(|| written(names)).unwrap_or(names[0])).collect()
    }
}

/// Offers a name, and returns what the visitor makes of it.
pub(super) fn offer<'de, S: DeserializeSeed<'de>>(seed: S, name: &str) -> Result<(S::Value, Member), PassAborted> {
    let answer = seed.deserialize(name.into_deserializer())?;
    // serde's derive answers with an enum without fields. A larger answer is the name itself, or something unknown.
    let member = (size_of::<S::Value>() <= 2).then(|| {
        let mut hasher = DefaultHasher::new();
        std::mem::discriminant(&answer).hash(&mut hasher);
        hasher.finish()
    });
    Ok((answer, member))
}
