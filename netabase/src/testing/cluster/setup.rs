//! Options for the start of a cluster.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use super::network::TestNetwork;
use super::{Cluster, NodeHost};
use crate::backup::{BackupOptions, BackupPlace, Timetable};
use crate::cluster::Genesis;
use crate::error::{Error, Result};
use crate::handle::ClientRules;
use crate::memory::NODE_DEFAULT_BYTES_MAX;
use crate::migrations::{Migrations, StepList};
use crate::network::Links;
use crate::node::{StoredMetadata, Tuning};
use crate::rights::Rules;
use crate::schema::{Catalog, Schema};
use crate::simulated::World;
use crate::storage::StoreKind;
use crate::testing::Fabric;

/// Options of a new cluster, from [`Cluster::start`]. The cluster starts when this is awaited.
///
/// ```
/// use netabase::prelude::*;
/// use netabase::testing::Cluster;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// # #[tokio::main]
/// # async fn main() -> netabase::Result<()> {
/// let mut cluster = Cluster::<Account>::start(3).over_sockets().store(StoreKind::Memory).await?;
/// let leader = cluster.leader().await?;
/// let others = [(leader + 1) % 3, (leader + 2) % 3];
/// cluster.partition([&others, &[leader]]);
/// cluster.node(others[0]).put_record(Account { id: 1, balance: 10 }).await?;
/// cluster.heal();
/// cluster.converged().await?;
/// # cluster.shutdown().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a cluster starts when this is awaited"]
pub struct Setup<S: Schema> {
    voters: usize,
    over_sockets: bool,
    seed: Option<u64>,
    tuning: Tuning,
    memory_bytes: usize,
    store: StoreKind,
    client_rules: Option<Arc<Rules>>,
    steps: StepList,
    backups: BackupOptions,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Setup<S> {
    pub(super) fn new(voters: usize) -> Self {
        Setup {
            voters,
            over_sockets: false,
            seed: None,
            tuning: Tuning::default(),
            memory_bytes: NODE_DEFAULT_BYTES_MAX,
            store: StoreKind::Redb,
            client_rules: None,
            steps: StepList::default(),
            backups: BackupOptions::default(),
            schema: PhantomData,
        }
    }

    /// Connects the nodes and clients over sockets of this machine instead of in memory. They use libp2p on TCP with
    /// noise and yamux, as in production. Each node listens on a free port of 127.0.0.1, and on another one after a
    /// restart. [The module](crate::testing#memory-or-sockets) lists how faults differ.
    pub fn over_sockets(mut self) -> Self {
        self.over_sockets = true;
        self
    }

    /// Sets the seed for lost, delayed, duplicated and reordered messages. The default is 0, or in a
    /// [`Simulation`](crate::testing::Simulation) one that follows from its seed.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Sets the timing of the nodes and clients.
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.tuning = tuning;
        self
    }

    /// Sets the memory budget of each node, as [`Start::memory_bytes`](crate::Start::memory_bytes) does. The default is 512 MiB on
    /// every machine. The disks of the nodes are in memory, too, and do not count.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.memory_bytes = bytes;
        self
    }

    /// Sets the storage engine of the nodes. The default is [`StoreKind::Redb`].
    pub fn store(mut self, store: StoreKind) -> Self {
        self.store = store;
        self
    }

    /// Sets what clients may read and write, as [`Start::client_rules`](crate::Start::client_rules) does.
    pub fn client_rules<U>(mut self, rules: ClientRules<S, U>) -> Self {
        self.client_rules = Some(rules.into_rules());
        self
    }

    /// Sets the migration steps of the founders. A new cluster runs only seeds and the steps after them: for others, use [`Cluster::change_migrations`].
    pub fn migrations(mut self, migrations: Migrations<S>) -> Self {
        self.steps = migrations.into_list();
        self
    }

    /// Gives each node a continuous backup. For the tests of this repository.
    #[doc(hidden)]
    pub fn continuous_backups(mut self, place: BackupPlace, interval: std::time::Duration, keep: usize) -> Self {
        self.backups.timetable = Some(Timetable { place, interval, keep });
        self.backups.is_continuous = true;
        self
    }

    async fn run(self) -> Result<Cluster<S>> {
        let Setup { voters, over_sockets, seed, tuning, memory_bytes, store, client_rules, steps, backups, schema } =
            self;
        let is_simulated = World::current().is_some();
        if over_sockets && is_simulated {
            let reason =
                "a simulation has no sockets: remove this call, or run the test with `#[tokio::test]`".to_owned();
            return Err(Error::Configuration { option: "over_sockets", reason });
        }
        let seed = seed.unwrap_or_else(|| if is_simulated { u64::from_be_bytes(crate::entropy::bytes()) } else { 0 });
        let network =
            if over_sockets { TestNetwork::Sockets(Links::new(seed)) } else { TestNetwork::Memory(Fabric::new(seed)) };
        let hosts: Vec<NodeHost> = (0..voters).map(|_| NodeHost::new(None)).collect();
        let catalog = steps.declare_in(Catalog::of::<S>()?)?;
        let founder = |host: &NodeHost| StoredMetadata::founder(&host.disks.mount(), &host.identity);
        let genesis = Genesis::new(hosts.iter().map(founder).collect::<Result<_>>()?, &catalog);
        let mut cluster = Cluster {
            catalog,
            steps,
            backups,
            network,
            tuning,
            memory_bytes,
            store,
            client_rules,
            hosts,
            genesis,
            has_faults: false,
            is_partitioned: false,
            schema,
        };
        for host in 0..voters {
            cluster.restart(host).await?;
        }
        cluster.wait_for_undisputed_leader().await?;
        Ok(cluster)
    }
}

impl<S: Schema> IntoFuture for Setup<S> {
    type Output = Result<Cluster<S>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
