//! What the schema provides for migration steps: their declarations, retired record types, and the values of retired fields.
//!
//! A stored value has no retired fields. So if a step rewrites a record, later steps get them from one of these:
//!
//! ```text
//! retired values  [0], and for each field [id of its name BE4][length BE8][its value, encoded as in its last version]
//! an old value    a stored value of an earlier version, which never begins with 0
//! ```
//! A value that plain bincode cannot read back, such as a `Decimal`, is in JSON instead, under a second id.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::codec::{self, Encoding};
use super::ids::{RecordId, id};
use super::outline::Outline;
use super::record::{Record, RecordVtable, unknown_version};
use super::schema_type::{RecordOf, Schema};
use super::value::codec_error;
use crate::error::Result;

const RETIRED_VALUES: u8 = 0;

/// A migration step without its closure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepDeclaration {
    pub name: String,
    /// The type of the records that it visits. A step that runs once has its own id here, which no type can have.
    source: RecordId,
}

impl StepDeclaration {
    /// A program announces each step like a record type with this version. So a node without steps stores them, too.
    pub const VERSION: u8 = u8::MAX;

    pub fn new(name: String, source: Option<RecordId>) -> StepDeclaration {
        let source = source.unwrap_or_else(|| StepDeclaration::id_of(&name));
        StepDeclaration { name, source }
    }

    pub fn id(&self) -> RecordId {
        StepDeclaration::id_of(&self.name)
    }

    /// Returns the type of the records that it visits. `None` if it runs once.
    pub fn source(&self) -> Option<RecordId> {
        (self.source != self.id()).then_some(self.source)
    }

    fn id_of(name: &str) -> RecordId {
        RecordId(id("step:", name))
    }
}

/// The steps that earlier releases of a program have had, each with the step that it has become.
#[derive(Clone, Debug, Default)]
pub struct FormerSteps(BTreeMap<RecordId, Option<RecordId>>);

impl FormerSteps {
    pub fn add(&mut self, name: &str, successor: Option<&StepDeclaration>) {
        self.0.insert(StepDeclaration::id_of(name), successor.map(StepDeclaration::id));
    }

    pub fn contains(&self, id: RecordId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns whether a step is among the `done` ones, under any of its names.
    pub fn is_done(&self, step: &StepDeclaration, done: &BTreeSet<RecordId>) -> bool {
        let id = step.id();
        done.contains(&id) || self.0.iter().any(|(former, successor)| *successor == Some(id) && done.contains(former))
    }
}

/// A record type of the schema `S`, even a retired one with `moved_by`. Migration steps can read and write it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a record of the schema `{S}`",
    label = "not in `{S}`",
    note = "pass the record by value, and add its type to the schema. If only migration steps use it, write \
            `#[netabase(retired, moved_by = \"name of the step\")]` on its variant"
)]
pub trait DeclaredIn<S: Schema>: Record {
    #[doc(hidden)]
    const __STORED_NAME: &'static str;
}

#[diagnostic::do_not_recommend]
impl<S: Schema, R: RecordOf<S>> DeclaredIn<S> for R {
    const __STORED_NAME: &'static str = R::__NAME;
}

/// Generated code passes each retired field of a record through this.
#[doc(hidden)]
#[derive(Debug)]
pub struct RetiredFields<'v> {
    vtable: &'v RecordVtable,
    direction: Direction<'v>,
    error: Option<String>,
}

#[derive(Debug)]
enum Direction<'v> {
    Save(&'v mut Vec<u8>),
    Restore(&'v [u8]),
    Inspect { field: &'v str, outline: &'v mut Option<Outline> },
}

impl RetiredFields<'_> {
    /// Returns the new value of the field. `last_version` is the last one that stores it.
    pub fn visit<T: Serialize + DeserializeOwned>(&mut self, name: &str, last_version: u8, mut value: T) -> T {
        if let Err(reason) = self.try_visit(name, last_version, &mut value) {
            self.error = Some(format!("its retired field `{name}`: {reason}"));
        }
        value
    }

    fn try_visit<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &str,
        version: u8,
        value: &mut T,
    ) -> Result<(), String> {
        let vtable = self.vtable.at(version).ok_or_else(|| unknown_version(version))?;
        let encoding = (vtable.format)()?.encoding;
        let field_id = |used: Encoding| id(if used == encoding { "field:" } else { "json field:" }, name);

        match &mut self.direction {
            Direction::Save(saved) => {
                let (used, bytes) = encode_field(&*value, encoding)?;
                saved.extend(field_id(used).to_be_bytes());
                saved.extend((bytes.len() as u64).to_be_bytes());
                saved.extend(bytes);
            }
            Direction::Inspect { field, outline } => {
                if *field == name {
                    **outline = Some(Outline::of(&*value, encoding == Encoding::Json)?);
                }
            }
            Direction::Restore(saved) => {
                let saved: &[u8] = saved;
                let find_in = |used: Encoding| Some((used, find(saved, field_id(used))?));
                // If an earlier program has saved the values, the stored record may still have this field.
                let Some((used, bytes)) = find_in(encoding).or_else(|| find_in(Encoding::Json)) else { return Ok(()) };
                *value = match used {
                    Encoding::Bincode => codec::decode(bytes).map_err(|error| error.to_string())?,
                    Encoding::Json => serde_json::from_slice(bytes).map_err(|error| error.to_string())?,
                };
            }
        }
        Ok(())
    }
}

fn encode_field<T: Serialize + DeserializeOwned>(
    value: &T,
    preferred: Encoding,
) -> Result<(Encoding, Vec<u8>), String> {
    if preferred == Encoding::Bincode
        && let Ok(bytes) = codec::encode(value)
        && codec::decode::<T>(&bytes).is_ok()
    {
        return Ok((Encoding::Bincode, bytes));
    }
    Ok((Encoding::Json, serde_json::to_vec(value).map_err(|error| error.to_string())?))
}

fn find(mut saved: &[u8], wanted: u32) -> Option<&[u8]> {
    loop {
        let (field, rest) = saved.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (bytes, rest) = rest.split_at_checked(u64::from_be_bytes(*length).try_into().ok()?)?;
        if u32::from_be_bytes(*field) == wanted {
            return Some(bytes);
        }
        saved = rest;
    }
}

/// Returns the values of the retired fields of a record, unless its stored `value` gives the same ones.
pub fn retired_values<R: Record>(record: R, value: &[u8]) -> Result<Option<Vec<u8>>> {
    if !R::__VTABLE.field_names.contains(&None) {
        return Ok(None);
    }
    let saved = save(record)?;
    let defaults = save(R::__decode(value)?)?;
    Ok((saved != defaults).then_some(saved))
}

/// Fills the retired fields of a record from retired values, or from an old value.
pub fn with_retired_values<R: Record>(record: R, kept: &[u8]) -> Result<R> {
    match kept {
        [RETIRED_VALUES, saved @ ..] => visit_all(record, Direction::Restore(saved)),
        old_value => with_retired_values(record, &save(R::__decode(old_value)?)?),
    }
}

/// Returns the value of a retired field. `None` if only a struct that was kept for `from` has it.
pub(super) fn retired_outline<R: Record>(record: R, field: &str) -> Result<Option<Outline>> {
    let mut outline = None;
    visit_all(record, Direction::Inspect { field, outline: &mut outline })?;
    Ok(outline)
}

fn save<R: Record>(record: R) -> Result<Vec<u8>> {
    let mut saved = vec![RETIRED_VALUES];
    visit_all(record, Direction::Save(&mut saved))?;
    Ok(saved)
}

fn visit_all<R: Record>(record: R, direction: Direction<'_>) -> Result<R> {
    let mut fields = RetiredFields { vtable: &R::__VTABLE, direction, error: None };
    let record = record.__visit_retired(&mut fields);
    fields.error.map_or(Ok(record), |reason| Err(codec_error(R::NAME, reason)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NetabaseSchema;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Note {
        #[netabase(key)]
        id: u64,
        #[netabase(retired = 2)]
        #[serde(skip)]
        stars: u8,
    }

    #[test]
    fn a_version_in_bincode_keeps_a_value_that_needs_json() {
        let visit = |direction: Direction<'_>, value: serde_json::Value| {
            RetiredFields { vtable: &Note::__VTABLE, direction, error: None }.visit("extra", 1, value)
        };
        let mut saved = Vec::new();
        let value = visit(Direction::Save(&mut saved), serde_json::json!([1]));

        assert_eq!(saved[..4], blake3::hash(b"json field:extra").as_bytes()[..4]);
        assert_eq!(visit(Direction::Restore(&saved), serde_json::Value::Null), value);
    }

    /// The fixture of both forms.
    #[test]
    fn kept_values_stay_valid() {
        let saved = [&[0], &blake3::hash(b"field:stars").as_bytes()[..4], &[0, 0, 0, 0, 0, 0, 0, 1, 5]].concat();
        assert_eq!(retired_values(Note { id: 7, stars: 5 }, &[2, 7]).unwrap().as_ref(), Some(&saved));
        assert_eq!(retired_values(Note { id: 7, stars: 0 }, &[2, 7]).unwrap(), None);

        for kept in [saved, vec![1, 7, 5]] {
            assert_eq!(with_retired_values(Note { id: 7, stars: 0 }, &kept).unwrap().stars, 5);
        }
    }
}
