//! What only the Rust type of a record can tell about a value that was written from JSON.

use bytes::Bytes;

use super::record::{RecordVtable, unknown_version};
use super::value::draft;
use crate::schema::ValueVersion;

/// A `HashSet` of two elements has the same order this often in a row once in 16 million cases.
const ORDER_PROBES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Question {
    Key,
    /// The stored value for a draft, which may lack its keys, omit fields with defaults, and spell its values in any way.
    Complete,
    /// Whether the check accepts a stored value. The answer is empty.
    Check,
}

impl RecordVtable {
    pub fn answer(&self, question: Question, value: &[u8]) -> Result<Bytes, String> {
        match question {
            Question::Key => (self.rows)(value).map(|rows| rows.key.into()),
            Question::Complete => self.complete(value).map(Bytes::from),
            Question::Check => self.failed_check(value).map_or(Ok(Bytes::new()), Err),
        }
    }

    /// Returns a made-up value that this version accepts, without its merged fields.
    pub fn example(&self, version: u8) -> Option<Bytes> {
        (self.at(version)?.format)().ok()?.sample.clone().map(Bytes::from)
    }

    /// Returns the plain fields of a made-up value that has the default in each field with `since`.
    fn with_defaults(&self) -> Option<Vec<u8>> {
        let first = self.versions().take_while(|earlier| self.follows_by_attributes(earlier.version)).last()?;
        self.plain_in(&self.example(first.version)?, self.version)
    }

    fn complete(&self, draft: &[u8]) -> Result<Vec<u8>, String> {
        if let Some(version) = draft::version_of_defaults(draft) {
            return self
                .at(version)
                .and_then(Self::with_defaults)
                .ok_or("its type accepts no made-up value".to_owned());
        }
        if let Some((&version, text)) = draft::text(draft) {
            return (self.at(version).ok_or_else(|| unknown_version(version))?.format)()?.read_text(text);
        }

        let (omitted, value) = draft::split(draft)?;
        let version = ValueVersion::of(value).number().ok_or("the stored value is empty")?;
        let vtable = self.at(version).ok_or_else(|| unknown_version(version))?;
        let value = if omitted.is_empty() {
            value.to_vec()
        } else {
            let is_added =
                |path: &str| vtable.versions().any(|it| (it.format)().is_ok_and(|it| it.added_later.contains(&path)));
            (vtable.format)()?.fill(value, vtable.plain(value), omitted, &is_added)?
        };
        match (vtable.convert)(&value) {
            Ok(converted) if !vtable.shuffles(&value, &converted) => Ok(converted),
            // A value that the type reads, but does not write, stays as it is.
            Err(reason) if (vtable.rows)(&value).is_err() => Err(reason),
            _ => Ok(value),
        }
    }

    /// Whether converting a value only puts its bytes into a random order, as a `HashSet` does. The given order must then remain,
    /// or an imported record would differ from the exported one.
    fn shuffles(&self, value: &[u8], converted: &[u8]) -> bool {
        let byte_counts = |bytes: &[u8]| {
            let mut counts = [0_usize; 256];
            bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
            counts
        };
        value != converted
            && byte_counts(value) == byte_counts(converted)
            && (0..ORDER_PROBES).any(|_| (self.convert)(value).is_ok_and(|again| again != converted))
    }
}
