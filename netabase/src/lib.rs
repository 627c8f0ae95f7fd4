//! Netabase is a replicated database that runs inside your Rust program and stores your own types.
//!
//! ```no_run
//! use netabase::prelude::*;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
//! struct Account {
//!     #[netabase(key)]
//!     id: u64,
//!     #[netabase(unique)]
//!     email: String,
//!     #[netabase(index)]
//!     city: String,
//!     balance: i64,
//! }
//!
//! #[tokio::main]
//! async fn main() -> netabase::Result<()> {
//!     let db = Netabase::<Account>::start().await?; // stores its files in ./netabase-data
//!     let account = Account { id: 7, email: "ada@example.org".into(), city: "Paris".into(), balance: 10 };
//!     db.put_record(account).await?; // returns after the record is on disk
//!     for account in db.query(Account::by_city("Paris")).await? {
//!         println!("{} has {}", account.email, account.balance);
//!     }
//!     db.shutdown().await
//! }
//! ```
//!
//! The same program runs on one machine or on many. There is no server to install and no query language to learn.
//!
//! # Concepts
//!
//! - **Record**: a value of a struct with `#[derive(NetabaseSchema)]`. Netabase stores and returns whole records. A
//!   *schema* is one such struct, or an enum with one variant for each record type. [`docs::attributes`] lists all
//!   attributes.
//! - **Key**: the field, or fields, with `#[netabase(key)]`. It identifies a record: storing another record with the
//!   same key replaces the first one.
//! - **Index**: a field with `#[netabase(index)]` can be searched. With `#[netabase(unique)]`, no two records can have
//!   the same value. Indexes change together with their records.
//! - **Query**: selects records by key or by index, such as `Account::range(10..20)` or
//!   `Account::by_city("Paris").limit(5)`. Pass it to [`query`](Netabase::query), [`count`](Netabase::count),
//!   [`stream`](Netabase::stream) or [`watch`](Netabase::watch). See [`Query`].
//! - **Transaction**: a closure whose reads and writes happen at one moment, or not at all. See
//!   [`Netabase::transaction`].
//! - **Watch**: a stream of the changes to the records that a query selects. It can continue after a restart. See
//!   [`Netabase::watch`].
//! - **Cluster**: the nodes that store the same records. A write succeeds when a majority of the voters has it on disk,
//!   so a cluster of three continues when one node fails.
//! - **Node**: a program that stores all records of the cluster. A *voter* also takes part in decisions; a *learner* does
//!   not. See [`Role`].
//! - **Invite**: one line of text that admits one new node or client. See [`Netabase::invite`].
//! - **Client**: a program that uses the cluster through one of its nodes. It stores no records, unless it keeps a copy
//!   of eventually consistent ones. See [`Netabase::connect`].
//!
//! # Reading and writing
//!
//! ```
//! # use netabase::prelude::*;
//! # use serde::{Deserialize, Serialize};
//! # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64, #[netabase(index)] city: String, balance: i64 }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> netabase::Result<()> {
//! # let directory = tempfile::tempdir().expect("a temporary directory");
//! # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
//! db.put_record(Account { id: 7, city: "Paris".into(), balance: 10 }).await?;
//! db.update_record::<Account>(7, |account| account.balance += 5).await?;
//!
//! let account = db.get_record::<Account>(7).await?.expect("it was stored above");
//! assert_eq!(account.balance, 15);
//! assert_eq!(db.count(Account::by_city("Paris")).await?, 1);
//!
//! db.remove_record::<Account>(7).await?;
//! assert_eq!(db.get_record::<Account>(7).await?, None);
//! # db.shutdown().await
//! # }
//! ```
//!
//! Reads and writes return a [`Result`]. If a write fails, [`Error::may_have_happened`] tells whether it may have taken
//! effect. [`Error`] says what to do about each error.
//!
//! # Three nodes
//!
//! One process is a cluster of one. Invite more nodes while it runs:
//!
//! ```no_run
//! # use netabase::prelude::*;
//! # use serde::{Deserialize, Serialize};
//! # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # #[tokio::main]
//! # async fn main() -> netabase::Result<()> {
//! // On the first machine:
//! let db = Netabase::<Account>::start().listen("/ip4/10.0.0.1/tcp/4001").await?;
//! println!("{}", db.invite(Role::Voter).await?); // for the second machine
//! println!("{}", db.invite(Role::Voter).await?); // for the third machine
//!
//! # let invite = "";
//! // On the second and the third machine, each with its own invite:
//! let db = Netabase::<Account>::start().listen("/ip4/10.0.0.2/tcp/4001").join(invite.parse()?).await?;
//! # Ok(())
//! # }
//! ```
//!
//! You can read and write through every node. Keep the start line as it is: after a restart, the node continues where
//! it stopped.
//!
//! # In a web page
//!
//! A web page can be a client of a cluster. It has the same handle, and continues at another member if its own one fails:
//!
//! ```no_run
//! # use netabase::prelude::*;
//! # use serde::{Deserialize, Serialize};
//! # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # async fn run(invite: &str) -> netabase::Result<()> {
//! let db = Netabase::<Account>::connect(invite.parse()?).await?;
//! let account = db.get_record::<Account>(7).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Build the page for the target `wasm32-unknown-unknown`, with `default-features = false, features = ["browser"]`. The
//! members must listen on WebSocket addresses, such as `/ip4/10.0.0.1/tcp/8080/ws`. An invite belongs to the first identity
//! that uses it. So keep the [`Identity`] of the page, for example in its local storage, and pass it to `connect` after a reload.
//! The [networking guide](docs::networking) shows how browsers reach the members through a reverse proxy.
//!
//! `Store::open_in_browser` keeps records in a file of the browser, also without a network.
//!
#![doc = include_str!("docs/features.md")]
//!
//! # Guides
//!
//! The module [`docs`] has the whole manual. Most readers begin with these pages:
//!
//! - [Tutorial](docs::tutorial): from `cargo new` to three nodes and a killed leader.
//! - [Everyday tasks](docs::everyday), how to [model your data](docs::modelling), and how to [change the schema](docs::migrations).
//! - [Which consistency?](docs::consistency): records on which the nodes agree, and records that every node writes alone.
//! - [Run a cluster](docs::cluster), and [recover](docs::recovery) it after a failure.
//! - [Guarantees](docs::guarantees), and [what you may lose](docs::failures).
//! - [Architecture](docs::architecture): how Netabase works inside.
//!
//! For a single process without a network or `async`, use [`store::Store`].

// The unit tests need the feature `testing` of the inner crates. As a development dependency, it would also slow the benchmarks.
#![cfg(any(not(test), feature = "testing"))]
#![cfg_attr(
    not(feature = "paxos"),
    allow(dead_code, unreachable_pub, unused_imports, reason = "members of a cluster use the rest")
)]

mod backup;
pub mod docs;
#[cfg(feature = "encryption")]
pub mod encryption;
mod migrations;
mod new_uuid;
mod read;
pub mod store;

// Nodes and clients both use these modules.
#[cfg(feature = "handle")]
mod cluster;
#[cfg(feature = "handle")]
mod handle;

#[cfg(feature = "client")]
mod client;

#[cfg(feature = "console")]
pub mod console;
#[cfg(feature = "coordination")]
pub mod coordination;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "tools")]
pub mod tools;

#[cfg(feature = "paxos")]
mod client_server;
#[cfg(feature = "paxos")]
mod consensus;
#[cfg(feature = "native")]
mod node;
#[cfg(feature = "paxos")]
mod rights;
#[cfg(any(feature = "coordination", feature = "native"))]
#[cfg_attr(not(feature = "coordination"), expect(unreachable_pub, reason = "only `coordination` exports it"))]
mod sequence;

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

// The modules of the inner crates.
#[cfg(feature = "testing")]
use netabase_base::simulated;
use netabase_base::{batch_size, clock, collections, entropy, error, level, memory, receipt, sealing, sync, system};
#[doc(hidden)]
pub use netabase_schema::__private;
use netabase_schema::schema;
#[cfg(feature = "native")]
use netabase_store::directory;
use netabase_store::{command, machine, storage};
#[cfg(feature = "handle")]
use {
    netabase_base::{tasks, timing},
    netabase_network::network,
    netabase_store::event,
    netabase_sync::eventual,
};

#[cfg(all(feature = "client", not(feature = "native"), not(target_family = "wasm")))]
compile_error!("the feature `browser` is for the target `wasm32-unknown-unknown`: use the feature `paxos` instead");

/// Traits that the compiler may name in an error about a record type.
///
/// A record type derives them from `std` or `serde`, or implements `From` between its versions. The type of a `ttl`
/// field implements [`Expiry`](requirement::Expiry), that of a field with `merge` implements
/// [`Merge`](requirement::Merge).
pub mod requirement {
    pub use crate::schema::{
        CheckFunction, ComputedKeys, DowngradeTo, Expiry, Merge, RecordClone, RecordDeserialize, RecordSendSync,
        RecordSerialize, RefersTo, RetypedFrom, SameKeyAs, Texts, UpgradeFrom,
    };
}

pub use crate::migrations::{MigrationTx, Migrations};
pub use crate::read::{Loaded, Page, PageToken, QueryPlan, Referenced};
pub use crate::receipt::Receipt;
pub use crate::storage::StoreKind;
pub use error::{Cause, Error, KeyProblem, OrAbort, Overload, Reason, Result};
#[cfg(feature = "handle")]
pub use libp2p::{Multiaddr, PeerId, identity::Keypair};
pub use netabase_macros::{NetabaseKey, NetabaseSchema};
pub use schema::merge::{Text, TextEdit};
pub use schema::{
    Agreed, AnyOf, Between, Counter, DeclaredIn, Eventual, Generated, GroupOrder, IntoKey, IntoPrefix, IntoRange,
    IntoScope, IntoSelection, Key, KeyError, Leading, LogEntry, Lowercase, Matching, Placement, Position, Query,
    Record, RecordOf, Schema, Set, SortDirection, StartsWith, Summable, Then, Totals, Words, any_of, between, leading,
    matching, starts_with,
};

#[cfg(feature = "handle")]
pub use crate::{
    cluster::{Event, Role, Stall, StallCause},
    eventual::{SyncProgress, WriteRefusal},
    handle::{
        Answer, Change, Changes, ContentHash, Cursor, Events, Live, MemberStatus, MemoryPart, MemoryStatus,
        MigrationState, MigrationStatus, Netabase, PeerStatus, RecordStatus, Records, RefusedWrite, RemovedRecord,
        Status, TextEditor, TextEvent, UndoStep, Watch,
    },
    network::{AddressError, DialFailure, Identity, PeerConnection, Refused, Route},
};

#[cfg(feature = "client")]
pub use crate::{
    client::SyncStatus,
    cluster::Invite,
    eventual::ScopeState,
    handle::{Connect, Idempotent, Linearizable, ScopeStatus, Tx},
    machine::PlannedChange,
};

#[cfg(feature = "native")]
pub use crate::{
    eventual::Audit,
    handle::{NodeNetwork, Start},
    network::{NetworkKey, NetworkLimits},
    node::{Limits, Tuning},
};

#[cfg(all(feature = "handle", feature = "json", target_family = "wasm"))]
#[doc(hidden)]
pub use crate::handle::JsonLiveEdits;
#[cfg(all(feature = "handle", feature = "json", any(target_family = "wasm", feature = "testing")))]
#[doc(hidden)]
pub use crate::handle::PageSave;
#[cfg(all(feature = "handle", feature = "json"))]
pub use crate::handle::{
    JsonChange, JsonChanges, JsonEntry, JsonIndex, JsonLive, JsonQuery, JsonRecords, JsonTotals, JsonType, JsonWrite,
    typescript,
};
#[cfg(feature = "discovery")]
pub use crate::network::Discovery;
#[cfg(feature = "paxos")]
pub use crate::{
    backup::{BackupPlace, Restore, Restored},
    cluster::{BackupStatus, ContinuousBackup},
    eventual::ScopeAccess,
    handle::{AgreedRecords, Backup, ClientRules, StateHash},
    node::Recovery,
    rights::ScopeLimits,
};
#[cfg(feature = "dht")]
pub use crate::{handle::PublishedRecords, network::PublisherId};

/// The types that most programs need.
///
/// ```
/// use netabase::prelude::*;
/// ```
pub mod prelude {
    #[cfg(feature = "native")]
    pub use crate::Limits;
    #[cfg(feature = "handle")]
    pub use crate::{Change, Netabase, Role};
    #[cfg(feature = "client")]
    pub use crate::{Invite, Tx};

    pub use crate::error::OrAbort as _;
    pub use crate::schema::{Record as _, Schema as _};
    pub use crate::{
        Error, NetabaseKey, NetabaseSchema, Query, Receipt, StoreKind, any_of, leading, matching, starts_with,
    };
}
