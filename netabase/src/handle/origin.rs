//! Where a handle's records are: on a node in this process, or at a member that a client uses. A client can also have a copy of
//! the eventually consistent ones.
//!
//! Invariants:
//! - A local read on a node goes directly to a view, and completes without waiting.
//! - The user's types exist in the handle only. Both kinds of origin work on bytes.

use std::sync::Arc;

use bytes::Bytes;

use super::Answer;
#[cfg(feature = "client")]
use crate::client::{Client, MemberReader};
use crate::cluster::Event;
use crate::command::{Applied, RequestId, Write};
use crate::error::{Error, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::{EventualStore, ExchangedRecords};
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Network};
#[cfg(feature = "paxos")]
use crate::node::Node;
#[cfg(feature = "native")]
use crate::node::PrivateNode;
use crate::schema::{KeyForm, Plan, RecordId, RecordVtable};
use crate::storage::{Group, RowsExt, View, groups};

#[cfg(feature = "client")]
mod cluster;

#[cfg(feature = "client")]
pub(super) use self::cluster::InCluster;

/// The node or the client connection behind a handle. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// A member of a cluster in this process.
    #[cfg(feature = "paxos")]
    Member(Arc<Node>),
    /// A node of a private network in this process.
    #[cfg(feature = "native")]
    Private(Arc<PrivateNode>),
    /// A member of the cluster, through a client.
    #[cfg(feature = "client")]
    Client {
        client: Arc<Client>,
        /// Whether reads include every write that was acknowledged anywhere before the call.
        linearizable: bool,
    },
}

#[cfg(feature = "paxos")]
impl From<Arc<Node>> for Origin {
    fn from(node: Arc<Node>) -> Self {
        Origin::Member(node)
    }
}

#[cfg(feature = "native")]
impl From<Arc<PrivateNode>> for Origin {
    fn from(node: Arc<PrivateNode>) -> Self {
        Origin::Private(node)
    }
}

/// Where the records of one type are.
pub(super) enum RecordsOrigin {
    Local(LocalRecords),
    /// The member that a client uses.
    #[cfg(feature = "client")]
    Member(MemberReader),
}

/// Records that are in this process.
pub(super) enum LocalRecords {
    #[cfg(feature = "paxos")]
    Member(Arc<Node>),
    /// Those of a private node, or the copy of a client.
    Eventual(Arc<EventualStore>),
}

impl LocalRecords {
    /// Returns the newest view of the records of this type.
    #[cfg_attr(not(feature = "paxos"), expect(unused_variables, reason = "only a member has two stores"))]
    pub(super) fn view_of(&self, vtable: &RecordVtable) -> Result<View> {
        match self {
            #[cfg(feature = "paxos")]
            LocalRecords::Member(node) => node.view_of(vtable),
            LocalRecords::Eventual(store) => store.view(),
        }
    }

    /// Reads from that view. A member measures the read.
    pub(super) fn read<T>(&self, vtable: &RecordVtable, read: impl FnOnce(&View) -> Result<T>) -> Result<T> {
        #[cfg(feature = "paxos")]
        if let LocalRecords::Member(node) = self {
            let _timer = node.reads.timings().reads.start();
            return read(&node.view_of(vtable)?);
        }
        read(&self.view_of(vtable)?)
    }

    /// Returns the hub that delivers the changes of the records of this type, and the id of the log that numbers them.
    #[cfg_attr(not(feature = "paxos"), expect(unused_variables, reason = "only a member has two stores"))]
    pub(super) fn changes_of(&self, vtable: &RecordVtable) -> (Arc<Hub>, ClusterId) {
        match self {
            #[cfg(feature = "paxos")]
            LocalRecords::Member(node) => node.changes_of(vtable),
            LocalRecords::Eventual(store) => store.changes(),
        }
    }
}

impl Origin {
    /// Returns where the records of this type are.
    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "a node has all types"))]
    pub(super) fn of(&self, vtable: &RecordVtable) -> RecordsOrigin {
        RecordsOrigin::Local(match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => LocalRecords::Member(Arc::clone(node)),
            #[cfg(feature = "native")]
            Origin::Private(node) => LocalRecords::Eventual(Arc::clone(&node.eventual)),
            #[cfg(feature = "client")]
            Origin::Client { client, linearizable } => match client.shared.copy.get() {
                Some(copy) if copy.stores(vtable) => LocalRecords::Eventual(Arc::clone(copy)),
                _ => {
                    return RecordsOrigin::Member(MemberReader {
                        shared: Arc::clone(&client.shared),
                        linearizable: *linearizable,
                    });
                }
            },
        })
    }

    /// Returns the main network.
    pub(super) fn network(&self) -> &Network {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => &node.network,
            #[cfg(feature = "native")]
            Origin::Private(node) => &node.network,
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => &client.shared.network,
        }
    }

    pub(super) fn event_bus(&self) -> &EventBus<Event> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => &node.event_bus,
            #[cfg(feature = "native")]
            Origin::Private(node) => &node.event_bus,
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => &client.shared.event_bus,
        }
    }

    pub(super) fn record_bytes_max(&self) -> usize {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => node.record_bytes_max,
            #[cfg(feature = "native")]
            Origin::Private(node) => node.record_bytes_max,
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => client.shared.record_bytes_max(),
        }
    }

    /// Returns the version in which records of this type are written. `None` if they cannot be written yet.
    pub(super) fn active(&self, record: RecordId) -> Result<Option<u8>> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => Ok(node.view()?.versions_of(record)?.map(|(_, active)| active)),
            #[cfg(feature = "native")]
            Origin::Private(node) => Ok(node.catalog.newest().get(&record).copied()),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => Ok(client.shared.active(record)),
        }
    }

    /// Returns the key pair with which all members of the network sign what they publish. Fails with `NoQuorum` while the members
    /// have yet to agree on it.
    #[cfg(feature = "dht")]
    pub(super) fn publisher(&self) -> Result<&Publisher> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => node.agreed_publisher(),
            #[cfg(feature = "native")]
            Origin::Private(node) => Ok(&node.publisher),
            #[cfg(feature = "client")]
            Origin::Client { .. } => Err(refused_on_client("publisher_id")),
        }
    }

    /// Returns the eventually consistent records in this process, and their exchange with other nodes. Fails on a client without
    /// a copy, which cannot do what `call` does.
    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only clients fail"))]
    pub(super) fn exchanged(&self, call: &str) -> Result<ExchangedRecords> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => node.eventual()?.ok_or_else(|| Error::Configuration {
                option: "schema",
                reason: "it has no record with `consistency = \"eventual\"`".into(),
            }),
            #[cfg(feature = "native")]
            Origin::Private(node) => node.eventual.exchanged(),
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => {
                client.shared.copy.get().ok_or_else(|| refused_on_client(call))?.exchanged()
            }
        }
    }

    /// Stops the node, or disconnects the client.
    pub(super) async fn shut_down(&self) -> Result<()> {
        match self {
            #[cfg(feature = "paxos")]
            Origin::Member(node) => node.shut_down().await?,
            #[cfg(feature = "native")]
            Origin::Private(node) => node.shut_down().await,
            #[cfg(feature = "client")]
            Origin::Client { client, .. } => client.shut_down().await,
        }
        Ok(())
    }

    pub(crate) fn is_client(&self) -> bool {
        #[cfg(feature = "client")]
        return matches!(self, Origin::Client { .. });
        #[cfg(not(feature = "client"))]
        false
    }

    /// Fails on a client, which cannot do what `call` does.
    pub(super) fn check_node(&self, call: &str) -> Result<()> {
        if self.is_client() { Err(refused_on_client(call)) } else { Ok(()) }
    }

    /// Returns the number of records that a query selects.
    pub(super) fn count(&self, plan: Plan, vtable: &RecordVtable) -> Answer<u64> {
        match self.of(vtable) {
            RecordsOrigin::Local(records) => Answer::ready(records.read(vtable, |view| view.count(&plan, vtable))),
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Answer::pending(async move { client.count(plan).await }),
        }
    }

    /// Returns the stored values that a query selects.
    pub(super) fn query(&self, plan: Plan, vtable: &RecordVtable) -> Answer<Vec<Bytes>> {
        match self.of(vtable) {
            RecordsOrigin::Local(records) => Answer::ready(
                records.read(vtable, |view| view.select(&plan, vtable)?.map(|row| Ok(row?.value)).collect()),
            ),
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Answer::pending(async move { client.query(plan).await }),
        }
    }

    /// Returns the number of records for each value of the first fields, which have this layout.
    pub(super) fn groups(&self, plan: Plan, vtable: &RecordVtable, form: KeyForm) -> Answer<Vec<Group>> {
        match self.of(vtable) {
            RecordsOrigin::Local(records) => Answer::ready(
                records.read(vtable, |view| groups(view, (&plan, vtable), &form, |group| view.count(group, vtable))),
            ),
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Answer::pending(async move { client.groups(plan, form).await }),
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
            RecordsOrigin::Local(records) => {
                Ok(records.view_of(vtable)?.record(record, vtable, key)?.map(|(_, value)| value))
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
            Origin::Client { client, .. } if !client.shared.stores(write.record()) => {
                (client.shared.write(replaced, write).await?, client.shared.catalog.clone())
            }
            _ => {
                let records = self.exchanged("write")?.records;
                (records.write(request, replaced, write).await?, records.catalog().clone())
            }
        };
        outcome.transpose().map_err(|refusal| refusal.into_error(&catalog))
    }
}

fn refused_on_client(call: &str) -> Error {
    Error::NotAuthorized { reason: format!("a client cannot call `{call}`: call it on a node") }
}
