//! Chooses the encoding of one version of a record type, and traces its shape. This happens once per process.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use super::{FieldNotes, computed};
use crate::schema::codec::{CodecError, Encoding, Gap};
use crate::schema::ids::IndexId;
use crate::schema::index::IndexKeys;
use crate::schema::outline::Outline;
use crate::schema::plain_field::PlainField;
use crate::schema::shape::{self, Added, Mode, ParsedField, Shape, Traced, Tracer};

/// What the derive knows about the stored values of a version.
#[doc(hidden)]
#[derive(Debug)]
pub struct Declared {
    pub version: u8,
    /// `None` if the types decide.
    pub encoding: Option<Encoding>,
    /// The positions of the merged fields among the stored ones.
    pub merged: &'static [usize],
    /// The variants and nested fields that later versions have added, such as `State::Refunded`.
    pub added_later: &'static [&'static str],
}

/// How the records of one version are encoded.
#[doc(hidden)]
#[derive(Debug)]
pub struct ValueFormat {
    /// The Rust type.
    pub(in crate::schema) id: TypeId,
    pub(in crate::schema) version: u8,
    pub(in crate::schema) encoding: Encoding,
    pub(in crate::schema) has_computed_keys: bool,
    pub(in crate::schema) shape: Shape,
    /// The shape by which the releases up to ad177f5b know this version. `None` if they refuse it.
    pub(in crate::schema) released_shape: Option<Shape>,
    /// The shape in `Mode::Bincode`, if embedded JSON hides a part of it.
    pub(in crate::schema) hashed_shape: Option<Shape>,
    pub(super) may_embed_json: bool,
    pub(in crate::schema) parsed_fields: BTreeSet<ParsedField>,
    /// The shape of the Rust types, with all that later versions have added.
    pub(in crate::schema) shape_of_types: Shape,
    pub(in crate::schema) added_later: &'static [&'static str],
    /// Whether a later version has declared a change in a part that the shape does not show.
    pub(super) has_untraced_change: bool,
    /// A made-up value, if the types accept one.
    pub(in crate::schema) sample: Option<Vec<u8>>,
    pub(in crate::schema) notes: FieldNotes,
    pub(in crate::schema) added: Vec<Added>,
    pub(in crate::schema) gaps: Vec<Gap>,
    pub(super) field_aliases: Vec<&'static [&'static str]>,
    pub(super) read: Read,
    /// The keys that can be read without decoding a value, from their first use on.
    pub(in crate::schema) plain_fields: OnceLock<Vec<(IndexId, PlainField)>>,
}

pub(super) type Read<R = Box<dyn AnyRecord>> = fn(Encoding, &[Gap], &[u8]) -> Result<R, String>;

/// The user's `Deserialize` and `Serialize` of one record type.
#[derive(Clone, Copy)]
pub(super) struct Serde {
    pub(super) id: TypeId,
    pub(super) has_computed_keys: bool,
    pub(super) sample: fn(Tracer<'_, '_>) -> Option<Box<dyn AnyRecord>>,
    pub(super) read: Read,
}

impl Serde {
    fn trace(self, mode: Mode) -> Option<Traced> {
        let encoding = if mode.is_human_readable() { Encoding::Json } else { Encoding::Bincode };
        shape::trace(mode, &|tracer, samples| {
            let Some(value) = (self.sample)(tracer) else { return false };
            if let Some(samples) = samples {
                samples.extend(attempt(|| value.outline(encoding).ok()));
            }
            true
        })
    }
}

/// Runs the user's code on a value that it does not expect, and may answer with a panic.
pub(in crate::schema) fn attempt<T>(run: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(run)).ok().flatten()
}

impl ValueFormat {
    pub(super) fn new(declared: &Declared, serde: Serde) -> Result<ValueFormat, String> {
        let empty = Shape { root: shape::Form::Unseen, types: Vec::new() };
        let mut format = ValueFormat {
            id: serde.id,
            version: declared.version,
            encoding: Encoding::Bincode,
            has_computed_keys: serde.has_computed_keys,
            shape: empty.clone(),
            released_shape: None,
            hashed_shape: None,
            may_embed_json: false,
            parsed_fields: BTreeSet::new(),
            shape_of_types: empty,
            added_later: declared.added_later,
            has_untraced_change: false,
            sample: None,
            notes: FieldNotes::default(),
            added: Vec::new(),
            gaps: Vec::new(),
            field_aliases: Vec::new(),
            read: serde.read,
            plain_fields: OnceLock::new(),
        };
        // A type that those releases accept may have stored records, so it stays in bincode.
        let released = serde.trace(Mode::Released).map(|traced| traced.shape);
        let is_released = released.as_ref().is_some_and(|shape| !declared.merged.is_empty() || !format.skips(shape));
        format.encoding = declared.encoding.unwrap_or(if is_released { Encoding::Bincode } else { Encoding::Json });
        let mode = if format.encoding == Encoding::Json { Mode::Json(declared.merged) } else { Mode::Bincode };
        let Traced { shape, mut samples, field_aliases, parsed_fields } = format
            .trace(serde, mode)
            .ok_or("it cannot be traced, since it has too many types or a `Deserialize` panics: split it up")?;
        format.parsed_fields = parsed_fields;
        (format.shape, format.shape_of_types, format.field_aliases) = (shape.clone(), shape, field_aliases);
        format.released_shape = released.filter(|_| mode == Mode::Bincode);
        format.check_all_fields_are_written(&samples)?;
        if !declared.added_later.is_empty() {
            samples.retain(|sample| attempt(|| format.round_trip(sample).ok()).is_some());
            format.remove_added()?;
            format.check_added_fields_have_defaults(&samples)?;
        }
        format.sample = samples.iter().find_map(|sample| attempt(|| format.round_trip(sample).ok()));
        if let Some(sample) = format.sample.as_mut().filter(|_| serde.has_computed_keys) {
            computed::append(sample, None);
        }

        let (described, more_samples) =
            serde.trace(Mode::Described).map(|traced| (traced.shape, traced.samples)).unzip();
        if samples.is_empty() {
            samples = more_samples.unwrap_or_default();
        }
        format.notes = FieldNotes::of(&format, described.as_ref(), &samples);
        Ok(format)
    }

    /// Traces the types, and once more if they need JSON inside of bincode.
    fn trace(&mut self, serde: Serde, mode: Mode) -> Option<Traced> {
        let traced = serde.trace(mode)?;
        self.may_embed_json = mode == Mode::Bincode && traced.shape.has_self_describing_value();
        if !self.may_embed_json {
            return Some(traced);
        }

        let Some(whole) = serde.trace(Mode::Embedding) else { return Some(traced) };
        if whole.shape != traced.shape {
            self.hashed_shape = Some(traced.shape);
        }
        Some(whole)
    }

    fn skips(&self, shape: &Shape) -> bool {
        shape.skips_fields(&|payload| {
            let mut written = Vec::new();
            attempt(|| (self.read)(self.encoding, &self.gaps, payload).ok()?.bincode(&mut written).ok())
                .map(|()| written)
        })
    }

    /// Makes this the format of the version before the additions.
    fn remove_added(&mut self) -> Result<(), String> {
        for path in self.added_later {
            let members = self.shape.members_at(path);
            if members.is_empty() && self.shape.untraced().is_none() {
                return Err(format!(
                    "`since` names `{path}`, but the record contains no such variant or field: write serde's names, as \
                     in `State::Refunded`, `Address::zip` or `Payment::Card::code`"
                ));
            }
            if members.iter().any(|member| member.gap.position != members[0].gap.position) {
                return Err(format!(
                    "`since` names `{path}`, which two types with that name have in different places: give one of the types \
                     another name with `#[serde(rename = \"…\")]`"
                ));
            }
            self.has_untraced_change |= members.is_empty();
            self.added.extend(members);
        }
        self.gaps = self.added.iter().map(|added| added.gap.clone()).collect();
        self.shape = self.shape.clone().without(&self.added);
        self.hashed_shape = self.hashed_shape.take().map(|shape| shape.without(&self.added));
        self.released_shape = self.released_shape.take().map(|shape| shape.without(&self.added));
        Ok(())
    }

    /// Decodes an encoded record, and returns its outline and its keys.
    pub(in crate::schema) fn outline_of(&self, payload: &[u8]) -> Result<(Outline, RecordRows), String> {
        let value = attempt(|| Some((self.read)(self.encoding, &self.gaps, payload)))
            .ok_or("decoding the value panicked")??;
        Ok((value.outline(self.encoding)?, value.rows()))
    }
}

/// A record of any type.
pub(in crate::schema) trait AnyRecord {
    fn fits(&self, shape: &Shape) -> bool;
    fn bincode(&self, out: &mut Vec<u8>) -> Result<(), CodecError>;
    fn outline(&self, encoding: Encoding) -> Result<Outline, String>;
    fn rows(&self) -> RecordRows;
}

/// The rows that a stored record takes: one under its key, and one per index key.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRows {
    pub key: Vec<u8>,
    /// In declaration order. A list with at most one key has the bytes of an `Option`.
    pub index_keys: Vec<IndexKeys>,
}
