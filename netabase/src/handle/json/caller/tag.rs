//! The entity tags of records, and conditions on them.

use std::fmt;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::handle::json::invalid;

/// A hash of a stored value, so it is the same on every node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Tag([u8; 12]);

impl Tag {
    pub(super) fn of(value: &[u8]) -> Tag {
        let mut tag = [0; 12];
        blake3::Hasher::new().update(value).finalize_xof().fill(&mut tag);
        Tag(tag)
    }
}

/// With the quotes that HTTP needs.
impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", HEXLOWER.encode(&self.0))
    }
}

/// `If-Match` and `If-None-Match`. Each is `*` or a list of tags.
///
/// A proxy that compresses an answer puts `W/` before its tag. That still names the same stored value, so it counts in both headers.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Condition {
    pub(crate) if_match: Option<String>,
    pub(crate) if_none_match: Option<String>,
}

impl Condition {
    pub(super) fn is_empty(&self) -> bool {
        *self == Condition::default()
    }

    /// Refuses what could never match, since that would turn `If-None-Match` off.
    pub(super) fn check(&self) -> Result<()> {
        let is_quoted = |tag: &str| tag.len() >= 2 && tag.starts_with('"') && tag.ends_with('"');
        let is_valid = |list: &String| list == "*" || tags(list).all(is_quoted);
        if self.if_match.iter().chain(&self.if_none_match).all(is_valid) {
            return Ok(());
        }
        Err(invalid("a condition must be `*`, or an ETag with its quotes".to_owned()))
    }

    /// `current` is `None` if there is no record.
    pub(crate) fn holds(&self, current: Option<Tag>) -> bool {
        let names_it = |list: &str| {
            let tag = current.map(|tag| tag.to_string());
            tag.is_some_and(|tag| tags(list).any(|listed| listed == "*" || listed == tag))
        };
        self.if_match.as_deref().is_none_or(names_it) && !self.if_none_match.as_deref().is_some_and(names_it)
    }
}

fn tags(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).map(|tag| tag.strip_prefix("W/").unwrap_or(tag))
}
