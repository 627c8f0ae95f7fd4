//! The reasons for which a submitter refuses commands, and which of them a caller gets.

use std::sync::Arc;

use super::ErrorFactory;
use crate::command::Action;
use crate::error::{Error, Result};

#[derive(Default)]
pub(super) struct Admission {
    /// The error for all commands, once the submitter is closed.
    pub(super) closed: Option<ErrorFactory>,
    /// Whether new commands are refused because the node is stopping.
    pub(super) retired: bool,
    /// The error for new commands, if they are refused at the moment.
    pub(super) refusal: Option<ErrorFactory>,
    /// The error for the writes of users, if they are refused at the moment. Members can still join.
    pub(super) write_refusal: Option<ErrorFactory>,
    /// Why the disk has no room for more records.
    pub(super) lack_of_space: Option<String>,
    /// The error while no command can make progress at all.
    pub(super) stall_error: Option<ErrorFactory>,
    /// A more precise error than [`Error::NoQuorum`], if there is one.
    pub(super) unavailable_error: Option<ErrorFactory>,
}

impl Admission {
    pub(super) fn check(&self, action: &Action) -> Result<()> {
        if let Some(end) = &self.closed {
            return Err(end());
        }
        if self.retired {
            return Err(Error::ShutDown);
        }
        if let Some(refusal) = self.stall_error.as_ref().or(self.refusal.as_ref()) {
            return Err(refusal());
        }
        let is_write =
            matches!(action, Action::Write(_) | Action::Transact(_) | Action::TakeNumber(_) | Action::Removal(_));
        if is_write && let Some(refusal) = &self.write_refusal {
            return Err(refusal());
        }
        match &self.lack_of_space {
            Some(reason) if action.stores_records() => Err(Error::Storage { reason: reason.clone(), source: None }),
            _ => Ok(()),
        }
    }

    pub(super) fn refusal(&self) -> Option<Error> {
        if self.retired {
            return Some(Error::ShutDown);
        }
        self.refusal.as_ref().or(self.write_refusal.as_ref()).map(|refusal| refusal())
    }

    /// Returns the error for a command that fails without a quorum.
    pub(super) fn no_quorum(&self) -> ErrorFactory {
        let known = self.stall_error.clone().or_else(|| self.unavailable_error.clone());
        known.unwrap_or_else(|| Arc::new(|| Error::NoQuorum))
    }
}
