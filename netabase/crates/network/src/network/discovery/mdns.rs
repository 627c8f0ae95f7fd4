//! Exchanges mDNS messages with the nodes on the local network.
//!
//! Anyone on the local network can send false answers. They only tell where to dial, and the handshake proves who
//! answers there.
//!
//! This is not `libp2p-mdns`, because that stores all addresses of all answers, for as long as the sender wants. With version
//! 0.49, 100 packets of 4 KB per second filled 45 MB of memory per second. It also brings a netlink client and a DNS library.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

use super::{
    packet::{self, Message, PACKET_BYTES_MAX},
    schedule::Schedule,
    socket::MulticastSocket,
    table::PeerTable,
};
use crate::network::dialer::FoundPeers;

const LOG_TARGET: &str = "netabase::network::discovery::mdns";

/// How often this node checks the interfaces of its machine and its table.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an answer counts. Packets can get lost.
const LIFETIME: Duration = Duration::from_secs(100);
/// How often the network can get new results.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after the port for mDNS could not be opened or read.
const ERROR_PAUSE: Duration = Duration::from_secs(30);

/// Runs until all [`RunningDiscovery`](super::RunningDiscovery) are dropped.
pub(super) async fn run(
    me: PeerId,
    mut own_addresses: watch::Receiver<Vec<Multiaddr>>,
    found: &watch::Sender<FoundPeers>,
) {
    loop {
        let error = match MulticastSocket::open() {
            Ok(socket) => match exchange(me, socket, &mut own_addresses, found).await {
                Ok(()) => return,
                Err(error) => error,
            },
            Err(error) => error,
        };
        tracing::warn!(target: LOG_TARGET, %error, "cannot use mDNS (UDP port 5353) to find other nodes: trying again");
        let ended = async { while own_addresses.changed().await.is_ok() {} };
        if tokio::time::timeout(ERROR_PAUSE, ended).await.is_ok() {
            return;
        }
    }
}

/// Asks, answers and listens. Returns when no network uses the discovery any more.
async fn exchange(
    me: PeerId,
    mut socket: MulticastSocket,
    own_addresses: &mut watch::Receiver<Vec<Multiaddr>>,
    found: &watch::Sender<FoundPeers>,
) -> std::io::Result<()> {
    let mut table = PeerTable::new(LIFETIME);
    let mut buffer = [0; PACKET_BYTES_MAX];
    socket.update_interfaces()?;
    let (mut schedule, mut has_changed) = (Schedule::new(Instant::now()), false);
    let [mut check, mut publish] = [CHECK_INTERVAL, PUBLISH_INTERVAL].map(|period| {
        let mut interval = interval(period);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        interval
    });
    loop {
        // A node that does not listen has nothing to answer.
        let next_answer = schedule.next_answer().filter(|_| !own_addresses.borrow().is_empty());
        tokio::select! {
            now = check.tick() => {
                if socket.update_interfaces()? {
                    schedule.on_new_network(now);
                }
                has_changed |= table.expire(now);
            }
            () = sleep_until(schedule.next_question()) => {
                socket.send(|_| Some(packet::question())).await;
                schedule.on_question_sent(Instant::now());
            }
            () = sleep_until(next_answer.unwrap_or_else(Instant::now)), if next_answer.is_some() => {
                let addresses = own_addresses.borrow().clone();
                socket.send(|interface| packet::answer(me, &addresses, interface)).await;
                schedule.on_answer_sent(Instant::now());
            }
            _ = publish.tick(), if has_changed => {
                has_changed = false;
                found.send_replace(table.peers());
            }
            changed = own_addresses.changed() => match changed {
                Ok(()) => schedule.on_new_addresses(),
                Err(_) => return Ok(()),
            },
            received = socket.receive(&mut buffer) => {
                let (packet, from) = received?;
                match packet::decode(packet, from) {
                    Some(Message::Question) => schedule.on_question_received(Instant::now()),
                    Some(Message::Answer { peer, addresses }) if peer != me => {
                        has_changed |= table.insert(peer, from.into(), addresses, Instant::now());
                    }
                    _ => {}
                }
            }
        }
    }
}
