//! The key that a user passes.

#[cfg(feature = "encryption")]
mod sources;

use std::fmt;

use super::Cipher;

/// The key of an encrypted directory or `Store`: 32 random bytes. Needs the cargo feature `encryption`.
///
/// Without it, nobody can read the files, so keep a copy apart from them. `Debug` does not show it. Cheap to clone.
///
/// ```
/// use netabase::encryption::EncryptionKey;
/// # let (old, new) = ([1; 32], [2; 32]);
/// let key = EncryptionKey::from(new).previous_key(old);
/// assert_eq!(format!("{key:?}"), "EncryptionKey { .. }");
/// ```
#[derive(Clone)]
pub struct EncryptionKey {
    pub(super) current: Cipher,
    pub(super) previous: Vec<Cipher>,
}

impl EncryptionKey {
    /// Also accepts files with this earlier key, and gives them the new one when a node, a client or a `Store` opens them. That rewrites
    /// no records. If the process ends meanwhile, open them with both keys again. Afterwards, the earlier key is no longer needed.
    ///
    /// Call it once for each key that a file may still have, such as on a device that has missed a change.
    ///
    /// Each file keeps its inner key. So whoever has both the earlier key and an earlier copy of a file can still read that file.
    #[must_use]
    pub fn previous_key(mut self, key: impl Into<EncryptionKey>) -> Self {
        let EncryptionKey { current, previous } = key.into();
        self.previous.push(current);
        self.previous.extend(previous);
        self
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptionKey").finish_non_exhaustive()
    }
}
