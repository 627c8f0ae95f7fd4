//! The task behind an editor: it saves the edits of the user, and fetches those of others.
//!
//! Invariants:
//! - One save or read runs at a time. The keys that the user types meanwhile share the next save.
//! - The task never changes the shown text. So the positions of the app stay valid until it asks for the next event.

use std::future::poll_fn;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::Notify;

use super::stored_text::{REPLACED, Refreshed, StoredText, TextSource, cannot_save};
use crate::error::{Error, Result};
use crate::event::Start;
use crate::handle::watch::Source;
use crate::schema::Plan;
use crate::schema::merge::Draft;
use crate::sync::lock;
use crate::tasks::time;

const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes the task.
    pub(super) on_edit: Notify,
    /// Wakes the call of the editor that waits.
    pub(super) on_progress: Notify,
}

pub(super) struct State {
    pub(super) draft: Draft,
    pub(super) has_record: bool,
    /// The name of the record type, if its key has a new record while the app still shows the text of the old one.
    pub(super) replaced: Option<&'static str>,
    /// Why the task has discarded edits, until the app has got that error.
    pub(super) refusal: Option<Error>,
    /// Why the last exchange must be repeated.
    pub(super) obstacle: Option<Error>,
    pub(super) life: Life,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Open,
    /// The task ends after its last save.
    Dropped,
    /// The node, the client or the runtime has stopped.
    Ended,
}

impl State {
    /// The new record may have other readers, so it gets no edit of the old text.
    pub(super) fn refuse_edits_of_replaced_record(&mut self) {
        let Some(record_name) = self.replaced else { return };
        if self.draft.has_unsaved_edits() {
            self.refuse_unsaved(cannot_save(record_name, REPLACED));
        }
        self.draft.forget_steps();
    }

    fn refuse_unsaved(&mut self, error: Error) {
        self.draft.discard_unsaved();
        self.refusal = Some(error);
    }
}

pub(super) struct Saver {
    source: TextSource,
    stored: StoredText,
    shared: Arc<Shared>,
    /// `None` until the next exchange starts the watch.
    changes: Option<Source>,
}

impl Saver {
    pub(super) fn new(source: TextSource, stored: StoredText) -> Self {
        let draft = Draft::new(stored.as_str());
        let state = State { draft, has_record: true, replaced: None, refusal: None, obstacle: None, life: Life::Open };
        let shared = Shared { state: Mutex::new(state), on_edit: Notify::new(), on_progress: Notify::new() };
        Saver { source, stored, shared: Arc::new(shared), changes: None }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    pub(super) async fn run(mut self) {
        loop {
            let outcome = self.exchange().await;
            self.shared.on_progress.notify_one();
            if self.is_finished() {
                return;
            }

            match outcome {
                Ok(()) => self.wait_for_work().await,
                Err(error) if has_stopped(&error) => return,
                Err(error) => {
                    lock(&self.shared.state).obstacle = Some(error);
                    self.shared.on_progress.notify_one();
                    time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn is_finished(&self) -> bool {
        let state = lock(&self.shared.state);
        state.life == Life::Dropped && !state.draft.has_unsaved_edits()
    }

    async fn exchange(&mut self) -> Result<()> {
        self.save().await?;
        self.shared.on_progress.notify_one();
        if lock(&self.shared.state).life == Life::Open {
            self.refresh().await?;
        }
        Ok(())
    }

    /// Fails if the save must be repeated.
    async fn save(&mut self) -> Result<()> {
        let edits = lock(&self.shared.state).draft.begin_save();
        let saved = if edits.is_empty() { Ok(()) } else { self.stored.save(&self.source, None, &edits).await };

        let mut state = lock(&self.shared.state);
        state.obstacle = None;
        match saved {
            Ok(()) => state.draft.end_save(),
            Err(error) if may_pass(&error) || has_stopped(&error) => return Err(error),
            // If the edits were stored after all, the next read shows them again.
            Err(error) => state.refuse_unsaved(error),
        }
        Ok(())
    }

    async fn refresh(&mut self) -> Result<()> {
        if self.changes.is_none() {
            let TextSource { origin, vtable, field } = &self.source;
            let key = Bound::Included(field.key.to_vec());
            let plan = Plan { lower: key.clone(), upper: key, ..Plan::all(field.record) };
            self.changes = Some(origin.records(vtable).watch(vtable).start(plan, Start::Now, None).await?);
        }
        let refreshed = self.stored.refresh(&self.source).await?;

        let mut state = lock(&self.shared.state);
        state.has_record = !matches!(refreshed, Refreshed::Removed);
        match refreshed {
            Refreshed::Edited(edits) if edits.is_empty() => {}
            Refreshed::Edited(edits) => state.draft.receive(&edits),
            Refreshed::Replaced(edit) => {
                state.replaced = Some(self.source.vtable.name);
                state.refuse_edits_of_replaced_record();
                state.draft.receive(&[edit]);
            }
            Refreshed::Removed => {}
        }
        Ok(())
    }

    async fn wait_for_work(&mut self) {
        let Some(changes) = &mut self.changes else { return };
        let mut next = tokio::select! {
            biased;
            change = poll_fn(|context| changes.poll_next(context)) => Some(change),
            () = self.shared.on_edit.notified() => None,
        };

        // One read follows all changes so far.
        while let Some(Some(Ok(_))) = next {
            next = poll_fn(|context| changes.poll_next(context)).now_or_never();
        }
        if next.is_some() {
            self.changes = None;
            let _ = time::timeout(RETRY_DELAY, self.shared.on_edit.notified()).await;
        }
    }
}

impl Drop for Saver {
    fn drop(&mut self) {
        lock(&self.shared.state).life = Life::Ended;
        self.shared.on_progress.notify_one();
    }
}

/// Returns whether nothing was written, and the same save can succeed later.
fn may_pass(error: &Error) -> bool {
    use Error::{Conflict, Network, NoQuorum, Overloaded, Storage, UpgradePending};
    matches!(error, NoQuorum | Network { .. } | Overloaded { .. } | Conflict | Storage { .. } | UpgradePending { .. })
}

fn has_stopped(error: &Error) -> bool {
    matches!(error, Error::ShutDown | Error::Removed | Error::Quarantined { .. } | Error::Superseded { .. })
}
