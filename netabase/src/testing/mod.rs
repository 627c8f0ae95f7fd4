//! Faults on demand, for tests of Netabase and of applications that embed it.
//!
//! A [`Cluster`] has nodes with faults. In a [`Simulation`], it runs on virtual time and repeats from a seed.
//! [Test under faults](crate::docs::testing) is the guide.
//!
//! # A first test
//! Let your functions take a `Netabase<S>`, and start a `Cluster` in each test. It runs real nodes with disks and a
//! network in memory, so parallel tests share no port and no file.
//!
//! ```toml
//! [dev-dependencies]
//! netabase = { path = "../netabase/netabase", features = ["testing"] }
//! ```
//!
//! ```rust,test_harness
//! use netabase::{prelude::*, testing::Cluster};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
//! struct User {
//!     #[netabase(key, generated)]    id: u64,
//!     #[netabase(unique(lowercase))] email: String,
//! }
//!
//! async fn sign_up(db: &Netabase<User>, email: &str) -> netabase::Result<u64> {
//!     let (_receipt, user) = db.create_record(User { id: 0, email: email.into() }).await?;
//!     Ok(user.id)
//! }
//!
//! #[tokio::test]
//! async fn an_address_signs_up_once() -> netabase::Result<()> {
//!     let cluster = Cluster::<User>::start(1).await?;
//!     let db = cluster.node(0);
//!
//!     sign_up(&db, "info@example.org").await?;
//!     let again = sign_up(&db, "INFO@example.org").await;
//!     assert!(matches!(again, Err(Error::UniqueViolation { .. })));
//!     cluster.shutdown().await
//! }
//! ```
//!
//! # What needs threads
//! `Cluster` also works in a `#[tokio::test]`, on real threads and real time. There, the seed decides only the faults.
//! These need threads:
//!
//! - real sockets (`over_sockets`), and nodes of a private network;
//! - a full disk under the records, `hold_syncs`, and backups through a client, which all block a thread;
//! - races between threads: a simulation switches tasks only at an `.await`.
//!
//! The disks of a `Cluster` are in memory, so it runs neither fjall nor sled.
//!
//! # Memory or sockets
//! A [`Cluster`] runs in memory by default. There, messages are delivered whole, so they can be lost, duplicated and
//! reordered. [`Setup::over_sockets`] runs the same cluster over libp2p on loopback, as in production. The faults are
//! the same, with these differences:
//!
//! - [`partition`](Cluster::partition) and [`cut`](Cluster::cut): in memory, messages that are sent meanwhile are lost.
//!   Over sockets they wait in the stream, as with TCP, and arrive in order after [`heal`](Cluster::heal). A connection
//!   that was silent for about ten seconds, in one direction or both, is closed; the nodes connect again after `heal`.
//! - [`refuse_in_partitions`](Cluster::refuse_in_partitions): in memory, connections are closed. Over sockets they are
//!   reset, and new ones are refused.
//! - [`crash`](Cluster::crash) and [`restart`](Cluster::restart): the other nodes notice a crash immediately, even
//!   across a partition. Over sockets, a restarted node listens on another port, where the others find it by its id.
//! - [`delay_messages`](Cluster::delay_messages): in memory, each message is delayed. Over sockets, each chunk that is
//!   read from a stream is delayed.
//! - Lost, duplicated and reordered messages exist in memory only, since TCP prevents them.
//! - [`limit_uplink`](Cluster::limit_uplink) works in memory only.
//! - [`cut_connections_after`](Cluster::cut_connections_after) works over sockets only. [`SlowLink`] has this fault and a
//!   limited bandwidth for private networks.

mod bucket;
mod check;
mod cluster;
mod fabric_nodes;
#[cfg(test)]
pub(crate) mod fixture;
#[doc(hidden)]
pub mod hostile;
#[cfg(test)]
pub(crate) mod isolated;
pub mod linearize;
mod private_network;
mod simulation;
mod slow_link;
mod volume;
#[cfg(test)]
pub(crate) mod waiting;

#[doc(hidden)]
pub use bucket::Bucket;
pub use cluster::{Cluster, Damage, Device, DirectoryCopy, Setup};
#[doc(hidden)]
pub use netabase_base::testing::in_own_process;
pub use netabase_network::testing::Traffic;
pub use netabase_store::testing::{ForgetfulDisk, Unsynced};
#[doc(hidden)]
pub use private_network::PrivateNetwork;
#[cfg(feature = "encryption")]
pub use simulation::encrypt_disks;
pub use simulation::{Run, Simulation, fault, limit_batches, note, now, set_protocol_number, spawn};
pub use slow_link::SlowLink;

pub use crate::clock::skew_clock;
pub use crate::eventual::keep_tombstones;
pub use crate::simulated::Random;

pub(crate) use fabric_nodes::temporary_networks;
pub(crate) use netabase_network::testing::{Fabric, PassingMessage};
pub(crate) use netabase_store::testing::{ForgetfulDiskInternal, Fuse};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use volume::{Disks, open_log};
#[cfg(test)]
pub(crate) use {fabric_nodes::node_parts, netabase_base::testing::follow_paused_clock};
