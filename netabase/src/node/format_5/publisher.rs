//! The key with which a cluster of metadata format 5 publishes its records.
//!
//! Other clusters derive it from the incarnations of their founders. This one has none, and its clients know all the
//! rest of its genesis configuration. So its nodes agree on random bytes through the log. The roster stores them as a
//! shared invite that never expires, which needs no new format, reaches every later node, and is never dropped. It admits
//! no client, since no private key exists for it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;

use crate::cluster::{Genesis, Submitter};
use crate::command::{Action, MemberRole, MembershipChange};
use crate::consensus::{LocalStatus, Replica};
use crate::entropy;
use crate::error::{Error, Result};
use crate::network::Publisher;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Proposes a secret unless the roster has one. Several nodes may do so, and the first one in the log counts.
pub(in crate::node) async fn agree_on_publisher(
    mut local_status: watch::Receiver<LocalStatus>,
    replica: Arc<Replica>,
    submitter: Arc<Submitter>,
) {
    let is_current = |status: &LocalStatus| status.leader.is_some() && status.applied >= status.known;
    while local_status.wait_for(is_current).await.is_ok() && replica.roster().permanent_invite().is_none() {
        let Some(hash) = entropy::secret() else { return };
        let invite = MembershipChange::SharedInvite { hash, role: MemberRole::Reader, expires_at_ms: u64::MAX };
        if let Err(error) = Arc::clone(&submitter).submit(Action::from(invite)).await {
            tracing::debug!(%error, "cannot propose the secret of the publisher yet");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Signs what the members publish. Empty until the first use if the genesis configuration has no secret for it.
#[derive(Debug)]
pub(in crate::node) struct ClusterPublisher(OnceLock<Publisher>);

impl ClusterPublisher {
    pub(in crate::node) fn of(genesis: &Genesis) -> Self {
        ClusterPublisher(genesis.publisher_secret().map(Publisher::from_secret).map(OnceLock::from).unwrap_or_default())
    }

    pub(in crate::node) fn get(&self, replica: impl FnOnce() -> Result<Arc<Replica>>) -> Result<&Publisher> {
        if let Some(publisher) = self.0.get() {
            return Ok(publisher);
        }
        let agreed = *replica()?.roster().permanent_invite().ok_or(Error::NoQuorum)?;
        let secret = blake3::derive_key("netabase publisher of a migrated cluster v1", &agreed);
        Ok(self.0.get_or_init(|| Publisher::from_secret(secret)))
    }
}
