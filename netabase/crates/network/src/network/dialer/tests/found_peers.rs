//! Tests of the limits for found peers.

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

fn found(peers: impl IntoIterator<Item = PeerId>) -> FoundPeers {
    let address: Multiaddr = "/ip4/10.0.0.1/tcp/1".parse().unwrap();
    Arc::new(peers.into_iter().map(|peer| (peer, vec![address.clone()])).collect())
}

/// Returns how often a found peer is dialled within an hour, if each dial ends like this.
fn dials_per_hour(end_dial: impl Fn(&mut Dialer, PeerId, Instant)) -> usize {
    let start = Instant::now();
    let mut dialer = Dialer::new([], MIN, MAX, start);
    dialer.set_found(found([PeerId::random()]), true, start);
    let mut dials = 0;
    while let Some(now) = dialer.next_due().filter(|due| *due < start + HOUR) {
        let (peer, _) = dialer.take_due(now, 0.0).expect("a peer is due");
        end_dial(&mut dialer, peer, now);
        dials += 1;
    }
    dials
}

#[tokio::test]
async fn strangers_are_not_dialled_again_and_again() {
    assert_eq!(dials_per_hour(|dialer, peer, now| assert!(dialer.on_stranger(peer, now))), 6);
    let unreachable = dials_per_hour(|dialer, peer, now| dialer.on_dial_failed(peer, now, 0.0));
    assert!((300..400).contains(&unreachable), "{unreachable}");
}

#[tokio::test]
async fn few_found_peers_are_dialled_at_a_time() {
    let now = Instant::now();
    let (known, address) = (PeerId::random(), "/ip4/10.0.0.2/tcp/1".parse().unwrap());
    let mut dialer = Dialer::new([], MIN, MAX, now);
    dialer.set_found(found((0..1_000).map(|_| PeerId::random())), true, now);
    let dialled: Vec<PeerId> = std::iter::from_fn(|| dialer.take_due(now, 0.0)).map(|(peer, _)| peer).collect();
    assert_eq!(dialled.len(), FOUND_DIALS_MAX);
    assert_eq!(dialer.next_due(), None, "the driver waits until a dial has ended");
    dialer.set_targets([(known, vec![address])], now);
    assert_eq!(dialer.take_due(now, 0.0).map(|(peer, _)| peer), Some(known), "strangers do not keep out other peers");
}

#[tokio::test]
async fn a_found_peer_is_dialled_until_it_disappears() {
    let (now, peer) = (Instant::now(), PeerId::random());
    let mut dialer = Dialer::new([], MIN, MAX, now);
    dialer.set_found(found([peer]), true, now);
    assert!(dialer.is_target(peer) && dialer.next_due().is_some());
    dialer.set_targets([], now);
    assert!(dialer.is_target(peer), "the list of known peers has changed, not what was found");
    dialer.set_found(found([]), true, now);
    assert!(!dialer.is_target(peer) && dialer.next_due().is_none());
}

/// In a cluster, only the log says which peers are members.
#[tokio::test]
async fn a_cluster_dials_members_at_found_addresses_and_no_other_peer() {
    let (now, member) = (Instant::now(), PeerId::random());
    let old: Multiaddr = "/ip4/10.0.0.2/tcp/1".parse().unwrap();
    let mut dialer = Dialer::new([(member, vec![old.clone()])], MIN, MAX, now);
    let found = found([member, PeerId::random()]);
    dialer.set_found(found.clone(), false, now);
    assert_eq!(dialer.take_due(now, 0.0), Some((member, vec![found[&member][0].clone(), old])));
    assert_eq!(dialer.take_due(now, 0.0), None);
}
