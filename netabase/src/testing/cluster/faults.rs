//! Faults of the network between the nodes of a cluster, and of their disks and clocks.

use std::ops::Range;
use std::time::Duration;

use libp2p::PeerId;

use super::Cluster;
use crate::directory::Disk as _;
use crate::error::Result;
use crate::eventual::lose_records;
use crate::network::PartitionMode;
use crate::schema::Schema;
use crate::testing::Fabric;
use crate::testing::{Random, Traffic};

impl<S: Schema> Cluster<S> {
    /// Separates the nodes into groups that cannot reach each other. A node in no group is isolated.
    pub fn partition<const N: usize>(&mut self, groups: [&[usize]; N]) {
        let groups: Vec<Vec<PeerId>> =
            groups.iter().map(|group| group.iter().map(|&host| self.peer_id(host)).collect()).collect();
        let named: Vec<PeerId> = groups.iter().flatten().copied().collect();
        let alone = (0..self.len()).map(|host| self.peer_id(host)).filter(|peer| !named.contains(peer));
        let groups: Vec<Vec<PeerId>> = groups.into_iter().chain(alone.map(|peer| vec![peer])).collect();
        let groups: Vec<&[PeerId]> = groups.iter().map(Vec::as_slice).collect();
        self.network.partition(&groups);
        self.is_partitioned = true;
    }

    /// Stops everything that the node `from` sends to the node `to`, but not the other direction. Over sockets, the
    /// connection is closed after about ten seconds, in both directions, and a new one is possible only after
    /// [`heal`](Cluster::heal).
    pub fn cut(&mut self, from: usize, to: usize) {
        self.network.block(self.peer_id(from), self.peer_id(to));
        self.is_partitioned = true;
    }

    /// Chooses what later partitions do. With `true` they close connections, like a firewall that rejects packets. With
    /// `false` they drop everything silently, like an unplugged cable.
    pub fn refuse_in_partitions(&mut self, refuse: bool) {
        self.network.set_partition_mode(if refuse { PartitionMode::Closed } else { PartitionMode::Silent });
    }

    /// Ends all partitions and cuts.
    pub fn heal(&mut self) {
        self.network.heal();
        self.is_partitioned = false;
    }

    /// Ends all faults of the network: partitions, cuts, limits, and lost, delayed, duplicated and reordered messages.
    pub fn calm(&mut self) {
        self.heal();
        self.lose_messages(0);
        self.delay_messages(Duration::ZERO..Duration::ZERO);
        self.double_messages(0);
        self.reorder_messages(0);
        self.limit_bandwidth(None);
        (0..self.len()).for_each(|host| self.limit_uplink(host, None));
        self.cut_connections_after(None);
    }

    /// Sets how many bytes per second each connection of a node or a client carries, in each direction. `None` ends the limit.
    pub fn limit_bandwidth(&self, bytes_per_second: Option<u64>) {
        self.network.set_bandwidth(bytes_per_second);
    }

    /// Sets how many bytes per second a node can send to all others together, in place of the limit for each connection. `None`
    /// ends the limit. Has no effect over sockets.
    pub fn limit_uplink(&self, host: usize, bytes_per_second: Option<u64>) {
        if let Some(messages) = self.network.messages() {
            messages.set_uplink(self.peer_id(host), bytes_per_second);
        }
    }

    /// Returns what all nodes and clients have sent so far. `None` over sockets.
    #[must_use]
    pub fn traffic(&self) -> Option<Traffic> {
        self.network.messages().map(Fabric::traffic)
    }

    /// Resets each connection after it has carried this many bytes in one direction. Nodes and clients then connect again.
    /// `None` ends the limit. Has no effect in memory.
    pub fn cut_connections_after(&self, bytes: Option<u64>) {
        if let Some(streams) = self.network.streams() {
            streams.set_bytes_max(bytes);
        }
    }

    /// Loses this many of a thousand messages. Has no effect over sockets.
    pub fn lose_messages(&self, per_thousand: u64) {
        if let Some(messages) = self.network.messages() {
            messages.set_loss(per_thousand);
        }
    }

    /// Delays every message by a random time in this range. Over sockets, it delays every chunk that is read from a
    /// stream.
    pub fn delay_messages(&self, delay: Range<Duration>) {
        self.network.set_delay(delay);
    }

    /// Delivers this many of a thousand messages twice. Has no effect over sockets.
    pub fn double_messages(&self, per_thousand: u64) {
        if let Some(messages) = self.network.messages() {
            messages.set_doubles(per_thousand);
        }
    }

    /// Delivers this many of a thousand requests before earlier ones, and delays as many answers. This needs a delay, see
    /// [`delay_messages`](Cluster::delay_messages), and has no effect over sockets.
    pub fn reorder_messages(&self, per_thousand: u64) {
        if let Some(messages) = self.network.messages() {
            messages.set_overtaking(per_thousand);
        }
    }

    /// Sets the clock of one node wrong by this many seconds, from now on and also after its restarts. A negative number sets it
    /// back. This adds to [`skew_clock`](crate::testing::skew_clock). Reads still hide expired records by the clock of the process.
    pub fn skew_clock_of(&self, host: usize, seconds: i64) {
        self.hosts[host].machine.skew(seconds);
    }

    /// Sets how long each commit of a node takes, and each other long operation on its disks. With `None` it is at most a
    /// millisecond. Has an effect only in a [`Simulation`](crate::testing::Simulation); on threads, use
    /// [`hold_syncs`](crate::testing::ForgetfulDisk::hold_syncs).
    pub fn delay_disk(&self, host: usize, delay: Option<Range<Duration>>) {
        self.hosts[host].machine.delay_disk(delay);
    }

    /// Lets each flush of a node's store take this much longer, while its log stays fast. Has an effect only in a
    /// [`Simulation`](crate::testing::Simulation).
    pub fn delay_flushes(&self, host: usize, delay: Option<Duration>) {
        self.hosts[host].machine.delay_flushes(delay);
    }

    /// Gives the disk of a node a size, until it loses its directory. The node then acts on its free space: it keeps less, or
    /// refuses puts. The disk itself still takes each write, unlike with [`limit_bytes`](crate::testing::ForgetfulDisk::limit_bytes).
    pub fn set_disk_size(&self, host: usize, bytes: u64) {
        self.hosts[host].disks.set_size(bytes);
    }

    /// Returns how much space the files of a node take.
    #[must_use]
    pub fn disk_bytes_used(&self, host: usize) -> u64 {
        self.hosts[host].disks.bytes_used()
    }

    /// Runs no task of a node for this long, as if its machine were suspended. Has an effect only in a
    /// [`Simulation`](crate::testing::Simulation).
    pub fn freeze(&self, host: usize, duration: Duration) {
        self.hosts[host].machine.freeze(duration);
    }

    /// Removes about half of the eventually consistent records from a node's disk, as if it were damaged. Returns how many, where
    /// each node that has changed the merged fields of a record counts as one more. The node must not be running.
    ///
    /// # Errors
    /// [`Error::Storage`](crate::Error::Storage) if the disk fails.
    pub fn lose_records(&mut self, host: usize, random: &mut Random) -> Result<u64> {
        let disks = self.hosts[host].disks.mount();
        lose_records(disks.open_eventual_store()?, || random.index(2) == 0)
    }
}
