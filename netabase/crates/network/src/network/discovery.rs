//! Finds the addresses of other nodes: on the local network with mDNS, and beyond it with a distributed hash table (DHT).
//!
//! ```text
//! driver ── listen addresses ─▶ thread `netabase-mdns` ─▶ answers to other nodes
//! driver ◀── FoundPeers ─────── PeerTable ◀───────────── answers of other nodes
//!    └──────── the same ──────▶ thread `netabase-dht` ◀─▶ nodes on other networks
//! ```
//! Invariants:
//! - A flood of messages occupies these threads and nothing else: they share a few values with the network, and no queue. They
//!   have a lower priority than the other threads of the node.
//! - The memory and the number of dials that other machines can cause are bounded (`table.rs`, `dialer.rs`, `dht/limits.rs`).
//! - A node without listen addresses only asks, and so does not reveal its peer id.

mod contact;
#[cfg(feature = "dht")]
mod dht;
mod mdns;
mod packet;
mod schedule;
mod socket;
mod table;

use std::{path::Path, sync::Arc};

use libp2p::{Multiaddr, PeerId};
use tokio::sync::watch;

#[cfg(feature = "dht")]
use self::dht::{DhtOptions, RunningDht};
use super::dialer::{FoundPeers, merge_found};
use super::sockets::Sockets;
use crate::sealing::Encryption;
use crate::{error::Result, system::lower_priority, tasks::spawn_thread};

#[cfg(feature = "dht")]
pub use self::dht::PublisherId;
#[cfg(feature = "dht")]
pub(super) use self::dht::Rendezvous;
#[cfg(feature = "dht")]
pub use self::dht::{CONTENT_BYTES_MAX, DhtHandle, Neighbours, Publisher, SignedValue, Unsigned, ValueKey};

/// How a node finds the addresses of other nodes, for `Start::discover`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discovery {
    is_local: bool,
    #[cfg(feature = "dht")]
    dht: Option<DhtOptions>,
}

impl Discovery {
    /// Uses only the addresses from the options, from invites, and from the cluster. This is the default.
    #[must_use]
    pub fn off() -> Self {
        Discovery::default()
    }

    /// Finds nodes on the same local network with mDNS, over IPv4. The node also announces itself there: every machine on
    /// the local network can read its peer id and its ports.
    ///
    /// The records are not DNS-SD, so service browsers do not show nodes. A device in a private network stores no
    /// addresses, and searches again after each start.
    ///
    /// mDNS finds TCP, QUIC and WebSocket ports. Reflectors between networks do not help.
    #[must_use]
    pub fn local() -> Self {
        Discovery { is_local: true, ..Discovery::default() }
    }

    /// Finds nodes on the local network like [`local`](Self::local), and beyond it with a distributed hash table (DHT) of all
    /// nodes that use this option. Needs the cargo feature `dht`.
    ///
    /// A new node needs the full address of one or more nodes of the DHT to begin with. Every node with this option can be
    /// such a *bootstrap node*, also for other clusters and private networks:
    /// `Status::dht_addresses` has its addresses. Afterwards, each node remembers others, so
    /// the bootstrap node may disappear. But if all nodes restart at once, one of them needs a fixed port (`dht_listen`).
    ///
    /// If you have several bootstrap nodes, list all of them on every node, also on themselves. Keep them off the local network
    /// of other nodes, whose local addresses they would give to remote nodes.
    ///
    /// A node searches at its start, when it loses a peer, and at least every 5 minutes. If no bootstrap node of the DHT
    /// answers for 15 seconds, a warning has the causes.
    ///
    /// Strangers in the DHT cannot read to which cluster or private network a node belongs. `SAFETY.md` lists what they can
    /// do.
    ///
    /// ```no_run
    /// # use netabase::{Discovery, NetworkKey, prelude::*};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key)] id: u64 }
    /// # async fn start(key: NetworkKey) -> netabase::Result<()> {
    /// // The first node of all knows no other:
    /// let first = Discovery::global::<&str>([]).dht_listen("/ip4/0.0.0.0/tcp/4002");
    ///
    /// // All others:
    /// let bootstrap = ["/dns4/node.example/tcp/4002/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"];
    /// let start = Netabase::<Note>::start().private_network(key).listen("/ip4/0.0.0.0/tcp/4001");
    /// let db = start.discover(Discovery::global(bootstrap)).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    #[cfg(feature = "dht")]
    #[must_use]
    pub fn global<A: Into<String>>(bootstrap: impl IntoIterator<Item = A>) -> Self {
        Discovery { is_local: true, dht: Some(DhtOptions::new(bootstrap.into_iter().map(Into::into).collect())) }
    }

    /// Sets the address on which [`global`](Self::global) listens for other nodes of the DHT, such as
    /// `/ip4/0.0.0.0/tcp/4002`. The default is any free port. A bootstrap node needs a fixed one, which a firewall must let
    /// through. For both IP versions, call this twice. Has no effect without `global`.
    ///
    /// For machines that have only IPv6, also pass `/ip6/::/tcp/4002`, and `listen` on an IPv6 address.
    ///
    /// With this option, the node also keeps what it stores for others in the file `dht.store`, so that it survives a restart.
    #[cfg(feature = "dht")]
    #[must_use]
    pub fn dht_listen(mut self, address: impl Into<String>) -> Self {
        if let Some(dht) = &mut self.dht {
            dht.listen_on(address.into());
        }
        self
    }

    /// Turns mDNS off, for example in a data centre whose network does not forward it.
    #[cfg(feature = "dht")]
    #[must_use]
    pub fn without_mdns(mut self) -> Self {
        self.is_local = false;
        self
    }
}

/// The methods of [`Discovery`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait DiscoveryInternal: Sized {
    /// Starts only a DHT node that does not listen, for a program without a node or a client. `None` without
    /// [`global`](Self::global).
    ///
    /// # Errors
    /// As [`sockets`](Self::sockets).
    #[cfg(feature = "dht")]
    fn start_dht(&self) -> Result<Option<RunningDiscovery>>;

    /// Starts the discovery, if there is any, and returns the sockets that use its results. A client has no data
    /// directory.
    ///
    /// # Errors
    /// `Error::Configuration` if an address is invalid, `Error::DataDirectory` if the key of the DHT node cannot be read,
    /// and `Error::Storage` if a thread cannot be started.
    fn sockets(&self, me: PeerId, data_dir: Option<&Path>, encryption: &Encryption) -> Result<Sockets>;
}

impl DiscoveryInternal for Discovery {
    #[cfg(feature = "dht")]
    fn start_dht(&self) -> Result<Option<RunningDiscovery>> {
        let only_dht = Discovery { is_local: false, dht: self.dht.clone() };
        match only_dht.sockets(PeerId::random(), None, &Encryption::OFF)? {
            Sockets::Discovering(discovery) => Ok(Some(discovery)),
            _ => Ok(None),
        }
    }

    #[cfg_attr(not(feature = "dht"), expect(unused_variables, reason = "only the DHT has files"))]
    fn sockets(&self, me: PeerId, data_dir: Option<&Path>, encryption: &Encryption) -> Result<Sockets> {
        if *self == Discovery::off() {
            return Ok(Sockets::System);
        }
        let (listen_addresses, own_addresses) = watch::channel(Vec::new());
        let mut found = Vec::new();
        if self.is_local {
            let (sender, receiver) = watch::channel(FoundPeers::default());
            let own_addresses = own_addresses.clone();
            spawn("netabase-mdns", async move || mdns::run(me, own_addresses, &sender).await)?;
            found.push(receiver);
        }
        #[cfg(feature = "dht")]
        let dht = match &self.dht {
            None => None,
            Some(options) => {
                let dht = dht::start(options.check(data_dir, encryption)?, me, own_addresses)?;
                found.push(dht.found());
                Some(dht)
            }
        };
        // Each network gets the peers that were found before it started, too.
        found.iter_mut().for_each(watch::Receiver::mark_changed);
        Ok(Sockets::Discovering(RunningDiscovery {
            listen_addresses: Arc::new(listen_addresses),
            found,
            #[cfg(feature = "dht")]
            dht,
        }))
    }
}

/// Runs a task on a thread of its own with low priority. It ends with the task.
fn spawn(name: &str, task: impl AsyncFnOnce() + Send + 'static) -> Result<()> {
    let run = async move || {
        lower_priority();
        task().await;
    };
    spawn_thread(name, run).map(drop)
}

/// The running discovery, shared by all networks of a node. It ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct RunningDiscovery {
    listen_addresses: Arc<watch::Sender<Vec<Multiaddr>>>,
    /// The results of mDNS and of the DHT.
    found: Vec<watch::Receiver<FoundPeers>>,
    #[cfg(feature = "dht")]
    dht: Option<RunningDht>,
}

impl RunningDiscovery {
    /// Announces these addresses from now on.
    pub(super) fn announce(&self, listen_addresses: Vec<Multiaddr>) {
        self.listen_addresses.send_replace(listen_addresses);
    }

    /// Searches the DHT for the members of this network from now on.
    #[cfg(feature = "dht")]
    pub(super) fn search_for(&self, rendezvous: Rendezvous) {
        if let Some(dht) = &self.dht {
            dht.search_for(rendezvous);
        }
    }

    /// Returns the DHT node. `None` without [`Discovery::global`].
    #[cfg(feature = "dht")]
    pub fn dht(&self) -> Option<DhtHandle> {
        self.dht.as_ref().map(|dht| dht.handle.clone())
    }

    /// Returns all peers that are found now, if they have changed since the last call.
    pub(super) fn take_found(&mut self) -> Option<FoundPeers> {
        if !self.found.iter().any(|found| found.has_changed().unwrap_or(false)) {
            return None;
        }
        let found: Vec<FoundPeers> = self.found.iter_mut().map(|found| found.borrow_and_update().clone()).collect();
        Some(merge_found(&found))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[test]
    fn the_threads_have_a_lower_priority_than_the_node() {
        let priority = || rustix::process::getpriority_process(None).unwrap();
        let (sender, of_thread) = std::sync::mpsc::sync_channel(1);
        super::spawn("test", async move || sender.send(priority()).unwrap()).unwrap();
        assert!(of_thread.recv().unwrap() > priority());
    }
}
