//! Chooses the version in which a write is stored.
//!
//! A write in the active version or an earlier one passes as it is. Before the switch, a new program writes a later version. Its
//! record then has one of these forms in the active version:
//! - *Exact*: its new fields have their defaults, or `into` followed by `From` gives the same record. A retired field keeps its value.
//! - *None*: it has a new variant, a field with `since` differs from its default, its `From` has no `into`, or that drops something,
//!   as when it turns 1,050 cents into 10 euros.
//!
//! Each cell names the version that is stored.
//!
//! | Phase | Exact | None, eventual type | None, agreed type |
//! | --- | --- | --- | --- |
//! | `Pending` | active | new | refused |
//! | `Trial` | active | refused | refused |
//!
//! Old nodes pass an eventual record of the new version on, and read it after their upgrade.

use bytes::Bytes;

use super::ValueVersion;
use super::clock::drops_present_time;
use crate::error::Result;
use crate::schema::{Record, RecordVtable};

/// The state of one record type, as a handle has it.
#[derive(Clone, Copy, Debug)]
pub struct Upgrade {
    /// `None` if some nodes lack the type.
    pub active: Option<u8>,
    /// Has no effect once the version of the program is active.
    pub phase: Phase,
    pub record_bytes_max: usize,
}

/// Why the version of a program is not active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The switch follows as soon as all nodes run the new program. A client with a copy may have missed it.
    Pending,
    /// The switch waits for an operator. If the old program returns, it must find every record.
    Trial,
    /// A device keeps a write until its node accepts the version, so this counts as `Pending`. It counts as `Trial`
    /// for a type with retired fields, since the new version would drop them.
    TrialOnDevice,
}

/// What a handle does with a write.
#[derive(Debug)]
pub enum Choice {
    /// Store this value, which has the version of its writer.
    AsWritten(Bytes),
    /// Store this value, which is converted to the active version.
    Converted(Bytes),
    /// Refuse the write, since `into` would lose a value.
    RefuseLoss,
    /// Refuse the write, since it has no form in the active version.
    RefuseUntilSwitch,
}

/// Chooses the version for an encoded record.
pub fn for_writing(vtable: &RecordVtable, written: Bytes, upgrade: Upgrade) -> Choice {
    if ValueVersion::of(&written).number() <= upgrade.active {
        return Choice::AsWritten(written);
    }

    let in_active = upgrade.active.and_then(|active| in_earlier_version(vtable, &written, active));
    choose(vtable, written, in_active, upgrade)
}

/// Chooses the version for a struct. Unlike its encoding in the new version, the struct still has the retired fields.
pub fn encode_for_writing<R: Record>(record: &R, upgrade: Upgrade) -> Result<Choice> {
    let written = Bytes::from(record.__encode()?);
    let in_active = match upgrade.active {
        Some(active) if R::__VTABLE.version <= active => return Ok(Choice::AsWritten(written)),
        Some(active) => record.__encode_as(active)?.map(Bytes::from),
        None => None,
    };
    Ok(choose(&R::__VTABLE, written, in_active, upgrade))
}

/// Applies the table at the top of this file.
fn choose(vtable: &RecordVtable, written: Bytes, in_active: Option<Bytes>, upgrade: Upgrade) -> Choice {
    let is_trial = match upgrade.phase {
        Phase::Pending => false,
        Phase::Trial => true,
        Phase::TrialOnDevice => vtable.has_retired_fields,
    };

    // An eventual record that is too large in the active version may still fit in the new one.
    let is_usable = |form: &Bytes| !vtable.eventual || vtable.plain(form).len() <= upgrade.record_bytes_max;
    match in_active.filter(is_usable) {
        Some(in_active) if !has_lost_values(vtable, &written, &in_active) => Choice::Converted(in_active),
        _ if vtable.eventual && !is_trial => Choice::AsWritten(written),
        Some(_) => Choice::RefuseLoss,
        None => Choice::RefuseUntilSwitch,
    }
}

fn in_earlier_version(vtable: &RecordVtable, value: &[u8], version: u8) -> Option<Bytes> {
    let earlier = (vtable.convert_back)(&vtable.decodable(vtable.plain(value))?, version)?;
    Some(vtable.with_plain(value, vtable.plain(&earlier)))
}

/// Returns whether a hand-written `into` has lost a part of the record in `whole`, on its way to `earlier`.
fn has_lost_values(vtable: &RecordVtable, whole: &[u8], earlier: &[u8]) -> bool {
    let outline = |value| vtable.sorted_outline_in(vtable.plain(value), vtable.version);
    vtable.versions().any(|version| version.has_own_from) && outline(whole) != outline(earlier)
}

/// Encodes `earlier`, which is `record` without its newest fields, in this version. Returns `None` if that would lose a value.
/// The generated `__encode_as` calls this for a version that attributes declare.
#[doc(hidden)]
pub fn encode_without_loss<R: Record + From<E>, E: Record>(
    record: &R,
    earlier: E,
    version: u8,
) -> Result<Option<Vec<u8>>> {
    let whole = record.__encode()?;
    // The record itself can be stored, so an error is about a variant or a nested field that the earlier version lacks.
    let value = earlier.__encode_as(version).ok().flatten();
    let is_complete =
        !drops_present_time(record, &earlier) && R::__VTABLE.is_same_record(&R::from(earlier).__encode()?, &whole);
    Ok(value.filter(|_| is_complete))
}
