//! The steps in which a shutdown ends the backups of a node.

use tokio::sync::watch;

use crate::error::{Error, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Running,
    /// A running full backup may complete. Another one begins only if the last writes need it.
    Finishing,
    /// Only the increments continue.
    Cancelled,
    /// The node has stopped, so the next increment is the last one.
    Closing,
    Closed,
}

/// Follows the phase of a node. One that was dropped counts as closed.
#[derive(Clone, Debug)]
pub(super) struct Phases(watch::Receiver<Phase>);

impl Phases {
    pub(super) fn new(phase: watch::Receiver<Phase>) -> Self {
        Phases(phase)
    }

    pub(super) fn has_reached(&self, phase: Phase) -> bool {
        let is_node_dropped = self.0.has_changed().is_err();
        is_node_dropped || *self.0.borrow() >= phase
    }

    /// Runs the work, and fails if the node reaches this phase first.
    pub(super) async fn until<T>(&self, end: Phase, work: impl Future<Output = T>) -> Result<T> {
        let mut phase = self.0.clone();
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase >= end) => Err(Error::ShutDown),
            done = work => Ok(done),
        }
    }
}
