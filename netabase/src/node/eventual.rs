//! Connects the eventually consistent records to the disk and the network of a node.

use std::sync::Arc;

use crate::cluster::Event;
use crate::directory::{Disk, write_refusal};
use crate::error::Result;
use crate::event::EventBus;
use crate::eventual::{EventualParts, EventualThreads, Peers, SyncProgress};
use crate::network::{ClusterId, Network};
use crate::schema::Catalog;

/// Opens the records of these types and starts their threads.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    (catalog, record_bytes_max): (Catalog, usize),
    cluster: ClusterId,
    network: &Network,
    peers: Peers,
    event_bus: &Arc<EventBus<Event>>,
) -> Result<EventualThreads> {
    let engine = disk.open_eventual_store()?;
    let progress_bus = Arc::clone(event_bus);
    let (refused_bus, repaired_bus) = (Arc::clone(event_bus), Arc::clone(event_bus));
    EventualThreads::open(EventualParts {
        cluster,
        catalog,
        record_bytes_max,
        engine,
        refusal: Box::new(move || disk.free_bytes().and_then(write_refusal)),
        network: network.clone(),
        peers: Arc::new(peers),
        report_refused: Box::new(move |peer, reason| refused_bus.publish(&Event::RecordsRefused { peer, reason })),
        report_progress: Box::new(move |SyncProgress { peer, done, total, bytes }| {
            progress_bus.publish(&Event::SyncProgressed { peer, done, total, bytes });
        }),
        report_repaired: Box::new(move |peer, records| {
            repaired_bus.publish(&Event::RecordsRepaired { peer, records });
        }),
    })
}

/// Ends the threads.
pub(super) async fn close(threads: EventualThreads, disk: &dyn Disk) {
    // Otherwise a write that waits for free space would delay the end.
    disk.wait_for_room(false);
    threads.close().await;
}
