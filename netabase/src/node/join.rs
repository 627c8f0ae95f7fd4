//! Finds the cluster of a node: with its invite, or by asking the voters that it knows.

use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use super::bootstrap_options::BootstrapOptions;
use super::metadata::NodeMetadata;
use super::volume::Volume;
use crate::cluster::{
    Admission, HeartbeatMessage, Incarnation, Inquiry, InquiryAnswer, Invite, NetworkSource, RETRY_DELAY,
    TemporaryNetworks, join_request, with_network,
};
use crate::error::{Error, Result};
use crate::network::{Channel, Identity};
use crate::schema::{Catalog, codec};

/// How long to wait for members that may not be running.
const MEMBERS_DEADLINE: Duration = Duration::from_secs(2);

/// Applies the invite in the start options. A new directory presents it, and so does one whose node was removed. A
/// directory that belongs to the cluster starts without it, so the invite may have expired.
pub(crate) async fn apply_invite(
    bootstrap_options: &mut BootstrapOptions,
    temporary_networks: &TemporaryNetworks,
    invite: &Invite,
    me: PeerId,
    catalog: &Catalog,
    record_bytes_max: usize,
    volume: &dyn Volume,
) -> Result<()> {
    let Some(metadata) = NodeMetadata::read(volume)?.filter(|metadata| metadata.superseded.is_none()) else {
        bootstrap_options.known_peers.extend(invite.members());
        bootstrap_options.invite = Some(invite.clone());
        return Ok(());
    };
    if metadata.has_left(&invite.cluster().to_string()) {
        // This node once joined with the invite, and has left that cluster since.
        return Ok(());
    }
    invite.check_cluster(metadata.cluster())?;
    if metadata.departed {
        let invite_holder = temporary_networks.open(invite.invite_holder()?.peer_id());
        bootstrap_options.admission =
            match join_request(invite_holder, invite, me, catalog, Some(record_bytes_max)).await {
                // A removed node cannot return with the invite of its first admission.
                Err(Error::InvalidInvite { .. }) => return Err(Error::Removed),
                admission => Some(admission?),
            };
    }
    Ok(())
}

/// Returns the answers of those `peers` that are voters, and have this identity as a member of their cluster.
pub(super) async fn voters_that_answer(
    temporary_network: NetworkSource,
    identity: &Identity,
    peers: Vec<(PeerId, Vec<Multiaddr>)>,
    catalog: &Catalog,
) -> Result<Vec<Admission>> {
    let question = Inquiry {
        incarnation: Incarnation::new(identity),
        founders: Vec::new(),
        schema: catalog.summary(),
        record_bytes_max: 0,
    };
    let question = codec::encode(&HeartbeatMessage::<()>::Inquiry(Box::new(question)))
        .map_err(|error| Error::Network { reason: format!("the inquiry cannot be encoded: {error}").into() })?;
    let question = Bytes::from(question);
    let mut silent: Vec<PeerId> =
        peers.iter().map(|(peer, _)| *peer).filter(|peer| *peer != identity.peer_id()).collect();
    with_network(temporary_network, identity, peers, async |network, mut events| {
        let deadline = Instant::now() + MEMBERS_DEADLINE;
        let mut pause = tokio::time::interval(RETRY_DELAY);
        let mut members = Vec::new();
        while Instant::now() < deadline && !silent.is_empty() {
            for peer in silent.clone() {
                if !network.is_connected(peer) {
                    continue;
                }
                let answer = network.request(peer, Channel::Heartbeat, question.clone(), MEMBERS_DEADLINE).await;
                if let Ok(HeartbeatMessage::<()>::InquiryAnswer(known)) = codec::decode(&answer.unwrap_or_default()) {
                    silent.retain(|other| *other != peer);
                    if let InquiryAnswer::Member { admission, votes: true } = *known {
                        members.push(admission);
                    }
                }
            }
            tokio::select! {
                biased;
                _ = pause.tick() => {}
                event = events.recv() => if event.is_none() {
                    break;
                },
            }
        }
        Ok(members)
    })
    .await
}
