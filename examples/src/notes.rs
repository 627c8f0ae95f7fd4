//! Notes on three devices that are offline most of the time. Each one writes its own copy, and they exchange their notes
//! when they meet. There is no server.
//!
//! Run it with `cargo run -p netabase-examples --bin notes`. It starts three nodes in this process, lets them write
//! without a connection, and shows what they have afterwards. It works in a temporary directory and ends by itself.

use std::path::Path;
use std::time::SystemTime;

use netabase::prelude::*;
use netabase::{Counter, NetworkKey, Set, Text, TextEditor, TextEvent};
use serde::{Deserialize, Serialize};

/// The last change to each plain field wins.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    /// Random, so that two devices never create the same key.
    #[netabase(key)]
    id: u64,
    title: String,
    /// In days since 1970. A note in the trash still gets the edits of the other devices.
    trashed_on: Option<u64>,
    /// In fields with `merge`, the changes of all devices count.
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

async fn open_body(device: &Device, id: u64) -> netabase::Result<TextEditor> {
    Ok(device.open_text::<Note>(id, |note| &note.body).await?.expect("each device has the note"))
}

fn today() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() / 86_400)
}

/// Creates a note, and waits until all devices have it. Returns its key.
async fn share_note(dir: &Path, key: &NetworkKey) -> netabase::Result<u64> {
    let phone = online(&dir.join("phone"), key, &[]).await?;
    let laptop = online(&dir.join("laptop"), key, &[&phone]).await?;
    let tablet = online(&dir.join("tablet"), key, &[&phone]).await?;

    let id = getrandom::u64().expect("the system has random numbers");
    let body = Text::from("On Friday at Eve's place\n");
    phone.put_record(Note { id, title: "Party".into(), body, ..Note::default() }).await?;
    wait_for(&laptop, &phone).await?;
    wait_for(&tablet, &phone).await?;
    println!("all three devices have the note");

    for device in [phone, laptop, tablet] {
        device.shutdown().await?;
    }
    Ok(id)
}

async fn edit_offline(dir: &Path, key: &NetworkKey, id: u64) -> netabase::Result<()> {
    println!("without a connection:");
    for (name, tag, bottles) in [("laptop", "friends", 2), ("tablet", "music", 3)] {
        let device = offline(&dir.join(name), key).await?;

        // A text goes through an editor.
        let mut editor = open_body(&device, id).await?;
        editor.insert(editor.text().len(), &format!("The {name} brings {bottles} bottles.\n"))?;
        editor.close().await?;

        // A click is an update.
        device.update_record::<Note>(id, move |note| note.bottles.add(bottles)).await?;

        // A form saves what has changed since it was opened.
        let opened = device.get_record::<Note>(id).await?.expect("each device has the note");
        let mut edited = opened.clone();
        edited.tags.insert(tag.to_owned());
        device.save_changes(&opened, &edited).await?;

        println!("- the {name} adds a line to the text, {bottles} bottles, and the tag \"{tag}\"");
        device.shutdown().await?;
    }

    let phone = offline(&dir.join("phone"), key).await?;
    phone.update_record::<Note>(id, |note| note.trashed_on = Some(today())).await?;
    println!("- the phone puts the note into the trash");
    phone.shutdown().await
}

/// The user of the phone types, while the edits of the other devices arrive.
async fn meet(dir: &Path, key: &NetworkKey, id: u64) -> netabase::Result<()> {
    let phone = online(&dir.join("phone"), key, &[]).await?;
    phone.update_record::<Note>(id, |note| note.trashed_on = None).await?;
    let mut editor = open_body(&phone, id).await?;
    editor.replace("On ".len().."On Friday".len(), "Saturday")?;
    println!("the phone takes the note out of the trash, changes the day, and connects");

    let laptop = online(&dir.join("laptop"), key, &[&phone]).await?;
    let tablet = online(&dir.join("tablet"), key, &[&phone]).await?;
    while editor.text().lines().count() < 3 {
        if let TextEvent::Edited(edits) = editor.changed().await? {
            for edit in edits {
                println!("- someone else has typed {:?} at byte {}", edit.text, edit.range.start);
            }
        }
    }
    // The cursor is still after the day.
    editor.insert(editor.cursor(), " night")?;
    editor.close().await?;

    wait_for(&laptop, &phone).await?;
    wait_for(&tablet, &phone).await?;
    let note = tablet.get_record::<Note>(id).await?.expect("each device has the note");
    let tags: Vec<&String> = note.tags.iter().collect();
    println!("all three devices have the tags {tags:?}, {} bottles, and this text:", note.bottles.value());
    print!("{}", note.body);

    for device in [phone, laptop, tablet] {
        device.shutdown().await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    // All devices of one person have the same key. `println!("{key}")` prints it, to be copied.
    let key = NetworkKey::generate()?;

    let id = share_note(scratch.path(), &key).await?;
    edit_offline(scratch.path(), &key, id).await?;
    meet(scratch.path(), &key, id).await
}
