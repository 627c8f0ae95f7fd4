//! Two workers and one lock. The first one is paused for longer than its lease. When it wakes up, its write is refused.
//!
//! Run it with `cargo run -p netabase-examples --bin locks`.

use std::time::Duration;

use netabase::coordination::{FencingToken, Lock, Sequence};
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Invoice {
    #[netabase(key)]
    number: u64,
    author: String,
}

#[derive(NetabaseSchema)]
enum Billing {
    Invoice(Invoice),
    Lock(Lock),
    Sequence(Sequence),
}

/// Writes the next invoice if the author still has the lock, and returns its number.
async fn write_invoice(db: &Netabase<Billing>, token: &FencingToken) -> netabase::Result<u64> {
    let write = |tx: Tx<Billing>| async move {
        let author = tx.check_lock(token).await?.holder;
        let number = tx.next_ids("invoices", 1).await?.start;
        tx.insert_record(Invoice { number, author })?;
        Ok(number)
    };
    Ok(db.transaction(write).await?.1)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let db = Netabase::<Billing>::start().data_dir(directory.path()).await?;
    let lease = Duration::from_secs(3);

    let ada = db.lock("billing", "Ada", lease).await?;
    println!("Ada has the lock, and writes invoice {}", write_invoice(&db, ada.token()).await?);

    println!("Ada's process is paused, and Bob waits for the lock");
    let bob = db.lock("billing", "Bob", lease).await?;
    println!("Bob has the lock, and writes invoice {}", write_invoice(&db, bob.token()).await?);

    match write_invoice(&db, ada.token()).await {
        Err(error @ Error::LockLost { .. }) => println!("Ada wakes up, and is refused: {error}"),
        other => return Err(format!("Ada was not refused: {other:?}").into()),
    }
    bob.release().await?;
    Ok(db.shutdown().await?)
}
