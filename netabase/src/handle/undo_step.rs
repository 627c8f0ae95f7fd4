//! Writes to eventually consistent records that the app can take back.

use std::fmt;

use super::origin::Origin;
use super::{Answer, Netabase, Receipt};
use crate::error::{Error, Result};
use crate::eventual::UndoLog;
use crate::schema::{Eventual, Generated, IntoKey, Query, RecordOf, RecordVtable, Schema};

impl<S: Schema> Netabase<S> {
    /// Returns a new step for an undo button. Make the writes of one click through it, and keep it until the user can no longer undo them.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Task { #[netabase(key)] id: u64, title: String, is_done: bool }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Task>::start().data_dir(directory.path()).await?;
    /// db.insert_record(Task { id: 7, title: "Milk".into(), is_done: false }).await?;
    /// let step = db.undo_step();
    /// step.update_record::<Task>(7, |task| task.is_done = true).await?;
    ///
    /// // Someone else renames the task.
    /// db.update_record::<Task>(7, |task| task.title = "Oat milk".into()).await?;
    ///
    /// assert!(step.undo().await?);
    /// let task = db.get_record::<Task>(7).await?.expect("it was stored above");
    /// assert_eq!((task.title.as_str(), task.is_done), ("Oat milk", false));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn undo_step(&self) -> UndoStep<S> {
        let origin = Origin { undo_log: Some(UndoLog::default()), ..self.origin.clone() };
        UndoStep { db: Netabase { origin, ..self.clone() } }
    }
}

/// The writes of one click, which [`undo`](Self::undo) takes back together. Returned by [`Netabase::undo_step`].
///
/// Each write is stored at once, as that of the handle is. A step is only in memory, and its clones share it. Like a handle, it keeps
/// the database open.
///
/// # Errors
/// Each write fails with [`Error::InvalidCall`] on a client without a copy, and for a type with `merge_fields = false`. Otherwise it
/// has the errors of the same call on a handle.
pub struct UndoStep<S: Schema> {
    db: Netabase<S>,
}

impl<S: Schema> UndoStep<S> {
    /// Withdraws the writes of this step, and returns whether that has changed a record. A second call does nothing.
    ///
    /// Each field gets the value that it would have without them. So the changes of others stay, also those that arrive later:
    ///
    /// | The step has | The undo | Unless |
    /// | --- | --- | --- |
    /// | set a plain field | brings the earlier value back | the field was set again, or this value has already replaced a concurrent one |
    /// | changed a `Counter`, `Set` or `Text` | takes that change back | someone else has removed the same text or element |
    /// | removed a record | brings it back | someone else has removed it, too |
    /// | created, restored or moved a record | removes it, or moves it back | it was changed, or someone else has created it, too |
    ///
    /// Undo the last step first. Undos reach 32 writes back in one plain field, 64 in a `Set`, and 256 in a record.
    ///
    /// # Cancel safety
    /// If you drop the future, the next call undoes the writes that are left.
    ///
    /// # Errors
    /// Those of [`Netabase::put_record`], for example if the `check` of the type refuses the result. The step keeps the writes that are left.
    pub fn undo(&self) -> Answer<bool> {
        undo_logged(self.db.origin.clone())
    }

    /// See [`Netabase::insert_record`].
    pub fn insert_record<R: RecordOf<S> + Eventual>(&self, record: R) -> Answer<Receipt> {
        self.write::<R, _>(|db| db.insert_record(record))
    }

    /// See [`Netabase::create_record`].
    pub fn create_record<R: RecordOf<S> + Eventual + Generated>(&self, record: R) -> Answer<(Receipt, R)> {
        self.write::<R, _>(|db| db.create_record(record))
    }

    /// See [`Netabase::put_record`].
    pub fn put_record<R: RecordOf<S> + Eventual>(&self, record: R) -> Answer<Receipt> {
        self.write::<R, _>(|db| db.put_record(record))
    }

    /// See [`Netabase::update_record`].
    pub fn update_record<R: RecordOf<S> + Eventual>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<(Receipt, R)>> {
        self.write::<R, _>(|db| db.update_record(key, change))
    }

    /// See [`Netabase::save_changes`].
    pub fn save_changes<R: RecordOf<S> + Eventual>(&self, before: &R, after: &R) -> Answer<Receipt> {
        self.write::<R, _>(|db| db.save_changes(before, after))
    }

    /// See [`Netabase::move_record`].
    pub fn move_record<R: RecordOf<S> + Eventual>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<(Receipt, R)>> {
        self.write::<R, _>(|db| db.move_record(key, change))
    }

    /// See [`Netabase::remove_record`].
    pub fn remove_record<R: RecordOf<S> + Eventual>(&self, key: impl IntoKey<R::Key>) -> Answer<Receipt> {
        self.write::<R, _>(|db| db.remove_record::<R>(key))
    }

    /// See [`Netabase::remove_records`]. The step keeps each of them in memory.
    pub fn remove_records<R: RecordOf<S> + Eventual>(&self, query: Query<R>) -> Answer<u64> {
        self.write::<R, _>(|db| db.remove_records(query))
    }

    /// See [`Netabase::restore_from_trash`].
    pub fn restore_from_trash<R: RecordOf<S> + Eventual>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<Receipt>> {
        self.write::<R, _>(|db| db.restore_from_trash::<R>(key))
    }

    fn write<R: RecordOf<S>, T>(&self, write: impl FnOnce(&Netabase<S>) -> Answer<T>) -> Answer<T> {
        match check_undoable(&self.db.origin, &R::__VTABLE) {
            Ok(()) => write(&self.db),
            Err(error) => Answer::ready(Err(error)),
        }
    }
}

impl<S: Schema> Clone for UndoStep<S> {
    fn clone(&self) -> Self {
        UndoStep { db: self.db.clone() }
    }
}

impl<S: Schema> fmt::Debug for UndoStep<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UndoStep").finish_non_exhaustive()
    }
}

pub(super) fn check_undoable(origin: &Origin, vtable: &RecordVtable) -> Result<()> {
    let name = vtable.name;
    let reason = if !vtable.eventual {
        format!("`{name}` is not eventually consistent: write it without a step")
    } else if vtable.separate.is_none() {
        format!("an undo of a `{name}` could take back the changes of others: remove `merge_fields = false`")
    } else if origin.records(vtable).local().is_none() {
        "this call needs a node or a client with a copy: connect with `data_dir`".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::InvalidCall { call: "undo_step", reason })
}

pub(super) fn undo_logged(origin: Origin) -> Answer<bool> {
    Answer::pending(async move {
        match origin.undo_log.as_ref().filter(|log| !log.is_empty()) {
            Some(log) => origin.exchanged("undo")?.records.undo(log).await,
            None => Ok(false),
        }
    })
}
