//! Finds the cluster of a directory that belongs to none: one of which this node is already a member, or a new one.
//!
//! ```text
//! ask every known address ──────────────▶ "you are a member" ─▶ rejoin that cluster
//! accept connections of members (`recall`) ─────────────────────────────▲
//! every founder answers "I am new, too" ─▶ the first founder creates the genesis; the others get it from that node
//! ```
//!
//! Invariants:
//! - A cluster is founded only when every founder reports a new directory.
//! - Only one founder creates the genesis. It makes the genesis durable before any other node receives it.
//! - After a crash, a founder reports the same incarnation as before.
//! - No cluster is founded while a member of another cluster reports that this node belongs there.
//!
//! All of this runs on the node's thread, before the log and the store are opened.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::assemble::NodeParts;
use super::bootstrap_options::{BootstrapOptions, BootstrapResult};
use super::metadata::{StoredMetadata, partly_restored};
use crate::cluster::{
    Admission, Founder, Genesis, HeartbeatMessage, Incarnation, Inquiry, InquiryAnswer, NetworkSource, join_request,
};
use crate::collections::HashSet;
use crate::consensus::{HeartbeatAnswer, HeartbeatRequest, limits_that_differ};
use crate::error::{Error, Result};
use crate::network::{Access, Channel, IdentityInternal as _, Inbound, Network, NetworkEvent, RestrictedPeers};
use crate::schema::{Catalog, codec};

/// The interval at which the other nodes are asked.
const INQUIRY_INTERVAL: Duration = Duration::from_millis(50);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Refusals count only after this time, since another node may still recognise this one.
const REFUSAL_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How long a node that cannot start waits for a better answer. Meanwhile it answers the other founders, so that they
/// report the mismatch, too.
const ERROR_DELAY: Duration = Duration::from_secs(1);
/// How long the other nodes may be silent before the start fails.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same once all founders have met. The first one answers nothing while it creates its files, which takes up to 80 fsyncs.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(600);

impl NodeParts {
    /// Finds or founds the cluster of a new directory. Returns `None` if the directory already belongs to a cluster.
    pub(super) async fn bootstrap(&mut self) -> Result<Option<BootstrapResult>> {
        let me = self.identity.peer_id();
        let new_incarnation = Incarnation::new(&self.identity);
        let (incarnation, rejoined) = match StoredMetadata::read(&*self.volume)? {
            None => (new_incarnation, None),
            Some(StoredMetadata::New { incarnation, rejoins }) => (incarnation, rejoins),
            Some(StoredMetadata::Restoring) => return Err(partly_restored()),
            Some(StoredMetadata::Used(mut metadata)) => {
                let Some(admission) = metadata.superseded.take() else { return Ok(None) };
                let cluster = metadata.cluster().to_string();
                // A node that is started in the moved directory must stay in that cluster.
                metadata.left.push(admission.genesis.cluster);
                if self.bootstrap_options.cluster_to_leave == Some(admission.genesis.cluster) {
                    metadata.write(&*self.volume)?;
                    return Ok(None);
                }
                self.volume.archive_cluster_files(&cluster, &metadata.encode()?)?;
                // Write this before creating any other file: after a crash, the files are set aside again, and new ones
                // would replace the old ones there.
                let begun = StoredMetadata::New { incarnation: new_incarnation, rejoins: Some(admission.clone()) };
                self.volume.write_metadata(&begun.encode()?)?;
                tracing::warn!(
                    rejoined = %admission.genesis.cluster,
                    aside = self.volume.archive_path(&cluster),
                    "this node rejoins its old cluster; the records of the cluster that it had founded in the \
                     meantime are kept"
                );
                (new_incarnation, Some(admission))
            }
        };
        if let Some(admission) = rejoined.or_else(|| self.bootstrap_options.admission.take()) {
            return Ok(Some(BootstrapResult { incarnation, admission }));
        }
        let BootstrapOptions { founders, recall_wait, .. } = &self.bootstrap_options;
        if founders[..] == [me] && recall_wait.is_zero() {
            let genesis = Genesis::new(vec![Founder { peer: me, incarnation }], &self.catalog);
            return Ok(Some(BootstrapResult {
                incarnation,
                admission: Admission { genesis, peers: Vec::new(), applied: 0 },
            }));
        }
        // From here on, other nodes may learn the incarnation.
        self.volume.write_metadata(&StoredMetadata::New { incarnation, rejoins: None }.encode()?)?;
        let recallers = self.identity.recallers();
        let known_peers = self.bootstrap_options.known_peers.clone();
        let peers: Vec<_> =
            known_peers.iter().cloned().chain(recallers.map(|recaller| (recaller, Vec::new()))).collect();
        let (network, mut events) = self.connect(peers.clone()).await?;
        network.set_allowed_peers(
            peers,
            &RestrictedPeers::from(recallers.map(|recaller| (recaller, Access::Only(&[Channel::Heartbeat])))),
        );
        let newcomer = ClusterSearch {
            network: &network,
            catalog: &self.catalog,
            me,
            recallers,
            bootstrap_options: &self.bootstrap_options,
            inquiry: Inquiry {
                incarnation,
                founders: self.bootstrap_options.founders.clone(),
                schema: self.catalog.summary(),
                record_bytes_max: self.limits.record_bytes() as u64,
            },
            answers: BTreeMap::new(),
            newcomers: HashSet::default(),
            other_admission: None,
            pending_error: None,
        };
        let join_request = async {
            let Some(invite) = &self.bootstrap_options.invite else { return std::future::pending().await };
            let invite_holder = self.temporary_networks.open(invite.invite_holder()?.peer_id());
            join_request(invite_holder, invite, me, &self.catalog, Some(self.limits.record_bytes())).await
        };
        let admission = newcomer.run(&mut events, join_request).await?;
        self.network_source = NetworkSource::Joined(network, events);
        Ok(Some(BootstrapResult { incarnation, admission }))
    }
}

/// A node without a cluster. It asks the other nodes and answers their questions.
struct ClusterSearch<'a> {
    network: &'a Network,
    catalog: &'a Catalog,
    me: PeerId,
    recallers: [PeerId; 2],
    bootstrap_options: &'a BootstrapOptions,
    inquiry: Inquiry,
    /// The last answer of each peer.
    answers: BTreeMap<PeerId, InquiryAnswer>,
    /// The nodes that have ever said that they are new.
    newcomers: HashSet<PeerId>,
    /// An admission to a cluster that has this node as a member, but is not the cluster of its invite.
    other_admission: Option<Admission>,
    /// Why this node can neither found nor join a cluster, and since when. Another node may still recognise it.
    pending_error: Option<(Instant, Error)>,
}

impl ClusterSearch<'_> {
    async fn run(
        mut self,
        events: &mut mpsc::Receiver<NetworkEvent>,
        join_request: impl Future<Output = Result<Admission>>,
    ) -> Result<Admission> {
        let (began, mut is_refused) = (Instant::now(), false);
        let mut join_request = std::pin::pin!(join_request);
        let question = codec::encode(&HeartbeatMessage::<HeartbeatRequest>::Inquiry(Box::new(self.inquiry.clone())))
            .map_err(|error| Error::Network {
                reason: format!("the inquiry to the other nodes cannot be encoded: {error}").into(),
            })?;
        let question = Bytes::from(question);
        let mut ask = interval(INQUIRY_INTERVAL);
        ask.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut asked = FuturesUnordered::new();
        let mut under_way = HashSet::default();
        loop {
            tokio::select! {
                biased;
                Some((peer, answer)) = asked.next(), if !asked.is_empty() => {
                    let answer: Option<InquiryAnswer> = answer;
                    under_way.remove(&peer);
                    if let Some(admission) = answer.and_then(|answer| self.on_answer(peer, answer)) {
                        return Ok(admission);
                    }
                }
                admission = &mut join_request, if !is_refused => match admission {
                    // After a disk loss this node is still a member, even if its invite is no longer valid: another
                    // member may recognise it.
                    Err(error) => {
                        is_refused = true;
                        self.pending_error = Some((Instant::now(), error));
                    }
                    admission => return admission,
                },
                _ = ask.tick() => {
                    if let Some(admission) = self.decide(began.elapsed())? {
                        return Ok(admission);
                    }
                    let peers = self.bootstrap_options.known_peers.iter().map(|(peer, _)| *peer);
                    for peer in peers.filter(|peer| *peer != self.me && self.network.is_connected(*peer)) {
                        if under_way.insert(peer) {
                            let answer = self.network.request_until_silent(peer, Channel::Heartbeat, question.clone(), ANSWER_TIMEOUT);
                            asked.push(async move {
                                match codec::decode::<HeartbeatMessage<HeartbeatAnswer>>(&answer.await.unwrap_or_default()) {
                                    Ok(HeartbeatMessage::InquiryAnswer(answer)) => (peer, Some(*answer)),
                                    _ => (peer, None),
                                }
                            });
                        }
                    }
                }
                event = events.recv() => match event {
                    None => return Err(Error::ShutDown),
                    Some(NetworkEvent::Request(inbound)) => if let Some(admission) = self.on_request(inbound) {
                        return Ok(admission);
                    },
                    Some(NetworkEvent::Disconnected(peer)) => drop(self.answers.remove(&peer)),
                    Some(NetworkEvent::Connected(_)) => {}
                },
            }
        }
    }

    fn on_answer(&mut self, peer: PeerId, answer: InquiryAnswer) -> Option<Admission> {
        let known = match answer {
            InquiryAnswer::New(theirs) => {
                self.on_newcomer(peer, theirs);
                return None;
            }
            InquiryAnswer::Member { ref admission, .. } => self.on_member(admission.clone()),
            _ => None,
        };
        self.answers.insert(peer, answer);
        known
    }

    /// Returns the admission if this node should rejoin that cluster. An invite to a different cluster takes precedence
    /// for as long as it may work.
    fn on_member(&mut self, admission: Admission) -> Option<Admission> {
        let theirs = admission.genesis.cluster;
        if self.bootstrap_options.cluster_to_leave == Some(theirs) {
            return None;
        }
        if self.bootstrap_options.invite.as_ref().is_none_or(|invite| invite.cluster() == theirs) {
            return Some(admission);
        }
        self.other_admission = Some(admission);
        None
    }

    fn on_newcomer(&mut self, peer: PeerId, theirs: Inquiry) {
        if self.inquiry.founders.contains(&peer)
            && self.pending_error.is_none()
            && let Err(error) = self.check_founder(peer, &theirs)
        {
            self.pending_error = Some((Instant::now(), error));
        }
        self.newcomers.insert(peer);
        self.answers.insert(peer, InquiryAnswer::New(theirs));
    }

    fn on_request(&mut self, inbound: Inbound) -> Option<Admission> {
        let Inbound { from, payload, reply, .. } = inbound;
        let (answer, admission, newcomer) = match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(&payload) {
            Ok(HeartbeatMessage::Inquiry(theirs)) => (
                HeartbeatMessage::InquiryAnswer(Box::new(InquiryAnswer::New(self.inquiry.clone()))),
                None,
                Some(*theirs),
            ),
            Ok(HeartbeatMessage::Recall(recall)) if self.recallers.contains(&from) => {
                (HeartbeatMessage::Recalled, self.on_member(recall.admission), None)
            }
            // The sender takes this node for a member. It gets an answer once this node is one again.
            _ => return None,
        };
        if let Ok(bytes) = codec::encode::<HeartbeatMessage<HeartbeatAnswer>>(&answer) {
            reply.send(Bytes::from(bytes));
        }
        if let Some(theirs) = newcomer {
            self.on_newcomer(from, theirs);
        }
        admission
    }

    /// Decides whether to found a new cluster now, or to join another one that has this node as a member.
    fn decide(&mut self, elapsed: Duration) -> Result<Option<Admission>> {
        if (self.pending_error.is_some() || elapsed >= REFUSAL_GRACE_PERIOD) && self.other_admission.is_some() {
            return Ok(self.other_admission.take());
        }
        if let Some((since, error)) = self.pending_error.take() {
            if since.elapsed() >= ERROR_DELAY {
                return Err(error);
            }
            self.pending_error = Some((since, error));
            return Ok(None);
        }
        let others = || self.inquiry.founders.iter().filter(|founder| **founder != self.me);
        let mut founders = vec![Founder { peer: self.me, incarnation: self.inquiry.incarnation }];
        for &peer in others() {
            if let Some(InquiryAnswer::New(theirs)) = self.answers.get(&peer) {
                founders.push(Founder { peer, incarnation: theirs.incarnation });
            }
        }
        let is_complete = founders.len() == self.inquiry.founders.len();
        if is_complete && elapsed >= self.bootstrap_options.recall_wait {
            if self.inquiry.founders.first() == Some(&self.me) {
                let genesis = Genesis::new(founders, self.catalog);
                tracing::info!(cluster = %genesis.cluster, founders = genesis.founders.len(), "founded a cluster");
                return Ok(Some(Admission { genesis, peers: self.bootstrap_options.known_peers.clone(), applied: 0 }));
            }
            // The first founder creates the genesis, and this node gets it from there.
        } else if elapsed >= REFUSAL_GRACE_PERIOD {
            self.check_refusals()?;
        }

        let founders = &self.inquiry.founders;
        let have_met = founders.len() > 1 && founders.iter().all(|it| *it == self.me || self.newcomers.contains(it));
        let timeout = if have_met { FOUNDING_TIMEOUT } else { SILENCE_TIMEOUT };
        if elapsed < timeout {
            return Ok(None);
        }
        let silent = self
            .bootstrap_options
            .known_peers
            .iter()
            .filter(|(peer, _)| *peer != self.me && !self.answers.contains_key(peer));
        let silent: Vec<String> = silent
            .map(|(peer, addresses)| {
                let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
                format!("{peer} ({})", addresses.join(", "))
            })
            .collect();
        Err(Error::Network {
            reason: format!(
                "these nodes do not answer: {}. Check that they run and can be reached. A new cluster needs all of its \
                 founders, and a running one admits a new node only with an invite (`join`)",
                silent.join("; ")
            )
            .into(),
        })
    }

    fn check_founder(&self, peer: PeerId, theirs: &Inquiry) -> Result<()> {
        let listed = |founders: &[PeerId]| founders.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        if theirs.founders != self.inquiry.founders {
            return Err(Error::Configuration {
                option: "founders",
                reason: format!(
                    "the founders were started with different lists: pass the same list to every founder. Here: {}. \
                     At {peer}: {}",
                    listed(&self.inquiry.founders),
                    listed(&theirs.founders)
                ),
            });
        }
        if let Some((ours, theirs)) = self.inquiry.schema.first_difference(&theirs.schema) {
            return Err(Error::SchemaMismatch { ours, theirs });
        }
        let differ =
            limits_that_differ(&format!("the founder {peer}"), self.inquiry.record_bytes_max, theirs.record_bytes_max);
        differ.map_or(Ok(()), |reason| Err(Error::Configuration { option: "limits", reason }))
    }

    /// Fails if a running cluster refuses this node and no other node may still recognise it.
    fn check_refusals(&self) -> Result<()> {
        if self.answers.values().any(|answer| matches!(answer, InquiryAnswer::Later)) {
            return Ok(());
        }
        for (peer, answer) in &self.answers {
            match answer {
                InquiryAnswer::Removed { .. } => return Err(Error::Removed),
                // With an invite, the admission may still be under way. The answer to that request decides.
                InquiryAnswer::Unknown { cluster } if self.bootstrap_options.invite.is_none() => {
                    return Err(Error::NotAuthorized {
                        reason: format!(
                            "{peer} belongs to cluster {cluster}, of which this node, {}, is not a member: ask a \
                             member for an \
                             invite and start this node with `join`, or start {peer} with this node in its `founders`",
                            self.me
                        )
                        .into(),
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }
}
