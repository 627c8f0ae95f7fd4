//! Stores records under generated keys.
//!
//! A record is encoded with its key, so that its computed index keys and the rules for clients see the real one. To save a round,
//! the handle predicts the next number. If another session was faster, the same command returns a number for a second attempt.

mod many;
#[cfg(feature = "client")]
mod number_pool;
#[cfg(feature = "client")]
mod numbers;

#[cfg(feature = "client")]
pub(super) use self::number_pool::NumberPool;
#[cfg(feature = "client")]
pub(super) use self::numbers::NumberBlock;
use super::encode::encode;
use super::origin::Origin;
use super::write::submit;
use super::{Answer, Netabase, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::new_uuid::new_uuid;
use crate::read::StoredType;
use crate::schema::{Generated, Generator, Key, RecordId, RecordOf, Schema, merge, with_key};

impl<S: Schema> Netabase<S> {
    /// Stores a record under a new key, and returns it with that key. The key that you pass is ignored.
    ///
    /// The key field needs `#[netabase(key, generated)]`. A `u64` gets the next number in the log, from 1 on. A number is never
    /// used twice, and a call that fails may leave a gap. A `Uuid` gets one of version 7, which also works offline.
    ///
    /// A generated `u64` is above all keys stored so far, and all removed ones below 2⁶³. `netabase export` and `import` carry
    /// that counter along, except in CSV. A number can cost another round of consensus, and a handle reserves up to 1,025 at a
    /// time.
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
        let origin = self.origin.clone();
        let stored = StoredType::of::<S, R>();
        Answer::pending(async move {
            let mut insert = |key: &[u8]| {
                record = with_key(record.__clone(), key)?;
                Ok(Write::Insert { record: stored.id, value: encode::<S, R>(&origin, &record)? })
            };
            let receipt = create(&origin, stored, Generator::of(&R::Key::form()), &mut insert).await?;
            merge::forget_changes(&mut record);
            Ok((receipt, record))
        })
    }
}

/// Returns the write that stores the record under an encoded key.
type Insert<'i> = dyn FnMut(&[u8]) -> Result<Write> + Send + 'i;

async fn create(origin: &Origin, stored: StoredType, generator: Generator, insert: &mut Insert<'_>) -> Result<Receipt> {
    let mut taken: Option<u64> = match generator {
        #[cfg(feature = "client")]
        Generator::Number => match numbers::insert_predicted(origin, stored, insert).await? {
            numbers::Predicted::Stored(receipt) => return Ok(receipt),
            numbers::Predicted::Missed(taken) => taken,
        },
        _ => None,
    };

    loop {
        let key = match taken.take() {
            Some(number) => number.to_bytes(),
            None => new_key(origin, stored.id, generator).await?,
        };
        match submit(origin.clone(), stored.vtable, None, insert(&key)?).await {
            // Another caller has chosen this key itself.
            Err(Error::AlreadyExists { .. }) => {}
            inserted => return inserted,
        }
    }
}

/// Returns an encoded key that no other call gets.
#[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only numbers need a cluster"))]
pub(super) async fn new_key(origin: &Origin, record: RecordId, generator: Generator) -> Result<Vec<u8>> {
    match generator {
        #[cfg(feature = "client")]
        Generator::Number => Ok(numbers::take_number(origin, record).await?.to_bytes()),
        _ => Ok(new_uuid()),
    }
}
