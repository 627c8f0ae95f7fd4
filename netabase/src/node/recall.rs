//! Recalls members that do not answer as members. Such a node may have lost its directory, and the addresses of the
//! others with it.
//!
//! ```text
//! node key ─▶ mark (part of each incarnation, so members have it) ─▶ recall key ─▶ a connection that the node accepts
//! ```
//!
//! A node refuses strangers. Once it has lost its disk, the members of its own cluster are strangers, too. So they
//! connect with a key that is derived from the node's incarnation, which strangers do not have. A stranger that sees that key
//! can guess its 40 secret bits offline. So each node announces a secret of 256 bits, which replaces it.
//!
//! Invariants:
//! - A node that was removed is not recalled.
//! - A node that answers as a member is not recalled.
//! - A node that does not answer at all is not recalled: only the main network dials it, with a limited number of sockets.
//!
//! Runs on the node's thread, next to the member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, watch};

use crate::cluster::{
    Admission, Genesis, HeartbeatMessage, Incarnation, Recall, Round, Submitter, TemporaryNetworks, with_network,
};
use crate::collections::HashMap;
use crate::command::MembershipChange;
use crate::consensus::{Addresses, HeartbeatAnswer, HeartbeatRequest, LocalStatus, Replica, member_id};
use crate::error::Result;
use crate::network::{Channel, Identity, IdentityInternal as _, Network, NetworkEvent};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// How often the list of missing members is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a member may be missing before it is recalled. Most return sooner.
const RECALL_DELAY: Duration = Duration::from_millis(250);
/// How long a handshake in the main network shows that a node runs. That network repeats it sooner.
const RUNS_FOR: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before the same node is recalled again, regardless of its answer.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The parts that a node needs to recall others.
pub(super) struct Recaller {
    pub(super) local_status: watch::Receiver<LocalStatus>,
    pub(super) replica: Arc<Replica>,
    pub(super) network: Network,
    pub(super) addresses: Addresses,
    pub(super) genesis: Genesis,
    /// The round that the cluster had reached when it admitted this node.
    pub(super) admitted: Round,
    pub(super) temporary_networks: TemporaryNetworks,
}

impl Recaller {
    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let this = std::rc::Rc::new(self);
        let mut calls: HashMap<PeerId, tasks::Task<()>> = HashMap::default();
        let mut since: HashMap<PeerId, Instant> = HashMap::default();
        let mut local_status = this.local_status.clone();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // Every write changes the status, so this waits for only one change.
            if since.is_empty() && local_status.changed().await.is_err() {
                return;
            }
            let missing = Arc::clone(&this.local_status.borrow().missing);
            calls.retain(|peer, call| {
                let is_pending = missing.contains(peer) && this.runs(*peer) && call.now_or_never().is_none();
                if !is_pending {
                    call.abort();
                }
                is_pending
            });
            since.retain(|peer, _| missing.contains(peer));
            for &peer in missing.iter() {
                let is_gone = since.entry(peer).or_insert_with(Instant::now).elapsed() >= RECALL_DELAY;
                if is_gone
                    && !calls.contains_key(&peer)
                    && this.runs(peer)
                    && let Some((incarnation, addresses)) = this.incarnation_and_addresses(peer)
                {
                    let this = std::rc::Rc::clone(&this);
                    let call = tasks::spawn_local(async move {
                        if let Err(error) = this.call(peer, incarnation, addresses).await {
                            tracing::debug!(%peer, %error, "a member cannot be recalled");
                        }
                        tokio::time::sleep(RETRY_DELAY).await;
                    });
                    calls.insert(peer, call);
                }
            }
        }
    }

    fn runs(&self, peer: PeerId) -> bool {
        self.network.answered_at(peer).is_some_and(|at| at.elapsed() < RUNS_FOR)
    }

    /// Returns the incarnation and the addresses of a member, as recorded in the log.
    fn incarnation_and_addresses(&self, peer: PeerId) -> Option<(Incarnation, Vec<Multiaddr>)> {
        let roster = self.replica.roster();
        let vote_log = roster.member(&member_id(&peer))?.vote_log?;
        let members = self.addresses.members(&roster);
        let (_, addresses) = members.into_iter().find(|(member, _)| *member == peer)?;
        Some((Incarnation(vote_log.incarnation), addresses))
    }

    async fn call(&self, peer: PeerId, incarnation: Incarnation, addresses: Vec<Multiaddr>) -> Result<()> {
        let caller = match self.replica.roster().recall_secret(&member_id(&peer)) {
            Some(secret) => Identity::of_recall_secret(secret),
            None => Identity::recall_identity(peer, &incarnation.0),
        };
        let temporary_network = self.temporary_networks.open(caller.peer_id());
        with_network(temporary_network, &caller, vec![(peer, addresses)], async |network, events| {
            self.send_recall(&network, events, peer, incarnation).await
        })
        .await
    }

    async fn send_recall(
        &self,
        network: &Network,
        mut events: mpsc::Receiver<NetworkEvent>,
        peer: PeerId,
        incarnation: Incarnation,
    ) -> Result<()> {
        while !network.is_connected(peer) {
            if events.recv().await.is_none() {
                return Ok(());
            }
        }
        let peers = self.addresses.nodes_from(&self.network, &self.replica.roster());
        let (applied, is_led) = {
            let local_status = self.local_status.borrow();
            (
                local_status.known.max(self.admitted),
                local_status.leader.is_some() && local_status.applied >= local_status.known,
            )
        };
        let admission = Admission { genesis: self.genesis.clone(), peers, applied };
        let recall = HeartbeatMessage::<HeartbeatRequest>::Recall(Box::new(Recall { admission, incarnation, is_led }));
        let Ok(payload) = codec::encode(&recall) else { return Ok(()) };
        let answer = network.request_until_silent(peer, Channel::Heartbeat, Bytes::from(payload), ANSWER_TIMEOUT).await;
        if let Ok(HeartbeatMessage::<HeartbeatAnswer>::Recalled) = codec::decode(&answer.unwrap_or_default()) {
            tracing::info!(%peer, "recalled a member that did not answer as one");
        }
        Ok(())
    }
}

/// Announces the recall secret of this node, as soon as another node could use it.
pub(super) async fn announce_secret(identity: Identity, replica: Arc<Replica>, submitter: Arc<Submitter>) {
    let member = member_id(&identity.peer_id());
    let mut applied = replica.follow();
    while replica.roster().recall_secret(&member).is_none() {
        let roster = replica.roster();
        let has_peers = roster.member(&member).is_some() && roster.nodes().any(|(id, _)| *id != member);
        if has_peers {
            let announcement =
                MembershipChange::RecallSecret { member: member.clone(), secret: identity.recall_secret() };
            if let Err(error) = Arc::clone(&submitter).submit(announcement).await {
                tracing::debug!(%error, "the recall secret cannot be announced yet");
            }
        }
        tasks::time::sleep(RETRY_DELAY).await;
        if !has_peers && applied.changed().await.is_err() {
            return;
        }
    }
}
