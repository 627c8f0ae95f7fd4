//! Checks of the user's code against one stored value, for what no shape shows.

use std::any::TypeId;
use std::time::Duration;

use bytes::Bytes;

use super::codec::Encoding;
use super::merge;
use super::outline::place;
use super::record::RecordVtable;
use super::shape::ParsedField;
use super::value::computed;

const LOG_TARGET: &str = "netabase::schema::recheck";

impl RecordVtable {
    /// Returns the Rust type of this version if a part of it may change without a change of the shape.
    pub fn untraced_type(&self) -> Option<TypeId> {
        let format = (self.format)().ok()?;
        format.shape.untraced().map(|_| format.id)
    }

    /// Returns the fields of this version whose types accept only some values of their shape.
    pub fn parsed_fields(&self) -> impl Iterator<Item = &'static ParsedField> {
        (self.format)().into_iter().flat_map(|format| &format.parsed_fields)
    }

    /// Returns whether a value of any version has JSON inside of bincode, which needs protocol level 5.
    pub fn has_embedded_json(&self, value: &[u8]) -> bool {
        let mut formats = self.versions().filter_map(|known| (known.format)().ok());
        formats.any(|format| format.has_embedded_json(self.plain(value)))
    }

    /// bincode has no names, so no stored value shows that an untraced part has changed its meaning.
    pub fn warn_if_unchecked(&self) {
        let format = (self.format)().ok().filter(|format| format.encoding == Encoding::Bincode);
        if let Some(path) = format.and_then(|format| format.shape.hidden()) {
            tracing::warn!(
                target: LOG_TARGET,
                record = self.name,
                "a change of the type of {} may go unnoticed, since a `Deserialize` accepts no sample: put its parts into a \
                 struct with field names, or store the record as JSON with `#[netabase(json(since = …))]`",
                place(&path)
            );
        }
    }

    /// Returns a made-up value of this version.
    pub fn sample(&self) -> Option<Bytes> {
        self.example(self.version).filter(|_| self.merged.is_none())
    }

    /// Fails if this program does not read everything that a stored value of this version contains.
    pub fn check_is_read_whole(&self, value: &[u8]) -> Result<(), String> {
        (self.format)()?.check_is_read_whole(self.plain(value))
    }

    /// The same for the plain fields of a value of any version, if another program has written them in JSON. The write rules
    /// take the keys of such a value without a look at its text.
    pub fn check_foreign(&self, plain: &[u8]) -> Result<(), String> {
        let format = self.of_value(plain).and_then(|stored| (stored.format)().ok());
        format.filter(|format| format.encoding == Encoding::Json).map_or(Ok(()), |it| it.check_is_read_whole(plain))
    }

    /// Fails if the computed index keys in a value differ from those that this program computes.
    pub fn check_computed_keys(&self, value: &[u8]) -> Result<(), String> {
        if self.has_other_computed_keys(value)? {
            return Err(
                "its computed index keys differ from those of the member: build the client with the same functions"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub fn has_computed_index(&self) -> bool {
        self.indexes.iter().any(|index| index.is_computed)
    }

    /// Returns whether the computed index keys in a value differ from those that this program computes.
    pub fn has_other_computed_keys(&self, value: &[u8]) -> Result<bool, String> {
        let Some(stored) = self.of_value(value).filter(|stored| stored.has_computed_index()) else { return Ok(false) };
        let ours = (stored.convert)(value)?;
        let theirs = computed::stored(stored.plain(value))?;
        let mut ours = computed::stored(stored.plain(&ours))?;
        if theirs == ours {
            return Ok(false);
        }

        for (index, keys) in stored.indexes.iter().filter(|index| index.is_computed).zip(&mut ours) {
            index.keep_released_words(value, keys)?;
        }
        Ok(theirs != ours)
    }

    /// Returns the field that differs if a value of an earlier version is converted twice.
    #[expect(clippy::disallowed_methods, reason = "lets the clock advance between two calls of a default")]
    pub fn unrepeatable_field(&self, value: &[u8]) -> Option<String> {
        let format = (self.format)().ok()?;
        let convert = || {
            let converted = (self.convert)(value).ok()?;
            Some(format.outline_of(format.split(self.plain(&converted)).ok()?.1).ok()?.0)
        };
        let first = convert()?;
        if cfg!(not(target_family = "wasm")) {
            // The value may come from a clock that counts milliseconds.
            std::thread::sleep(Duration::from_millis(2));
        }
        Some(place(&first.difference(convert()?)?))
    }

    /// Returns a stored value without its merged fields.
    pub fn plain<'v>(&self, value: &'v [u8]) -> &'v [u8] {
        self.merged.and_then(|_| merge::split(value)).map_or(value, |(plain, _)| plain)
    }
}
