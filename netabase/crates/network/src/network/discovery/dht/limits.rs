//! The bounds of a DHT node: all that strangers can make it store or do.

use std::{num::NonZeroU8, time::Duration};

/// Connections that other nodes have opened, with those whose handshake is in progress.
pub(super) const INCOMING_MAX: usize = 96;
/// Connections that this node has opened.
pub(super) const OUTGOING_MAX: u32 = 48;
/// Dials in progress. A false answer can name any address, so this also limits how fast a node can be made to dial others.
pub(super) const DIALS_MAX: u32 = 16;
/// One each way, and as many again while old ones are closing.
pub(super) const CONNECTIONS_PER_PEER_MAX: u32 = 4;
/// Incoming connections of one IP address.
pub(super) const CONNECTIONS_PER_ADDRESS_MAX: usize = 32;
/// Incoming connections of one IP address per second, after a burst of twice as many.
pub(super) const HANDSHAKES_PER_SECOND: u32 = 32;
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Unused connections are closed, so that many nodes can use a bootstrap node, and that a node which publishes many records does
/// not reach `OUTGOING_MAX`.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes that one connection may bring before it is closed. A request or an answer has a few hundred, and a node connects again
/// when it needs to.
pub(super) const CONNECTION_BYTES_MAX: usize = 1 << 20;
/// Streams of one connection.
pub(super) const STREAMS_MAX: usize = 16;
/// An answer of the DHT: a value, or 20 providers, and 20 nodes, each with `ADDRESSES_PER_NODE_MAX` addresses.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Addresses of one node, in the routing table and with a provider record.
pub(super) const ADDRESSES_PER_NODE_MAX: usize = 2;
/// Nodes of one IP address in the routing table, so that one machine cannot fill it.
pub(super) const NODES_PER_ADDRESS_MAX: usize = 32;
/// Addresses that one dial tries, one after the other.
pub(super) const ADDRESSES_PER_DIAL_MAX: usize = 4;
pub(super) const DIAL_CONCURRENCY: NonZeroU8 = NonZeroU8::MIN;

/// The keys of Netabase have 32 bytes.
pub(super) const KEY_BYTES_MAX: usize = 64;
/// Provider records of all keys.
pub(super) const PROVIDERS_MAX: usize = 8_192;
pub(super) const PROVIDERS_PER_KEY_MAX: usize = 128;
/// Provider records that came from one IP address.
pub(super) const PROVIDERS_PER_ADDRESS_MAX: usize = 256;
/// Those of the same key, so that one machine cannot hide the providers of a key.
pub(super) const PROVIDERS_PER_KEY_AND_ADDRESS_MAX: usize = 32;
/// Records for which this node may announce itself. Other nodes accept them from some nodes behind one IP address.
pub(super) const PROVIDED_MAX: usize = 64;
/// How long a provider record counts. Nodes repeat theirs at every search.
pub(super) const PROVIDER_LIFETIME: Duration = Duration::from_secs(30 * 60);

/// A published record with its signature.
pub(super) const VALUE_BYTES_MAX: usize = 8 << 10;
/// The memory that each value takes in addition, roughly.
pub(super) const VALUE_OVERHEAD_BYTES: usize = 256;
/// All values that a node stores.
pub(super) const VALUES_BYTES_MAX: usize = 32 << 20;
/// The values that came from one IP address, so that one machine cannot fill the store.
pub(super) const VALUES_BYTES_PER_ADDRESS_MAX: usize = 2 << 20;
/// How long a value counts after it was signed. Publishers sign theirs again much earlier.
pub(super) const VALUE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// How much further ahead the clock of a publisher may be.
pub(super) const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(3_600);
/// Requests of this program that wait for the DHT node, and those in progress. Each one in progress dials three nodes at a time,
/// which must leave some of the `DIALS_MAX` for searches.
pub(super) const REQUESTS_MAX: usize = 64;
pub(super) const REQUESTS_IN_PROGRESS_MAX: usize = 4;
/// A fetch ends after this many nodes have returned a value. So as many liars must answer first to hide the newest version.
pub(super) const ANSWERS_ENOUGH: usize = 5;

pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests of one query. Without this limit, lying nodes could lead a query to ever more of their own nodes.
pub(super) const REQUESTS_PER_QUERY_MAX: u32 = 100;
/// Providers whose contacts this node looks up between two searches.
pub(super) const CONTACT_REQUESTS_MAX: usize = 64;
/// How long a found peer counts. Each search finds it again.
pub(super) const CONTACT_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// The stored contacts that this node fetches at the same time.
pub(super) const CONTACT_LOOKUPS_MAX: usize = 3;
pub(super) const CONTACT_ADDRESSES_MAX: usize = 8;
/// The hosts whose reports about the IP address of this node are kept, and the addresses from them that its contact gets.
pub(super) const OBSERVATIONS_MAX: usize = 16;
pub(super) const OBSERVED_IPS_MAX: usize = 3;

/// How long the system may take to resolve the name of a bootstrap node.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
