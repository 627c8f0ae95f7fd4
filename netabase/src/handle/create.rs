//! Stores records under generated keys.
//!
//! A number takes a round of its own, before the record is encoded. So the record, its computed index keys and the rules for
//! clients all see the real key, and a transaction can refer to it.

use super::encode::encode;
use super::origin::Origin;
use super::write::submit;
use super::{Answer, Netabase, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::new_uuid::new_uuid;
use crate::schema::{Generated, Generator, Key, RecordId, RecordOf, Schema, with_key};

impl<S: Schema> Netabase<S> {
    /// Stores a record under a new key, and returns it with that key. The key that you pass is ignored.
    ///
    /// The key field needs `#[netabase(key, generated)]`. A `u64` gets the next number in the log, from 1 on. A number is never
    /// used twice, and a call that fails may leave a gap. A `Uuid` gets one of version 7, which also works offline.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// struct Issue {
    ///     #[netabase(key, generated)]
    ///     id: u64,
    ///     title: String,
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Issue>::start().data_dir(directory.path()).await?;
    /// let (_receipt, issue) = db.create_record(Issue { id: 0, title: "Crash at start".into() }).await?;
    /// assert_eq!(issue.id, 1);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`put_record`](Self::put_record). To repeat a call safely, use [`request_id`](Self::request_id).
    pub fn create_record<R: RecordOf<S> + Generated>(&self, mut record: R) -> Answer<(Receipt, R)> {
        let (origin, id) = (self.origin.clone(), RecordId::of_member::<S, R>());
        Answer::pending(async move {
            loop {
                let key = new_key(&origin, (id, R::__NAME), Generator::of(&R::Key::form())).await?;
                record = with_key(record, &key)?;
                let write = Write::Insert { record: id, value: encode::<S, R>(&origin, &record)? };
                match submit(origin.clone(), &R::__VTABLE, None, write).await {
                    // Another caller has chosen this key itself.
                    Err(Error::AlreadyExists { .. }) => {}
                    stored => return stored.map(|receipt| (receipt, record)),
                }
            }
        })
    }
}

/// Returns an encoded key that no other call gets.
#[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only numbers need a cluster"))]
pub(super) async fn new_key(origin: &Origin, record: (RecordId, &str), generator: Generator) -> Result<Vec<u8>> {
    match generator {
        #[cfg(feature = "client")]
        Generator::Number => Ok(origin.take_number(record).await?.to_bytes()),
        _ => Ok(new_uuid()),
    }
}
