//! Encrypted files and backups. Needs the cargo feature `encryption`. The [guide](crate::docs::encryption) says where a key can come from.
//!
//! ```
//! use netabase::KeyProblem;
//! use netabase::encryption::{self, EncryptionKey};
//! use netabase::prelude::*;
//! use netabase::store::Store;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # fn main() -> netabase::Result<()> {
//! # let directory = tempfile::tempdir().expect("a temporary directory");
//! # let (path, key) = (directory.path().join("accounts.redb"), EncryptionKey::from([7; 32]));
//! drop(Store::<Account>::open(&path, StoreKind::Redb)?);
//! encryption::encrypt(&path, &key)?;
//!
//! let without_key = Store::<Account>::open(&path, StoreKind::Redb);
//! assert!(matches!(without_key, Err(Error::EncryptionKey { problem: KeyProblem::Missing, .. })));
//! let store = Store::<Account>::options().encryption_key(&key).open(&path, StoreKind::Redb)?;
//! # drop(store);
//! # Ok(())
//! # }
//! ```

use std::path::Path;

pub use crate::backup::BackupEncryption;
#[cfg(feature = "age")]
pub use crate::backup::BackupIdentity;
#[cfg(feature = "paxos")]
use crate::consensus::close_log;
#[cfg(any(doc, feature = "native"))]
use crate::error::Error;
use crate::error::Result;
pub use crate::sealing::EncryptionKey;
use crate::storage::Conversion;
pub use crate::storage::Converted;

/// Encrypts the directory of a stopped node or client, the file of a closed [`Store`](crate::store::Store), or that of an identity.
/// Blocks until that is done. If the files are encrypted already, it only changes a [previous key](EncryptionKey::previous_key). If there
/// are none, it does nothing. So an app can call it before each start.
///
/// The call writes and verifies a copy of each file before it replaces any, so the disk needs that much free space. If the process
/// ends meanwhile, repeat the call. It does not overwrite the plain files, which a recovery tool may still find on the disk.
///
/// # Errors
/// After these errors, no file has changed:
/// - [`Error::DataDirectory`] if the files are in use or damaged, are those of sled or fjall, or include some that a repair has set aside.
/// - [`Error::EncryptionKey`] if they have another key.
///
/// After [`Error::Storage`], check the path and the disk, and repeat the call.
pub fn encrypt(path: impl AsRef<Path>, key: impl Into<EncryptionKey>) -> Result<Converted> {
    convert(path.as_ref(), &Conversion::encrypting(key.into()))
}

/// The reverse of [`encrypt`].
///
/// # Errors
/// Those of [`encrypt`].
pub fn decrypt(path: impl AsRef<Path>, key: impl Into<EncryptionKey>) -> Result<Converted> {
    convert(path.as_ref(), &Conversion::decrypting(key.into()))
}

fn convert(path: &Path, conversion: &Conversion) -> Result<Converted> {
    #[cfg(feature = "native")]
    if path.is_dir() {
        return crate::directory::convert_directory(path, conversion, close_log);
    }
    #[cfg(feature = "native")]
    if crate::directory::is_part_of_directory(path) {
        let reason = format!("`{}` belongs to a node or a client: name the directory that contains it", path.display());
        return Err(Error::DataDirectory { reason: reason.into() });
    }
    conversion.convert_file(path)
}

#[cfg(all(feature = "native", not(feature = "paxos")))]
fn close_log(_: &redb::Database, _: crate::storage::journal::JournalFile) -> Result<()> {
    let reason = "it belongs to a cluster: enable the cargo feature `paxos`, or use the command line".into();
    Err(Error::DataDirectory { reason: reason.into() })
}
