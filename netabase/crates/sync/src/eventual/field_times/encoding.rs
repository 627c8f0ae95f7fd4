//! The encoding of field times. Only those with `Undos` pay for them.
//!
//! ```text
//! rest, changed
//! WITH_UNDOS, rest, changed, undos
//! ```

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::FieldTimes;
use super::undos::Undos;
use crate::eventual::row::HybridTime;

/// No clock gives this time.
const WITH_UNDOS: HybridTime = HybridTime::MAX;

impl Serialize for FieldTimes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.undos.is_none() && self.rest != WITH_UNDOS {
            (self.rest, &self.changed).serialize(serializer)
        } else {
            (WITH_UNDOS, self.rest, &self.changed, self.undos()).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for FieldTimes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(4, TimesVisitor)
    }
}

struct TimesVisitor;

impl<'de> Visitor<'de> for TimesVisitor {
    type Value = FieldTimes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field times")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<FieldTimes, A::Error> {
        let first = next(&mut parts)?;
        if first != WITH_UNDOS {
            return Ok(FieldTimes { rest: first, changed: next(&mut parts)?, undos: None });
        }

        let rest = next(&mut parts)?;
        let changed = next(&mut parts)?;
        let undos: Undos = next(&mut parts)?;
        Ok(FieldTimes { rest, changed, undos: undos.boxed() })
    }
}

fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(parts: &mut A) -> Result<T, A::Error> {
    parts.next_element()?.ok_or_else(|| A::Error::custom("the field times are incomplete"))
}
