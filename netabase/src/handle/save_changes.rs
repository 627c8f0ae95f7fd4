//! Stores the difference between two versions of a record. `schema/merge/changes.rs` finds it.

use bytes::Bytes;

use super::encode::{encode, encode_unmarked};
use super::merged_put::Tracked;
use super::origin::Origin;
use super::placeholder::Placeholder;
use super::save::{Change, explain_replaced, save};
use super::{Answer, Netabase, Receipt};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::eventual::Basis;
use crate::read::StoredType;
use crate::schema::merge::{Changes, IfMissing, Stamp, StampSource};
use crate::schema::{Eventual, Key, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Stores what has changed from `before` to `after`, in a record with `consistency = "eventual"`. Unlike
    /// [`put_record`](Self::put_record), it keeps the plain fields that others have changed since your read.
    /// [The guide](crate::docs::merged_fields#clicks-and-forms) has an example.
    ///
    /// - Pass the version of your last successful save as `before`. Otherwise a plain field cannot return to its first value.
    /// - Without `merge_fields`, a change to one plain field stores all of them. A change to only merged fields leaves them alone,
    ///   as it does in an update.
    /// - In a plain field, another order of the elements counts as a change, except in a map or a `HashSet`.
    /// - In a merged field, a change that a clone of `after` has stored counts once. Both versions may also come from JSON, and
    ///   each call then counts.
    /// - If the key has no record, the call undoes its removal, or puts `after`. If the key has a new record, the
    ///   merged fields of the removed one return next to its own. Under a read rule, the call fails instead.
    /// - If nothing has changed, nothing is written, and [`Receipt::existed`] is `false`.
    ///
    /// # After a failover or a restore
    /// The node may then lack your last saves. If the next one needs them, it waits for a few seconds, and then fails.
    /// Keep both versions: a later call stores all keystrokes once those saves have arrived. If they are lost, read the
    /// record again and `set` your text, or insert your version if the record is gone.
    ///
    /// The call does not compile for an agreed type:
    ///
    /// ```compile_fail,E0277
    /// # use netabase::prelude::*;
    /// #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)] // without `consistency = "eventual"`
    /// struct Account {
    ///     #[netabase(key)]
    ///     id: u64,
    /// }
    ///
    /// fn save(db: &Netabase<Account>, before: &Account, after: &Account) {
    ///     let _ = db.save_changes(before, after);
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the keys differ, or if a merged field of `before` is a later
    /// clone of that in `after`. Also if the node lacks changes that you have read.
    /// A device keeps its own saves, and does not fail in this way.
    /// Otherwise as for [`put_record`](Self::put_record). If the call was dropped or may have happened,
    /// read the record again before you change it further.
    pub fn save_changes<R: RecordOf<S> + Eventual>(&self, before: &R, after: &R) -> Answer<Receipt> {
        let saved = Answer::pending(save_changes::<S, R>(self.origin.clone(), before.__clone(), after.__clone()));
        Placeholder::guard(Placeholder::of::<S, R>(after), &self.origin, saved)
    }
}

async fn save_changes<S: Schema, R: RecordOf<S>>(origin: Origin, mut before: R, mut after: R) -> Result<Receipt> {
    let (changes, begun) = Changes::begin(&mut before, &mut after).await?;
    if changes.is_empty() {
        return Ok(Receipt::nothing());
    }

    // Only once, since a second encoding would mark the texts as a repetition.
    let mut value = encode::<S, R>(&origin, &after)?;
    if R::__VTABLE.merged.is_some() {
        value = begun.stamp().clone().with_source(StampSource::ThisDatabase).attach(&value);
    }
    let lacks_stamp = R::__VTABLE.merged.is_some() && begun.stamp().last().is_none();
    let target = Tracked { origin, save: begun };

    let change = async |stored: Option<Bytes>| {
        let Some(stored) = stored else {
            // The rules may hide a record.
            let whole = lacks_stamp.then(|| Stamp::of_unstamped(None, true, IfMissing::Wait).attach(&value));
            return Ok(Change::Put(
                Basis::Edit(changes.edited_fields(R::__VTABLE.version)),
                whole.unwrap_or(value.clone()),
            ));
        };
        let mut changed = changes.apply(&after, &value, &stored, |it| encode_unmarked::<S, R>(&target.origin, it))?;
        if lacks_stamp {
            let lacks_plain = !Changes::knows_plain_fields([&before, &after], &stored)?;
            changed = Stamp::of_unstamped(None, lacks_plain, IfMissing::Copy).attach(&changed);
        }
        Ok(Change::Replace(changed))
    };
    let applied = save(&target, StoredType::of::<S, R>(), &after.key().to_bytes(), &change).await;
    Ok(applied.map_err(explain_replaced)?.map_or_else(Receipt::nothing, Receipt::local))
}
