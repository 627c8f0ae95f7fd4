//! A hundred peers with four addresses each, none of which answers.

use super::*;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
const STEP: Duration = Duration::from_millis(10);

/// Plays the driver.
struct Absent {
    dialer: Dialer,
    peers: Vec<PeerId>,
    now: Instant,
    /// The dials in progress, with their starts.
    dials: Vec<(PeerId, Instant)>,
    jitter: f64,
}

impl Absent {
    fn new() -> Self {
        let peers: Vec<PeerId> = (0..100).map(|_| PeerId::random()).collect();
        let addresses: Vec<Multiaddr> =
            (1..=4).map(|host| format!("/ip4/10.0.0.{host}/tcp/1").parse().unwrap()).collect();
        let now = Instant::now();
        let dialer = Dialer::new(peers.iter().map(|peer| (*peer, addresses.clone())), MIN, MAX, now);
        Absent { dialer, peers, now, dials: Vec::new(), jitter: 0.0 }
    }

    /// Returns evenly spread fractions.
    fn jitter(&mut self) -> f64 {
        self.jitter = (self.jitter + 0.618_034).fract();
        self.jitter
    }

    /// Lets a moment pass, and returns the peers whose dials have begun.
    fn step(&mut self) -> Vec<PeerId> {
        self.now += STEP;
        let now = self.now;
        for (peer, _) in self.dials.extract_if(.., |(_, began)| now - *began >= DIAL_TIMEOUT) {
            self.dialer.on_dial_failed(peer, now, 0.5);
        }

        let mut dialled = Vec::new();
        while self.dialer.next_due().is_some_and(|due| due <= now) {
            if let Some(peer) = self.dialer.take_overdue(now, 0.5) {
                self.dials.retain(|(other, _)| *other != peer);
                continue;
            }
            let jitter = self.jitter();
            let (peer, _) = self.dialer.take_due(now, jitter).expect("a peer is due, or the driver would spin");
            self.dials.push((peer, now));
            dialled.push(peer);
        }
        assert!(4 * self.dials.len() <= SOCKETS_MAX, "{} dials", self.dials.len());
        dialled
    }
}

#[tokio::test]
async fn each_peer_has_its_turn_within_five_seconds() {
    let mut absent = Absent::new();
    let mut waits_since: HashMap<PeerId, Instant> = absent.peers.iter().map(|peer| (*peer, absent.now)).collect();
    for _ in 0..3_000 {
        absent.step();
        // The kernel repeats the first packet of a dial that is still in progress.
        waits_since.extend(absent.dials.iter().map(|(peer, _)| (*peer, absent.now)));
        let longest = absent.now - *waits_since.values().min().unwrap();
        assert!(longest < Duration::from_secs(4), "{longest:?}");
    }
}

#[tokio::test]
async fn a_peer_that_was_connected_does_not_wait_for_the_absent_ones() {
    let mut absent = Absent::new();
    for _ in 0..1_000 {
        absent.step();
    }
    let is_idle = |peer: &&PeerId| absent.dials.iter().all(|(dialled, _)| dialled != *peer);
    let running = *absent.peers.iter().find(is_idle).unwrap();
    absent.dialer.on_connected(running, absent.now);
    absent.dialer.on_disconnected(running, absent.now, 0.0);

    let due = absent.now + MAX;
    while !absent.step().contains(&running) {
        assert!(absent.now < due + Duration::from_millis(700), "it gets the next turn");
    }
}

/// Regression test: the loopback addresses of the members took a third of the sockets, so a round of turns took six seconds.
#[tokio::test]
async fn loopback_addresses_are_left_out_while_sockets_are_scarce() {
    let addresses = ["/ip4/10.0.0.1/tcp/1", "/ip4/127.0.0.1/tcp/1"].map(|address| address.parse().unwrap());
    let now = Instant::now();
    let mut dialer = Dialer::new((0..100).map(|_| (PeerId::random(), addresses.to_vec())), MIN, MAX, now);

    while let Some((peer, tried)) = dialer.take_due(now, 0.0) {
        assert_eq!(tried, addresses, "the first dial has all addresses");
        dialer.on_dial_failed(peer, now, 0.0);
    }

    let dials = Vec::from_iter(std::iter::from_fn(|| dialer.take_due(now + MAX, 0.0)));
    assert_eq!(dials[0].1, addresses);
    assert_eq!(dials[dials.len() - 1].1, addresses[..1]);
}
