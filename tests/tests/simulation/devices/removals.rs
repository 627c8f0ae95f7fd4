//! Removals, undos and creations of one record at the same time.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Netabase, RemovedRecord, Result, ScopeAccess, WriteRefusal};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::wait_until;
use tokio::time::sleep;

use super::{TEAM, card, simulate, start, stored, synced};

/// Makes calls on a device and on a node that are apart. Both begin with card 1. The device retries what it gets back. Then checks
/// the card `id`.
fn while_apart(
    calls: impl AsyncFn(&Netabase<Boards>, &Netabase<Boards>) -> Result<()>,
    id: u64,
    words: &[&str],
    count: i64,
) {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let phone = Device::default();
        let device = start(&cluster, &phone).await?;
        node.put_record(card(1, "agenda ")).await?;
        synced(&device, &node, 30).await?;

        cluster.take_offline(&phone);
        calls(&device, &node).await?;
        cluster.heal();
        synced(&device, &node, 30).await?;
        retry_all(&device).await?;
        synced(&device, &node, 30).await?;

        let card = stored(&node, id).await?;
        let mut found: Vec<_> = card.text.split_whitespace().collect();
        found.sort_unstable();
        assert_eq!((&found[..], card.count.value()), (words, count));
        Ok(())
    });
}

async fn retry_all(device: &Netabase<Boards>) -> Result<()> {
    for write in device.refused_writes::<Card>().await? {
        if write.record.is_some() {
            device.retry_refused_write(write.id).await?;
        }
    }
    Ok(())
}

pub(super) async fn append(db: &Netabase<Boards>, id: u64, word: &'static str) -> Result<()> {
    db.update_record::<Card>((TEAM, id), move |card| card.text.push_str(word)).await.map(drop)
}

pub(super) async fn replace(db: &Netabase<Boards>, card: Card) -> Result<()> {
    sleep(Duration::from_secs(1)).await;
    db.remove_record::<Card>((TEAM, card.id)).await?;
    db.put_record(card).await.map(drop)
}

async fn take(db: &Netabase<Boards>) -> Result<RemovedRecord<Card>> {
    Ok(db.take_record((TEAM, 1)).await?.expect("the card exists"))
}

#[test]
fn a_restore_keeps_what_others_have_typed() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        append(device, 1, "here ").await?;
        device.restore_record(&take(device).await?).await?;
        append(node, 1, "there ").await
    };
    while_apart(calls, 1, &["agenda", "here", "there"], 5);
}

#[test]
fn a_removal_ends_only_what_its_copy_has_seen_whatever_the_clocks_say() {
    let changes: [fn(&mut Card); 4] = [
        |card| card.count.add(1),
        |card| _ = card.marks.insert(3),
        |card| card.text.remove(0..1),
        |card| card.rank = 1,
    ];
    for change in changes {
        for (is_scoped, removes_first) in [(true, true), (true, false), (false, true), (false, false)] {
            simulate(async |_| {
                let mut cluster = Cluster::<Boards>::start(1).await?;
                let node = cluster.node(0);
                node.put_record(card(1, "agenda")).await?;
                let phone = Device::default();
                let remover =
                    if is_scoped { start(&cluster, &phone).await? } else { cluster.start_copy(&phone).await? };
                remover.synced().await?;

                cluster.take_offline(&phone);
                for is_removal in [removes_first, !removes_first] {
                    sleep(Duration::from_secs(1)).await;
                    match is_removal {
                        true => drop(take(&remover).await?),
                        false => drop(node.update_record((TEAM, 1), change).await?),
                    }
                }
                cluster.heal();
                sleep(Duration::from_secs(60)).await;

                let mut expected = card(1, "agenda");
                change(&mut expected);
                for db in [&node, &remover] {
                    assert_eq!(
                        db.get_record((TEAM, 1)).await?.as_ref(),
                        Some(&expected),
                        "{is_scoped} {removes_first}"
                    );
                }
                Ok(())
            });
        }
    }
}

#[test]
fn a_removal_keeps_the_change_of_an_editor_that_has_left() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "agenda")).await?;
        let phone = Device::default();
        let remover = start(&cluster, &phone).await?;
        let editor = start(&cluster, &Device::default()).await?;
        synced(&remover, &node, 30).await?;

        cluster.take_offline(&phone);
        remover.remove_record::<Card>((TEAM, 1)).await?;
        lengthen(&editor).await?;
        synced(&editor, &node, 30).await?;
        editor.shutdown().await?;

        cluster.heal();
        synced(&remover, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, Card { rank: 1, ..card(1, "agendas") });

        let refused = remover.refused_writes::<Card>().await?;
        assert!(matches!(&refused[..], [write] if write.record.is_none() && write.reason == WriteRefusal::Changed));
        remover.retry_refused_write(refused[0].id).await?;
        synced(&remover, &node, 30).await?;
        assert_eq!(node.get_record::<Card>((TEAM, 1)).await?, None);
        Ok(())
    });
}

async fn lengthen(db: &Netabase<Boards>) -> Result<()> {
    sleep(Duration::from_secs(1)).await;
    let edit = |card: &mut Card| {
        card.text.insert("agenda".len(), "s");
        card.rank = 1;
    };
    db.update_record((TEAM, 1), edit).await.map(drop)
}

#[test]
fn an_update_that_wins_against_a_removal_brings_the_whole_record_back() {
    for edits_on_device in [true, false] {
        let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
            let (editor, remover) = if edits_on_device { (device, node) } else { (node, device) };
            append(remover, 1, "unseen").await?;
            remover.remove_record::<Card>((TEAM, 1)).await?;
            lengthen(editor).await
        };
        while_apart(calls, 1, &["agendas", "unseen"], 5);
    }
}

#[test]
fn an_insert_after_a_removal_returns_to_what_was_read() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        let read = stored(node, 1).await?;
        append(node, 1, "spam ").await?;
        node.remove_record::<Card>((TEAM, 1)).await?;
        node.insert_record(read).await.map(drop)
    };
    while_apart(calls, 1, &["agenda"], 5);
}

#[test]
fn two_copies_of_a_template_have_it_once() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        for (db, word) in [(node, "there "), (device, "here ")] {
            db.insert_record(Card { id: 2, ..stored(db, 1).await? }).await?;
            append(db, 2, word).await?;
        }
        Ok(())
    };
    while_apart(calls, 2, &["agenda", "here", "there"], 5);
}

#[test]
fn two_creations_after_two_removals_merge() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        replace(node, card(1, "there ")).await?;
        replace(device, card(1, "here ")).await
    };
    while_apart(calls, 1, &["here", "there"], 10);
}

#[test]
fn a_restore_finds_its_record_after_many_others() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        append(node, 1, "a ").await?;
        let removed = take(node).await?;
        for _ in 0..9 {
            node.insert_record(card(1, "agenda ")).await?;
            take(node).await?;
        }
        node.restore_record(&removed).await.map(drop)
    };
    while_apart(calls, 1, &["a", "agenda"], 5);
}

#[test]
fn an_undo_brings_back_no_forbidden_text() {
    for is_offline in [true, false] {
        simulate(async |_| {
            let rules = ClientRules::new(|_: &str| Some(()))
                .allow_scopes(|(), _: &String, _: &_| Ok(ScopeAccess::Write))
                .allow_writes::<Card>(|(), _, after| after.is_none_or(|card| !card.text.contains("spam")));
            let mut cluster = Cluster::<Boards>::start(1).client_rules(rules).await?;
            let node = cluster.node(0);
            node.put_record(card(1, "kept ")).await?;
            let phone = Device::default();
            let db = start(&cluster, &phone).await?;
            synced(&db, &node, 30).await?;
            let read = stored(&db, 1).await?;

            if is_offline {
                cluster.take_offline(&phone);
            }
            append(&db, 1, "spam").await?;
            sleep(Duration::from_secs(5)).await;
            let removed = take(&db).await?;
            cluster.heal();
            synced(&db, &node, 30).await?;

            match is_offline {
                true => drop(node.import_records([read.clone()]).await?),
                false => drop(db.restore_record(&removed).await?),
            }
            synced(&db, &node, 30).await?;
            assert_eq!(stored(&node, 1).await?, read);
            Ok(())
        });
    }
}

#[test]
fn a_creation_shows_nothing_of_a_concurrent_one_that_was_removed() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        node.insert_record(card(2, "removed ")).await?;
        node.remove_record::<Card>((TEAM, 2)).await?;
        device.insert_record(card(2, "new ")).await.map(drop)
    };
    while_apart(calls, 2, &["new"], 5);
}

#[test]
fn a_forbidden_removal_that_loses_against_a_later_write_ends_nothing() {
    simulate(async |_| {
        let rules = ClientRules::new(|_: &str| Some(()))
            .allow_scopes(|(), _: &String, _: &_| Ok(ScopeAccess::Write))
            .allow_writes::<Card>(|(), _, after| after.is_some());
        let mut cluster = Cluster::<Boards>::start(1).client_rules(rules).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "kept")).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        synced(&db, &node, 30).await?;

        cluster.take_offline(&phone);
        db.remove_record::<Card>((TEAM, 1)).await?;
        sleep(Duration::from_secs(1)).await;
        node.update_record::<Card>((TEAM, 1), |card| card.rank = 1).await?;
        cluster.heal();
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&db, 1).await?, Card { rank: 1, ..card(1, "kept") });
        Ok(())
    });
}

/// Regression test: the member discards a record that arrives together with its removal. Its answer erased the text of the undo.
#[test]
fn an_undo_overtakes_the_answer_to_its_removal() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        cluster.take_offline(&phone);
        db.put_record(card(1, "kept")).await?;
        let read = stored(&db, 1).await?;
        // This record shows when the upload has arrived.
        db.put_record(card(2, "")).await?;
        let removed = take(&db).await?;

        let has_arrived = async |cluster: &Cluster<Boards>| {
            cluster.node(0).get_record::<Card>((TEAM, 2)).await.is_ok_and(|it| it.is_some())
        };
        cluster.heal();
        cluster.delay_messages(Duration::from_secs(1)..Duration::from_secs(1));
        cluster.reorder_messages(1_000);
        wait_until(|| has_arrived(&cluster)).await;
        db.restore_record(&removed).await?;

        synced(&db, &cluster.node(0), 60).await?;
        assert_eq!(stored(&db, 1).await?, read);
        Ok(())
    });
}
