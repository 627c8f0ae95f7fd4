//! Detects that the DHT has lost the published records, for example because its nodes have restarted without their files.
//!
//! Each walk first publishes an empty value, the marker. Nothing else writes it, so a node that has lost the marker has also lost
//! the records. In a large DHT, other nodes store the records than the marker, but they disappear at the same rate.

use std::time::Duration;

use libp2p::PeerId;
use tokio::time::sleep;

use crate::clock;
use crate::error::Result;
use crate::network::{DhtHandle, Publisher, SignedValue, Unsigned};

/// The pause between two checks, per known node. A check connects to up to 25 nodes, and a larger DHT loses a value more slowly.
const PAUSE_PER_NODE: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(300);

pub(super) struct Marker {
    value: SignedValue,
    /// How many other nodes have stored it.
    copies: usize,
}

impl Marker {
    /// Publishes the marker of this node. Returns `None` if no other node stores it.
    #[expect(clippy::disallowed_methods, reason = "a signed marker expires by the clock")]
    pub(super) async fn publish(dht: &DhtHandle, publisher: &Publisher, node: PeerId) -> Result<Option<Self>> {
        let name = blake3::derive_key("netabase name of the marker of a publishing node v1", &node.to_bytes());
        let now_ms = clock::now_ms();
        let unsigned = Unsigned { name, version: now_ms.into(), signed_at_ms: now_ms, content: &[] };
        let Some(value) = SignedValue::sign(publisher, &unsigned) else { return Ok(None) };

        let copies = dht.publish(value.clone()).await?.min(dht.known_nodes());
        Ok((copies > 0).then_some(Marker { value, copies }))
    }

    /// Resolves when too few nodes return the marker.
    pub(super) async fn wait_until_lost(&self, dht: &DhtHandle) -> Result<()> {
        loop {
            let nodes = u32::try_from(dht.known_nodes().max(1)).unwrap_or(u32::MAX);
            sleep(PAUSE_MAX.min(PAUSE_PER_NODE.saturating_mul(nodes))).await;
            // A connection can close just when it is needed.
            if !self.is_stored(dht).await? && !self.is_stored(dht).await? {
                return Ok(());
            }
        }
    }

    async fn is_stored(&self, dht: &DhtHandle) -> Result<bool> {
        let enough = self.copies.min(enough_copies(dht.known_nodes()));
        Ok(dht.count_copies(self.value.clone(), enough).await? >= enough)
    }
}

/// Returns how many other nodes must store a record if this one knows so many: half of the nodes that should, but three if
/// possible. The next walk reaches the others.
pub(super) fn enough_copies(known_nodes: usize) -> usize {
    let expected = known_nodes.min(DhtHandle::COPIES);
    (expected / 2).max(expected.min(3)).max(1)
}
