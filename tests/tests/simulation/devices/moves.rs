//! A record that moves to another key loses nothing that others type meanwhile.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Error, Netabase, Record as _, Result};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::{HandleKind, test_in_simulation, wait_until};
use serde_json::json;
use tokio::time::sleep;

use super::removals::append;
use super::{TEAM, card, simulate, start, stored, synced};

test_in_simulation!(node and client: a_move_keeps_what_an_offline_copy_has_typed, a_refused_move_changes_nothing);

async fn fill(db: &Netabase<Boards>) -> Result<()> {
    db.put_records((1..=4).map(|id| card(id, "agenda"))).await.map(drop)
}

/// The cards 1 to 3 move, and card 4 is only removed. Nobody edits card 3.
async fn move_and_edit(mover: &Netabase<Boards>, editor: &Netabase<Boards>) -> Result<()> {
    mover.json()?.move_record("card", &json!([TEAM, 1]), &json!({"id": 11})).await?;
    for id in 2..=3 {
        mover.move_record::<Card>((TEAM, id), |card| card.id += 10).await?;
    }
    mover.remove_record::<Card>((TEAM, 4)).await?;

    for id in [1, 2, 4] {
        append(editor, id, " minutes").await?;
    }
    Ok(())
}

async fn assert_nothing_is_lost(apps: [&Netabase<Boards>; 2]) -> Result<()> {
    let returned = [1, 2, 4].map(|id| card(id, "agenda minutes"));
    let expected = Vec::from_iter(returned.into_iter().chain((11..=13).map(|id| card(id, "agenda"))));
    for db in apps {
        wait_until(async || db.query(Card::all()).await.is_ok_and(|cards| cards == expected)).await;
    }

    apps[0].remove_record::<Card>((TEAM, 1)).await?;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(apps[1].query(Card::all()).await?, expected[1..], "a further removal stays");
    Ok(())
}

async fn a_move_keeps_what_an_offline_copy_has_typed(kind: HandleKind) -> Result<()> {
    let mut cluster = Cluster::<Boards>::start(1).await?;
    let mover = kind.of(&cluster).await?;
    fill(&mover).await?;
    let laptop = Device::default();
    let editor = cluster.start_copy(&laptop).await?;
    editor.synced().await?;

    cluster.take_offline(&laptop);
    move_and_edit(&mover, &editor).await?;
    cluster.heal();
    assert_nothing_is_lost([&mover, &editor]).await
}

#[test]
fn an_offline_move_keeps_later_text_although_its_app_restarts() {
    for is_scoped in [true, false] {
        simulate(async |_| {
            let mut cluster = Cluster::<Boards>::start(1).await?;
            let node = cluster.node(0);
            fill(&node).await?;
            let phone = Device::default();
            let open = async |cluster: &Cluster<Boards>| {
                if is_scoped { start(cluster, &phone).await } else { cluster.start_copy(&phone).await }
            };
            let mover = open(&cluster).await?;
            mover.synced().await?;

            cluster.take_offline(&phone);
            move_and_edit(&mover, &node).await?;
            mover.shutdown().await?;
            cluster.heal();
            assert_nothing_is_lost([&open(&cluster).await?, &node]).await
        });
    }
}

#[test]
fn forgetting_the_history_erases_the_plain_fields_of_a_moved_record() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(Card { title: "a removed title".into(), ..Card::of(TEAM, 1) }).await?;
        node.move_record::<Card>((TEAM, 1), |card| (card.id, card.title) = (2, "a live title".into())).await?;
        node.forget_history().await?;

        let (_, backup) = node.backup_to(Vec::new()).await?;
        let backup = String::from_utf8_lossy(&backup);
        assert!(backup.contains("a live title") && !backup.contains("a removed title"));
        Ok(())
    });
}

async fn a_refused_move_changes_nothing(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_records([card(1, "one"), card(2, "two")]).await?;
    let move_to = async |from, to| db.move_record::<Card>((TEAM, from), move |card| card.id = to).await;

    assert!(move_to(7, 8).await?.is_none());
    assert!(matches!(move_to(1, 1).await, Err(Error::InvalidCall { call: "move_record", .. })));
    assert!(matches!(move_to(1, 2).await, Err(Error::AlreadyExists { .. })));

    // A record may return to its key.
    for (from, to) in [(1, 3), (3, 1), (1, 4)] {
        assert_eq!(move_to(from, to).await?.map(|(_, card)| card), Some(card(to, "one")));
    }
    append(&db, 4, "!").await?;
    move_to(4, 1).await?;
    assert_eq!(db.query(Card::all()).await?, [card(1, "one!"), card(2, "two")]);
    assert!(db.trash(Card::all()).await?.is_empty());
    Ok(())
}

#[test]
fn equal_moves_of_two_copies_count_once() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "agenda")).await?;
        let phone = Device::default();
        let device = start(&cluster, &phone).await?;
        device.synced().await?;

        cluster.take_offline(&phone);
        for db in [&node, &device] {
            db.move_record::<Card>((TEAM, 1), |card| card.id = 2).await?;
        }
        cluster.heal();
        synced(&device, &node, 30).await?;
        assert_eq!(node.count(Card::all()).await?, 1);
        assert_eq!(stored(&node, 2).await?, card(2, "agenda"));
        Ok(())
    });
}
