//! What the exchange of records reports to its node or client.

use std::fmt::Debug;

use libp2p::PeerId;

use super::WriteRefusal;
use crate::event::EventBus;

/// Each variant becomes the `netabase::Event` of the same name.
#[derive(Clone, Debug)]
pub enum SyncEvent {
    RecordsRefused { peer: PeerId, reason: String },
    RecordsRepaired { peer: PeerId, records: u64 },
    SyncProgressed { peer: PeerId, done: u64, total: u64, bytes: u64 },
    ScopesChanged,
    WriteRefused { record: String, reason: WriteRefusal },
}

/// A bus whose events include those of the exchange.
pub trait SyncEvents: Debug + Send + Sync {
    fn publish(&self, event: SyncEvent);
}

impl<E: From<SyncEvent> + Clone + Debug + Send> SyncEvents for EventBus<E> {
    fn publish(&self, event: SyncEvent) {
        EventBus::publish(self, &event.into());
    }
}
