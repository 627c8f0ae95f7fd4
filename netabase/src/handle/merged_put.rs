//! The put or the insert of a record with merged fields. `schema/merge/save.rs` has its rules.

use bytes::Bytes;
use futures::future::BoxFuture;

use super::encode::encode;
use super::origin::Origin;
use super::placeholder::Placeholder;
use super::save::{Change, Target, explain_replaced, save};
use super::{Answer, Receipt};
use crate::command::{Applied, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::read::StoredType;
use crate::schema::merge::{Save, Stamp, check_assigned};
use crate::schema::{Key, RecordOf, Schema};

pub(super) async fn insert_merged<S: Schema, R: RecordOf<S>>(origin: Origin, mut record: R) -> Result<Receipt> {
    let save = Save::begin(&mut record).await?;
    let value = save.stamp().attach(&encode::<S, R>(&origin, &record)?);
    // An insert stores the values as they are, also if the removed record had newer ones.
    let insert = Write::Insert { record: StoredType::of::<S, R>().id, value };
    Tracked { origin, save }.write_on(Basis::Nothing, insert).await.map(Receipt::local)
}

pub(super) fn put_merged<S: Schema, R: RecordOf<S>>(origin: Origin, record: R) -> Answer<Receipt> {
    let placeholder = Placeholder::of::<S, R>(&record);
    Placeholder::guard(placeholder, &origin, Answer::pending(run_put::<S, R>(origin.clone(), record)))
}

async fn run_put<S: Schema, R: RecordOf<S>>(origin: Origin, mut record: R) -> Result<Receipt> {
    let record_type = StoredType::of::<S, R>();
    let target = Tracked { origin, save: Save::begin(&mut record).await? };
    let value = target.save.stamp().attach(&encode::<S, R>(&target.origin, &record)?);
    let basis = if target.save.was_read_here() { Basis::EarlierRead } else { Basis::Nothing };
    if !target.save.has_foreign_value() {
        let put = Write::Put { record: record_type.id, value };
        return target.write_on(basis, put).await.map(Receipt::local).map_err(explain_replaced);
    }

    let change = async |stored: Option<Bytes>| {
        // A put would ignore the value if another call creates the record first.
        let Some(stored) = stored else { return Ok(Change::Replace(value.clone())) };
        check_assigned(&mut record.__clone(), &stored)?;
        let has_stamp = *target.save.stamp() != Stamp::default();
        Ok(Change::Put(basis.clone(), if has_stamp { value.clone() } else { Stamp::of_plain(&value).attach(&value) }))
    };
    let applied = save(&target, record_type, &record.key().to_bytes(), &change).await.map_err(explain_replaced)?;
    Ok(applied.map_or_else(Receipt::nothing, Receipt::local))
}

/// Records the outcome of each write in the clones of its record.
pub(super) struct Tracked {
    pub(super) origin: Origin,
    pub(super) save: Save,
}

impl Target for Tracked {
    fn read_value(&self, record: StoredType, key: Vec<u8>) -> BoxFuture<'_, Result<Option<Bytes>>> {
        self.origin.read_value(record, key)
    }

    fn write_on(&self, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>> {
        Box::pin(async move {
            self.save.on_send();
            let outcome = self.origin.write_on(basis, write).await;
            match &outcome {
                Ok(applied) => self.save.on_stored(applied.number),
                Err(error) if error.may_have_happened() => {}
                Err(_) => self.save.on_refused(),
            }
            outcome
        })
    }
}
