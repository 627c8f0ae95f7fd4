//! Finds out which of the names that a struct or an enum lists are aliases.
//!
//! serde lists the aliases of a field or variant next to its name, in alphabetical order. So each name is offered to the
//! visitor in a pass of its own: names with the same answer belong to the same member.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::{DeserializeSeed, IntoDeserializer};

use super::tracer::PassAborted;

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

    /// Returns one name for each member. Among aliases, prefers the one for which `is_written` holds.
    pub(super) fn members(&self, is_written: &dyn Fn(&str) -> bool) -> Vec<&'static str> {
        let answers: Vec<_> = self.listed.iter().zip(&self.answers).collect();
        let members = answers.chunk_by(|(_, (one, _)), (_, (next, _))| one.is_some() && one == next);
        let name = |aliases: &[(&&'static str, &(Member, Option<&'static str>))]| {
            let told = aliases.iter().find_map(|(_, (_, own_name))| *own_name);
            let written = || aliases.iter().map(|(name, _)| **name).find(|name| aliases.len() > 1 && is_written(name));
            told.or_else(written).unwrap_or(aliases[0].0)
        };
        members.map(name).collect()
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
