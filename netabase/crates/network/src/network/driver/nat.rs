//! Uses relays, and replaces relayed connections by direct ones.

use std::{collections::HashMap, time::Duration};

use libp2p::{
    PeerId,
    core::ConnectedPoint,
    dcutr, relay,
    swarm::{
        ConnectionId,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use tokio::time::Instant;

use super::Driver;
use crate::network::{
    address::ip_of,
    handle::Transport,
    nat::{NatBehaviour, NatBehaviourEvent, ReceivedInfo, RelayAction, through_relay},
    tcp::is_own_address,
};

const LOG_TARGET: &str = "netabase::network::driver::nat";

/// How long a relayed connection stays after a direct one has replaced it, so that open requests get their answers.
const REPLACED_DURATION: Duration = Duration::from_secs(5);

/// The relayed connections. Each has its peer, and the time at which a direct one has replaced it.
pub(super) type RelayedConnections = HashMap<ConnectionId, (PeerId, Option<Instant>)>;

impl Driver {
    pub(super) fn on_nat_event(&mut self, event: NatBehaviourEvent) {
        match event {
            NatBehaviourEvent::Info(info) => self.on_relay_info(info),
            NatBehaviourEvent::Relay(relay::Event::ReservationReqAccepted { src_peer_id, .. }) => {
                self.with_nat(|nat| nat.info.add_reachable(src_peer_id, Instant::now()));
            }
            NatBehaviourEvent::Dcutr(dcutr::Event { remote_peer_id: peer, result }) => match result {
                Ok(_) => tracing::info!(target: LOG_TARGET, %peer, "connected directly, without the relay"),
                Err(error) => tracing::info!(
                    target: LOG_TARGET,
                    %peer, %error, "no direct connection: the relay is used"
                ),
            },
            other => tracing::debug!(target: LOG_TARGET, ?other, "an event of a relay"),
        }
    }

    fn on_relay_info(&mut self, info: ReceivedInfo) {
        let ip = info.observed.as_ref().and_then(ip_of);
        let is_local_ip = ip.is_none_or(is_own_address);
        let own_addresses = match &info.observed {
            Some(mapped) if !is_local_ip && info.uses_listening_port => vec![mapped.clone()],
            Some(_) if is_local_ip => self.directory.listen_addresses(),
            _ => Vec::new(),
        };
        for address in own_addresses.into_iter().filter(|address| ip_of(address) == ip) {
            self.with_nat(|nat| nat.info.add_own_address(address));
        }
        self.relays.on_info(info, is_local_ip, Instant::now());
    }

    /// Reserves places at relays if this node is behind a NAT, and tells others which nodes it can relay to.
    pub(super) fn update_relays(&mut self, now: Instant) {
        self.with_nat(|nat| nat.info.tell(now));
        while let Some(action) = self.relays.next_action(now) {
            match action {
                RelayAction::MapPort(relay, address) => {
                    // Without `allocate_new_port`, libp2p dials from the port on which this node listens.
                    let opts =
                        DialOpts::peer_id(relay).condition(PeerCondition::Always).addresses(vec![address]).build();
                    if let Err(error) = self.swarm.dial(opts) {
                        tracing::debug!(
                            target: LOG_TARGET,
                            %relay, %error, "a dial from the listening port could not be started"
                        );
                    }
                }
                RelayAction::Reserve(relay, address) => match self.swarm.listen_on(through_relay(relay, &address)) {
                    Ok(listener) => self.relays.on_listening(relay, listener),
                    Err(error) => tracing::debug!(target: LOG_TARGET, %relay, %error, "cannot use this relay"),
                },
            }
        }
        self.close_replaced_connections(now);
    }

    pub(super) fn on_endpoint(&mut self, peer: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint) {
        if endpoint.is_relayed() {
            tracing::info!(target: LOG_TARGET, %peer, "connected through a relay");
            self.relayed.insert(connection, (peer, None));
        }
    }

    pub(super) fn on_connection_closed(&mut self, peer: PeerId, connection: ConnectionId) {
        self.relayed.remove(&connection);
        self.relays.on_disconnected(peer, connection);
    }

    fn close_replaced_connections(&mut self, now: Instant) {
        let (directory, relayed) = (&self.directory, &self.relayed);
        let is_replaced = |peer| directory.newest_connection(peer).is_some_and(|newest| !relayed.contains_key(&newest));
        let replaced: Vec<_> = relayed.iter().map(|(id, (peer, _))| (*id, *peer, is_replaced(*peer))).collect();
        for (connection, peer, is_replaced) in replaced {
            let Some((_, replaced_at)) = self.relayed.get_mut(&connection) else { continue };
            if !is_replaced {
                *replaced_at = None;
            } else if now.duration_since(*replaced_at.get_or_insert(now)) >= REPLACED_DURATION {
                self.close(peer, connection);
            }
        }
    }

    fn with_nat(&mut self, change: impl FnOnce(&mut NatBehaviour)) {
        if let Some(nat) = self.swarm.behaviour_mut().nat.as_mut() {
            change(nat);
        }
    }
}
