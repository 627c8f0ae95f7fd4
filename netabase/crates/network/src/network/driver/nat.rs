//! Uses relays, and replaces relayed connections by direct ones.

use std::net::IpAddr;

use libp2p::{
    Multiaddr, PeerId,
    core::ConnectedPoint,
    dcutr, relay,
    swarm::{
        ConnectionId,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use tokio::time::Instant;

use super::Driver;
use crate::entropy;
use crate::network::{
    address::ip_of,
    handle::Transport,
    interfaces::{Interfaces, Reach},
    nat::{NatBehaviour, NatBehaviourEvent, ReceivedInfo, RelayAction, RelayedAction, through_relay},
};

const LOG_TARGET: &str = "netabase::network::driver::nat";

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
        let is_local_ip = ip.is_none_or(|ip| is_seen_directly(ip, &info.address));
        let own_addresses = match &info.observed {
            Some(_) if is_local_ip => self.directory.listen_addresses(),
            // Behind a proxy, the relay cannot tell where the NAT has mapped the port.
            Some(mapped) if info.uses_listening_port && Reach::of(mapped) != Reach::Loopback => vec![mapped.clone()],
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
        self.update_relayed_connections(now);
    }

    pub(super) fn on_endpoint(&mut self, peer: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint) {
        if endpoint.is_relayed() {
            tracing::info!(target: LOG_TARGET, %peer, "connected through a relay");
            let dialled = endpoint.is_dialer().then(|| endpoint.get_remote_address().clone());
            self.relayed.add(peer, connection, dialled, Instant::now(), entropy::fraction());
        }
    }

    pub(super) fn on_connection_closed(&mut self, peer: PeerId, connection: ConnectionId) {
        self.relayed.remove(connection);
        self.relays.on_disconnected(peer, connection);
    }

    fn update_relayed_connections(&mut self, now: Instant) {
        for action in self.relayed.poll(|peer| self.directory.newest_connection(peer), now, entropy::fraction()) {
            match action {
                RelayedAction::Close(peer, connection) => self.close(peer, connection),
                RelayedAction::Redial(peer, address) => {
                    let opts = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(vec![address]);
                    if let Err(error) = self.swarm.dial(opts.allocate_new_port().build()) {
                        tracing::debug!(target: LOG_TARGET, %peer, %error, "hole punching cannot be repeated");
                    }
                }
            }
        }
    }

    fn with_nat(&mut self, change: impl FnOnce(&mut NatBehaviour)) {
        if let Some(nat) = self.swarm.behaviour_mut().nat.as_mut() {
            change(nat);
        }
    }
}

/// Whether a relay that sees this node at `observed` has no NAT and no proxy in between.
fn is_seen_directly(observed: IpAddr, relay: &Multiaddr) -> bool {
    match Interfaces::read().reach(observed) {
        // A proxy on the machine of the relay connects from its own loopback or bridge, and this machine has the same addresses.
        Some(Reach::Loopback) => Reach::of(relay) == Reach::Loopback,
        Some(Reach::Bridge) | None => false,
        Some(_) => true,
    }
}
