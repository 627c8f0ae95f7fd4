//! Ends the turn of a call that aborts, fails or is cancelled. Otherwise the held writes would wait for its whole time.

use std::sync::Arc;

use crate::cluster::Submitter;
use crate::command::{Action, Transaction, TurnRequest};
use crate::tasks;

pub(super) struct OpenTurn<'c> {
    submitter: &'c Arc<Submitter>,
    /// Of the last commit, unless that has succeeded.
    request: Option<TurnRequest>,
}

impl<'c> OpenTurn<'c> {
    pub(super) fn new(submitter: &'c Arc<Submitter>) -> Self {
        OpenTurn { submitter, request: None }
    }

    pub(super) fn on_sent(&mut self, request: Option<TurnRequest>) {
        self.request = request.filter(|request| request.hold_ms > 0);
    }

    pub(super) fn on_committed(&mut self) {
        self.request = None;
    }

    /// Sends an empty commit. If that fails, the turn ends by itself.
    pub(super) fn end(&mut self) {
        if let Some(request) = self.request.take() {
            let empty = Transaction { turn: Some(request), ..Transaction::default() };
            drop(tasks::spawn(Arc::clone(self.submitter).submit(Action::Transact(Arc::new(empty)))));
        }
    }
}

impl Drop for OpenTurn<'_> {
    fn drop(&mut self) {
        self.end();
    }
}
