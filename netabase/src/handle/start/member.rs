//! Starts a member of a cluster, with the options that only a cluster has.

use std::sync::Arc;

use super::Start;
use crate::backup::{BackedUpNode, RowObservers};
use crate::cluster::{Invite, NetworkSource, Role, TemporaryNetworks};
use crate::directory::{Directory, in_directory, wait_until_unlocked};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::machine::Rehearsals;
use crate::migrations::Migrations;
use crate::network::{Identity, IdentityInternal as _};
use crate::node::{
    Node, NodeParts, Options, Volume, apply_invite, leave_cluster, read_used_metadata, restore_if_empty,
};
use crate::schema::{Catalog, Schema};
use crate::storage::StoreKind;

impl<S: Schema> Start<S> {
    /// Sets the first voters of a cluster, by full address (`/ip4/10.0.0.1/tcp/4001/p2p/12D3…`) and including this
    /// node. Use it instead of invites when the nodes are known in advance.
    ///
    /// Start all founders with the same list. They found the cluster once, when all of them run with empty directories;
    /// each waits for the others for up to a minute. Afterwards, the list only tells where the nodes are, and may
    /// change. To add a voter, restart the nodes with a longer list.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// use netabase::Identity;
    ///
    /// // The id of a node follows from its key, so create the keys first.
    /// let key = Identity::load_or_create("/etc/accounts/node-0")?;
    /// println!("this node: /dns4/node-0.example/tcp/4001/p2p/{}", key.peer_id());
    ///
    /// // `node_1` and `node_2` are what the other two machines have printed.
    /// # let (node_1, node_2) = ("", "");
    /// let founders = [format!("/dns4/node-0.example/tcp/4001/p2p/{}", key.peer_id()), node_1.into(), node_2.into()];
    /// let start = Netabase::<Account>::start().identity(key).listen("/ip4/0.0.0.0/tcp/4001");
    /// let db = start.founders(founders).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn founders<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.options.cluster.founders = Some(addresses.into_iter().map(Into::into).collect());
        self
    }

    /// Adds an address at which other nodes reach this one, such as `/dns4/node-0.example/tcp/4001`. Needed only if it
    /// differs from the listen addresses, which it replaces. Other members store it, and invites contain it.
    ///
    /// Browsers reach a member through a reverse proxy, whose address is `/dns4/db.example.com/tcp/443/tls/ws`. Nodes
    /// cannot dial that one, so also announce one for them.
    ///
    /// Invites and the log have up to 8 addresses per node. With `announce`, they are the announced ones. The start fails if
    /// nobody could dial one of them, such as `0.0.0.0` or port 0. Without `announce`, the node's names in `founders` come
    /// first, then public addresses, and then local ones.
    pub fn announce(mut self, address: impl Into<String>) -> Self {
        self.options.cluster.announce.push(address.into());
        self
    }

    /// Founds a new, empty cluster in an empty directory, although this node's key belongs to a member of the cluster
    /// `left`, which still runs. That cluster continues without this node. Its id is in
    /// [`Status::cluster`](crate::Status::cluster).
    ///
    /// The option can stay in the start line. It ignores only the cluster `left`: after a lost disk, the node still
    /// finds the new one.
    pub fn new_cluster(mut self, left: impl Into<String>) -> Self {
        self.options.cluster.new_cluster = Some(left.into());
        self
    }

    /// Joins a cluster with an invite for a voter or a learner. [`Netabase::invite`](crate::Netabase::invite) creates
    /// one.
    ///
    /// The start returns once the node has all records of the cluster and, as a voter, its vote. The option can stay in
    /// the start line: a node that is a member already ignores the invite.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let invite = "";
    /// let db = Netabase::<Account>::start().listen("/ip4/10.0.0.2/tcp/4001").join(invite.parse()?).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn join(mut self, invite: Invite) -> Self {
        self.options.cluster.join = Some(invite);
        self
    }

    /// Turns this node into a new cluster of one, after a majority of the voters of the cluster `left` was lost
    /// permanently.
    ///
    /// **Never use it while the other nodes may come back.** They would continue as the old cluster, next to the new
    /// one. The call is refused while a majority of the voters answers.
    ///
    /// The directory can be that of any former member: a voter, a learner, or a removed node. The node keeps its key.
    /// The new cluster has its own id, so nodes, clients and invites of the old cluster cannot use it. Other nodes join
    /// it with new invites and empty directories.
    ///
    /// The option can stay in the start line: a node that has left the cluster `left` ignores it. The id of the cluster
    /// is in [`Status::cluster`](crate::Status::cluster), and the error for a wrong id names it. After a crash, the
    /// next start completes the recovery or begins it again. It needs disk space for a second copy of the records. The
    /// old consensus log is kept as `log.redb.<id>` and `log.journal.<id>`, with the id of the old cluster.
    ///
    /// # What is kept, and what may be lost
    /// The new cluster keeps all writes that this node had recorded as decided, and the later ones for which it had
    /// voted, up to the first missing round. Calls with a [`request_id`](crate::Netabase::request_id) before the
    /// recovery are still known.
    ///
    /// - **Acknowledged writes may be lost.** A majority stores each acknowledged write, and this node need not have
    ///   been part of it. A voter that was cut off, or a learner, may lack as much as it was behind. The amount cannot
    ///   be determined without the lost nodes.
    /// - **Writes that were not acknowledged may be kept**, if this node had voted for them.
    /// - If the consensus log cannot be read, the writes since the last flush of the store are lost, too. A node with
    ///   little load flushes about once a minute. A busy node can lose about twice its
    ///   write buffer, which is about an eighth of [`memory_bytes`](crate::Start::memory_bytes) and at most 64 MiB.
    ///
    /// [`Status::recovery`](crate::Status::recovery) and a warning in the log report the details.
    ///
    /// # Errors
    /// Awaiting the start returns one of these errors, and the directory is unchanged:
    /// - [`Error::Configuration`] if the directory was never used or belongs to another cluster, if a majority answers,
    ///   or if this node is the only voter and has its log.
    /// - [`Error::DataDirectory`] or [`Error::Storage`] if the directory cannot be read or written.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let (a, b) = (directory.path().join("a"), directory.path().join("b"));
    /// # let first = Netabase::<Account>::start().data_dir(&a).listen("/ip4/127.0.0.1/tcp/0").await?;
    /// # let left = first.status().await?.cluster;
    /// # let invite = first.invite(netabase::Role::Voter).await?;
    /// # let second = Netabase::<Account>::start().data_dir(&b).listen("/ip4/127.0.0.1/tcp/0").join(invite).await?;
    /// # second.put_record(Account { id: 1, balance: 10 }).await?;
    /// # second.shutdown().await?;
    /// # first.shutdown().await?;
    /// // One of two voters is lost permanently. The other one, in directory `b`, cannot continue without it.
    /// let db = Netabase::<Account>::start().data_dir(&b).recover_alone(left).await?;
    /// let recovery = db.status().await?.recovery.expect("this cluster was recovered");
    /// println!("kept {} rounds, and {} that may not have been decided", recovery.agreed, recovery.unconfirmed);
    /// assert_eq!(db.get_record::<Account>(1).await?.map(|account| account.balance), Some(10));
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn recover_alone(mut self, left: impl Into<String>) -> Self {
        self.options.cluster.recover_alone = Some(left.into());
        self
    }

    /// Replaces all records of this node with those of another node.
    ///
    /// Use it after [`Error::Quarantined`], which names the `round`, or if you know that the records up to a round are
    /// wrong. The node keeps its key, its membership and its vote. The start returns when the records are complete;
    /// until then, the node serves no reads.
    ///
    /// The option can stay in the start line: it works once per round. The old records are removed only when the new
    /// ones are complete, so the disk needs space for both. [`StoreKind::Redb`] keeps the old ones as
    /// `store.redb.replaced`. If the node crashes during the rebuild, it starts only with `rebuild` again.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let db = match Netabase::<Account>::start().await {
    ///     // After checking the disk and the memory of this machine:
    ///     Err(Error::Quarantined { round }) => Netabase::<Account>::start().rebuild(round).await?,
    ///     other => other?,
    /// };
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Awaiting the start returns:
    /// - [`Error::Configuration`] if this node is the only voter of its cluster.
    /// - [`Error::NoQuorum`] if no other node provides the records.
    pub fn rebuild(mut self, round: u64) -> Self {
        self.options.cluster.rebuild = Some(round);
        self
    }

    /// Returns from the start immediately, with the records that the node has. Local reads may then miss acknowledged
    /// writes.
    ///
    /// [`Status::lag`](crate::Status::lag) tells how many rounds are missing, and
    /// [`Netabase::caught_up`](crate::Netabase::caught_up) waits for them.
    pub fn without_waiting(mut self) -> Self {
        self.options.cluster.without_waiting = true;
        self
    }

    /// Makes each read of the handle a [`stale`](crate::Netabase::stale) one, which needs no majority. That does not affect the clients
    /// of this node.
    pub fn stale_reads(mut self) -> Self {
        self.options.cluster.stale_reads = true;
        self
    }

    /// Sets the migration steps of this program.
    ///
    /// A single node returns from its start after the pending steps, and serves no clients until then. Or it fails with
    /// [`Error::MigrationFailed`], and leaves its data to the previous program. In a cluster, the leader
    /// rehearses and runs them once all nodes have the same steps, and
    /// [`wait_for_migrations`](crate::Netabase::wait_for_migrations) waits for that. A [trial](crate::Tuning::upgrade_trial) delays
    /// them until its end.
    ///
    /// While they run, other writes to a record type wait if the release changes it, if a step visits it, or once a step has written
    /// to it. Large removals wait, too. Reads continue, and return what the steps have written so far. So an update does not find a
    /// record that a step has yet to write: wait for the steps before you use their results.
    pub fn migrations(mut self, migrations: Migrations<S>) -> Self {
        self.options.cluster.steps = migrations.into_list();
        self
    }

    /// Sets the engine that stores the records. The default is [`StoreKind::Redb`].
    ///
    /// A directory keeps its engine: the node does not start with another one. The only exception is a change from
    /// [`StoreKind::Memory`] to an engine on disk.
    pub fn store(mut self, kind: StoreKind) -> Self {
        self.options.cluster.store = kind;
        self
    }
}

pub(super) async fn start_member(options: Options, types: Catalog) -> Result<Arc<Node>> {
    let catalog = options.cluster.steps.declare_in(types.clone())?;
    let (listen, announced) = (options.listen_addresses()?, options.announced()?);
    let mut backups = options.backup_plan()?;
    let in_directory = |error| in_directory(&options.data_dir, error);
    let memory = options.memory(&catalog)?;
    wait_until_unlocked(&options.data_dir).await;
    // Without the migration steps, which a new cluster would count as done.
    restore_if_empty(&options, backups.as_mut(), &types).await?;
    let volume: Arc<dyn Volume> = Arc::new(Directory::open(&options.data_dir, memory, options.encryption.clone())?);
    if options.cluster.recover_alone.is_some() {
        read_used_metadata(&*volume).map_err(in_directory)?;
    }
    let is_known = options.identity.is_some() || Identity::is_in(&options.data_dir);
    // A new key cannot be that of a used directory. The start then fails, and must not leave it there.
    let has_lost_key = !is_known && read_used_metadata(&*volume).is_ok();
    let identity = if has_lost_key { Identity::generate() } else { options.load_identity()? };
    let sockets = options.sockets(identity.peer_id())?;
    if let Some(invite) = &options.cluster.join {
        sockets.search_for(invite.cluster());
    }
    let network_source = NetworkSource::Sockets { listen, sockets: sockets.clone() };
    let temporary_networks = TemporaryNetworks::Libp2p(sockets);
    if let Some(left) = &options.cluster.recover_alone {
        leave_cluster(&volume, &identity, &catalog, options.cluster.store, left, &temporary_networks)
            .await
            .map_err(in_directory)?;
    }
    let mut bootstrap_options = options.bootstrap_options(identity.peer_id(), is_known)?;
    if let Some(invite) = &options.cluster.join {
        let (me, record_bytes_max) = (identity.peer_id(), options.limits.record_bytes());
        apply_invite(&mut bootstrap_options, &temporary_networks, invite, me, &catalog, record_bytes_max, &*volume)
            .await
            .map_err(in_directory)?;
    }
    let role = options.cluster.join.as_ref().map(Invite::role);
    if role == Some(Role::Voter) && options.listen.is_empty() {
        tracing::warn!("this voter does not listen, so others can reach it only while it reaches them: add `listen`");
    }
    let node_parts = NodeParts {
        catalog,
        steps: options.cluster.steps.steps,
        rehearsals: Rehearsals::Needed,
        identity,
        bootstrap_options,
        rebuild: options.cluster.rebuild,
        volume,
        network_source,
        temporary_networks,
        announced,
        store: options.cluster.store,
        limits: options.limits,
        network_limits: options.network_limits,
        tuning: options.tuning,
        client_rules: options.cluster.client_rules,
        is_open_to_clients: options.cluster.without_client_rules,
        observers: RowObservers::of(backups.as_ref()),
        announces_recall_secret: true,
    };
    let node = Node::start(node_parts).await.map_err(in_directory)?;
    if options.cluster.rebuild.is_some() {
        node.readiness().rebuilt().await?;
    }
    if !options.cluster.without_waiting {
        if let Some(role) = role {
            node.readiness().joined(role).await?;
        }
        node.readiness().caught_up().await?;
        node.readiness().met_founders().await;
    }
    if let Some(plan) = backups {
        node.backups().start(plan, BackedUpNode::new(&node)).await?;
    }
    Ok(node)
}
