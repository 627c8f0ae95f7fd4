//! Removals, undos and creations of one record at the same time.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Netabase, NetabaseSchema, Record as _, Result, ScopeAccess, Text};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{TEAM, card, simulate, start, stored, synced};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Memo {
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) is_public: bool,
    #[netabase(merge)]
    pub(super) text: Text,
}

pub(super) fn memo_rules() -> ClientRules<Memo, ()> {
    ClientRules::new(|_: &str| Some(())).allow_reads_by_key::<Memo>(|(), _| true).allow_writes::<Memo>(|(), _, _| true)
}

/// Makes calls on a device and on a node that are apart. Both begin with card 1. Then checks the card `id`.
pub(super) fn while_apart(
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

        let card = stored(&node, id).await?;
        let mut found: Vec<_> = card.text.split_whitespace().collect();
        found.sort_unstable();
        assert_eq!((&found[..], card.count.value()), (words, count));
        Ok(())
    });
}

pub(super) async fn append(db: &Netabase<Boards>, id: u64, word: &'static str) -> Result<()> {
    db.update_record::<Card>((TEAM, id), move |card| card.text.push_str(word)).await.map(drop)
}

pub(super) async fn replace(db: &Netabase<Boards>, card: Card) -> Result<()> {
    sleep(Duration::from_secs(1)).await;
    db.remove_record::<Card>((TEAM, card.id)).await?;
    db.put_record(card).await.map(drop)
}

#[test]
fn an_undo_keeps_what_was_typed_since_its_read() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        let read = stored(device, 1).await?;
        append(device, 1, "here ").await?;
        replace(device, read).await?;
        append(node, 1, "there ").await
    };
    while_apart(calls, 1, &["agenda", "here", "there"], 5);
}

#[test]
fn an_undo_brings_no_deleted_words_back() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        let read = stored(node, 1).await?;
        node.update_record::<Card>((TEAM, 1), |card| card.text.set("minutes ")).await?;
        replace(node, read).await
    };
    while_apart(calls, 1, &["minutes"], 5);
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
fn an_undo_finds_its_record_among_those_of_the_key() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        let read = stored(node, 1).await?;
        append(node, 1, "more ").await?;
        replace(node, card(1, "other ")).await?;
        replace(node, read).await
    };
    while_apart(calls, 1, &["agenda", "more"], 5);
}

#[test]
fn an_undo_finds_its_record_after_many_others() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        append(node, 1, "a ").await?;
        let read = stored(node, 1).await?;
        for _ in 0..8 {
            replace(node, card(1, "agenda ")).await?;
        }
        replace(node, read).await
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
            db.remove_record::<Card>((TEAM, 1)).await?;
            cluster.heal();
            synced(&db, &node, 30).await?;

            let undoer = if is_offline { &node } else { &db };
            undoer.put_record(read.clone()).await?;
            synced(&db, &node, 30).await?;
            assert_eq!(stored(&node, 1).await?, read);
            Ok(())
        });
    }
}

#[test]
fn a_save_undoes_an_earlier_removal_that_arrives_later() {
    for saves_on_device in [true, false] {
        let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
            let (editor, remover) = if saves_on_device { (device, node) } else { (node, device) };
            remover.remove_record::<Card>((TEAM, 1)).await?;
            sleep(Duration::from_secs(1)).await;
            let mut shown = stored(editor, 1).await?;
            shown.text.push_str("minutes");
            editor.put_record(shown).await.map(drop)
        };
        while_apart(calls, 1, &["agenda", "minutes"], 5);
    }
}

#[test]
fn a_copy_keeps_its_template_although_an_equal_one_was_removed() {
    let calls = async |device: &Netabase<Boards>, node: &Netabase<Boards>| {
        node.insert_record(Card { id: 2, ..stored(node, 1).await? }).await?;
        append(node, 2, "removed ").await?;
        node.remove_record::<Card>((TEAM, 2)).await?;
        sleep(Duration::from_secs(1)).await;
        device.insert_record(Card { id: 2, ..stored(device, 1).await? }).await.map(drop)
    };
    while_apart(calls, 2, &["agenda"], 5);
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

#[test]
fn under_a_read_rule_an_undo_with_other_plain_fields_adds_no_text() {
    simulate(async |_| {
        let cluster = Cluster::<Memo>::start(1).client_rules(memo_rules()).await?;
        let node = cluster.node(0);
        let user = cluster.client().await?;
        node.put_record(Memo { id: 1, is_public: true, text: "public".into() }).await?;
        let read = user.get_record::<Memo>(1).await?.expect("it is public");

        let hide = |memo: &mut Memo| {
            memo.is_public = false;
            memo.text.push_str(" secret");
        };
        node.update_record(1, hide).await?;
        node.remove_record::<Memo>(1).await?;
        user.put_record(read).await?;
        assert_eq!(user.get_record::<Memo>(1).await?.expect("it is back").text, "public");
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
        db.remove_record::<Card>((TEAM, 1)).await?;

        let has_arrived = async |cluster: &Cluster<Boards>| {
            cluster.node(0).get_record::<Card>((TEAM, 2)).await.is_ok_and(|it| it.is_some())
        };
        cluster.heal();
        cluster.delay_messages(Duration::from_secs(1)..Duration::from_secs(1));
        cluster.reorder_messages(1_000);
        wait_until(|| has_arrived(&cluster)).await;
        db.put_record(read.clone()).await?;

        synced(&db, &cluster.node(0), 60).await?;
        assert_eq!(stored(&db, 1).await?, read);
        Ok(())
    });
}

#[test]
fn a_key_with_new_readers_shows_nothing_of_its_removed_record() {
    simulate(async |_| {
        let mut cluster = Cluster::<Memo>::start(3).client_rules(memo_rules()).await?;
        let [node, apart] = [0, 2].map(|host| cluster.node(host));
        let secret = |id| Memo { id, is_public: false, text: "secret".into() };
        node.put_records([0, 1, 2].map(secret)).await?;
        wait_until(async || apart.count(Memo::all()).await.is_ok_and(|count| count == 3)).await;

        cluster.partition([&[0, 1], &[2]]);
        apart.update_record::<Memo>(0, |memo| memo.text.push_str(" edit")).await?;
        for again in [apart.get_record::<Memo>(1).await?.expect("it has arrived"), secret(2)] {
            node.remove_record::<Memo>(again.id).await?;
            sleep(Duration::from_secs(1)).await;
            apart.remove_record::<Memo>(again.id).await?;
            apart.put_record(again).await?;
        }
        sleep(Duration::from_secs(1)).await;
        node.remove_record::<Memo>(0).await?;
        node.put_records([0, 1, 2].map(|id| Memo { id, is_public: true, text: "public".into() })).await?;

        cluster.heal();
        wait_until(async || apart.query(Memo::all()).await.is_ok_and(|all| all.iter().all(|it| it.is_public))).await;
        for id in 0..3 {
            assert_eq!(apart.get_record::<Memo>(id).await?.expect("it exists").text, "public", "memo {id}");
        }
        Ok(())
    });
}

#[test]
fn a_late_save_brings_no_earlier_record_back() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        append(node, 1, "secret ").await?;
        replace(node, card(1, "agenda ")).await?;
        let read = stored(node, 1).await?;
        node.update_record::<Card>((TEAM, 1), |card| card.text.set("plot")).await?;
        node.put_record(read).await.map(drop)
    };
    while_apart(calls, 1, &["plot"], 5);
}

#[test]
fn under_a_read_rule_an_undo_revives_only_the_record_with_its_plain_fields() {
    simulate(async |_| {
        let cluster = Cluster::<Memo>::start(1).client_rules(memo_rules()).await?;
        let node = cluster.node(0);
        for (id, db) in [(1, node.clone()), (2, cluster.client().await?)] {
            node.put_record(Memo { id, is_public: false, text: "Untitled secret".into() }).await?;
            node.remove_record::<Memo>(id).await?;
            node.put_record(Memo { id, is_public: true, text: "Untitled".into() }).await?;

            let read = db.get_record::<Memo>(id).await?.expect("it is public");
            node.update_record::<Memo>(id, |memo| memo.text.set("Untitle")).await?;
            db.remove_record::<Memo>(id).await?;
            db.put_record(read).await?;
            assert_eq!(db.get_record::<Memo>(id).await?.expect("it is back").text, "Untitle");
        }
        Ok(())
    });
}
