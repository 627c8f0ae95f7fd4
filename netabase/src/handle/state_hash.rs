//! A hash by which two members can be compared.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Netabase;
use crate::error::Result;
use crate::schema::Schema;

/// A hash of all replicated data, and the round up to which it covers the data. Returned by
/// [`Netabase::state_hash`](crate::Netabase::state_hash).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StateHash {
    /// The last round that the hash covers.
    pub round: u64,
    /// The BLAKE3 hash of all records, indexes and sessions.
    pub hash: [u8; 32],
}

impl<S: Schema> Netabase<S> {
    /// Returns a hash of all replicated data, and the round up to which it covers the data.
    ///
    /// Nodes with the same round have the same hash, whatever [`StoreKind`](crate::StoreKind) they use. The call reads
    /// every record.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let before = db.state_hash().await?;
    /// db.put_record(Account { id: 7 }).await?;
    /// assert_ne!(db.state_hash().await?, before);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records. A pass over them that has begun runs to its end.
    ///
    /// # Errors
    /// [`Error::Storage`](crate::Error::Storage) if the records cannot be read, and
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) in a private network. Otherwise as for [`status`](Self::status).
    pub async fn state_hash(&self) -> Result<StateHash> {
        let (round, hash) = self.origin.in_cluster("state_hash")?.state_hash().await?;
        Ok(StateHash { round, hash })
    }
}

impl fmt::Display for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.round)?;
        self.hash.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
