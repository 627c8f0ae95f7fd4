//! The put or the insert of a record with merged fields. `schema/merge/save.rs` has its rules.

use super::encode::encode;
use super::origin::Origin;
use super::{Answer, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::READ_EARLIER;
use crate::read::StoredType;
use crate::schema::merge::{Save, check_assigned};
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
        let value = encode::<S, R>(&origin, &record)?;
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
                check_assigned(&mut record, &stored, false)?;
            }
        }
        send(&origin, &save, Write::Put { record: stored_type.id, value }).await
    })
}

async fn send(origin: &Origin, save: &Save, write: Write) -> Result<Receipt> {
    // An insert stores the values as they are, also if the removed record had newer ones.
    let replaced = (save.was_read_here() && matches!(write, Write::Put { .. })).then_some(READ_EARLIER);

    save.on_send();
    let mut outcome = origin.write_eventual(None, replaced, write.clone()).await;
    // A member of 0.1.3 has compared the mark with the record, and has changed nothing.
    if matches!(outcome, Ok(None)) {
        outcome = origin.write_eventual(None, None, write).await;
    }

    let outcome = outcome.and_then(|applied| applied.map(Receipt::local).ok_or(Error::ConnectionLost));
    save.on_outcome(&outcome);
    outcome
}
