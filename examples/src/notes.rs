//! Notes on three devices that are offline most of the time. Each one writes its own copy, and they exchange their notes
//! when they meet. There is no server.
//!
//! Run it with `cargo run -p netabase-examples --bin notes`. It starts three nodes in this process, lets them write
//! without a connection, and shows what they have afterwards. It works in a temporary directory and ends by itself.

use std::path::Path;

use netabase::prelude::*;
use netabase::{Counter, NetworkKey, Set, Text};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key)]
    title: String,
    /// In fields with `merge`, the changes of all devices count. In others, the last change wins.
    #[netabase(merge)]
    body: Text,
    #[netabase(merge)]
    tags: Set<String>,
    #[netabase(merge)]
    bottles: Counter,
}

type Device = Netabase<Note>;

/// Starts a device that connects to the others.
async fn online(dir: &Path, key: &NetworkKey, others: &[&Device]) -> netabase::Result<Device> {
    let mut addresses = Vec::new();
    for other in others {
        addresses.extend(other.network()?.listen_addresses().iter().map(ToString::to_string));
    }
    let start = Netabase::<Note>::start().data_dir(dir).private_network(key.clone());
    start.listen("/ip4/127.0.0.1/tcp/0").peers(addresses).await
}

/// Starts a device without a connection.
async fn offline(dir: &Path, key: &NetworkKey) -> netabase::Result<Device> {
    Netabase::<Note>::start().data_dir(dir).private_network(key.clone()).await
}

/// Waits until a device has the same notes as another one.
async fn wait_for(device: &Device, other: &Device) -> netabase::Result<()> {
    let mut changes = device.watch(Note::all()).with_current().await?;
    while device.content_hash().await? != other.content_hash().await? {
        changes.next().await.ok_or(Error::ShutDown)??;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let dir = |name: &str| scratch.path().join(name);
    // All devices of one person have the same key. `println!("{key}")` prints it, to be copied.
    let key = NetworkKey::generate()?;

    let phone = online(&dir("phone"), &key, &[]).await?;
    let laptop = online(&dir("laptop"), &key, &[&phone]).await?;
    let tablet = online(&dir("tablet"), &key, &[&phone]).await?;
    let body = Text::from("On Friday at Eve's place");
    phone.put_record(Note { title: "Party".into(), body, tags: Set::default(), bottles: Counter::default() }).await?;
    wait_for(&laptop, &phone).await?;
    wait_for(&tablet, &phone).await?;
    println!("all three devices have the note");
    for device in [phone, laptop, tablet] {
        device.shutdown().await?;
    }

    println!("without a connection:");
    let phone = offline(&dir("phone"), &key).await?;
    // An editor returns the whole text. Only the difference is stored.
    let opened = phone.get_record::<Note>("Party").await?.expect("the phone has created the note");
    let mut edited = opened.clone();
    edited.body.set("On Saturday at Eve's place");
    phone.save_changes(&opened, &edited).await?;
    println!("- the phone changes the day in the text");
    phone.shutdown().await?;
    for (name, tag, bottles) in [("laptop", "friends", 2), ("tablet", "music", 3)] {
        let device = offline(&dir(name), &key).await?;
        let change = move |note: &mut Note| {
            note.tags.insert(tag.to_owned());
            note.bottles.add(bottles);
            note.body.push_str(&format!("\nThe {name} brings {bottles} bottles."));
        };
        device.update_record::<Note>("Party", change).await?;
        println!("- the {name} adds the tag \"{tag}\", {bottles} bottles, and a line to the text");
        device.shutdown().await?;
    }

    let phone = online(&dir("phone"), &key, &[]).await?;
    let laptop = online(&dir("laptop"), &key, &[&phone]).await?;
    let tablet = online(&dir("tablet"), &key, &[&phone]).await?;
    let mut changes = phone.watch(Note::all()).with_current().await?;
    while let Some(change) = changes.next().await {
        if let Change::Put { record, .. } = change?
            && record.tags.len() == 2
        {
            let tags: Vec<&String> = record.tags.iter().collect();
            println!(
                "connected again: tags {tags:?}, {} bottles, and this text:\n{}",
                record.bottles.value(),
                record.body
            );
            break;
        }
    }
    wait_for(&laptop, &phone).await?;
    wait_for(&tablet, &phone).await?;
    println!("all three devices have the same notes");
    for device in [phone, laptop, tablet] {
        device.shutdown().await?;
    }
    Ok(())
}
