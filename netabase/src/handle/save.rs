//! The put or the insert of a record with merged fields. `schema/merge/save.rs` has its rules.

use bytes::Bytes;

use super::encode::encode;
use super::origin::Origin;
use super::{Answer, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::READ_EARLIER;
use crate::read::StoredType;
use crate::schema::merge::{Save, Stamp, check_assigned};
use crate::schema::{Key, RecordOf, Schema};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum IfExists {
    Merge,
    Fail,
}

pub(super) fn save<S: Schema, R: RecordOf<S>>(origin: Origin, mut record: R, if_exists: IfExists) -> Answer<Receipt> {
    Answer::pending(async move {
        let stored_type = StoredType::of::<S, R>();
        let save = Save::begin(&mut record).await?;
        let mut value = save.stamp().attach(&encode::<S, R>(&origin, &record)?);
        let insert = Write::Insert { record: stored_type.id, value: value.clone() };
        if if_exists == IfExists::Fail {
            return send(&origin, &save, insert).await;
        }

        if save.has_foreign_value() {
            let key = record.key().to_bytes();
            let mut stored = origin.get(stored_type, key.clone()).await?;
            // A put would ignore the value if another call creates the record first.
            if stored.is_none() {
                match send(&origin, &save, insert).await {
                    Err(Error::AlreadyExists { .. }) => stored = origin.get(stored_type, key).await?,
                    inserted => return inserted,
                }
            }
            if let Some(stored) = stored {
                check_assigned(&mut record, &stored)?;
                if *save.stamp() == Stamp::default() {
                    value = Stamp::of_plain(&value).attach(&value);
                }
            }
        }
        send(&origin, &save, Write::Put { record: stored_type.id, value }).await
    })
}

/// A put finds an existing record in its way only if that may have replaced the one which it has read.
pub(super) fn explain_replaced(error: Error) -> Error {
    let Error::AlreadyExists { record, .. } = error else { return error };
    let reason = format!(
        "the key of this `{record}` was used again after a removal, and its record may have other readers than the one that you \
         have read: read it again, or store yours under a new key"
    );
    Error::InvalidCall { call: "write", reason }
}

async fn send(origin: &Origin, save: &Save, write: Write) -> Result<Receipt> {
    // An insert stores the values as they are, also if the removed record had newer ones.
    let replaced = (save.was_read_here() && matches!(write, Write::Put { .. })).then_some(READ_EARLIER);
    send_marked(origin, save, replaced, write).await
}

/// `replaced` is no stored value, but a mark that says what the write has read.
pub(super) async fn send_marked(
    origin: &Origin,
    save: &Save,
    replaced: Option<Bytes>,
    write: Write,
) -> Result<Receipt> {
    match write_once(origin, save, replaced, write.clone()).await? {
        Some(receipt) => Ok(receipt),
        // A member of 0.1.3 has compared the mark with the record, and has changed nothing.
        None => write_once(origin, save, None, write).await?.ok_or(Error::ConnectionLost),
    }
}

/// The value of the write must have the stamp of the save. Returns `None` if the stored value is no longer `replaced`.
pub(super) async fn write_once(
    origin: &Origin,
    save: &Save,
    replaced: Option<Bytes>,
    write: Write,
) -> Result<Option<Receipt>> {
    let is_put = matches!(write, Write::Put { .. });
    save.on_send();
    let outcome = origin.write_eventual(None, replaced, write).await;
    match &outcome {
        Ok(Some(applied)) => save.on_stored(applied.number),
        Err(error) if error.may_have_happened() => {}
        Ok(None) | Err(_) => save.on_refused(),
    }

    let outcome = if is_put { outcome.map_err(explain_replaced) } else { outcome };
    Ok(outcome?.map(Receipt::local))
}
