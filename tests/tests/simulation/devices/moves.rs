//! A record that moves to another key loses nothing that others type meanwhile.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Netabase, Record as _, Result};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::{HandleKind, test_in_simulation, wait_until};
use tokio::time::sleep;

use super::removals::{append, while_apart};
use super::{TEAM, card, simulate, start, stored};

test_in_simulation!(node and client: a_move_keeps_what_an_offline_copy_has_typed);

async fn fill(db: &Netabase<Boards>) -> Result<()> {
    db.put_records((1..=4).map(|id| card(id, "agenda"))).await.map(drop)
}

/// The cards 1 to 3 move, and card 4 is only removed. Nobody edits card 3.
async fn move_and_edit(mover: &Netabase<Boards>, editor: &Netabase<Boards>) -> Result<()> {
    let cards = mover.query(Card::all()).await?;
    mover.remove_record::<Card>((TEAM, 1)).await?;
    mover.put_records(cards.into_iter().take(3).map(|card| Card { id: card.id + 10, ..card })).await?;
    for id in 2..=4 {
        mover.remove_record::<Card>((TEAM, id)).await?;
    }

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
        node.put_record(Card { id: 2, title: "a live title".into(), ..stored(&node, 1).await? }).await?;
        node.remove_record::<Card>((TEAM, 1)).await?;
        node.forget_history().await?;

        let (_, backup) = node.backup_to(Vec::new()).await?;
        let backup = String::from_utf8_lossy(&backup);
        assert!(backup.contains("a live title") && !backup.contains("a removed title"));
        Ok(())
    });
}

#[test]
fn a_record_that_moves_back_continues_with_its_editors() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        let mut kept = stored(device, 1).await?;
        for (from, to, word) in [(1, 2, "away "), (2, 1, "back ")] {
            device.put_record(Card { id: to, ..stored(device, from).await? }).await?;
            device.remove_record::<Card>((TEAM, from)).await?;
            append(device, to, word).await?;
        }

        kept.text.push_str("kept ");
        device.put_record(kept).await?;
        append(node, 1, "there ").await
    };
    while_apart(calls, 1, &["agenda", "away", "back", "kept", "there"], 5);
}
