//! Tests the simulated network itself: it must delay, lose and cut packets as requested, and have no other effect.
#![cfg(target_os = "linux")]

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use netabase_tests::net::{LinkConditions, Net};
use netabase_tests::{TestError, failed};

/// How long to wait before a packet counts as lost.
const LOSS_TIMEOUT: Duration = Duration::from_millis(300);

/// Three hosts with a socket each.
struct Sockets {
    net: Net,
    sockets: Vec<UdpSocket>,
}

impl Sockets {
    fn new(seed: u64) -> Result<Self, TestError> {
        let mut net = Net::new(seed)?;
        let mut sockets = Vec::new();
        for _ in 0..3 {
            let host = net.add()?;
            let socket = net.socket(host, 0)?;
            socket.set_read_timeout(Some(LOSS_TIMEOUT)).map_err(failed)?;
            sockets.push(socket);
        }
        Ok(Sockets { net, sockets })
    }

    fn send(&self, from: usize, to: usize, what: u32) -> Result<(), TestError> {
        let address = self.sockets[to].local_addr().map_err(failed)?;
        self.sockets[from].send_to(&what.to_be_bytes(), address).map_err(failed).map(|_| ())
    }

    /// Returns the next packet. `None` if none arrives in time.
    fn next(&self, at: usize) -> Option<u32> {
        let mut bytes = [0; 4];
        let length = self.sockets[at].recv(&mut bytes).ok()?;
        (length == bytes.len()).then(|| u32::from_be_bytes(bytes))
    }

    /// Sends a packet, and returns whether it arrives. Fails if another packet arrives.
    fn passes(&self, from: usize, to: usize) -> Result<bool, TestError> {
        let what = u32::try_from(from * 10 + to).map_err(failed)?;
        self.send(from, to, what)?;
        let heard = self.next(to);
        assert!(heard.is_none_or(|heard| heard == what), "{heard:?} instead of {what}");
        Ok(heard.is_some())
    }

    /// Returns the duration of a round trip.
    fn round_trip(&self) -> Result<Duration, TestError> {
        let start = Instant::now();
        self.send(0, 1, 1)?;
        assert_eq!(self.next(1), Some(1));
        self.send(1, 0, 2)?;
        assert_eq!(self.next(0), Some(2));
        Ok(start.elapsed())
    }
}

#[test]
#[ignore = "needs root, and depends on real time: `.ci/long` runs it alone"]
fn packets_are_delayed_as_configured() -> Result<(), TestError> {
    let hosts = Sockets::new(1)?;
    let mut without_delay: Vec<Duration> = (0..20).map(|_| hosts.round_trip()).collect::<Result<_, _>>()?;
    hosts.net.conditions(LinkConditions { loss: 0, ..LinkConditions::BAD });
    let mut with_delay: Vec<Duration> = (0..20).map(|_| hosts.round_trip()).collect::<Result<_, _>>()?;
    without_delay.sort_unstable();
    with_delay.sort_unstable();
    println!("round trip: {:?} without delay, {:?} on a bad line", without_delay[10], with_delay[10]);
    // A busy machine delivers packets late, but never early.
    assert!(with_delay[0] >= LinkConditions::BAD.delay * 2, "{:?}", with_delay[0]);
    assert!(with_delay[10] < Duration::from_millis(180), "{:?}", with_delay[10]);
    assert!(without_delay[10] < Duration::from_millis(40), "{:?}", without_delay[10]);
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn packets_are_lost_as_configured_and_determined_by_the_seed() -> Result<(), TestError> {
    let heard = |seed| {
        let hosts = Sockets::new(seed)?;
        hosts.net.conditions(LinkConditions { loss: 50, ..LinkConditions::PERFECT });
        let mut heard = Vec::new();
        for part in 0..20 {
            for packet in 0..50 {
                hosts.send(0, 1, part * 50 + packet)?;
            }
            // The last packets of each part may be lost, so count packets instead of waiting for them. The pause keeps
            // the queue from overflowing.
            let passed = |net: &Net| net.counts().passed + net.counts().lost;
            while passed(&hosts.net) < u64::from(part + 1) * 50 {
                std::thread::yield_now();
            }
            while (heard.len() as u64) < hosts.net.counts().passed {
                heard.push(hosts.next(1).ok_or_else(|| TestError("a forwarded packet did not arrive".into()))?);
            }
        }
        assert_eq!(hosts.net.counts().overflowed, 0);
        Ok::<_, TestError>(heard)
    };
    let first = heard(1)?;
    println!("{} of 1000 arrive", first.len());
    assert!((915..=985).contains(&first.len()), "{} of 1000 arrive at 5 %", first.len());
    assert_eq!(first, heard(1)?, "the same seed must lose the same packets");
    assert_ne!(first, heard(2)?, "another seed must lose other packets");
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn a_cut_affects_one_direction_until_it_is_healed() -> Result<(), TestError> {
    let hosts = Sockets::new(1)?;
    let pairs = || (0..3).flat_map(|from| (0..3).filter(move |to| *to != from).map(move |to| (from, to)));
    for (from, to) in pairs() {
        assert!(hosts.passes(from, to)?, "{from} to {to}, without cuts");
    }
    hosts.net.cut(0, 1);
    for (from, to) in pairs() {
        assert_eq!(hosts.passes(from, to)?, (from, to) != (0, 1), "{from} to {to}, with one direction cut");
    }
    hosts.net.cut(1, 0);
    hosts.net.cut(2, 0);
    for (from, to) in pairs() {
        let cut = [(0, 1), (1, 0), (2, 0)].contains(&(from, to));
        assert_eq!(hosts.passes(from, to)?, !cut, "{from} to {to}, with three directions cut");
    }
    hosts.net.heal();
    for (from, to) in pairs() {
        assert!(hosts.passes(from, to)?, "{from} to {to}, after healing");
    }
    assert_eq!(hosts.net.counts().lost, 0);
    Ok(())
}

/// Two networks use the same addresses, but their hosts cannot reach each other.
#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn two_networks_are_isolated_from_each_other() -> Result<(), TestError> {
    let (one, other) = (Sockets::new(1)?, Sockets::new(1)?);
    assert!(one.passes(0, 1)?);
    assert_eq!(other.next(1), None);
    drop(one);
    assert!(other.passes(0, 1)?);
    Ok(())
}
