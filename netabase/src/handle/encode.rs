//! Turns the record of a write into its stored value, and checks it.

use bytes::Bytes;

use super::origin::Origin;
use crate::error::{Error, Result};
use crate::machine::Versions;
use crate::schema::evolution::{self, Choice, Phase, Upgrade};
use crate::schema::{RecordId, RecordOf, RecordVtable, Schema, check_moved_fields};

/// Returns the stored value of a record. Fails if it is too large.
pub(super) fn encode<S: Schema, R: RecordOf<S>>(origin: &Origin, record: &R) -> Result<Bytes> {
    encode_update::<S, R>(origin, record, None)
}

/// Like `encode`, for a record that was read from `stored`.
pub(super) fn encode_update<S: Schema, R: RecordOf<S>>(
    origin: &Origin,
    record: &R,
    stored: Option<&[u8]>,
) -> Result<Bytes> {
    complete_update(origin, &R::__VTABLE, encode_checked::<S, R>(origin, record, stored)?, stored)
}

fn complete_update(origin: &Origin, vtable: &RecordVtable, value: Bytes, stored: Option<&[u8]>) -> Result<Bytes> {
    let Some(stored) = stored else { return Ok(value) };
    within_limit(origin, vtable, evolution::complete_update(vtable, value, stored))
}

fn encode_checked<S: Schema, R: RecordOf<S>>(origin: &Origin, record: &R, stored: Option<&[u8]>) -> Result<Bytes> {
    let value = if const { R::__VTABLE.before.is_some() } {
        let active = origin.active(RecordId::of_member::<S, R>())?;
        check_moved_fields(record, active, stored)?;
        in_phase(origin, &R::__VTABLE, R::__NAME, active, |upgrade| evolution::encode_for_writing(record, upgrade))?
    } else {
        record.__encode()?.into()
    };
    within_limit(origin, &R::__VTABLE, value)
}

fn within_limit(origin: &Origin, vtable: &RecordVtable, value: Bytes) -> Result<Bytes> {
    // The changes to merged fields have a limit of their own.
    check_size(origin, vtable.name, vtable.plain(&value).len())?;
    Ok(value)
}

/// Passes the state of the upgrade to `choose`, and turns a refusal into an error.
pub(super) fn in_phase(
    origin: &Origin,
    vtable: &RecordVtable,
    name: &str,
    active: Option<u8>,
    choose: impl FnOnce(Upgrade) -> Result<Choice>,
) -> Result<Bytes> {
    let pending = || Error::UpgradePending { record: name.to_owned(), active };
    // A trial only matters for eventual types, and the copy that stores the write supplies it.
    match choose(Upgrade { active, phase: Phase::Pending, record_bytes_max: origin.record_bytes_max() })? {
        Choice::AsWritten(value) | Choice::Converted(value) => Ok(value),
        Choice::RefuseLoss => Err(failed_check(origin, vtable)?.unwrap_or_else(pending)),
        Choice::RefuseUntilSwitch => Err(pending()),
    }
}

/// Returns why a record type cannot switch to the version of this program. Only a node has the details.
fn failed_check(origin: &Origin, vtable: &RecordVtable) -> Result<Option<Error>> {
    let Some(records) = origin.records(vtable).local() else {
        let has_failed = origin.active(RecordId::failed_check(vtable.name))?.is_some();
        let reason =
            "at least one record has failed the check: run `netabase check-upgrade`, and correct those that it names";
        let stuck = || Error::ConversionStuck { record: vtable.name.to_owned(), records: 1, reason: reason.to_owned() };
        return Ok(has_failed.then(stuck));
    };

    let versions = Versions::load(&records.view_of(vtable)?)?;
    let violations = versions.preparation().map_or(&[][..], |preparation| &preparation.violations);
    Ok(violations.iter().find(|it| it.name == vtable.name).or(violations.first()).map(|it| it.to_error()))
}

pub(super) fn check_size(origin: &Origin, record: &str, bytes: usize) -> Result<()> {
    let bytes_max = origin.record_bytes_max();
    if bytes > bytes_max {
        return Err(Error::RecordTooLarge { record: record.to_owned(), bytes, bytes_max });
    }
    Ok(())
}
