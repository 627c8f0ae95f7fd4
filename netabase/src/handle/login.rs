//! The calls that renew or end the login of a client.

use std::path::Path;

use super::Netabase;
#[cfg(target_family = "wasm")]
use crate::client::CopyFiles;
use crate::client::erase_copy;
use crate::cluster::Invite;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
#[cfg(target_family = "wasm")]
use crate::memory::Memory;
use crate::schema::Schema;
#[cfg(target_family = "wasm")]
use crate::sealing::Encryption;
#[cfg(all(target_family = "wasm", feature = "encryption"))]
use crate::sealing::EncryptionKey;

impl<S: Schema> Netabase<S> {
    /// Replaces the token of this client, for example before it expires. Later calls use the new one, and open watches and live
    /// queries [follow it](crate::docs::watches#when-rights-change).
    ///
    /// While the token is refused, calls fail after their timeout, and watches report errors until you replace it. A copy
    /// stays with its user: if the rules name their users, the nodes refuse the token of another one.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a node, which may access all records, and on a copy without a [`user`](crate::Connect::user).
    pub fn set_token(&self, token: impl Into<String>) -> Result<()> {
        self.origin.backend().set_token(token.into())
    }

    /// Replaces the [shared invite](Self::shared_invite) of this client, before or after it has expired or was revoked. The client
    /// then connects again, under another [`peer_id`](Self::peer_id). Calls and watches continue as after a lost connection.
    ///
    /// A copy that was admitted with an invite of its own takes only the addresses from the new one, for members that have moved.
    ///
    /// Needs no connection, and does not wait for one. Does nothing if the client has this invite already. Pass the new invite to
    /// the next [`connect`](Self::connect), too.
    ///
    /// # Cancel safety
    /// If you drop the future, the invite may be replaced. The call can be repeated.
    ///
    /// # Errors
    /// The client keeps its invite after each of these:
    /// - [`Error::InvalidInvite`] if the new one is expired, not shared, or for another cluster.
    /// - [`Error::InvalidCall`] if this is no client with a copy or a shared invite.
    pub async fn set_invite(&self, invite: Invite) -> Result<()> {
        self.origin.backend().set_invite(invite).await
    }

    /// Deletes the copy in this [`data_dir`](crate::Connect::data_dir) with **its unsent and its refused writes**, and the key of its
    /// client. Call it at a logout, after [`shutdown`](Self::shutdown). [`scopes`](Self::scopes) shows what is unsent.
    ///
    /// The directory remains, with the empty file `lock` and your own files. The next `connect` with it is a first start, for any user.
    /// Does nothing if there is no copy. The bytes are not overwritten, so only [encryption](crate::docs::encryption) protects
    /// them from recovery tools.
    ///
    /// # Cancel safety
    /// If you drop the future, the copy may be deleted. The call can be repeated.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] if the directory is in use, or belongs to a node. Nothing is deleted then. A damaged or encrypted copy is
    /// erased without its key. So are such records of a node of a private network, which look the same.
    pub async fn erase_copy(data_dir: impl AsRef<Path>) -> Result<()> {
        erase_copy(data_dir.as_ref()).await
    }

    /// For the npm package: returns an invite that only opens this copy, for a page that has lost the real one.
    #[cfg(target_family = "wasm")]
    #[doc(hidden)]
    pub async fn invite_of_copy(name: &str) -> Result<Invite> {
        CopyFiles::open(Path::new(name), &Memory::default(), &Encryption::OFF).await?.into_invite()
    }

    #[cfg(all(target_family = "wasm", feature = "encryption"))]
    #[doc(hidden)]
    pub async fn invite_of_encrypted_copy(name: &str, key: EncryptionKey) -> Result<Invite> {
        CopyFiles::open(Path::new(name), &Memory::default(), &key.into()).await?.into_invite()
    }
}
