//! Audits returned records with each connected peer, since any one of them may have the contributions that the others have
//! dropped (`local_copy/merged/generations.rs`).

use std::sync::Mutex;
use std::time::Duration;

use libp2p::PeerId;

use crate::collections::HashMap;
use crate::error::Result;
use crate::eventual::exchange::ExchangeParts;
use crate::eventual::local_copy::returned_records;
use crate::sync::lock;

/// How often this node checks whether a peer needs such an audit, and how long it waits after one that failed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// For each connected peer, the round of the last return before its last audit.
#[derive(Debug, Default)]
pub(in crate::eventual) struct AuditedReturns(Mutex<HashMap<PeerId, u64>>);

impl AuditedReturns {
    /// Returns whether the peer was audited after the return in this round, or if there is none.
    pub(in crate::eventual) fn covers(&self, peer: PeerId, round: Option<u64>) -> bool {
        lock(&self.0).get(&peer).copied() >= round
    }
}

impl ExchangeParts {
    /// Makes the audits that are due, and returns the time until the next call.
    pub(super) async fn audit_returns(&self) -> Result<Duration> {
        let (ranges, Some(round)) = returned_records(&self.records.durable_view())? else { return Ok(CHECK_INTERVAL) };
        let mut peers = self.peers.receivers(&self.network);
        lock(&self.audited_returns.0).retain(|peer, _| peers.contains(peer));
        peers.retain(|peer| !self.audited_returns.covers(*peer, Some(round)));
        let audit = self.audit_with(&peers, &ranges).await;
        lock(&self.audited_returns.0).extend(audit.compared.iter().map(|peer| (*peer, round)));
        Ok(if audit.skipped.is_empty() { CHECK_INTERVAL } else { RETRY_INTERVAL })
    }
}
