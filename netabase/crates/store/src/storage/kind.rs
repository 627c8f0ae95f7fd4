//! The choice of the engine that holds the rows.

use crate::error::{Error, Result};
use crate::sealing::Encryption;

/// The engine that stores the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreKind {
    /// redb, a copy-on-write B-tree in one file. The default.
    #[default]
    Redb,
    /// Rows in memory. A node replays its consensus log at every start and therefore never prunes the log. A store
    /// without a node starts empty.
    Memory,
    /// sled, a log-structured tree in one directory. Needs the cargo feature `sled`.
    ///
    /// Choose it only for a specific reason. sled 0.34 is a beta version, and its database can be damaged when the
    /// process is killed or the power fails, even if the data was synced. Netabase syncs the files that sled does not
    /// sync, and reports damage that sled detects as an error. But sled may also silently return to an earlier write. A
    /// node repairs this: it applies the lost rounds again from its consensus log, which is stored in redb, and refuses
    /// to start if the log begins too late. A store without a node has no log and loses such writes.
    ///
    /// While an older view is in use, the values that later writes replaced stay in memory. While sled applies a flush,
    /// reads of all sled stores in the process wait.
    #[cfg(feature = "sled")]
    Sled,
    /// fjall, a log-structured merge tree in one directory. Needs the cargo feature `fjall`.
    ///
    /// It writes records with random keys faster than redb, and reads them more slowly. The guide
    /// `netabase::docs::sizing` says when to choose it.
    ///
    /// Its newest rows take some tens of MiB of memory in addition to the cache, and its journal can exceed 64 MiB on
    /// disk. A start reads that journal again, which can take some seconds. Closing the store waits until a merge of its
    /// files ends.
    ///
    /// If a file is damaged, the store is refused, or returns to an earlier write. As with sled, a node repairs the
    /// latter from its consensus log, and a store without a node loses such writes.
    #[cfg(feature = "fjall")]
    Fjall,
}

/// The methods of [`StoreKind`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait StoreKindInternal {
    /// Fails for an engine that writes its files by itself.
    fn check_encryption(self, encryption: &Encryption) -> Result<()>;
}

impl StoreKindInternal for StoreKind {
    fn check_encryption(self, encryption: &Encryption) -> Result<()> {
        if !encryption.is_on() || matches!(self, StoreKind::Redb | StoreKind::Memory) {
            return Ok(());
        }
        let reason = format!(
            "the files of `StoreKind::{self:?}` cannot be encrypted: use `StoreKind::Redb`, or an encrypted disk"
        );
        Err(Error::Configuration { option: "encryption_key", reason })
    }
}
