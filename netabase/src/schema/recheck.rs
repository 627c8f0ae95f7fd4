//! Checks of the user's code against one stored value, for what no shape shows.

use std::any::TypeId;
use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;

use super::merge;
use super::outline::place;
use super::record::RecordVtable;
use super::value::{Encoding, json};

impl RecordVtable {
    /// Returns the Rust type of this version if a part of it may change without a change of the shape, and no later version
    /// declares such a change.
    pub(crate) fn untraced_type(&self) -> Option<TypeId> {
        let format = (self.format)().ok().filter(|format| !format.has_untraced_change)?;
        format.shape.untraced().map(|_| format.id)
    }

    /// bincode has no names, so no stored value shows that an untraced part has changed its meaning.
    pub(crate) fn warn_if_unchecked(&self) {
        let format = (self.format)().ok().filter(|format| format.encoding == Encoding::Bincode);
        if let Some(path) = format.and_then(|format| format.shape.untraced()) {
            tracing::warn!(
                record = self.name,
                "a change of the type of {} may go unnoticed, since a `Deserialize` accepts no sample: put its parts into a \
                 struct with field names, or store the record as JSON with `#[netabase(json(since = …))]`",
                place(&path)
            );
        }
    }

    /// Returns a made-up value of this version.
    pub(crate) fn sample(&self) -> Option<Bytes> {
        (self.format)().ok().filter(|_| self.merged.is_none())?.sample.clone().map(Bytes::from)
    }

    /// Fails if this program does not read everything that a value of this version contains.
    pub(crate) fn check_is_read_whole(&self, value: &[u8]) -> Result<(), String> {
        if (self.format)()?.encoding == Encoding::Bincode {
            return (self.rows)(value).map(drop);
        }
        let again = (self.convert)(value)?;
        if again == value {
            return Ok(());
        }
        let parse = |value| serde_json::from_slice::<Value>(self.payload(value)?).map_err(|error| error.to_string());
        let (before, after) = (parse(value)?, parse(&again)?);
        json::first_loss(&before, &after).map_or(Ok(()), |path| Err(format!("{} is lost or changed", place(&path))))
    }

    /// Returns the field that differs if a value of an earlier version is converted twice.
    pub(crate) fn unrepeatable_field(&self, value: &[u8]) -> Option<String> {
        let format = (self.format)().ok()?;
        let convert =
            || format.outline_of(self.payload(&(self.convert)(value).ok()?).ok()?).ok().map(|(outline, _)| outline);
        let first = convert()?;
        if cfg!(not(target_family = "wasm")) {
            // The value may come from a clock that counts milliseconds.
            std::thread::sleep(Duration::from_millis(2));
        }
        Some(place(&first.difference(convert()?)?))
    }

    /// Returns the encoded record without its keys and its merged fields.
    fn payload<'v>(&self, value: &'v [u8]) -> Result<&'v [u8], String> {
        let plain = self.merged.and_then(|_| merge::split(value)).map_or(value, |(plain, _)| plain);
        Ok((self.format)()?.split(plain)?.1)
    }
}
