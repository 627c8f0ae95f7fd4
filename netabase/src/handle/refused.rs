//! The writes that a copy has undone, and hands back to its app.

use super::Netabase;
use super::origin::Origin;
use crate::error::{Error, Result};
use crate::eventual::{EventualRecords, Refused, WriteRefusal};
use crate::schema::{Eventual, Key, Record, RecordId, RecordOf, Schema, decode_all};

/// A change that a device has undone, because the members did not accept it. Returned by [`Netabase::refused_writes`].
///
/// A node or a full copy has one if a key has got a new record, and the remover of the old one had not seen all changes to it. It also
/// lists the edit of an old full copy that would have lost newer values.
///
/// A member decides about all unsent changes to one record together (above 4 MiB, in parts). The write rule gets that member's record
/// before and after these changes.
///
/// - A write that loses against a later one does not count as refused.
/// - A change to a record that the member has removed returns with [`WriteRefusal::Removed`], and a removal that has missed a change with
///   [`WriteRefusal::Changed`].
/// - The removal of a record that no member has ever had leaves no trace, since no rule could judge it. So the record of another device
///   with the same key can still arrive, even if it was written earlier.
/// - A refused change can still appear, if another member has accepted it before and its answer was lost. So read the record before you
///   offer to restore a refused version.
///
/// # After a loss
/// The members can [lose writes](crate::docs::scopes#after-a-loss) that a device has: after a restore, after
/// `recover_alone`, or if a disk fails before its node has passed them on. The device then reports the scope as
/// `Blocked` until it has done the following. New writes still sync meanwhile.
///
/// | Lost write | The device |
/// | --- | --- |
/// | its own | uploads it again after 5 seconds. It passes the rules again, and counts once |
/// | its own, which someone else has overwritten since | uploads that later version in the same way, unless it is a removal |
/// | that of another device, or of a member | keeps it for 5 minutes, also across restarts, in case it returns. Then it hands the record to the app as a refused write, and downloads the scope again |
/// | its own, in a scope that the members now deny because they have also lost the right | hands the record to the app as a refused write. Retry it once the user has the right again |
///
/// If users have typed in turns, their changes build on each other. They return by themselves if those devices reach the same member
/// within the 5 minutes. Otherwise retry the refused writes: each change counts once, however many devices retry it, and however late
/// its author returns. Dismiss those that a restore was meant to undo.
///
/// A member tells a denied user nothing about a scope. So after a disk has failed, let a device sync before you take
/// its scope away.
///
/// # Old apps
/// - If an [old app](crate::docs::old_apps) can no longer see a record, its unsent changes to the merged fields return as a refused write,
///   although a member may still accept them.
/// - If an edit conflicts with values that its app could not see, its retry fails, too. Show the refused record, but do not
///   store it. The user then edits the current record in the updated app.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RefusedWrite<R: Record> {
    /// For [`Netabase::retry_refused_write`] and [`Netabase::dismiss_refused_write`].
    pub id: u64,
    /// The key of the record.
    pub key: R::Key,
    /// The record as the device had it, with all its unsent changes. `None` if it was removed.
    pub record: Option<R>,
    /// The cause.
    pub reason: WriteRefusal,
}

impl<S: Schema> Netabase<S> {
    /// Returns the changes to records of one type that this device, full copy or node has undone, oldest first. They stay until you
    /// [dismiss](Self::dismiss_refused_write) them, also after a restart.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a client without a copy.
    pub async fn refused_writes<R: RecordOf<S> + Eventual>(&self) -> Result<Vec<RefusedWrite<R>>> {
        let typed = |Refused { id, key, value, reason, .. }| {
            let record = value.map(|value| R::__decode(&value)).transpose()?;
            Ok(RefusedWrite { id, key: decode_key(R::__NAME, &key)?, record, reason })
        };
        let refused = own_copy(&self.origin, "refused_writes")?.refused()?.into_iter();
        refused.filter(|refused| refused.record == RecordId::of_member::<S, R>()).map(typed).collect()
    }

    /// Makes a refused write again, as a new write of this device, and dismisses it. It changes only the
    /// fields that this device has edited, or with `merge_fields = false` all plain fields. Merged fields keep what
    /// others have changed since. If the members refuse it again, it gets a new id.
    /// If the record was removed, it returns. Does nothing if the write is no longer in the list.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be made and still be in the list. The call can be repeated.
    ///
    /// # Errors
    /// As [`put_record`](Self::put_record), for example while the scope is denied. [`Error::InvalidCall`] if an older
    /// app has made the write, and it conflicts with values that this app could not see. Also if the key has another record
    /// by now. The write then stays in the list.
    pub async fn retry_refused_write(&self, id: u64) -> Result<()> {
        own_copy(&self.origin, "retry_refused_write")?.retry(id).await
    }

    /// Removes a refused write from the list, if it is still there.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be dismissed. The call can be repeated.
    ///
    /// # Errors
    /// As [`refused_writes`](Self::refused_writes).
    pub async fn dismiss_refused_write(&self, id: u64) -> Result<()> {
        own_copy(&self.origin, "dismiss_refused_write")?.dismiss(id).await
    }
}

/// Returns the copy of a node or a client.
pub(super) fn own_copy(origin: &Origin, call: &'static str) -> Result<EventualRecords> {
    #[cfg(feature = "client")]
    if origin.backend().as_client().is_some_and(|client| client.shared.copy().is_none()) {
        return Err(crate::error::HandleKind::ClientWithCopy.needed_by(call));
    }
    Ok(origin.exchanged(call)?.records)
}

pub(super) fn decode_key<K: Key>(record: &str, key: &[u8]) -> Result<K> {
    decode_all(key).map_err(|error| Error::Codec { record: record.to_owned(), reason: error.to_string() })
}
