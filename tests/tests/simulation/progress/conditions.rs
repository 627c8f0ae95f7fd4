//! The links, the disks and the outage of one seed.

use std::time::Duration;

use netabase::testing::{Cluster, Random};

use super::{MIB, Parcel};

pub(super) const MBIT: u64 = 125_000;
/// Each disk has 256 MiB, and other files take half of that.
const DISK_BYTES: u64 = 128 * MIB;

#[derive(Debug)]
pub(super) struct Conditions {
    pub(super) voters: usize,
    pub(super) outage: Outage,
    round_trip: Duration,
    /// Whether each connection has a rate of its own, and a long queue in its socket. Otherwise each machine has an uplink.
    limits_connections: bool,
    /// Those of the founders, and that of the node that joins.
    machines: Vec<Machine>,
}

#[derive(Clone, Copy, Debug)]
struct Machine {
    bytes_per_second: u64,
    fsync: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outage {
    None,
    /// Between the nodes 0 and 1.
    BrokenLink,
    /// Node 0.
    DeadVoter,
}

/// Draws the extremes more often than the times between them.
fn draw_time(random: &mut Random, max: Duration) -> Duration {
    match random.below(4) {
        0 | 1 => random.duration(max / 1_000..max / 50),
        2 => random.duration(max / 50..max),
        _ => max,
    }
}

impl Machine {
    fn draw(random: &mut Random) -> Self {
        let bytes_per_second = [1, 2, 5, 20, 1_000][random.index(5)] * MBIT;
        Machine { bytes_per_second, fsync: draw_time(random, Duration::from_millis(1_500)) }
    }
}

impl Conditions {
    pub(super) fn draw(random: &mut Random) -> Self {
        let voters = [3, 3, 3, 5][random.index(4)];
        let mut machines = vec![Machine::draw(random); voters + 1];
        if random.below(2) == 0 {
            machines.fill_with(|| Machine::draw(random));
        }
        Conditions {
            voters,
            outage: [Outage::None, Outage::None, Outage::BrokenLink, Outage::DeadVoter][random.index(4)],
            round_trip: draw_time(random, Duration::from_millis(600)),
            limits_connections: random.below(4) == 0,
            machines,
        }
    }

    /// Returns a round trip and the slowest fsync.
    pub(super) fn step(&self) -> Duration {
        self.round_trip + self.machines.iter().map(|machine| machine.fsync).max().unwrap_or_default()
    }

    pub(super) fn slow_down(&self, cluster: &Cluster<Parcel>, node: usize) {
        let Machine { bytes_per_second, fsync } = self.machines[node];
        cluster.delay_messages(self.round_trip * 9 / 10..self.round_trip);
        cluster.delay_disk(node, Some(fsync * 3 / 4..fsync));
        cluster.set_disk_size(node, DISK_BYTES);
        // Clients have no uplink, so this always applies to them.
        cluster.limit_bandwidth(Some(self.machines[0].bytes_per_second));
        if !self.limits_connections {
            cluster.limit_uplink(node, Some(bytes_per_second));
        }
    }

    pub(super) async fn begin_outage(&self, cluster: &mut Cluster<Parcel>) {
        match self.outage {
            Outage::None => {}
            Outage::BrokenLink => {
                cluster.cut(0, 1);
                cluster.cut(1, 0);
            }
            Outage::DeadVoter => cluster.crash(0).await,
        }
    }

    /// Returns whether some leader would be out of this node's reach.
    pub(super) fn is_cut_off(&self, node: usize) -> bool {
        self.outage == Outage::BrokenLink && node < 2
    }
}
