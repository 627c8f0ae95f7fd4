//! A node of a private network, which finds the others with mDNS, at the addresses after the key, or in a DHT.

use std::process::ExitCode;
use std::time::Instant;

use netabase::{Discovery, Netabase, NetabaseSchema, NetworkKey, PublisherId, Record};
use serde::{Deserialize, Serialize};

use super::{lines, print_line};
use crate::words;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", publish)]
struct Message {
    #[netabase(key)]
    id: u64,
}

pub(super) async fn run(key: NetworkKey) -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let (Some(dir), Some(listen)) = (arguments.next(), arguments.next()) else { return ExitCode::FAILURE };
    let further: Vec<String> = arguments.skip(1).collect();
    let start = Netabase::<Message>::start().data_dir(dir).listen(listen).private_network(key);
    let start = match further.split_first() {
        Some((word, bootstrap)) if word == "dht" => {
            start.discover(Discovery::global(bootstrap).dht_listen("/ip4/127.0.0.1/tcp/0").without_mdns())
        }
        _ => start.discover(Discovery::local()).peers(further),
    };
    let db = match start.await {
        Ok(db) => db,
        Err(error) => {
            print_line(&format!("failed {error}"));
            return ExitCode::FAILURE;
        }
    };
    print_line("started");
    let mut lines = lines();
    while let Some(line) = lines.recv().await {
        match words::split(&line) {
            ("connected", _) => {
                let peers = db.status().await.map(|status| status.peers).unwrap_or_default();
                print_line(&format!("connected {}", peers.iter().filter(|peer| peer.connected).count()));
            }
            ("put", id) => match db.put_record(Message { id: id.parse().unwrap_or(0) }).await {
                Ok(_) => print_line("put ok"),
                Err(error) => print_line(&format!("put {error}")),
            },
            ("counted", _) => match db.count(Message::all()).await {
                Ok(count) => print_line(&format!("counted {count}")),
                Err(error) => print_line(&format!("counted - {error}")),
            },
            ("dht", _) => {
                let addresses = db.status().await.map(|status| status.dht_addresses).unwrap_or_default();
                let address = addresses.first().map_or_else(|| "-".to_owned(), ToString::to_string);
                print_line(&format!("dht {address}"));
            }
            // The known nodes of the DHT, once it has all records of this node.
            ("published", _) => {
                let status = db.status().await.ok().filter(|status| status.published);
                let nodes = status.map_or_else(|| "-".to_owned(), |status| status.dht_nodes.to_string());
                print_line(&format!("published {nodes}"));
            }
            ("publisher", _) => match db.publisher_id() {
                Ok(publisher) => print_line(&format!("publisher {publisher}")),
                Err(error) => print_line(&format!("publisher - {error}")),
            },
            ("fetch", record) => match fetch(&db, record).await {
                Ok(micros) => print_line(&format!("fetch {micros}")),
                Err(error) => print_line(&format!("fetch - {error}")),
            },
            _ => {}
        }
    }
    ExitCode::SUCCESS
}

/// Fetches the record `<publisher> <id>` from the DHT, and returns how many microseconds that took.
async fn fetch(db: &Netabase<Message>, record: &str) -> Result<u128, String> {
    let (publisher, id) = words::split(record);
    let publisher: PublisherId = publisher.parse().map_err(|error: netabase::Error| error.to_string())?;
    let id: u64 = id.parse().map_err(|_| "the id is no number")?;
    let start = Instant::now();
    let records = db.published_by::<Message>(publisher).map_err(|error| error.to_string())?;
    match records.fetch_record::<Message>(id).await {
        Ok(Some(record)) if record.id == id => Ok(start.elapsed().as_micros()),
        Ok(_) => Err("not found".into()),
        Err(error) => Err(error.to_string()),
    }
}
