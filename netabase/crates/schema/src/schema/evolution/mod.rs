//! Decides what a write stores and what a reader gets, while programs with different versions of a record type share its records.
//!
//! This module does no I/O. A handle passes in its [`Phase`] and the values, and stores or sends the result.
//!
//! ```text
//!                 writing.rs                 completion.rs
//! a write ──▶ chooses the version ──▶ adds the stored parts that ──▶ stored value ──▶ reading.rs ──▶ a reader
//!                     ▲                the writer cannot see              │
//!                   Phase                       ▲                         │
//!                                               └─────────────────────────┘
//! ```
//! Read these three files first. `convert.rs` has their conversions, and `gap.rs` refuses old queries on dropped fields.
//! `unseen.rs` and `three_way.rs` find the stored parts that a write keeps.
//!
//! # Terms
//! - The *active* version is the one that all nodes read. The *switch* raises it, once all nodes run the new program.
//!   Until then, the nodes may be rolled back to the old program. Before it, the *check* tries to convert all stored records.
//! - A version follows the previous one by *attributes* (`since`, `retired`), or by a hand-written `From`. With `into`, the user
//!   also writes the conversion back.
//! - Writes of an *agreed* type go through consensus. Those of an *eventual* type go to a local *copy*. A *device* is a client
//!   with a copy of some scopes.
//! - The *plain* fields are all but the *merged* ones, which are CRDTs.
//!
//! Invariants:
//! - An agreed record is only written in the active version.
//! - A stored part survives a write only if keeping it does not change what the writer reads back.

mod clock;
mod completion;
mod convert;
mod gap;
mod reading;
mod sight;
mod three_way;
mod unseen;
mod version;
mod writing;

pub use self::completion::{Incomplete, Writer, complete, complete_update, repeat_edit};
pub use self::gap::VersionGap;
pub use self::reading::{for_reader, invisible_in, raise_to_active};
pub use self::version::ValueVersion;
pub use self::writing::{Choice, Phase, Upgrade, encode_for_writing, encode_without_loss, for_writing};
