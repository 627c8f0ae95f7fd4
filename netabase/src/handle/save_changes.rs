//! Stores the difference between two versions of a record. `schema/merge/changes.rs` finds it.

use super::save::nothing_to_save;
use super::write::update_eventual;
use super::{Answer, Netabase, Receipt};
#[cfg(doc)]
use crate::error::Error;
use crate::schema::merge::Changes;
use crate::schema::{Eventual, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Stores what has changed from `before` to `after`, in a record with `consistency = "eventual"`. It is an
    /// [update](Self::update_record) with that difference, so it keeps what others have changed since your read.
    /// [The guide](crate::docs::merged_fields#clicks-and-forms) has an example.
    ///
    /// - Each call counts, so pass the version of your last successful save as `before`.
    /// - With `merge_fields = false`, a change to one plain field stores all of them.
    /// - In a plain field, another order of the elements counts as a change, except in a map or a `HashSet`.
    /// - If nothing has changed, nothing is written, and [`Receipt::existed`] is `false`.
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
    /// [`Error::InvalidCall`] if the keys differ, if a `Text` differs, or if the key has no record: nothing was written.
    /// Otherwise as for [`put_record`](Self::put_record).
    pub fn save_changes<R: RecordOf<S> + Eventual>(&self, before: &R, after: &R) -> Answer<Receipt> {
        let origin = self.origin.clone();
        let key = after.key();
        let changes = Changes::between(before.__clone(), after.__clone());
        Answer::pending(async move {
            let changes = changes?;
            if changes.is_empty() {
                return Ok(Receipt::nothing());
            }
            let saved = update_eventual::<S, R>(&origin, &key, &|record| changes.apply(record)).await?;
            saved.map(|(receipt, _)| receipt).ok_or_else(|| nothing_to_save(R::NAME))
        })
    }
}
