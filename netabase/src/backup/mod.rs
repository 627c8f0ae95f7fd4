//! Backups: their format, their encryption, the places that keep them, their schedule, and reading them for a restore.
//!
//! ```text
//! scheduled ─▶ restore ─▶ place ─▶ format ─▶ encryption      each one may use those to its right
//! ```
//!
//! Nothing here uses `node`. A node gives its records through `NodeRecords`, and `node::restore` writes a new directory.

mod encryption;
#[cfg(feature = "paxos")]
mod format;
#[cfg(feature = "paxos")]
mod place;
#[cfg(feature = "paxos")]
mod restore;
#[cfg(feature = "paxos")]
mod scheduled;

#[cfg_attr(not(feature = "encryption"), allow(unreachable_pub, reason = "only that feature exports the type"))]
pub use self::encryption::BackupEncryption;
#[cfg(feature = "age")]
pub use self::encryption::BackupIdentity;
#[cfg(not(feature = "age"))]
pub(crate) use self::encryption::BackupIdentity;
#[cfg(feature = "age")]
pub(crate) use self::encryption::decrypted;
pub(crate) use self::encryption::{FileWriter, Recipients, choose, must_choose};
#[cfg(feature = "testing")]
pub(crate) use self::place::{Listed, NewBackup, Objects};
#[cfg(feature = "tools")]
pub(crate) use self::{
    format::{BackupOutput, BackupStream, PartialBackup, failed},
    place::{Choice, Place, Series, Wanted},
    restore::StoreCopy,
};
#[cfg(feature = "paxos")]
pub(crate) use self::{
    format::{
        BackupParts, BackupSource, Increment, LEFT_OUT, has_room_for_copy, label_text, limit_view, stream_failed,
        write, write_to,
    },
    place::{Inventory, NewClaim, Origin, Predecessor},
    restore::{
        BackupContents, Increments, IsAwaited, LaterWrites, OpenBackup, Part, SourceKeys, StoreFile, open_backup,
        received_path, skip_lost_numbers, unusable,
    },
    scheduled::{
        BackedUpNode, BackupOptions, BackupPlan, NodeRecords, RowObservers, ScheduledBackups, Timetable, describe,
    },
};
#[cfg(feature = "paxos")]
pub use self::{
    place::BackupPlace,
    restore::{Restore, Restored},
};
