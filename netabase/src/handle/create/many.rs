//! Stores many records under generated keys. One round reserves a block of numbers, and the inserts share commands like those of any
//! bulk call.

#[cfg(feature = "client")]
use super::NumberBlock;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::handle::bulk::{Writes, write_all};
use crate::handle::encode::encode;
use crate::handle::origin::Origin;
use crate::handle::pipeline::Keyed;
use crate::handle::{Answer, Netabase, Receipt};
use crate::new_uuid::new_uuid;
use crate::read::StoredType;
use crate::schema::{Generated, Generator, Key, RecordId, RecordOf, Schema, with_key};

/// The first block for an iterator of unknown length. A concurrent reservation makes its rest a gap, so it is small.
const FIRST_BLOCK: usize = 256;
/// A later block has this many numbers for each stored record.
const BLOCK_GROWTH: usize = 15;

impl<S: Schema> Netabase<S> {
    /// Stores many records under new keys, and returns these keys in the order of the records. The keys that you pass are ignored.
    ///
    /// The call works like [`put_records`](Self::put_records), and is about as fast. Generated numbers ascend with the records.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Issue { #[netabase(key, generated)] id: u64, title: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Issue>::start().data_dir(directory.path()).await?;
    /// let issues = ["Crash at start", "Slow search"].map(|title| Issue { id: 0, title: title.into() });
    /// let (_receipt, keys) = db.create_records(issues).await?;
    /// assert_eq!((keys[0].0, keys[1].0), (1, 2));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// As for [`put_records`](Self::put_records).
    ///
    /// # Errors
    /// As for [`put_records`](Self::put_records). The reason is [`Error::AlreadyExists`] if another call has chosen one of the new keys
    /// meanwhile. A repetition stores the written records again, under other keys. To store all or none, call `create_record` for each
    /// one in a transaction.
    pub fn create_records<R, I>(&self, records: I) -> Answer<(Receipt, Vec<R::Key>)>
    where
        R: RecordOf<S> + Generated,
        I: IntoIterator<Item = R>,
        I::IntoIter: Send + 'static,
    {
        Answer::pending(create_all::<S, R, _>(self.origin.clone(), records.into_iter()))
    }
}

async fn create_all<S, R, I>(origin: Origin, records: I) -> Result<(Receipt, Vec<R::Key>)>
where
    S: Schema,
    R: RecordOf<S> + Generated,
    I: Iterator<Item = R> + Send,
{
    let stored = StoredType::of::<S, R>();
    let generator = Generator::of(&R::Key::form());
    let mut records = records.peekable();
    let mut keys = Vec::new();
    let mut receipt = Receipt::nothing();
    while records.peek().is_some() {
        let earlier = keys.len();
        let count = block_size(records.size_hint(), earlier);
        let reserved = NewKeys::reserve(&origin, stored.id, generator, count).await;
        let mut new_keys = reserved.map_err(|error| failure_after(earlier, error))?;

        let inserts: Writes<'_> = Box::new(std::iter::from_fn(|| {
            // Without a record, the number must stay unused.
            records.peek()?;
            let key = new_keys.take()?;
            let record = records.next()?;
            Some(keyed_insert::<S, R>(&origin, record, key, &mut keys))
        }));
        let written = write_all(origin.clone(), stored.vtable, inserts, |_, outcome| outcome).await;
        receipt = receipt.and(written.map_err(|error| failure_after(earlier, error))?);

        #[cfg(feature = "client")]
        if let (NewKeys::Numbers(block), Ok(submitter)) = (new_keys, origin.submitter()) {
            block.give_back(submitter).await;
        }
    }
    Ok((receipt, keys))
}

/// Returns the insert of a record under this encoded key, and adds the key to `keys`.
fn keyed_insert<S: Schema, R: RecordOf<S> + Generated>(
    origin: &Origin,
    record: R,
    key: Vec<u8>,
    keys: &mut Vec<R::Key>,
) -> Result<Keyed<Write>> {
    let record = with_key(record, &key)?;
    let insert = Write::Insert { record: RecordId::of_member::<S, R>(), value: encode::<S, R>(origin, &record)? };
    keys.push(record.key());
    Ok((key, insert.payload_bytes(), insert))
}

/// Returns how many numbers to reserve, from the `size_hint` of the remaining records.
fn block_size((at_least, at_most): (usize, Option<usize>), stored: usize) -> usize {
    let guess = FIRST_BLOCK.max(stored.saturating_mul(BLOCK_GROWTH));
    guess.max(at_least).min(at_most.unwrap_or(usize::MAX))
}

/// Returns the error of the call for that of a block.
fn failure_after(stored: usize, error: Error) -> Error {
    let stored = stored as u64;
    match error {
        Error::Batch { applied, index, unknown, source } => {
            Error::Batch { applied: stored + applied, index: stored + index, unknown, source }
        }
        error => Error::Batch { applied: stored, index: stored, unknown: 0, source: Box::new(error) },
    }
}

/// Keys that no other call gets.
enum NewKeys {
    #[cfg(feature = "client")]
    Numbers(NumberBlock),
    Uuids,
}

impl NewKeys {
    /// Reserves at least one key, and at most 65,536 numbers.
    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only numbers need a cluster"))]
    async fn reserve(origin: &Origin, record: RecordId, generator: Generator, count: usize) -> Result<NewKeys> {
        match generator {
            #[cfg(feature = "client")]
            Generator::Number => {
                // Otherwise the next new record of this handle could get a lower number.
                origin.in_cluster("write")?.number_pool().end_series(record);
                let more = u16::try_from(count.saturating_sub(1)).unwrap_or(u16::MAX);
                NumberBlock::reserve(origin, record, more).await.map(NewKeys::Numbers)
            }
            _ => Ok(NewKeys::Uuids),
        }
    }

    /// Returns the next encoded key, or `None` at the end of a block.
    fn take(&mut self) -> Option<Vec<u8>> {
        match self {
            #[cfg(feature = "client")]
            NewKeys::Numbers(block) => block.unused.next().map(|number| number.to_bytes()),
            NewKeys::Uuids => Some(new_uuid()),
        }
    }
}
