//! The metrics of a node, for prometheus-client.
//!
//! Invariant: a scrape reads counters and the sizes of files, but no record. So its cost does not grow with the data.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::{MemoryPart, MemoryStatus, Netabase};
use crate::clock;
use crate::cluster::Stall;
use crate::error::Result;
use crate::eventual::ClusterNodes as _;
use crate::network::Refused;
use crate::node::Node;
use crate::schema::Schema;
use crate::timing::Histogram;

impl<S: Schema> Netabase<S> {
    /// Adds the metrics of this node to a registry. Needs the cargo feature `metrics`. The
    /// [guide](crate::docs::monitoring#metrics) says which ones need an alert.
    ///
    /// The registry does not keep the node running.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let mut registry = prometheus_client::registry::Registry::default();
    /// db.metrics(&mut registry)?;
    ///
    /// // In the handler of `/metrics`:
    /// let mut text = String::new();
    /// prometheus_client::encoding::text::encode(&mut text, &registry)?;
    /// assert!(text.contains("netabase_is_leader 1"));
    /// # Ok(db.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # The metrics
    /// All names begin with `netabase_`. Those that end in `_seconds`, except for the round trip and those of the
    /// backup and the history, are histograms, and include the calls of the node's clients.
    ///
    /// | Metric | Meaning |
    /// | --- | --- |
    /// | `up` | 1 while the node runs. Otherwise this is the only metric |
    /// | `write_seconds`, `failed_writes_total` | writes and transactions, and those that were refused or got no outcome. Up to 64 records of `put_records` count as one |
    /// | `eventual_write_seconds` | writes of records with `consistency = "eventual"` |
    /// | `read_seconds` | typed reads outside of transactions |
    /// | `read_confirmation_seconds` | the additional wait of linearizable reads |
    /// | `log_sync_seconds`, `flush_seconds` | fsyncs of the log, for which writes wait, and flushes of the store |
    /// | `is_leader`, `has_leader`, `has_vote` | 0 or 1 |
    /// | `applied_round`, `durable_round`, `lag_rounds` | the progress of the node |
    /// | `paxos_restarts_total` | restarts of the consensus engine; more than a few indicate a bug |
    /// | `peers`, `connected_peers` | the other nodes |
    /// | `round_trip_seconds` | the round trip to each connected node, by `peer` |
    /// | `stalled_nodes`, `stall` | the number of [stalls](crate::docs::monitoring#stalls), and each of them by `peer` and `cause` |
    /// | `damage_reports` | the length of `Status::damage` |
    /// | `backup_failed`, `backup_age_seconds` | only with [scheduled backups](crate::docs::backups), and the age only after the first one |
    /// | `backup_lag_seconds` | only with a continuous backup: the age of the oldest write that it lacks |
    /// | `history_age_seconds` | only after old changes were pruned: how far an [undo](crate::docs::recovery#undo-a-removal) reaches back. It is up to an hour too low |
    /// | `stuck_records` | records that [cannot be converted](crate::docs::migrations), by `record` type |
    /// | `store_bytes`, `log_bytes`, `disk_free_bytes` | the [disk](crate::docs::storage#full-and-failing-disks) |
    /// | `memory_budget_bytes`, `memory_part_bytes`, `memory_used_bytes` | the [budget](crate::docs::sizing#memory), and by `part` the size and the use of its parts |
    /// | `refusals_total` | refused connections and messages, by `reason` |
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) on a client, and in a private network.
    pub fn metrics(&self, registry: &mut Registry) -> Result<()> {
        let node = Arc::downgrade(&self.origin.node("metrics")?);
        registry.sub_registry_with_prefix("netabase").register_collector(Box::new(NodeMetrics(node)));
        Ok(())
    }
}

#[derive(Debug)]
struct NodeMetrics(Weak<Node>);

impl Collector for NodeMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Scrape(encoder);
        let node = self.0.upgrade().filter(|node| node.is_open());
        out.gauge("up", "Whether the node runs.", node.is_some())?;
        let Some(node) = node else { return Ok(()) };
        let (Ok((replica, eventual)), Ok(volume)) = (node.status_sources(), node.volume()) else { return Ok(()) };
        let (status, reads) = (node.local_status(), node.reads().timings());

        out.histogram("write_seconds", "Writes and transactions through this node.", &node.submitter().writes)?;
        let failed_writes = node.submitter().failed_writes.load(Ordering::Relaxed);
        out.counter("failed_writes", "Writes that were refused or got no outcome.", failed_writes)?;
        if let Some(eventual) = eventual {
            out.histogram("eventual_write_seconds", "Writes that need no agreement.", &eventual.records.writes)?;
        }
        out.histogram("read_seconds", "Reads from the store.", &reads.reads)?;
        out.histogram("read_confirmation_seconds", "Waits of linearizable reads.", &reads.confirmations)?;
        out.histogram("log_sync_seconds", "Synced commits of the consensus log.", replica.log().commits())?;
        out.histogram("flush_seconds", "Flushes of the store.", &replica.flushes)?;

        out.gauge("is_leader", "Whether this node leads a majority.", status.has_quorum)?;
        out.gauge(
            "has_leader",
            "Whether this node leads a majority or follows a leader.",
            status.working_leader().is_some(),
        )?;
        out.gauge("has_vote", "Whether this node votes.", status.votes)?;
        out.gauge("applied_round", "The last applied round.", status.applied)?;
        out.gauge("durable_round", "The last round in the synced store.", status.durable)?;
        out.gauge(
            "lag_rounds",
            "Decided rounds that are not applied yet.",
            status.known.saturating_sub(status.applied),
        )?;
        out.counter("paxos_restarts", "Restarts of the consensus engine.", status.instance_restarts)?;
        out.gauge("peers", "The other nodes.", replica.list().len().saturating_sub(1) as u64)?;
        out.gauge("connected_peers", "The other nodes that are connected.", status.peers.len() as u64)?;
        out.stalls(&status.stalls)?;
        out.round_trips(&node)?;

        let (store_bytes, log_bytes) = volume.file_bytes();
        out.gauge("store_bytes", "The size of the files of the records.", store_bytes)?;
        out.gauge("log_bytes", "The size of the file of the consensus log.", log_bytes)?;
        out.gauge(
            "damage_reports",
            "The kinds of damage that the node has found in its files.",
            node.damage().len() as u64,
        )?;
        if let Some(bytes) = volume.free_bytes() {
            out.gauge("disk_free_bytes", "The free space on the disk.", bytes)?;
        }
        if let Some(backups) = node.backups().status() {
            out.gauge(
                "backup_failed",
                "Whether a scheduled backup has failed or is overdue.",
                backups.failure.is_some(),
            )?;
            if let Some(age) = backups.age {
                out.gauge("backup_age_seconds", "The age of the last scheduled backup.", age.as_secs())?;
            }
            if let Some(continuous) = backups.continuous {
                let help = "The age of the oldest write that the continuous backup lacks.";
                out.gauge("backup_lag_seconds", help, continuous.lag.as_secs())?;
            }
        }
        out.memory(&MemoryStatus::of(&node.submitter().memory))?;
        out.history_age(&node)?;
        out.stuck_records(&node)?;
        out.refusals(node.network().refusals().all())
    }
}

struct Scrape<'e>(DescriptorEncoder<'e>);

impl Scrape<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: impl Into<u64>) -> fmt::Result {
        let value = i64::try_from(value.into()).unwrap_or(i64::MAX);
        self.0.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.0
            .encode_descriptor(name, help, None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&value, None)
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) -> fmt::Result {
        let (sum, buckets) = histogram.read();
        let count = buckets.iter().map(|(_, count)| count).sum();
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        metric.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }

    fn stalls(&mut self, stalls: &[Stall]) -> fmt::Result {
        self.gauge("stalled_nodes", "The nodes that run, but do not take part in writes.", stalls.len() as u64)?;
        let mut metric = self.0.encode_descriptor("stall", "Each of them, with the cause.", None, MetricType::Gauge)?;
        for Stall { node, cause } in stalls {
            metric
                .encode_family(&[("peer", node.to_string().as_str()), ("cause", cause.name())])?
                .encode_gauge(&1_i64)?;
        }
        Ok(())
    }

    fn memory(&mut self, memory: &MemoryStatus) -> fmt::Result {
        self.gauge("memory_budget_bytes", "The memory budget of the node.", memory.budget_bytes)?;
        self.memory_parts("memory_part_bytes", "The size of each part of the budget.", memory, |part| part.bytes_max)?;
        self.memory_parts("memory_used_bytes", "The use of each part of the budget.", memory, |part| part.used_bytes)
    }

    fn memory_parts(
        &mut self,
        name: &str,
        help: &str,
        memory: &MemoryStatus,
        bytes: fn(MemoryPart) -> u64,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (name, part) in memory.parts() {
            metric.encode_family(&[("part", name)])?.encode_gauge(&i64::try_from(bytes(part)).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }

    fn round_trips(&mut self, node: &Node) -> fmt::Result {
        let help = "The round trip to each connected node.";
        let mut metric = self.0.encode_descriptor("round_trip_seconds", help, None, MetricType::Gauge)?;
        for (peer, round_trip) in node.network().round_trips() {
            metric.encode_family(&[("peer", peer.to_string())])?.encode_gauge(&round_trip.as_secs_f64())?;
        }
        Ok(())
    }

    /// Agreed and eventually consistent records have a history each. This reports the shorter one.
    #[expect(clippy::disallowed_methods, reason = "only for a metric")]
    fn history_age(&mut self, node: &Node) -> fmt::Result {
        let eventual = node.eventual().ok().flatten().map(|exchanged| exchanged.records.view());
        let views = node.view().into_iter().chain(eventual);
        let Some(begins_ms) = views.filter_map(|view| view.history_begins_ms().ok().flatten()).max() else {
            return Ok(());
        };

        let age_ms = clock::now_ms().saturating_sub(begins_ms);
        self.gauge("history_age_seconds", "How far the history reaches back, at least.", age_ms / 1_000)
    }

    fn stuck_records(&mut self, node: &Node) -> fmt::Result {
        let Ok(stuck) = node.stuck() else { return Ok(()) };
        let help = "Records that cannot be converted to the next version of their type.";
        let mut metric = self.0.encode_descriptor("stuck_records", help, None, MetricType::Gauge)?;
        for (_, vtable) in node.program().catalog.records() {
            let records = stuck.iter().find(|stuck| stuck.name == vtable.name).map_or(0, |stuck| stuck.records);
            metric
                .encode_family(&[("record", vtable.name)])?
                .encode_gauge(&i64::try_from(records).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }

    fn refusals(&mut self, refused: Refused) -> fmt::Result {
        let mut metric =
            self.0.encode_descriptor("refusals", "Refused connections and messages.", None, MetricType::Counter)?;
        for (reason, count) in [
            ("strangers", refused.strangers),
            ("barred", refused.barred),
            ("connections", refused.connections),
            ("streams", refused.streams),
            ("too_large", refused.too_large),
            ("too_fast", refused.too_fast),
            ("malformed", refused.malformed),
            ("foreign", refused.foreign),
            ("not_allowed", refused.not_allowed),
            ("slow_readers", refused.slow_readers),
            ("other_protocol", refused.other_protocol),
        ] {
            metric.encode_family(&[("reason", reason)])?.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
        }
        Ok(())
    }
}
