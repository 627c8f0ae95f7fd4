//! The replica of a member without its rows. The client server gets those from the `Gate`, which applies the rules.

use std::sync::Arc;

use tokio::sync::watch;

use crate::cluster::Round;
use crate::command::SessionId;
use crate::consensus::Replica;
use crate::error::Result;
use crate::machine::{Roster, StateHash, Versions};
use crate::rights::Reader;

pub(crate) struct ReplicaStatus(Arc<Replica>);

impl ReplicaStatus {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        ReplicaStatus(replica)
    }

    pub(super) fn roster(&self) -> Arc<Roster> {
        self.0.roster()
    }

    pub(super) fn versions(&self) -> Versions {
        self.0.versions()
    }

    pub(super) fn applied(&self) -> Round {
        self.0.applied()
    }

    pub(super) fn follow(&self) -> watch::Receiver<Round> {
        self.0.follow()
    }

    pub(super) fn has_outcome(&self, session: SessionId, number: u64) -> bool {
        self.0.machine().has_outcome(session, number)
    }

    /// Returns the last applied round, and a function that hashes its state. Fails if the rules limit the reader.
    pub(super) fn hasher(&self, reader: Reader) -> Result<(Round, impl Fn() -> Result<StateHash> + use<>)> {
        reader.into_unlimited()?;
        let state = self.0.machine().state();
        Ok((state.applied(), move || state.hash()))
    }
}
