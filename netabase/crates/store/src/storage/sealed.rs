//! Encrypted files, as one layer below redb.
//!
//! ```text
//! redb, snapshots ──▶ SealedFile ──▶ HeadedFile ──▶ OverflowFile or ReadOnlyFile ──▶ the disk
//! journals ─────────▶ JournalFile ─▶ HeadedFile ──▶ the disk
//! ```
//! The two lower wrappers read free and half-written blocks, so they must stay below the seal. A journal needs sectors that are atomic
//! by themselves, so it seals its groups instead.

mod contents;
mod conversion;
mod file;
mod headed_file;
#[cfg(all(test, feature = "encryption"))]
mod tests;
mod units;

pub use self::contents::{Contents, is_empty_file};
pub use self::conversion::{Conversion, Converted};
pub(super) use self::file::WrongTag;
pub use self::file::changed_part;
pub(super) use self::headed_file::HeadedFile;
pub use self::headed_file::{change_key, read_start};
