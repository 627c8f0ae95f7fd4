//! Two devices insert, copy and move the items of a list, mostly offline. Each call must do what it does to a `Vec`.

mod positions;
mod updates;

use std::collections::BTreeSet;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{Counter, Position, Result, Set, Text, leading};
use serde::{Deserialize, Serialize};

const LIST: u64 = 0;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
#[netabase(index(name = "by_order", fields(list, position)))]
struct Item {
    #[netabase(key)]
    id: u64,
    list: u64,
    position: Position,
    #[netabase(merge)]
    tags: Set<u64>,
    #[netabase(merge)]
    views: Counter,
    #[netabase(merge)]
    text: Text,
}

async fn items(db: &Netabase<Item>) -> Result<Vec<Item>> {
    db.query(Item::by_order(leading(LIST))).await
}

fn ids(items: &[Item]) -> Vec<u64> {
    items.iter().map(|item| item.id).collect()
}

async fn set_position(db: &Netabase<Item>, id: u64, position: Position) -> Result<()> {
    db.update_record::<Item>(id, move |item| item.position = position.clone()).await.map(drop)
}

/// Makes one change, and returns the id of its item.
async fn change(db: &Netabase<Item>, random: &mut Random) -> Result<u64> {
    let mut others = items(db).await?;
    let mut id = random.next_number();
    if !others.is_empty() && random.happens(300) {
        db.put_record(Item { id, ..others.remove(random.index(others.len())) }).await?;
        return Ok(id);
    }

    let is_move = !others.is_empty() && random.happens(500);
    if is_move {
        id = others.remove(random.index(others.len())).id;
    }
    let mut expected = ids(&others);
    let index = random.index(others.len() + 1);
    let placement = Position::place(others.iter().map(|item| &item.position), index)?;
    for (other, position) in placement.moves {
        set_position(db, others[other].id, position).await?;
        let mut shown = ids(&items(db).await?);
        shown.retain(|shown| *shown != id);
        assert_eq!(shown, expected, "making room keeps the order");
    }

    if is_move {
        set_position(db, id, placement.position).await?;
    } else {
        db.put_record(Item { id, position: placement.position, ..Item::default() }).await?;
    }
    expected.insert(index, id);
    assert_eq!(ids(&items(db).await?), expected);
    Ok(id)
}

async fn reorder(random: &mut Random) -> Result<()> {
    let cluster = Cluster::<Item>::start(1).await?;
    let phone = cluster.start_copy(&Device::default()).await?;
    let laptop = cluster.start_copy(&Device::default()).await?;
    let mut all = BTreeSet::new();
    for _ in 0..4 {
        for device in [&phone, &laptop] {
            device.pause_sync()?;
            for _ in 0..4 {
                all.insert(change(device, random).await?);
            }
        }

        for device in [&phone, &laptop, &phone] {
            device.resume_sync()?;
            device.synced().await?;
        }
        let shown = items(&phone).await?;
        assert_eq!(shown, items(&laptop).await?);
        assert_eq!(shown.len(), all.len());
    }
    Ok(())
}

#[test]
fn a_list_changes_like_a_vec() {
    Simulation::seeds(5).run(async |mut random| reorder(&mut random).await);
}
