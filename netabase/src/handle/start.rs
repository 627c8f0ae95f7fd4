//! The options of `start()`.

#[cfg(feature = "paxos")]
mod backups;
#[cfg(feature = "paxos")]
mod member;
mod private_network;

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::path::Path;
use std::pin::Pin;

use futures::future::BoxFuture;

#[cfg(feature = "dht")]
use super::published::start_publishing;
use super::{Answer, Netabase, Origin};
#[cfg(not(feature = "paxos"))]
use crate::error::Error;
use crate::error::Result;
use crate::network::{Identity, NetworkLimits};
use crate::node::{Limits, Options, Tuning};
use crate::schema::{Catalog, Schema};
use crate::tasks;

/// The options of a node. Created by [`Netabase::start`]; await it to start the node.
///
/// Without options, the node is a cluster of one that stores its files in `./netabase-data`.
///
/// Keep the same options for the first start, for restarts, after a lost disk, and while the cluster grows. A node with
/// a used directory continues where it stopped. A node with an empty directory first asks the nodes that it can reach
/// whether it is a member already.
///
/// ```no_run
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// let db = Netabase::<Account>::start()
///     .data_dir("/var/lib/accounts")
///     .listen("/ip4/0.0.0.0/tcp/4001")
///     .announce("/dns4/node-0.example/tcp/4001")
///     .await?;
/// # db.shutdown().await
/// # }
/// ```
///
/// The [operations guide](crate::docs::cluster) shows a start line that suits systemd and Kubernetes.
///
/// # When the node is ready
/// Awaiting the options returns once local reads include every write that was acknowledged before the start. If no
/// majority answers within 3 seconds, a node that was a member before returns with the records that it has, and logs a
/// warning. See also [`without_waiting`](Self::without_waiting).
///
/// # Cancel safety
/// Dropping the future stops the node, and frees its directory a moment later. The node may have joined its cluster by then:
/// start it again in the same directory.
///
/// # Errors
/// Awaiting it returns:
/// - [`Error::Configuration`](crate::Error::Configuration) if an option is invalid, or differs from that of the other
///   nodes.
/// - [`Error::DataDirectory`](crate::Error::DataDirectory) if the directory is in use by another process, damaged, or
///   belongs to another node.
/// - [`Error::SchemaMismatch`](crate::Error::SchemaMismatch) if the directory or the cluster has an incompatible
///   schema.
/// - [`Error::Network`](crate::Error::Network) if an address cannot be used, or the founders do not answer within a
///   minute.
/// - [`Error::InvalidInvite`](crate::Error::InvalidInvite) or [`Error::NotAuthorized`](crate::Error::NotAuthorized) if
///   the cluster does not admit the node.
/// - [`Error::NoQuorum`](crate::Error::NoQuorum) or [`Error::Timeout`](crate::Error::Timeout) if a new node cannot get
///   the records, or makes no progress for 30 seconds.
/// - [`Error::Storage`](crate::Error::Storage) if the disk fails or is full.
/// - [`Error::Removed`](crate::Error::Removed), [`Error::Quarantined`](crate::Error::Quarantined) or
///   [`Error::Superseded`](crate::Error::Superseded) if the node may not continue as before. The message says what to
///   do.
#[derive(Clone, Debug)]
#[must_use = "await this to start the node"]
pub struct Start<S: Schema> {
    pub(super) options: Options,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Netabase<S> {
    /// Starts a node. Set options on the returned [`Start`], and await it to get the handle.
    ///
    /// Without options, the node is a cluster of one that stores its files in `./netabase-data`.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let db = Netabase::<Account>::start().data_dir("/var/lib/accounts").listen("/ip4/0.0.0.0/tcp/4001").await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn start() -> Start<S> {
        #[cfg(not(feature = "paxos"))]
        const {
            private_network::assert_only_eventual_records::<S>()
        };
        Start { options: Options { data_dir: "netabase-data".into(), ..Options::default() }, schema: PhantomData }
    }
}

impl<S: Schema> Start<S> {
    /// Sets the directory in which the node stores its files. It is created if it does not exist. The default is
    /// `./netabase-data`. Each running node needs its own directory.
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Self {
        self.options.data_dir = path.as_ref().to_owned();
        self
    }

    /// Adds an address on which the node listens, such as `/ip4/0.0.0.0/tcp/4001`. Port 0 selects a free port. The
    /// cargo feature `quic` adds addresses such as `/ip4/0.0.0.0/udp/4001/quic-v1`, and `websocket` those for browsers,
    /// such as `/ip4/0.0.0.0/tcp/8080/ws`.
    ///
    /// A cluster of one needs no address. Every voter of a larger cluster should have one: a node without an address
    /// cannot join as a voter if such nodes would then be a majority of the voters.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.options.listen.push(address.into());
        self
    }

    /// Adds full addresses of other members. A node needs them if the members have moved, or after it has lost its
    /// directory.
    ///
    /// DNS names (`/dns4/node-1.example/tcp/4001/p2p/12D3…`) are resolved for each connection. A node with `peers`
    /// never founds a cluster unless it also has `founders`.
    pub fn peers<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.options.peers.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Sets the key pair of the node, instead of the one in its data directory. If you store it elsewhere, the node can
    /// lose its disk and is still the same member.
    pub fn identity(mut self, identity: impl Into<Identity>) -> Self {
        self.options.identity = Some(identity.into());
        self
    }

    /// Sets size limits, which must be the same on every node. A node does not start, or stops, if a majority of the
    /// voters has larger ones. So raise them one node at a time, but stop all nodes to lower them.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// let start = Netabase::<Account>::start().limits(Limits::default().record_bytes_max(4 << 20));
    /// # drop(start);
    /// ```
    pub fn limits(mut self, limits: Limits) -> Self {
        self.options.limits = limits;
        self
    }

    /// Sets how many connections, streams, bytes and requests other peers may use on this node.
    pub fn network_limits(mut self, limits: NetworkLimits) -> Self {
        self.options.network_limits = limits;
        self
    }

    /// Sets the [memory budget](crate::docs::sizing#memory) of the node, in bytes. Its caches, buffers and queues divide it, and larger
    /// work waits, goes on in steps, or uses the disk. [`Status::memory`](crate::Status::memory) shows their use.
    ///
    /// On Linux, the default is a third of the machine or of the limit of its cgroup, and at most 640 MiB. Elsewhere it is 192 MiB.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// let start = Netabase::<Account>::start().memory_bytes(192 << 20);
    /// # drop(start);
    /// ```
    ///
    /// # Errors
    /// Awaiting the start returns [`Error::Configuration`](crate::Error::Configuration) below 64 MiB. With a higher
    /// [`Limits::record_bytes_max`], the least budget is 48 MiB and 16 such records.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.options.memory_bytes = Some(bytes);
        self
    }

    /// Sets timeouts, how much log and history the node keeps, and single parts of its memory.
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.options.tuning = tuning;
        self
    }

    /// [Encrypts](crate::docs::encryption) all files of this node that have records or keys. Each node chooses its own key, or none.
    /// Needs the cargo feature `encryption`.
    ///
    /// The node then writes backups only with a `backup_encryption`.
    ///
    /// # Errors
    /// Awaiting the start returns [`Error::EncryptionKey`](crate::Error::EncryptionKey) if the directory has another key or is
    /// [not encrypted yet](crate::encryption::encrypt), and [`Error::Configuration`](crate::Error::Configuration) with sled or fjall.
    #[cfg(feature = "encryption")]
    pub fn encryption_key(mut self, key: impl Into<crate::sealing::EncryptionKey>) -> Self {
        self.options.encryption = key.into().into();
        self
    }

    /// Sets the encryption of the backups that this node writes: the [scheduled ones](Self::backups), and those of
    /// [`backup`](Netabase::backup) and [`backup_to`](Netabase::backup_to). A tool chooses by itself. Needs the cargo feature `encryption`.
    ///
    /// By default, backups are plain, and a node with an [`encryption_key`](Self::encryption_key) refuses them.
    #[cfg(all(feature = "encryption", feature = "paxos"))]
    pub fn backup_encryption(mut self, encryption: crate::backup::BackupEncryption) -> Self {
        self.options.backup_encryption = Some(encryption);
        self
    }
}

/// The parts of a handle that do not depend on the type of its schema.
struct Started {
    #[cfg(feature = "dht")]
    publishing: Option<super::published::Progress>,
    origin: Origin,
}

/// The box of the answer keeps the code of the future in this crate. Otherwise it would be compiled for each schema.
fn run(options: Options, catalog: fn() -> Result<Catalog>) -> Answer<Started> {
    Answer::pending(async move {
        options.check()?;
        let catalog = catalog()?;
        let origin = tasks::on_real_time(start_node(options, catalog.clone())).await?;
        Ok(Started {
            #[cfg(feature = "dht")]
            publishing: start_publishing(&origin, catalog)?,
            origin,
        })
    })
}

fn start_node(options: Options, catalog: Catalog) -> BoxFuture<'static, Result<Origin>> {
    Box::pin(async {
        if let Some(key) = options.private_network.clone() {
            return Ok(private_network::start(options, key, catalog).await?.into());
        }
        #[cfg(feature = "paxos")]
        {
            let has_stale_reads = options.cluster.stale_reads;
            let origin = Origin::from(member::start_member(options, catalog).await?);
            Ok(if has_stale_reads { origin.stale() } else { origin })
        }
        #[cfg(not(feature = "paxos"))]
        {
            Err(Error::Configuration {
                option: "private_network",
                reason: "this program was built without clusters: call `private_network`, or enable the feature \
                         `paxos` of the crate `netabase`"
                    .into(),
            })
        }
    })
}

impl<S: Schema> IntoFuture for Start<S> {
    type Output = Result<Netabase<S>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        #[cfg(feature = "paxos")]
        let backup_encryption = self.options.backup_encryption().map(std::sync::Arc::new);
        Box::pin(run(self.options, Catalog::of::<S>).map(|started| Netabase {
            #[cfg(feature = "paxos")]
            backup_encryption,
            #[cfg(feature = "dht")]
            publishing: started.publishing,
            ..Netabase::of(started.origin)
        }))
    }
}
