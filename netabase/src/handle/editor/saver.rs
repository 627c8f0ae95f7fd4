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

use super::TextEvent;
use super::stored_text::{REPLACED, Refreshed, StoredText, TextSource, cannot_save, may_pass};
use crate::error::{Error, Result};
use crate::event::Start;
use crate::handle::watch::Source;
use crate::schema::Plan;
use crate::schema::merge::{Draft, DraftSave};
use crate::sync::lock;
use crate::tasks::time;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A watch sends a client the whole record twice for each key, also for its own. So it polls instead, until nobody has typed for this long.
const TYPING_PAUSE: Duration = Duration::from_secs(3);
const POLL_DELAY: Duration = Duration::from_millis(250);

pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes the task.
    pub(super) on_edit: Notify,
    /// Wakes the calls that wait.
    on_progress: Notify,
}

impl Shared {
    /// Waits until a function of the state has a result.
    pub(super) async fn wait_for<T>(&self, mut result: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            let progress = self.on_progress.notified();
            if let Some(result) = result(&mut lock(&self.state)) {
                return result;
            }
            progress.await;
        }
    }
}

pub(super) struct State {
    pub(super) draft: Draft,
    has_record: bool,
    /// The name of the record type, if its key has a new record while the app still shows the text of the old one.
    replaced: Option<&'static str>,
    /// Why the task has discarded edits, until the app has got that error.
    refusal: Option<Error>,
    /// Why the last exchange must be repeated.
    obstacle: Option<Error>,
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
    /// Returns `None` if nothing has happened. `had_record` is as of the last event.
    pub(super) fn take_event(&mut self, shown: &str, had_record: &mut bool) -> Option<Result<TextEvent>> {
        if let Some(error) = self.refusal.take() {
            return Some(Ok(TextEvent::NotSaved { text: shown.to_owned(), error }));
        }
        if std::mem::replace(had_record, self.has_record) != self.has_record {
            return Some(Ok(if self.has_record { TextEvent::Returned } else { TextEvent::Removed }));
        }

        self.replaced = None;
        let edits = self.draft.take_news();
        if edits.is_empty() {
            return (self.life == Life::Ended).then_some(Err(Error::ShutDown));
        }
        Some(Ok(TextEvent::Edited(edits)))
    }

    /// The new record may have other readers, so it gets no edit of the old text.
    pub(super) fn refuse_edits_of_replaced_record(&mut self) {
        let Some(record_name) = self.replaced else { return };
        if self.draft.has_unsaved_edits() {
            self.refuse_unsaved(cannot_save(record_name, REPLACED));
        }
        self.draft.forget_steps();
    }

    /// Returns `None` while edits wait for their save.
    pub(super) fn take_outcome(&mut self) -> Option<Result<()>> {
        match self.refusal.take() {
            Some(error) => Some(Err(error)),
            None if !self.draft.has_unsaved_edits() => Some(Ok(())),
            None if self.life == Life::Ended => Some(Err(Error::ShutDown)),
            None => self.obstacle.take().map(Err),
        }
    }

    /// Like `take_outcome`. The app may wait for the same save, and must not take discarded edits for saved ones.
    pub(super) fn take_outcome_for_shutdown(&mut self) -> Option<Result<()>> {
        match &mut self.refusal {
            Some(refusal) => Some(Err(std::mem::replace(refusal, Error::ShutDown))),
            None => self.take_outcome(),
        }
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
    /// Until then, a client without a copy has no watch.
    polls_until: time::Instant,
    /// The last save if its outcome is unknown, and how often it was.
    in_doubt: Option<(DraftSave, u8)>,
    /// After a save, only a read shows the place of its keys among those that others have typed or deleted.
    must_read: bool,
}

impl Saver {
    pub(super) fn new(source: TextSource, stored: StoredText) -> Self {
        let draft = Draft::new(stored.as_str());
        let state = State { draft, has_record: true, replaced: None, refusal: None, obstacle: None, life: Life::Open };
        let shared = Shared { state: Mutex::new(state), on_edit: Notify::new(), on_progress: Notify::new() };
        let shared = Arc::new(shared);
        Saver { source, stored, shared, changes: None, polls_until: time::now(), in_doubt: None, must_read: false }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    pub(super) async fn run(mut self) {
        loop {
            let outcome = self.exchange().await;
            self.shared.on_progress.notify_waiters();
            if self.is_finished() {
                return;
            }

            match outcome {
                Ok(()) => self.wait_for_work().await,
                Err(error) if has_stopped(&error) => return,
                Err(error) => {
                    lock(&self.shared.state).obstacle = Some(error);
                    self.shared.on_progress.notify_waiters();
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
        if self.must_read {
            self.refresh().await?;
        }
        self.save().await?;
        self.shared.on_progress.notify_waiters();
        if lock(&self.shared.state).life == Life::Open {
            self.refresh().await?;
        }
        Ok(())
    }

    /// Fails if the save must be repeated.
    async fn save(&mut self) -> Result<()> {
        let (save, doubts) = self.in_doubt.take().unwrap_or_else(|| (lock(&self.shared.state).draft.begin_save(), 0));
        let mut saved = Ok(Vec::new());
        if !save.edits.is_empty() {
            self.on_typing();
            saved = self.stored.save(&self.source, None, &save, doubts).await;
        }
        if !save.returning.is_empty() || doubts > 0 {
            // New text may have waited for this save.
            self.shared.on_edit.notify_one();
        }

        let mut state = lock(&self.shared.state);
        state.obstacle = None;
        match saved {
            Ok(deleted) => {
                state.draft.end_save(&deleted);
                self.must_read = !save.edits.is_empty();
            }
            Err(error) if error.may_have_happened() => {
                self.in_doubt = Some((save, doubts.saturating_add(1)));
                return Err(error);
            }
            Err(error) if may_pass(&error) || has_stopped(&error) => {
                self.in_doubt = (doubts > 0).then_some((save, doubts));
                return Err(error);
            }
            Err(error) => {
                self.stored.on_refused();
                state.refuse_unsaved(error);
            }
        }
        Ok(())
    }

    fn on_typing(&mut self) {
        if self.source.is_remote() {
            self.changes = None;
            self.polls_until = time::now() + TYPING_PAUSE;
        }
    }

    async fn refresh(&mut self) -> Result<()> {
        if self.changes.is_none() && time::now() >= self.polls_until {
            let TextSource { origin, vtable, field } = &self.source;
            let key = Bound::Included(field.key.to_vec());
            let plan = Plan { lower: key.clone(), upper: key, ..Plan::all(field.record) };
            self.changes = Some(origin.records(vtable).watch(vtable).start(plan, Start::Now, None).await?);
        }
        let refreshed = self.stored.refresh(&self.source).await?;
        self.must_read = false;
        if matches!(&refreshed, Refreshed::Edited(edits) if !edits.is_empty()) {
            self.on_typing();
        }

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
        let Some(changes) = &mut self.changes else {
            let _ = time::timeout(POLL_DELAY, self.shared.on_edit.notified()).await;
            return;
        };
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
        let mut state = lock(&self.shared.state);
        if let Some(error) = state.refusal.as_ref().filter(|_| state.life == Life::Dropped) {
            tracing::warn!(%error, "the last edits of a dropped editor were not saved");
        }
        state.life = Life::Ended;
        self.shared.on_progress.notify_waiters();
    }
}

fn has_stopped(error: &Error) -> bool {
    matches!(error, Error::ShutDown | Error::Removed | Error::Quarantined { .. } | Error::Superseded { .. })
}
