//! Why a key does not fit a file.

use std::path::Path;

use super::Error;

/// The cause of an [`Error::EncryptionKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyProblem {
    /// The file is encrypted, and the program has passed no key.
    #[error(
        "it is encrypted, and no key was given: pass the key with `encryption_key`, which needs the cargo feature `encryption`, or \
         to a command with `--encryption-key-file`"
    )]
    Missing,
    /// The file is encrypted with another key.
    #[error(
        "it is encrypted with another key: check the key. To change it, pass the old one as the previous key of the new one. \
         If it is lost, replace the node, restore a backup, or erase the copy"
    )]
    Wrong,
    /// The program has passed a key, and the file is not encrypted.
    #[error(
        "it is not encrypted, but a key was given: run `netabase encrypt` or call `netabase::encryption::encrypt` on the directory or \
         the `Store` first, or pass no key"
    )]
    NotEncrypted,
    /// A later release has encrypted the file in another way.
    #[error("it is encrypted in a format that this program cannot read: use the version of Netabase that wrote it")]
    NewerFormat,
}

/// Returns the error for a key that does not fit this file.
pub fn key_error(path: &Path, problem: KeyProblem) -> Error {
    Error::EncryptionKey { problem, reason: format!("`{}`: {problem}", path.display()) }
}
