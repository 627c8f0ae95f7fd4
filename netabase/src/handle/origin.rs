//! Where a handle's records are: on a node in this process, or at a member that a client uses. A client can also have a copy of
//! the eventually consistent ones.
//!
//! Invariants:
//! - A local read on a node goes directly to a view, and completes without waiting.
//! - The user's types exist in the handle only. Both kinds of origin work on bytes.

use std::sync::Arc;

use bytes::Bytes;
use libp2p::PeerId;

use super::Answer;
use super::local_node::{LocalNode, LocalRecords};
#[cfg(feature = "client")]
use crate::client::{Client, MemberReader};
use crate::cluster::Event;
use crate::command::{Applied, RequestId, Write};
use crate::error::Result;
use crate::event::EventBus;
use crate::eventual::{EventualRecords, ExchangedRecords};
#[cfg(feature = "dht")]
use crate::network::Network;
use crate::schema::{Plan, RecordId, RecordVtable};
use crate::storage::RowsExt;

#[cfg(feature = "client")]
mod cluster;

#[cfg(feature = "paxos")]
pub(super) use self::cluster::cluster_node;
#[cfg(feature = "client")]
pub(super) use self::cluster::{member, shared_client};

/// The node or the client connection behind a handle. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// A node in this process.
    Node(Arc<dyn LocalNode>),
    /// A member of the cluster, through a client.
    #[cfg(feature = "client")]
    Client {
        client: Arc<Client>,
        /// Whether reads include every write that was acknowledged anywhere before the call.
        linearizable: bool,
    },
}

/// Where the records of one type are.
pub(super) enum RecordsOrigin {
    Local(Arc<dyn LocalRecords>),
    /// The member that a client uses.
    #[cfg(feature = "client")]
    Member(MemberReader),
}

impl Origin {
    /// Returns where the records of this type are.
    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "a node has all types"))]
    pub(super) fn of(&self, vtable: &RecordVtable) -> RecordsOrigin {
        match self {
            Origin::Node(node) => RecordsOrigin::Local(Arc::clone(node) as Arc<dyn LocalRecords>),
            #[cfg(feature = "client")]
            Origin::Client { client, linearizable } => match client.shared.copy.get() {
                Some(copy) if vtable.eventual => RecordsOrigin::Local(Arc::clone(copy) as Arc<dyn LocalRecords>),
                _ => RecordsOrigin::Member(MemberReader {
                    shared: Arc::clone(&client.shared),
                    linearizable: *linearizable,
                }),
            },
        }
    }

    pub(super) fn peer_id(&self) -> PeerId {
        match self {
            Origin::Node(node) => node.peer_id(),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => client.shared.peer_id,
        }
    }

    /// Returns the main network.
    #[cfg(feature = "dht")]
    pub(super) fn network(&self) -> &Network {
        match self {
            Origin::Node(node) => node.network(),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => &client.shared.network,
        }
    }

    pub(super) fn record_bytes_max(&self) -> usize {
        match self {
            Origin::Node(node) => node.record_bytes_max(),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => client.shared.record_bytes_max(),
        }
    }

    /// Returns the version in which records of this type are written. `None` if they cannot be written yet.
    pub(super) fn active(&self, record: RecordId) -> Result<Option<u8>> {
        match self {
            Origin::Node(node) => node.active(record),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => Ok(client.shared.active(record)),
        }
    }

    pub(super) fn event_bus(&self) -> &EventBus<Event> {
        match self {
            Origin::Node(node) => node.event_bus(),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => &client.shared.event_bus,
        }
    }

    /// Returns the number of records that a query selects.
    pub(super) fn count(&self, plan: Plan, vtable: &RecordVtable) -> Answer<u64> {
        match self.of(vtable) {
            RecordsOrigin::Local(node) => {
                let _timer = node.time_read();
                Answer::ready(node.view_of(vtable).and_then(|view| view.count(&plan, vtable)))
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Answer::pending(async move { client.count(plan).await }),
        }
    }

    /// Returns the stored value of an eventually consistent record.
    pub(super) async fn eventual_value(
        &self,
        record: RecordId,
        vtable: &RecordVtable,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        match self.of(vtable) {
            RecordsOrigin::Local(node) => {
                Ok(node.eventual()?.view().record(record, vtable, key)?.map(|(_, value)| value))
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => client.get(record, key.to_vec()).await,
        }
    }

    /// Makes a write to an eventually consistent record. With `replaced`, this must still be the stored value. Otherwise
    /// changes nothing and returns `None`. With a copy in this process, repetitions with the same request id count once.
    pub(super) async fn write_eventual(
        &self,
        request: Option<RequestId>,
        replaced: Option<Bytes>,
        write: Write,
    ) -> Result<Option<Applied>> {
        let (outcome, catalog) = match self {
            #[cfg(feature = "client")]
            Origin::Client { client, .. } if client.shared.copy.get().is_none() => {
                (client.shared.write(replaced, write).await?, client.shared.catalog.clone())
            }
            _ => {
                let records = self.eventual("write")?;
                (records.write(request, replaced, write).await?, records.catalog().clone())
            }
        };
        outcome.transpose().map_err(|refusal| refusal.into_error(&catalog))
    }

    /// Returns the copy of the eventually consistent records in this process. Fails on a client without one, which cannot do
    /// what `call` does.
    pub(super) fn eventual(&self, call: &str) -> Result<EventualRecords> {
        Ok(self.exchanged(call)?.records)
    }

    /// Returns that copy, and its exchange with other nodes.
    pub(super) fn exchanged(&self, call: &str) -> Result<ExchangedRecords> {
        #[cfg(feature = "client")]
        if let Origin::Client { client, .. } = self {
            let copy = client.shared.copy.get().ok_or_else(|| cluster::refused_on_client(call))?;
            return copy.exchanged();
        }
        self.local(call)?.exchanged()
    }

    /// Returns the node in this process. Fails on a client, which cannot do what `call` does.
    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only clients fail"))]
    pub(super) fn local(&self, call: &str) -> Result<Arc<dyn LocalNode>> {
        match self {
            Origin::Node(node) => Ok(Arc::clone(node)),
            #[cfg(feature = "client")]
            Origin::Client { .. } => Err(cluster::refused_on_client(call)),
        }
    }
}
