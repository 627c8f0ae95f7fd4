//! Private networks: nodes that exchange eventually consistent records without a cluster.

use std::sync::Arc;

use super::Start;
use crate::cluster::NetworkSource;
use crate::directory::{Directory, wait_until_unlocked};
use crate::error::Result;
use crate::network::NetworkKey;
use crate::node::{Options, PrivateNode, PrivateNodeParts};
use crate::schema::{Catalog, Schema};

impl<S: Schema> Start<S> {
    /// Starts the node without a cluster: it exchanges its records with all nodes that have the same key.
    ///
    /// Nodes can come and go as they like, and no majority is needed: each node reads and writes its own copy. All
    /// record types must have `consistency = "eventual"`, which [`NetabaseSchema`](crate::NetabaseSchema) describes.
    ///
    /// The node connects to its [`peers`](Self::peers), and accepts every node with the same key. With the cargo feature
    /// `discovery`, `discover(Discovery::local())` finds the nodes on the local network, and with the feature `dht`, `Discovery::global` finds them anywhere. With the feature
    /// `nat`, nodes behind NATs connect to each other. Records also reach nodes that are connected through others only. The directory keeps its records when you change the key, or add or
    /// remove this option.
    ///
    /// ```
    /// use netabase::{NetworkKey, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// #[netabase(consistency = "eventual")]
    /// struct Note {
    ///     #[netabase(key)]
    ///     id: u64,
    ///     text: String,
    /// }
    ///
    /// # #[tokio::main]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let (home, office) = (directory.path().join("home"), directory.path().join("office"));
    /// let key = NetworkKey::generate()?;
    /// let start = || Netabase::<Note>::start().private_network(key.clone()).listen("/ip4/127.0.0.1/tcp/0");
    /// let first = start().data_dir(home).await?;
    /// let address = first.network()?.listen_addresses().remove(0);
    /// let second = start().data_dir(office).peers([address.to_string()]).await?;
    ///
    /// let mut notes = second.watch(Note::all()).with_current().await?;
    /// first.put_record(Note { id: 7, text: "buy milk".into() }).await?;
    /// assert_eq!(notes.next().await.expect("the node runs")?.key().0, 7);
    /// # second.shutdown().await?;
    /// # first.shutdown().await
    /// # }
    /// ```
    ///
    /// `cargo build` refuses a schema with other records, but `cargo check` does not:
    ///
    /// ```compile_fail
    /// # use netabase::{NetworkKey, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)] // without `consistency = "eventual"`
    /// struct Account {
    ///     #[netabase(key)]
    ///     id: u64,
    /// }
    ///
    /// let _ = Netabase::<Account>::start().private_network(NetworkKey::generate().unwrap());
    /// ```
    ///
    /// # Errors
    /// Awaiting the start returns [`Error::Configuration`](crate::Error::Configuration) if it also has an option of
    /// clusters, such as `founders`, `join`, `store` or `Tuning::heartbeat`.
    /// It also does if one of the `peers` is running with the identity of this node,
    /// because its directory was copied, and answers within two seconds. If both nodes run nevertheless, a third one fetches only from the one
    /// that connected last.
    pub fn private_network(mut self, key: NetworkKey) -> Self {
        const { assert_only_eventual_records::<S>() };
        self.options.private_network = Some(key);
        self
    }
}

pub(super) async fn start(options: Options, key: NetworkKey, catalog: Catalog) -> Result<Arc<PrivateNode>> {
    // Before anything is created: the schema may have an unsupported combination.
    catalog.only_eventual()?;
    if let Some((_, vtable)) = catalog.records().find(|(_, vtable)| vtable.retired) {
        let reason = format!(
            "the nodes of a private network cannot agree to retire `{}`: remove its records, and then delete its variant",
            vtable.name
        );
        return Err(crate::Error::Configuration { option: "schema", reason });
    }
    let (listen, peers) = (options.listen_addresses()?, options.peers()?);
    #[cfg(feature = "paxos")]
    let mut backups = options.backup_plan()?;
    let memory = options.memory(&catalog)?;
    wait_until_unlocked(&options.data_dir).await;
    #[cfg(feature = "paxos")]
    crate::node::restore_if_empty(&options, backups.as_mut(), &catalog).await?;
    let disk = Directory::open(&options.data_dir, memory, options.encryption.clone())?;
    #[cfg(feature = "paxos")]
    crate::node::check_restored(&disk)?;
    crate::node::check_private_node(&disk, &catalog)?;
    let identity = options.load_identity()?;
    let parts = PrivateNodeParts {
        catalog,
        network_source: NetworkSource::Sockets { listen, sockets: options.sockets(identity.peer_id())? },
        identity,
        key,
        peers,
        disk: Arc::new(disk),
        limits: options.limits,
        network_limits: options.network_limits,
        scrub_interval: options.tuning.scrub_interval,
        history: options.tuning.history,
        #[cfg(feature = "paxos")]
        observers: crate::backup::RowObservers::of(backups.as_ref()),
    };
    let node = PrivateNode::start(parts).await?;
    #[cfg(feature = "paxos")]
    if let Some(plan) = backups {
        let has_peers = !options.peers.is_empty();
        node.backups.start(plan, crate::backup::BackedUpNode::new(&node).awaiting_peer(has_peers)).await?;
    }
    Ok(node)
}

#[cfg(feature = "paxos")]
const NEEDS_CONSENSUS: &str = "a record of this schema needs consensus, which a private network does not have: add \
                               `consistency = \"eventual\"` to the record, or remove `private_network`";
#[cfg(not(feature = "paxos"))]
const NEEDS_CONSENSUS: &str = "a record of this schema needs consensus, which this program was built without: add \
                               `consistency = \"eventual\"` to the record, or enable the feature `paxos` of `netabase`";

/// Rejects a schema with records that need consensus when the user's crate is compiled.
pub(super) const fn assert_only_eventual_records<S: Schema>() {
    let mut index = 0;
    while index < S::__RECORDS.len() {
        assert!(S::__RECORDS[index].eventual, "{}", NEEDS_CONSENSUS);
        index += 1;
    }
}
