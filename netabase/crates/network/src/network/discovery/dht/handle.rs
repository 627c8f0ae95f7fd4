//! How the rest of the program uses its DHT node, which has a thread of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{sync::Arc, time::Duration};

use libp2p::PeerId;
use libp2p::{Multiaddr, kad::K_VALUE};
use tokio::sync::{mpsc, oneshot, watch};

use super::limits::{PROVIDED_MAX, REQUESTS_MAX};
use super::rendezvous::Rendezvous;
use super::signed_value::{SignedValue, ValueKey};
use crate::tasks::time;
use crate::{
    error::{Error, Result},
    network::dialer::FoundPeers,
};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Publishes and fetches records in the DHT. Cheap to clone, and does not keep the DHT node running.
#[derive(Clone, Debug)]
pub struct DhtHandle {
    pub(super) addresses: watch::Receiver<Vec<Multiaddr>>,
    members: watch::Receiver<FoundPeers>,
    pub neighbours: watch::Receiver<Neighbours>,
    requests: mpsc::Sender<Request>,
    needs: Arc<Needs>,
}

/// The place of a node in the DHT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// How many other nodes this one knows.
    pub count: usize,
    /// Whether others enter the DHT through this node, and it has had the time to reach the nodes that it knows of.
    pub is_bootstrap_node: bool,
}

impl Neighbours {
    /// Whether this node can store something where readers look for it.
    pub fn is_in_dht(self) -> bool {
        self.count > 0 || self.is_bootstrap_node
    }

    /// Whether this node alone stores everything, because no other one can be dialled.
    pub fn is_only_node(self) -> bool {
        self.count == 0 && self.is_bootstrap_node
    }
}

/// Why the main network needs a search. The DHT node resets both every second.
#[derive(Debug, Default)]
pub(super) struct Needs {
    pub(super) has_lost_peer: AtomicBool,
    pub(super) is_alone: AtomicBool,
}

/// The other ends of the channels, for the DHT node.
pub(super) struct NodeChannels {
    /// The listen addresses of the main network.
    pub(super) own_addresses: watch::Receiver<Vec<Multiaddr>>,
    pub(super) rendezvous: watch::Receiver<Option<Rendezvous>>,
    /// The full addresses of this node in the DHT.
    pub(super) dht_addresses: watch::Sender<Vec<Multiaddr>>,
    pub(super) found: watch::Sender<FoundPeers>,
    pub(super) neighbours: watch::Sender<Neighbours>,
    pub(super) needs: Arc<Needs>,
    pub(super) requests: mpsc::Receiver<Request>,
}

/// The running DHT node, as the discovery sees it.
#[derive(Clone, Debug)]
pub(in crate::network::discovery) struct RunningDht {
    rendezvous: Arc<watch::Sender<Option<Rendezvous>>>,
    pub(in crate::network::discovery) handle: DhtHandle,
}

impl RunningDht {
    pub(super) fn new(own_addresses: watch::Receiver<Vec<Multiaddr>>) -> (Self, NodeChannels) {
        let (rendezvous, searched) = watch::channel(None);
        let (dht_addresses, addresses) = watch::channel(Vec::new());
        let (found, members) = watch::channel(FoundPeers::default());
        let (neighbours, known) = watch::channel(Neighbours::default());
        let needs = Arc::new(Needs::default());
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let handle = DhtHandle { addresses, members, neighbours: known, requests: sender, needs: Arc::clone(&needs) };
        let channels =
            NodeChannels { own_addresses, rendezvous: searched, dht_addresses, found, neighbours, needs, requests };
        (RunningDht { rendezvous: Arc::new(rendezvous), handle }, channels)
    }

    pub(in crate::network::discovery) fn search_for(&self, rendezvous: Rendezvous) {
        self.rendezvous.send_if_modified(|searched| searched.replace(rendezvous.clone()).as_ref() != Some(&rendezvous));
    }

    /// Returns the members of this network that were found in the DHT.
    pub(in crate::network::discovery) fn found(&self) -> watch::Receiver<FoundPeers> {
        self.handle.members.clone()
    }
}

impl DhtHandle {
    /// The number of nodes that get a copy of each published value.
    pub const COPIES: usize = K_VALUE.get();
    /// The number of records that a node can provide.
    pub const PROVIDED_MAX: usize = PROVIDED_MAX;

    /// Returns the full addresses at which this node belongs to the DHT.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        self.addresses.borrow().clone()
    }

    /// Returns the members of this network that belong to the DHT, too.
    pub fn members(&self) -> FoundPeers {
        FoundPeers::clone(&self.members.borrow())
    }

    /// Returns how many other nodes of the DHT this one knows.
    pub fn known_nodes(&self) -> usize {
        self.neighbours.borrow().count
    }

    fn is_connected(&self) -> bool {
        self.neighbours.borrow().is_in_dht()
    }

    pub(in crate::network) fn on_peer_lost(&self) {
        self.needs.has_lost_peer.store(true, Ordering::Relaxed);
    }

    /// Must be called regularly while no peer is connected.
    pub(in crate::network) fn on_alone(&self) {
        self.needs.is_alone.store(true, Ordering::Relaxed);
    }

    /// Resolves when this node knows another one of the DHT, or is the only one.
    pub async fn wait_until_connected(&self) -> Result<()> {
        let mut neighbours = self.neighbours.clone();
        neighbours.wait_for(|neighbours| neighbours.is_in_dht()).await.map(drop).map_err(|_| Error::ShutDown)
    }

    /// Sends a value to the nodes that are closest to its key. Returns how many store it, or a newer version. This node
    /// counts only if it is the only one.
    pub async fn publish(&self, value: SignedValue) -> Result<usize> {
        let (done, copies) = oneshot::channel();
        self.request(Request::Publish { value, done }).await?;
        copies.await.map_err(|_| Error::ShutDown)
    }

    /// Returns how many other nodes still store a value, or a newer version. Stops counting at `enough`.
    pub async fn count_copies(&self, value: SignedValue, enough: usize) -> Result<usize> {
        let (done, copies) = oneshot::channel();
        self.request(Request::CountCopies { value, enough, done }).await?;
        copies.await.map_err(|_| Error::ShutDown)
    }

    /// Returns the newest value that the nodes of the DHT have for this key. At the timeout, it is the newest one so far.
    pub async fn fetch(&self, key: ValueKey, timeout: Duration) -> Result<Option<SignedValue>> {
        if !self.is_connected() {
            // The other nodes may be gone for good.
            let (done, stored) = oneshot::channel();
            self.request(Request::StoredValue { key, done }).await?;
            if let Some(value) = stored.await.map_err(|_| Error::ShutDown)? {
                return Ok(Some(value));
            }
        }
        let (Found { newest, is_answered, .. }, is_complete) =
            self.search(timeout, |found| Request::Fetch { key, found }).await?;
        if newest.is_some() || (is_complete && is_answered) {
            return Ok(newest);
        }
        if is_complete || !self.is_connected() {
            return Err(unreachable());
        }
        let reason = format!("the DHT has returned no record within {timeout:?}: retry, or set a longer timeout");
        Err(Error::Network { reason: reason.into() })
    }

    /// Announces this node as a provider of a record. Returns `false` if it provides too many records.
    pub async fn start_providing(&self, name: [u8; 32]) -> Result<bool> {
        let (done, is_accepted) = oneshot::channel();
        self.request(Request::StartProviding { name, done }).await?;
        is_accepted.await.map_err(|_| Error::ShutDown)
    }

    /// Writes the records of others to their file and frees the ports, for a shutdown. A busy node may not get to that in time.
    pub async fn close(&self) {
        let (done, closed) = oneshot::channel();
        let _ =
            time::timeout(CLOSE_TIMEOUT, futures::future::join(self.request(Request::Close { done }), closed)).await;
    }

    pub async fn stop_providing(&self, name: [u8; 32]) -> Result<()> {
        self.request(Request::StopProviding { name }).await
    }

    /// Returns the members that provide a record. At the timeout, these are the ones that were found so far.
    pub async fn providers(&self, name: [u8; 32], timeout: Duration) -> Result<Providers> {
        let (providers, is_complete) = self.search(timeout, |found| Request::FindProviders { name, found }).await?;
        if is_complete || self.is_connected() { Ok(providers) } else { Err(unreachable()) }
    }

    /// Returns what a search has found before the timeout, and whether it is complete.
    async fn search<T: Clone + Default>(
        &self,
        timeout: Duration,
        request: impl FnOnce(watch::Sender<T>) -> Request,
    ) -> Result<(T, bool)> {
        let (sender, mut found) = watch::channel(T::default());
        let search = async {
            self.wait_until_connected().await?;
            self.request(request(sender)).await?;
            // The DHT node drops the sender at the end of the search.
            while found.changed().await.is_ok() {}
            Ok(())
        };
        let is_complete = match time::timeout(timeout, search).await {
            Ok(ended) => ended.map(|()| true)?,
            Err(_elapsed) => false,
        };
        let found = found.borrow().clone();
        Ok((found, is_complete))
    }

    async fn request(&self, request: Request) -> Result<()> {
        self.requests.send(request).await.map_err(|_| Error::ShutDown)
    }
}

fn unreachable() -> Error {
    Error::Network {
        reason:
            "no node of the DHT answers: check the addresses in `Discovery::global`, and that one of these nodes runs"
                .into(),
    }
}

/// A request of this program to its DHT node.
#[derive(Debug)]
pub(super) enum Request {
    /// `done` gets how many other nodes store the value, or a newer version.
    Publish {
        value: SignedValue,
        done: oneshot::Sender<usize>,
    },
    CountCopies {
        value: SignedValue,
        enough: usize,
        done: oneshot::Sender<usize>,
    },
    Fetch {
        key: ValueKey,
        found: watch::Sender<Found>,
    },
    /// `done` gets the value that this node itself stores for others.
    StoredValue {
        key: ValueKey,
        done: oneshot::Sender<Option<SignedValue>>,
    },
    /// `done` gets whether there is room for another record that this node provides.
    StartProviding {
        name: [u8; 32],
        done: oneshot::Sender<bool>,
    },
    StopProviding {
        name: [u8; 32],
    },
    Close {
        done: oneshot::Sender<()>,
    },
    FindProviders {
        name: [u8; 32],
        found: watch::Sender<Providers>,
    },
}

/// The result of a fetch so far. It is complete when the sender is dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub(super) newest: Option<SignedValue>,
    /// The nodes that have returned a valid value.
    pub(super) values: usize,
    /// Whether any node has answered.
    pub(super) is_answered: bool,
}

/// Members with their addresses in the main network.
pub(crate) type Providers = BTreeMap<PeerId, Vec<Multiaddr>>;
