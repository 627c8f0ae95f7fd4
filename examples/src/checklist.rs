//! A checklist that two devices reorder while they are offline. Each item is a record with a `Position`.
//!
//! Run it with `cargo run -p netabase-examples --bin checklist`. It works in a temporary directory and ends by itself.

use netabase::Position;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

/// One device can move an item while another one ticks it.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Item {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    position: Position,
    text: String,
    is_done: bool,
}

type Checklist = Netabase<Item>;

async fn insert(list: &Checklist, index: usize, text: &str) -> netabase::Result<u64> {
    let id = getrandom::u64().expect("the system has random numbers");
    let position = make_room(list, id, index).await?;
    list.put_record(Item { id, position, text: text.to_owned(), is_done: false }).await?;
    Ok(id)
}

async fn move_to(list: &Checklist, id: u64, index: usize) -> netabase::Result<()> {
    let position = make_room(list, id, index).await?;
    set_position(list, id, position).await
}

/// Returns the position that gives an item this index.
async fn make_room(list: &Checklist, id: u64, index: usize) -> netabase::Result<Position> {
    let mut others = list.query(Item::by_position(..)).await?;
    others.retain(|item| item.id != id);

    let placement = Position::place(others.iter().map(|item| &item.position), index)?;
    // Other items move only if the neighbours have equal positions, as after copying an item.
    for (other, position) in placement.moves {
        set_position(list, others[other].id, position).await?;
    }
    Ok(placement.position)
}

async fn set_position(list: &Checklist, id: u64, position: Position) -> netabase::Result<()> {
    list.update_record::<Item>(id, move |item| item.position = position.clone()).await?;
    Ok(())
}

async fn show(heading: &str, list: &Checklist) -> netabase::Result<()> {
    println!("{heading}:");
    for item in list.query(Item::by_position(..)).await? {
        println!("  [{}] {}", if item.is_done { 'x' } else { ' ' }, item.text);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let dir = |name: &str| scratch.path().join(name);
    let server = Checklist::start().data_dir(dir("server")).listen("/ip4/127.0.0.1/tcp/0").await?;
    insert(&server, 0, "tent").await?;
    insert(&server, 1, "stove").await?;
    let map = insert(&server, 2, "map").await?;

    let phone = Checklist::connect(server.invite(Role::Client).await?).data_dir(dir("phone")).await?;
    let laptop = Checklist::connect(server.invite(Role::Client).await?).data_dir(dir("laptop")).await?;
    for device in [&phone, &laptop] {
        device.synced().await?;
        device.pause_sync()?;
    }

    insert(&phone, 1, "pegs").await?;
    move_to(&phone, map, 0).await?;
    show("the phone adds pegs, and moves the map", &phone).await?;

    insert(&laptop, 1, "poles").await?;
    laptop.update_record::<Item>(map, |item| item.is_done = true).await?;
    show("the laptop adds poles at the same place, and ticks the map", &laptop).await?;

    for device in [&phone, &laptop] {
        device.resume_sync()?;
        device.synced().await?;
    }
    insert(&laptop, 3, "hammer").await?;
    show("after a sync, a hammer goes between the new items", &laptop).await?;

    for handle in [phone, laptop, server] {
        handle.shutdown().await?;
    }
    Ok(())
}
