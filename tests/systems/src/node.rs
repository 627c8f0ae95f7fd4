//! Opens a directory as its arguments say. A node or a device then answers each line of its input with one line.

#[path = "../../fixtures/bin/records.rs"]
#[expect(dead_code, reason = "the tour uses the rest")]
mod released;

use std::ops::Range;
use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Start, StoreKind, Tuning};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
type Db = Netabase<Records>;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Item {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    shelf: u64,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key)]
    id: u64,
}

#[derive(NetabaseSchema)]
enum Records {
    Item(Item),
    Note(Note),
}

fn items(ids: Range<u64>, bytes: usize) -> impl Iterator<Item = Item> {
    ids.map(move |id| Item { id, shelf: id % 5, text: "x".repeat(bytes) })
}

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["node", directory] => serve(start(directory).await?).await,
        ["node", directory, invite] => serve(start(directory).join(invite.parse()?).await?).await,
        ["device", directory, invite] => serve(Db::connect(invite.parse()?).data_dir(directory).await?).await,
        ["erase", directory] => Ok(Db::erase_copy(directory).await?),
        ["restore", backup, directory] => Ok(Db::restore(backup, directory).await?),
        ["store", file] => fill_and_empty_store(file),
        ["released", directory] => check_released(directory).await,
        _ => Err("unknown arguments".into()),
    }
}

/// The log and the write buffer are short, so that a node soon needs a snapshot. The heartbeats are slow enough for an emulator.
fn start(directory: &str) -> Start<Records> {
    let tuning = Tuning::default().log_bytes_max(1 << 20);
    let tuning = tuning.heartbeat(Duration::from_millis(200), Duration::from_secs(2));
    Db::start().data_dir(directory).memory_bytes(64 << 20).tuning(tuning).listen("/ip4/127.0.0.1/tcp/0")
}

async fn serve(db: Db) -> Result {
    println!("ready");
    for line in std::io::stdin().lines() {
        match answer(&db, &line?).await {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("failed: {error}"),
        }
    }
    Ok(db.shutdown().await?)
}

async fn answer(db: &Db, line: &str) -> Result<String> {
    match Vec::from_iter(line.split(' '))[..] {
        ["count"] => return Ok(format!("{} {}", db.count(Item::all()).await?, db.count(Note::all()).await?)),
        ["shelf", shelf] => return Ok(db.query(Item::by_shelf(shelf.parse::<u64>()?)).await?.len().to_string()),
        ["hash"] => return Ok(db.state_hash().await.map(|state| format!("{} {:x?}", state.round, state.hash))?),
        ["invite", "voter"] => return Ok(db.invite(Role::Voter).await?.to_string()),
        ["invite", "client"] => return Ok(db.invite(Role::Client).await?.to_string()),
        ["invite", "admin"] => return Ok(db.shared_invite(Role::Admin, Duration::from_secs(600)).await?.to_string()),
        ["put", start, end, bytes] => {
            let ids = start.parse()?..end.parse()?;
            db.put_records(items(ids.clone(), bytes.parse()?)).await?;
            db.put_records(ids.map(|id| Note { id })).await?;
        }
        ["note", id] => _ = db.put_record(Note { id: id.parse()? }).await?,
        ["remove", start] => _ = db.remove_records(Item::range(start.parse::<u64>()?..)).await?,
        ["forget"] => db.forget_history().await?,
        ["backup", file] => _ = db.backup(file).await?,
        ["synced"] => db.synced().await?,
        _ => return Err("unknown command".into()),
    }
    Ok("done".into())
}

/// Writes 20 MB, and keeps one record.
fn fill_and_empty_store(file: &str) -> Result {
    let store = Store::<Item>::open(file, StoreKind::Redb)?;
    store.put_records(items(0..400, 50_000))?;
    store.remove_records(Item::range(1..))?;
    drop(store);

    assert_eq!(Store::<Item>::open(file, StoreKind::Redb)?.verify()?.records, 1);
    Ok(())
}

async fn check_released(directory: &str) -> Result {
    let mut expected = released::accounts();
    for id in [100, 101] {
        let db = Netabase::<released::Bank>::start().data_dir(directory).await?;
        assert_eq!(db.query(released::Account::all()).await?, expected);
        assert_eq!(db.query(released::Voucher::all()).await?, released::vouchers());

        db.put_record(released::account(id)).await?;
        expected.push(released::account(id));
        db.shutdown().await?;
    }
    Ok(())
}
