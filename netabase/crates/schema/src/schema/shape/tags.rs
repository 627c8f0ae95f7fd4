//! Finds a sample for an enum with serde's `tag`, from the errors of its visitor.
//!
//! ```text
//! {} ─ missing field `type` ─▶ {"type": ""} ─ expected `Card` or `Bank` ─▶ {"type": "Card"}
//!    ─ missing field `digits` ─▶ {"type": "Card", "digits": 1} ─ rejected ─▶ … ─▶ {"type": "Card", "digits": "a"}
//! ```
//! Only `Mode::Described` does this, since stored shapes depend on their samples.

use std::collections::HashMap;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};

use super::mode::{Mode, PassAborted};
use super::sample;
use super::walk::ValuePath;

/// The attempt in which a visitor gets an empty map.
pub(super) const EMPTY_MAP_ATTEMPT: usize = 6;
/// How many samples a variant is offered. A recursive one would ask for further fields forever.
const OFFERS_MAX: usize = 1_000;
const DEPTH_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Tags {
    /// By the name of a visitor's type.
    searches: HashMap<&'static str, Search>,
    /// The visitor that got the last sample of a variant, and where.
    offered: Option<(&'static str, ValuePath)>,
}

#[derive(Debug, Default)]
struct Search {
    tag: &'static str,
    variants: &'static [&'static str],
    /// The position of the variant that is being tried, its fields so far, and how often it was rejected.
    variant: usize,
    fields: Fields,
    offers: usize,
}

type Fields = Vec<(&'static str, Guess)>;

/// The values that a field is offered, in this order.
#[derive(Clone, Debug)]
pub(super) enum Guess {
    Number,
    Flag,
    List,
    Map(Fields),
    /// The position among the samples of texts.
    Text(usize),
    Name(&'static str),
}

impl Tags {
    /// Returns the map to offer, if this visitor may read a tag.
    pub(super) fn offer(&mut self, visitor: &'static str, path: &ValuePath, attempt: usize) -> Option<Guess> {
        let Search { tag, variants, variant, fields, .. } = self.searches.get(visitor)?;
        if variants.is_empty() {
            return (attempt == EMPTY_MAP_ATTEMPT + 1).then(|| Guess::Map(vec![(*tag, Guess::Name(""))]));
        }

        let tag = (*tag, Guess::Name(variants.get(*variant)?));
        self.offered = Some((visitor, path.clone()));
        Some(Guess::Map([tag].into_iter().chain(fields.iter().cloned()).collect()))
    }

    /// Learns the tag or the variants from the error of a visitor.
    pub(super) fn on_rejection(&mut self, visitor: &'static str, error: &PassAborted) {
        match (self.searches.get_mut(visitor), error.missing_field) {
            (None, Some(tag)) => _ = self.searches.insert(visitor, Search { tag, ..Search::default() }),
            (Some(search), _) if search.variants.is_empty() => search.variants = error.variants,
            _ => {}
        }
    }

    /// Learns from the error of the value at this path. Returns whether that was a variant, and the next pass has another sample.
    pub(super) fn try_next(&mut self, path: &ValuePath, error: &PassAborted) -> bool {
        let offered = self.offered.take().filter(|(_, offered)| offered == path);
        let Some(search) = offered.and_then(|(visitor, _)| self.searches.get_mut(visitor)) else { return false };

        search.offers += 1;
        let has_next = match error.missing_field {
            Some(name) => add_field(&mut search.fields, name, DEPTH_MAX),
            None => change_last(&mut search.fields, error),
        };
        if !has_next || search.offers == OFFERS_MAX {
            *search =
                Search { tag: search.tag, variants: search.variants, variant: search.variant + 1, ..Search::default() };
        }
        true
    }
}

/// Adds a field to the innermost unfinished map that lacks it. The error does not say which one needs it, but it repeats if that was
/// the wrong one.
fn add_field(fields: &mut Fields, name: &'static str, depth_max: usize) -> bool {
    if let Some((_, Guess::Map(inner))) = fields.last_mut()
        && depth_max > 0
        && add_field(inner, name, depth_max - 1)
    {
        return true;
    }
    let is_new = fields.iter().all(|(known, _)| *known != name);
    fields.extend(is_new.then_some((name, Guess::Number)));
    is_new
}

/// Gives the field that was added last its next value. Returns `false` if there is none.
fn change_last(fields: &mut Fields, error: &PassAborted) -> bool {
    let Some((_, guess)) = fields.last_mut() else { return false };
    *guess = match (&mut *guess, error.variants.first()) {
        (Guess::Number, _) => Guess::Flag,
        (Guess::Flag, _) => Guess::List,
        (Guess::List, _) => Guess::Map(Fields::new()),
        (Guess::Map(inner), _) if inner.is_empty() => Guess::Text(0),
        (Guess::Map(inner), _) => return change_last(inner, error),
        (Guess::Text(_), Some(variant)) => Guess::Name(variant),
        (Guess::Text(position), None) if *position + 1 < sample::count(Mode::Described) => Guess::Text(*position + 1),
        (Guess::Text(_) | Guess::Name(_), _) => return false,
    };
    true
}

impl<'de> Deserializer<'de> for Guess {
    type Error = PassAborted;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, PassAborted> {
        match self {
            Guess::Number => visitor.visit_u64(1),
            Guess::Flag => visitor.visit_bool(true),
            Guess::List => visitor.visit_seq(SeqDeserializer::new(std::iter::empty::<()>())),
            Guess::Map(fields) => visitor.visit_map(MapDeserializer::new(fields.into_iter())),
            Guess::Text(position) => visitor.visit_borrowed_str(sample::text(position, Mode::Described)),
            Guess::Name(name) => visitor.visit_borrowed_str(name),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl IntoDeserializer<'_, PassAborted> for Guess {
    type Deserializer = Guess;

    fn into_deserializer(self) -> Guess {
        self
    }
}
