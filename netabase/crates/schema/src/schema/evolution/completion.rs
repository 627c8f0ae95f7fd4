//! Completes a write with the parts of the stored record that its writer cannot see.
//!
//! ```text
//! stored in version 2   { title: "Buy",  cents: 1050, due: 7 }
//! an old program reads  { title: "Buy",  euros: 10 }
//! and writes            { title: "Sell", euros: 10 }              or  { title: "Buy", euros: 12 }
//! the result is         { title: "Sell", cents: 1050, due: 7 }    or  { title: "Buy", cents: 1200, due: 7 }
//! ```
//! If stored parts are kept, the result has the written or the stored version, whichever is later. A write that has no certain
//! place for one is refused.
//!
//! Nothing is added if the key has no record, or if no [`Writer`] describes the write. So a typed put of the newest program
//! replaces the whole record, also before the switch. A field that `From` drops then gets the value that `into` fills in.

use bytes::Bytes;

use super::{ValueVersion, invisible_in, unseen};
use crate::schema::RecordVtable;

/// Why the author of a write may have missed parts of the stored record.
#[derive(Clone, Copy, Debug)]
pub enum Writer {
    /// A put or an update of a program with this version. It keeps what later versions have added. It is refused if the record is
    /// [invisible](super::for_reader) to that program.
    OlderProgram(u8),
    /// The same, but the program has already stored the write in its own copy. So if the plain fields merge, an invisible
    /// record takes it, too: the fields that make the record invisible are left as written, and their times decide.
    OlderCopy(u8),
    /// A put or an update of an eventual type that [`for_writing`](super::for_writing) has converted from this version. It is usually
    /// JSON, which cannot name the fields that this version has retired or dropped. They keep their stored values.
    ConvertedFrom(u8),
    /// An update of the new program: see [`complete_update`].
    UpdateBeforeSwitch,
}

impl Writer {
    /// Returns the writer of an update of this program, if a hand-written `into` has made its value.
    pub fn of_update(vtable: &RecordVtable, written: &[u8]) -> Option<Writer> {
        let version = ValueVersion::of(written).number()?;
        (!vtable.follows_by_attributes(version)).then_some(Writer::UpdateBeforeSwitch)
    }
}

/// Why a write must not replace the stored record.
#[derive(Debug, thiserror::Error)]
pub enum Incomplete {
    #[error("{}", invisible_in(*.writer))]
    Invisible { writer: u8 },
    #[error("it cannot be converted between version {writer} and the stored version: correct `From` and `into`")]
    ConversionFailed { writer: u8 },
    /// The edit would lose unseen values. `without_conflicts` has the stored parts in those places.
    #[error("{reason}")]
    Conflict { without_conflicts: Bytes, reason: String },
    #[error("with the fields that version {writer} lacks, it exceeds {bytes_max} bytes: shorten it")]
    TooLarge { writer: u8, bytes_max: usize },
    #[error("with the values that `From` drops, it exceeds {bytes_max} bytes: finish the upgrade")]
    TooLargeBeforeSwitch { bytes_max: usize },
}

/// Returns the value that replaces `stored`.
pub fn complete(
    vtable: &RecordVtable,
    written: &Bytes,
    stored: &[u8],
    writer: Writer,
    bytes_max: usize,
) -> Result<Bytes, Incomplete> {
    let merge = |stored: &[u8], writer: u8| {
        let merged = unseen::merge_with_stored(vtable, written, stored, writer)?;
        if vtable.plain(&merged).len() > bytes_max {
            return Err(Incomplete::TooLarge { writer, bytes_max });
        }
        Ok(merged)
    };

    match writer {
        Writer::OlderProgram(version) | Writer::OlderCopy(version) if ValueVersion::of(stored) <= version => {
            Ok(written.clone())
        }
        Writer::OlderProgram(version) | Writer::ConvertedFrom(version) => merge(stored, version),
        Writer::OlderCopy(version) => match merge(stored, version) {
            Err(Incomplete::Invisible { .. }) if vtable.separate.is_some() => {
                match unseen::visible_fields(vtable, written, stored, version) {
                    Some(visible) => merge(&visible, version),
                    None => Ok(written.clone()),
                }
            }
            result => result,
        },
        Writer::UpdateBeforeSwitch => {
            let updated = complete_update(vtable, written.clone(), stored);
            if updated != *written && updated.len() > bytes_max {
                return Err(Incomplete::TooLargeBeforeSwitch { bytes_max });
            }
            Ok(updated)
        }
    }
}

/// Restores the stored values that a hand-written `From` has dropped from an update before the switch, since the old program may return.
/// Any other update stays as it is. A typed put gets no such values, since it may replace an unrelated record with the same key.
/// A program with `panic = "abort"` gets none either: finding them calls `From` with a mix of both records, which may panic.
pub fn complete_update(vtable: &RecordVtable, written: Bytes, stored: &[u8]) -> Bytes {
    if Writer::of_update(vtable, &written).is_none() || ValueVersion::of(stored) > ValueVersion::of(&written) {
        return written;
    }
    unseen::with_dropped_values(vtable, &written, stored).map_or(written, Bytes::from)
}

/// Repeats an unsent edit after a correction of `into`: the program has turned `read` into `edited`, but should have read `corrected`.
pub fn repeat_edit(vtable: &RecordVtable, corrected: &[u8], read: &[u8], edited: &[u8]) -> Option<Vec<u8>> {
    let outline = |plain| vtable.outline_in(plain, vtable.version);
    let repeated = unseen::with_edit(&outline(corrected)?, &outline(read)?, &outline(edited)?)?;
    vtable.plain_of(&repeated, vtable.version)
}
