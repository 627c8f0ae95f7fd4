//! Asks a cluster to admit a node or a client that has an invite. The answer holds the cluster's genesis and the
//! addresses of its members.
//!
//! ```text
//! invite ─▶ the key of its holder ─▶ connections to the members that it names ─▶ JoinRequest ─▶ Admission
//! ```
//!
//! Invariants:
//! - A failed attempt leaves nothing behind.
//! - If a member refuses or cannot answer now, the others are still asked: its clock may be wrong.
//!
//! Used by `join` and `connect`.

use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::mpsc;

use super::genesis::Admission;
use super::invite::Invite;
use super::message::{HeartbeatMessage, JoinAnswer, JoinRequest};
use super::network_source::NetworkSource;
use crate::error::{Error, Result};
use crate::network::NetworkLimitsInternal as _;
use crate::network::{Channel, Identity, Network, NetworkEvent, NetworkLimits, describe_addresses};
use crate::schema::{Catalog, codec};
use crate::tasks::time::{Instant, interval};

/// How long to look for a member that accepts the invite.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long a member may take to answer. Before it does, the admission must be decided.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before the same members are asked again.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Short, since a caller waits for the answer: a member that has just started is found immediately.
const REDIAL_MAX: Duration = Duration::from_millis(250);

/// Connects to `peers` as `identity`, and runs `talk` on that network.
pub(crate) async fn with_network<T>(
    temporary_network: NetworkSource,
    identity: &Identity,
    peers: Vec<(PeerId, Vec<Multiaddr>)>,
    talk: impl AsyncFnOnce(Network, mpsc::Receiver<NetworkEvent>) -> Result<T>,
) -> Result<T> {
    let limits = NetworkLimits::default().with_redial_max(REDIAL_MAX);
    let (network, events, driver) = temporary_network.start(identity, peers, None, limits).await?;
    tokio::select! {
        biased;
        said = talk(network, events) => said,
        () = driver => Err(Error::Network { reason: "the network stopped before a member answered".into() }),
    }
}

/// Asks the cluster of the invite to admit `member`. The error says whether the invite, the schema or the network is
/// the reason. `record_bytes_max` is `None` for a client, which has no limit of its own.
pub(crate) async fn join_request(
    temporary_network: NetworkSource,
    invite: &Invite,
    member: PeerId,
    catalog: &Catalog,
    record_bytes_max: Option<usize>,
) -> Result<Admission> {
    invite.check_now()?;
    request_admission(temporary_network, invite, member, catalog, record_bytes_max).await
}

/// Like [`join_request`], but only the members check the expiry. They accept an expired invite from the member that has used it.
pub(crate) async fn request_admission(
    temporary_network: NetworkSource,
    invite: &Invite,
    member: PeerId,
    catalog: &Catalog,
    record_bytes_max: Option<usize>,
) -> Result<Admission> {
    let join_request = JoinRequest {
        cluster: invite.cluster(),
        member: member.to_bytes(),
        schema: catalog.summary(),
        record_bytes_max: record_bytes_max.map(|bytes| bytes as u64),
    };
    let payload = codec::encode(&HeartbeatMessage::<()>::JoinRequest(Box::new(join_request)))
        .map_err(|error| Error::Network { reason: format!("the join request cannot be encoded: {error}").into() })?;
    let (payload, invite_holder) = (Bytes::from(payload), invite.invite_holder()?);
    with_network(temporary_network, &invite_holder, invite.members(), async |network, events| {
        ask_members(&network, events, invite, payload).await
    })
    .await
}

async fn ask_members(
    network: &Network,
    mut events: mpsc::Receiver<NetworkEvent>,
    invite: &Invite,
    payload: Bytes,
) -> Result<Admission> {
    let deadline = Instant::now() + DEADLINE;
    let mut pause = interval(RETRY_DELAY);
    let mut has_answer = false;
    while Instant::now() < deadline {
        let (mut no, mut later) = (None, false);
        for (peer, _) in invite.members().iter().filter(|(peer, _)| network.is_connected(*peer)) {
            let answer = network.request(*peer, Channel::Heartbeat, payload.clone(), ANSWER_TIMEOUT).await;
            has_answer |= answer.is_ok();
            match answer.ok().and_then(|bytes| codec::decode::<HeartbeatMessage<()>>(&bytes).ok()) {
                Some(HeartbeatMessage::JoinAnswer(answer)) => match *answer {
                    JoinAnswer::Admitted(admission) => {
                        invite.check_cluster(admission.genesis.cluster)?;
                        return Ok(admission);
                    }
                    JoinAnswer::Invalid(reason) => no = Some(reason),
                    JoinAnswer::SchemaMismatch { ours, theirs } => {
                        // The member and this node each call their own schema "ours".
                        return Err(Error::SchemaMismatch { ours: theirs, theirs: ours });
                    }
                    JoinAnswer::Later => later = true,
                },
                _ => continue,
            }
        }
        if let Some(reason) = no.filter(|_| !later) {
            return Err(Error::InvalidInvite { reason });
        }
        tokio::select! {
            biased;
            _ = pause.tick() => {}
            event = events.recv() => if event.is_none() {
                break;
            },
        }
    }
    if has_answer {
        return Err(Error::NoQuorum);
    }
    let connections = network.connections();
    let with_addresses = invite.members().into_iter().filter(|(_, addresses)| !addresses.is_empty());
    let members: Vec<String> =
        with_addresses.map(|(peer, addresses)| describe_addresses(&connections, peer, &addresses)).collect();
    Err(Error::InvalidInvite {
        reason: format!(
            "no member accepted it, at {}: if these members are down or have moved, {}. If one runs and is reachable from \
             here, the invite was revoked: ask for a new one",
            members.join(", "),
            Invite::ADD_PEERS
        ),
    })
}
