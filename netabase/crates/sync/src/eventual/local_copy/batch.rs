//! All changes that the rest of `eventual` can make to a copy. Each method passes its call to the part or the function
//! that implements and documents it.

use std::time::Duration;

use bytes::Bytes;

use super::device::corrected_forms::correct_form;
use super::device::decisions::settle;
use super::device::doubts::{end_doubt, note_cluster};
use super::device::download::{compare_names, receive_scope};
use super::device::kept::{Retry, restore_kept, restore_record_of};
use super::device::kept_times::KeptTimes;
use super::device::later_writes::{add_later_fields, fetch_unknown_forms, note_forms, note_gaps, show_form};
use super::device::recovery::{Recovery, recover};
use super::device::subscriber::Subscriber;
use super::device::subscription::scope_error;
use super::merged::{drop_rested_text, read_text, save_text};
use super::merged::{drop_returns, erase_next};
use super::moves::{MoveSource, move_refusal};
use super::own_writes;
use super::parts::Parts;
use super::removal::remove_selected;
use super::replication::{Fetching, PushOutcome, Received, RefusedRow, repair};
use super::requests::{drop_requests, earlier_result, store_request};
use super::rights::{Rights, User};
use super::scopes::{UploadRules, decide};
use super::tombstones::{drop_tombstones, tombstones_kept};
use super::trash_pages::{TrashPage, TrashQuery, trash_page};
use super::undo::{Recorder, Undoable, undo};
use super::versions::erase_removed_values;
use crate::command::{Applied, Outcome, Refusal, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::eventual::layout::WriteKind;
use crate::eventual::message::Page;
use crate::eventual::row::{Row, Vector, WritePosition};
use crate::eventual::scopes::{Decided, EarlierForms, Refused, ScopeId, ScopeNames, ScopePage, Upload};
use crate::eventual::upgrades::Upgrades;
use crate::eventual::{Author, Basis, TextField, TextOutcome, TextRead, TextSave, TextSaved, layout};
use crate::network::ClusterId;
use crate::schema::evolution::Writer;
use crate::schema::{Plan, RecordVtable};

/// Changes that become visible and durable together.
pub(in crate::eventual) struct Batch<'c> {
    parts: Parts<'c>,
    fetching: &'c mut Fetching,
    subscriber: &'c mut Subscriber,
    user: User,
}

impl<'c> Batch<'c> {
    pub(super) fn new(parts: Parts<'c>, fetching: &'c mut Fetching, subscriber: &'c mut Subscriber) -> Self {
        parts.writes.on_new_batch();
        Batch { parts, fetching, subscriber, user: User::default() }
    }

    /// Publishes the changes to readers, if there are any, and returns the writes of this node.
    pub(in crate::eventual) fn install(self) -> Result<Vec<Row>> {
        let Parts { mut draft, writes, merges, own, .. } = self.parts;
        merges.join_changed(&mut draft, writes)?;

        if draft.is_changed() {
            writes.folds().confirm(&mut draft);
            draft.install()?;
        }
        Ok(own.take_rows())
    }

    // The writes of applications.

    /// Makes a change for a user.
    pub(in crate::eventual) fn with_rights<T>(&mut self, rights: Rights, change: impl FnOnce(&mut Self) -> T) -> T {
        self.user = User::new(rights);
        let changed = change(self);
        self.user = User::default();
        changed
    }

    /// Makes a change for its author, and adds its writes to the undo log of that one.
    pub(in crate::eventual) fn with_author<T>(&mut self, author: Author, change: impl FnOnce(&mut Self) -> T) -> T {
        self.parts.recorder = author.undo_log.as_ref().map(|_| Recorder::default());
        let changed = self.with_rights(author.rights, change);
        if let Some((log, recorder)) = author.undo_log.zip(self.parts.recorder.take()) {
            log.add(recorder.into_writes());
        }
        changed
    }

    pub(in crate::eventual) fn earlier_result(
        &self,
        request: WriteRequest,
        kind: WriteKind,
    ) -> Result<Option<Outcome>> {
        earlier_result(&self.parts.draft, request, kind)
    }

    /// Makes a write, unless this request was made before. Then returns the outcome of that time.
    pub(in crate::eventual) fn once(
        &mut self,
        request: WriteRequest,
        kind: WriteKind,
        write: impl FnOnce(&mut Self) -> Result<Outcome>,
    ) -> Result<Outcome> {
        if let Some(outcome) = self.earlier_result(request, kind)? {
            return Ok(outcome);
        }

        let outcome = write(self)?;
        if let Ok(applied) = outcome {
            store_request(&mut self.parts.draft, request, kind, applied);
        }
        Ok(outcome)
    }

    pub(in crate::eventual) fn write(&mut self, basis: &Basis, write: &Write) -> Result<Outcome> {
        own_writes::write(&mut self.parts, &self.user, basis, write)
    }

    pub(in crate::eventual) fn write_in_part(&mut self, by: Writer, basis: &Basis, write: &Write) -> Result<Outcome> {
        own_writes::write_in_part(&mut self.parts, &self.user, by, basis, write)
    }

    pub(in crate::eventual) fn undo(&mut self, upgrades: &Upgrades, write: &Undoable) -> Result<Result<bool>> {
        for removal in write.removals() {
            if let Some(error) = self.scope_error(&Basis::Nothing, &removal)? {
                return Ok(Err(error));
            }
        }
        let outcome = undo(&mut self.parts, upgrades, write)?;
        Ok(outcome.map_err(|refusal| refusal.into_error(self.parts.draft.program().catalog())))
    }

    /// Removes a record if `insert` stores it under another key.
    pub(in crate::eventual) fn move_record(
        &mut self,
        source: &MoveSource<'_>,
        insert: impl FnOnce(&mut Self) -> Result<Outcome>,
    ) -> Result<Outcome> {
        if let Some(refusal) = move_refusal(&mut self.parts, &self.user, source)? {
            return Ok(Err(refusal));
        }
        match insert(self)? {
            Ok(_) => self.write(&source.basis(), &source.removal()),
            refusal => Ok(refusal),
        }
    }

    pub(in crate::eventual) fn read_text(&mut self, field: &TextField) -> Result<Result<TextRead>> {
        read_text(&mut self.parts, &self.user, field)
    }

    pub(in crate::eventual) fn save_text(
        &mut self,
        request: Option<WriteRequest>,
        save: &TextSave,
        check_version: impl FnOnce(&Bytes) -> Result<(), Refusal>,
    ) -> Result<TextOutcome> {
        let kind = WriteKind::of(&Write::Put { record: save.field.record, value: Bytes::new() });
        if let Some(request) = request
            && let Some(outcome) = self.earlier_result(request, kind)?
        {
            return Ok(outcome.map(|_| TextSaved::Repeated));
        }

        let saved = save_text(&mut self.parts, &self.user, save, check_version)?;
        if let (Some(request), Ok(TextSaved::Stored { .. })) = (request, &saved) {
            let applied = Applied::new(self.parts.draft.round(), true);
            store_request(&mut self.parts.draft, request, kind, applied);
        }
        Ok(saved)
    }

    pub(in crate::eventual) fn add_later_fields(&mut self, write: &Write, written: Bytes) -> Result<()> {
        add_later_fields(&mut self.parts, write, written)
    }

    pub(in crate::eventual) fn remove_selected(
        &mut self,
        plan: &Plan,
        vtable: &RecordVtable,
        keys: Vec<Bytes>,
    ) -> Result<Result<Applied>> {
        remove_selected(&mut self.parts, &self.user, plan, vtable, keys)
    }

    pub(in crate::eventual) fn trash_page(
        &mut self,
        query: &TrashQuery,
        vtable: &RecordVtable,
    ) -> Result<Result<TrashPage>> {
        trash_page(&mut self.parts, &self.user, query, vtable)
    }

    pub(in crate::eventual) fn decide(&mut self, uploads: &[(Upload, UploadRules)]) -> Result<Vec<Decided>> {
        decide(&mut self.parts, &self.user, uploads)
    }

    // The writes of other nodes.

    pub(in crate::eventual) fn push(&mut self, rows: &[Row]) -> Result<PushOutcome> {
        self.note_forms(rows, &EarlierForms::new())?;
        self.fetching.push(&mut self.parts, rows)
    }

    pub(in crate::eventual) fn note_forms(&mut self, rows: &[Row], forms: &EarlierForms) -> Result<()> {
        note_gaps(&mut self.parts.draft, forms)?;
        note_forms(&mut self.parts, rows, forms)
    }

    pub(in crate::eventual) fn show_forms(&mut self, rows: &[Row], forms: &EarlierForms) -> Result<()> {
        note_gaps(&mut self.parts.draft, forms)?;
        rows.iter().try_for_each(|row| show_form(&mut self.parts, row, forms))
    }

    /// Returns whether a form has differed from the stored one.
    pub(in crate::eventual) fn correct_forms(&mut self, rows: &[Row], forms: &EarlierForms) -> Result<bool> {
        note_gaps(&mut self.parts.draft, forms)?;
        rows.iter().try_fold(false, |has_differed, row| Ok(correct_form(&mut self.parts, row, forms)? || has_differed))
    }

    pub(in crate::eventual) fn begin_fetch(&mut self) -> Option<(Vector, Vector)> {
        self.fetching.begin(self.parts.writes)
    }

    pub(in crate::eventual) fn receive(&mut self, page: &Page) -> Result<Received> {
        self.fetching.receive(&mut self.parts, page)
    }

    pub(in crate::eventual) fn overtake(&mut self, rows: &[Row], vector: &Vector) -> Result<bool> {
        self.note_forms(rows, &EarlierForms::new())?;
        self.fetching.overtake(&mut self.parts, rows, vector)
    }

    pub(in crate::eventual) fn end_fetch(&mut self) {
        self.fetching.end();
    }

    pub(in crate::eventual) fn finish_step(&mut self) -> Result<()> {
        self.fetching.finish_step(&mut self.parts)
    }

    pub(in crate::eventual) fn repair(&mut self, rows: &[Row], theirs: &Vector) -> Result<Option<u64>> {
        repair(&mut self.parts, self.fetching, rows, theirs)
    }

    #[cfg(test)]
    pub(in crate::eventual) fn merge(&mut self, row: &Row) -> Result<super::replication::RowOutcome> {
        super::replication::merge_row(&mut self.parts, row)
    }

    // The scopes of a device.

    pub(in crate::eventual) fn scope_error(&self, basis: &Basis, write: &Write) -> Result<Option<Error>> {
        let error_of = |write: &Write| scope_error(&self.parts.draft, self.parts.writes.scopes().role(), write);
        match (error_of(write)?, basis) {
            (None, Basis::Move { key, .. }) => error_of(&Write::Remove { record: write.record(), key: key.clone() }),
            (None, Basis::Restore(_)) => self.subscriber.early_restore_error(&self.parts.draft, write),
            (error, _) => Ok(error),
        }
    }

    pub(in crate::eventual) fn subscribe(&mut self, scope: Bytes, scopes_max: usize) -> Result<bool> {
        self.subscriber.subscribe(&mut self.parts, scope, scopes_max)
    }

    pub(in crate::eventual) fn unsubscribe(&mut self, scope: ScopeId) -> Result<()> {
        self.subscriber.unsubscribe(&mut self.parts, scope)
    }

    pub(in crate::eventual) fn set_denied(&mut self, scope: ScopeId, is_denied: bool) -> Result<()> {
        self.subscriber.set_denied(&mut self.parts, scope, is_denied)
    }

    pub(in crate::eventual) fn clear_step(&mut self) -> Result<()> {
        self.subscriber.clear_step(&mut self.parts)
    }

    pub(in crate::eventual) fn receive_scope(
        &mut self,
        scope: ScopeId,
        above: &Vector,
        page: ScopePage,
        forms: &EarlierForms,
    ) -> Result<Result<(), RefusedRow>> {
        note_gaps(&mut self.parts.draft, forms)?;
        receive_scope(&mut self.parts, self.subscriber, scope, above, page, forms)
    }

    pub(in crate::eventual) fn fetch_unknown_forms(&mut self) -> Result<()> {
        fetch_unknown_forms(&mut self.parts, self.subscriber)
    }

    pub(in crate::eventual) fn compare_names(
        &mut self,
        scope: ScopeId,
        from: WritePosition,
        names: &ScopeNames,
    ) -> Result<Option<WritePosition>> {
        compare_names(&mut self.parts, self.subscriber, scope, from, names)
    }

    pub(in crate::eventual) fn settle(
        &mut self,
        upload: &Upload,
        decided: Decided,
        forms: &EarlierForms,
    ) -> Result<()> {
        note_gaps(&mut self.parts.draft, forms)?;
        settle(&mut self.parts, self.subscriber, upload, decided, forms)
    }

    pub(in crate::eventual) fn recover(&mut self, scope: ScopeId, theirs: &Vector, gives_up: bool) -> Result<Recovery> {
        recover(&mut self.parts, self.subscriber, scope, theirs, gives_up)
    }

    pub(in crate::eventual) fn note_cluster(&mut self, cluster: ClusterId) -> Result<()> {
        note_cluster(&mut self.parts.draft, cluster)
    }

    pub(in crate::eventual) fn end_doubt(&mut self, scope: ScopeId) {
        end_doubt(&mut self.parts.draft, scope);
    }

    pub(in crate::eventual) fn dismiss_refused(&mut self, id: u64) {
        self.parts.draft.set_row(layout::refused_key(id), None);
        self.parts.draft.set_row(layout::kept_key(id), None);
        self.parts.draft.set_row(layout::kept_times_key(id), None);
        self.parts.draft.set_row(layout::kept_edits_key(id), None);
    }

    pub(in crate::eventual) fn restore_record_of(&mut self, refused: &Refused) -> Result<Result<()>> {
        let write = Write::Remove { record: refused.record, key: refused.key.clone() };
        match self.scope_error(&Basis::Nothing, &write)? {
            Some(error) => Ok(Err(error)),
            None => restore_record_of(&mut self.parts, refused).map(Ok),
        }
    }

    /// Makes the refused write with this id again, through `store`.
    pub(in crate::eventual) fn retry_refused(
        &mut self,
        id: u64,
        write: Write,
        store: impl FnOnce(&mut Self, &Basis, &Write) -> Result<Outcome>,
    ) -> Result<Outcome> {
        let times = KeptTimes::load(&self.parts.draft, id, &write)?;
        let Retry { basis, write } = match restore_kept(&mut self.parts, id, write)? {
            Ok(retry) => retry,
            Err(refusal) => return Ok(Err(refusal)),
        };

        let outcome = store(self, &basis, &write)?;
        if let (Ok(_), Some(times)) = (&outcome, times) {
            times.apply(&mut self.parts, &write)?;
        }
        Ok(outcome)
    }

    // Maintenance.

    pub(in crate::eventual) fn put_meta(&mut self, name: &str, value: Bytes) {
        self.parts.draft.put_meta(name, value);
    }

    pub(in crate::eventual) fn store_folds(&mut self) {
        self.parts.merges.store_folds(&mut self.parts.draft, self.parts.writes.folds_mut());
    }

    /// Drops the old tombstones among the next rows, and after them the old requests. Returns the row after which the next
    /// call must start, or `None` if there are no more.
    pub(in crate::eventual) fn drop_old(&mut self, start: Option<Bytes>) -> Result<Option<Bytes>> {
        let draft = &mut self.parts.draft;
        let requests = layout::request_prefix();
        if let Some(start) = start.as_ref().filter(|start| start.starts_with(&requests)) {
            return drop_requests(draft, start);
        }

        if start.is_none() {
            let kept_ms = u64::try_from(tombstones_kept().as_millis()).unwrap_or(u64::MAX);
            drop_returns(draft, draft.now_ms().saturating_sub(kept_ms))?;
        }
        let next = self.drop_tombstones(start, tombstones_kept())?;
        Ok(next.or_else(|| Some(Bytes::copy_from_slice(&requests))))
    }

    pub(in crate::eventual) fn drop_tombstones(
        &mut self,
        start: Option<Bytes>,
        retention: Duration,
    ) -> Result<Option<Bytes>> {
        drop_tombstones(&mut self.parts, start, retention)
    }

    pub(in crate::eventual) fn drop_rested_text(&mut self) -> Result<()> {
        drop_rested_text(&mut self.parts)
    }

    pub(in crate::eventual) fn erase_next(&mut self, after: Option<&Bytes>) -> Result<Option<Bytes>> {
        erase_next(&mut self.parts, after)
    }

    /// Returns whether there may be more.
    pub(in crate::eventual) fn erase_removed_values(&mut self) -> Result<bool> {
        erase_removed_values(&mut self.parts.draft)
    }

    pub(in crate::eventual) fn remove_first(&mut self, record: crate::schema::RecordId) -> Result<bool> {
        super::versions::remove_first(&mut self.parts, record)
    }

    /// Makes a step of a conversion, which changes how stored writes are shown.
    pub(super) fn convert<T>(&mut self, step: impl FnOnce(&mut Parts<'_>) -> T) -> T {
        step(&mut self.parts)
    }
}
