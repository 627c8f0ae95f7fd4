//! The committer alone, without an exchange.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::{RECORD_BYTES_MAX, catalog, put};
use crate::command::{RequestId, WriteRequest};
use crate::error::Result;
use crate::eventual::committer::{Committer, Unsent};
use crate::eventual::local_copy::LocalCopy;
use crate::eventual::row::Row;
use crate::eventual::{Author, Basis};
use crate::storage::{Engine, MemoryEngine};

/// Opens the copy on this disk. Also returns the receiver of its own writes.
fn open(disk: &Arc<dyn Engine>) -> Result<(Committer, mpsc::Receiver<Vec<Row>>)> {
    let copy = LocalCopy::open(Arc::clone(disk), &catalog(), RECORD_BYTES_MAX)?;
    let (unsent, own_rows) = Unsent::channel(|| false);
    Ok((Committer::open(copy, Box::new(|_| None), Box::new(|| None), unsent, catalog())?, own_rows))
}

#[tokio::test]
async fn a_copy_without_an_exchange_keeps_its_writes() -> Result<()> {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let (committer, mut own_rows) = open(&disk)?;
    let outcome = committer.records().write(Author::default(), None, Basis::Nothing, put(1, "offline")).await?;
    assert!(outcome.is_ok());
    assert_eq!(own_rows.try_recv().map(|rows| rows.len()), Ok(1), "a durable write is ready for the exchange");
    let hash = committer.records().content_hash()?;
    committer.close().await;

    let (committer, _own_rows) = open(&disk)?;
    assert_eq!(committer.records().content_hash()?, hash);
    committer.close().await;
    Ok(())
}

#[tokio::test]
async fn a_request_that_replaces_a_value_counts_once() -> Result<()> {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let (committer, _own_rows) = open(&disk)?;
    let records = committer.records();
    let (before, after) = (put(1, "before"), put(1, "after"));
    records.write(Author::default(), None, Basis::Nothing, before.clone()).await?.expect("it is allowed");
    let replace = || {
        let request = WriteRequest::new(RequestId([7; 16]));
        records.write(Author::default(), Some(request), Basis::Stored(before.payload().clone()), after.clone())
    };
    let first = replace().await?;
    assert!(first.is_ok(), "the value was replaced");
    assert_eq!(replace().await?, first, "although the record has another value now");
    committer.close().await;
    Ok(())
}
