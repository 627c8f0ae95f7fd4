//! The records of one moment, as one user may read them.

use std::cell::RefCell;

use bytes::Bytes;

use super::access::Access;
use super::row_versions::RowVersions;
use super::turns::Turn;
use super::watch_rights::WatchRights;
use crate::command::{self, RequestId, RequestOwner};
use crate::error::{Error, Result};
use crate::eventual::{UserRights as _, check_not_stuck};
use crate::machine::{Recorded, are_unchanged, recorded};
use crate::read::{Found, Read, execute, long};
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{MayRead, Row, RowsExt, Select, View, as_written};

/// How a get returns an eventually consistent record of an earlier version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueForm {
    Converted,
    AsWritten,
}

#[derive(Clone, Debug)]
pub(crate) struct Reader {
    pub(super) view: View,
    pub(super) access: Access,
}

impl Reader {
    /// The view exists before the login is checked, so the user is at least as new.
    pub(crate) fn new(view: View, access: &Access) -> Result<Reader> {
        Ok(Reader { view, access: access.current()? })
    }

    /// Returns the same records with the rights of a later request.
    pub(crate) fn with_access(&self, access: &Access) -> Result<Reader> {
        Reader::new(self.view.clone(), access)
    }

    /// Returns the same records, with a user that includes all agreed writes from before them. `confirm` must catch up with a majority.
    pub(crate) async fn confirmed<T, E: From<Error>>(
        self,
        vtable: &RecordVtable,
        confirm: impl Future<Output = Result<T, E>>,
    ) -> Result<Reader, E> {
        if !self.access.needs_majority_for(vtable) {
            return Ok(self);
        }
        confirm.await?;
        Ok(Reader::new(self.view, &self.access)?)
    }

    pub(crate) fn applied(&self) -> u64 {
        self.view.applied()
    }

    pub(crate) fn versions(&self) -> RowVersions<'_> {
        RowVersions { rows: &self.view, access: &self.access }
    }

    /// Returns all rows, unless rules limit this reader.
    pub(crate) fn into_unlimited(self) -> Result<View> {
        let reason = "this call covers all records, and the rules limit what this client may read";
        if self.access.is_unlimited() { Ok(self.view) } else { Err(Error::NotAuthorized { reason: reason.into() }) }
    }

    pub(crate) fn get(
        &self,
        record: RecordId,
        vtable: &RecordVtable,
        key: &[u8],
        form: ValueForm,
    ) -> Result<Option<Bytes>> {
        self.versions().check_settled(record)?;
        let value = self.view.record(record, vtable, key)?.map(|(_, value)| value);
        // No read rule can be asked about a stuck record, so its existence stays hidden from users.
        if value.is_none() && self.access.is_unlimited() {
            check_not_stuck(&self.view, record, vtable, key)?;
        }

        let Some(stored) = value else { return Ok(None) };
        if form != ValueForm::AsWritten && self.access.is_unlimited() {
            return Ok(Some(stored));
        }

        // A rule may read a retired field, which only the written value has.
        let written = as_written(&self.view, record, vtable, key, stored.clone())?;
        let shown = self.access.shown(record, Some(written));
        Ok(shown.map(|written| if form == ValueForm::AsWritten { written } else { stored }))
    }

    /// Also reports the rights in each scope to these watches of the user.
    pub(crate) fn execute(
        &self,
        plan: &Plan,
        vtable: &RecordVtable,
        read: &Read,
        watches: &[WatchRights],
    ) -> Result<Found> {
        if self.access.is_unlimited() {
            return execute(&self.view, None, plan, vtable, read);
        }

        let reported = RefCell::new(None);
        let may_read = |record, key: &[u8], value: &[u8]| {
            let is_readable = self.access.may_read(record, value);
            if !watches.is_empty()
                && let Some(scope) = vtable.scope_of(key)
            {
                let current = Some((scope.to_vec(), is_readable));
                if reported.replace(current.clone()) != current {
                    watches.iter().for_each(|watch| watch.note_read(scope, is_readable));
                }
            }
            is_readable
        };
        execute(&self.view, Some(&may_read), plan, vtable, read)
    }

    /// Returns whether the user may remove all eventually consistent records that it gets from a plan.
    pub(crate) fn is_removable(&self, plan: &Plan, vtable: &RecordVtable) -> Result<bool> {
        let access = &self.access;
        if access.is_unlimited() {
            return Ok(true);
        }
        self.select(plan, vtable, |records| {
            for row in records {
                let Row { key, value, .. } = row?;
                if !access.may_write_key(plan.record, &key) || !access.may_change(plan.record, Some(&value), None) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    pub(crate) fn recorded(&self, id: RequestId) -> Result<Option<Recorded>> {
        recorded(&self.view, id, RequestOwner::of(self.access.login()))
    }

    pub(crate) fn are_unchanged(&self, reads: &[command::Read], catalog: &Catalog) -> Result<bool> {
        are_unchanged(&self.view, reads, |record| catalog.record(record))
    }

    /// Reads on this thread. `None` if that takes too many rows, or needs the rules, which may take any time.
    pub(crate) fn briefly<T>(&mut self, read: impl FnOnce(&Reader) -> Result<T>) -> Option<Result<T>> {
        let access = Some(&self.access).filter(|access| access.is_unlimited())?;
        long::briefly(&mut self.view, |view| read(&Reader::new(view.clone(), access)?))
    }

    /// Reads on another thread. That holds the turn, because it continues for a moment if the call is cancelled.
    pub(crate) async fn patiently<T: Send + 'static>(
        self,
        turn: Turn,
        read: impl FnOnce(&Reader) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Reader { view, access } = self;
        long::patiently(view, move |view| {
            let _turn = turn;
            read(&Reader { view: view.clone(), access })
        })
        .await
    }

    /// Passes on the selected records that the user may read. Only those count for the offset and the limit of the plan.
    pub(super) fn select<T>(
        &self,
        plan: &Plan,
        vtable: &RecordVtable,
        read: impl FnOnce(Select<'_, View>) -> Result<T>,
    ) -> Result<T> {
        let may_read = |record, _: &[u8], value: &[u8]| self.access.may_read(record, value);
        let may_read: Option<MayRead<'_>> = if self.access.is_unlimited() { None } else { Some(&may_read) };
        read(self.view.select(plan, vtable)?.readable(may_read))
    }
}
