//! A write names what its author has read. So a removed record returns whole or not at all, and stays apart from that of another owner.

use std::time::Duration;

use futures::TryStreamExt as _;
use netabase::testing::{Cluster, Device};
use netabase::{Change, Error, Netabase, Record as _, Result, WriteRefusal};
use netabase_tests::boards::{Boards, Card};
use netabase_tests::{HandleKind, test_in_simulation};
use tokio::time::sleep;

use super::removals::{Memo, append, memo_rules, replace, while_apart};
use super::{TEAM, card, simulate, start, stored, synced};

test_in_simulation!(node and client:
    a_late_save_stays_out_of_a_record_with_other_readers,
    each_kind_of_read_names_its_record,
);

async fn a_late_save_stays_out_of_a_record_with_other_readers(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Memo>::start(1).client_rules(memo_rules()).await?;
    let node = cluster.node(0);
    let db = kind.of(&cluster).await?;
    for (id, text, is_read) in [(1, "first", true), (3, "", true), (5, "first", false)] {
        let mut kept = Memo { id, is_public: true, text: text.into() };
        db.put_record(kept.clone()).await?;
        if is_read {
            kept = db.get_record(id).await?.expect("it is public");
        }
        node.remove_record::<Memo>(id).await?;
        node.put_record(Memo { id, is_public: false, text: "secret".into() }).await?;

        kept.text.push_str("!");
        let refused = db.put_record(kept.clone()).await;
        assert!(
            matches!(&refused, Err(Error::InvalidCall { reason, .. }) if reason.contains("new key")),
            "{refused:?}"
        );
        assert_eq!(node.get_record::<Memo>(id).await?.expect("it has stayed").text, "secret");

        db.put_record(Memo { id: id + 1, ..kept.clone() }).await?;
        assert_eq!(db.get_record::<Memo>(id + 1).await?.expect("it is public").text, kept.text);
    }
    Ok(())
}

async fn each_kind_of_read_names_its_record(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let mut changes = db.watch(Card::all()).await?;
    db.put_record(card(1, "agenda")).await?;

    let Some(Change::Put { record: watched, .. }) = changes.try_next().await? else { panic!("the card was put") };
    let queried = db.query(Card::all()).await?.remove(0);
    let (_, updated) = db.update_record::<Card>((TEAM, 1), |_| {}).await?.expect("it exists");
    let reads = [stored(&db, 1).await?, watched, queried, updated];
    db.update_record::<Card>((TEAM, 1), |card| card.text.set("minutes")).await?;

    for read in reads {
        // By its content, this would be the record that was read.
        replace(&db, card(1, "agenda")).await?;
        replace(&db, read).await?;
        assert_eq!(stored(&db, 1).await?, card(1, "minutes"));
    }
    Ok(())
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
fn a_member_undoes_the_removal_for_an_editor_that_has_left() {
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
        Ok(())
    });
}

#[test]
fn a_late_save_brings_its_whole_text_into_a_new_record() {
    let calls = async |_: &Netabase<Boards>, node: &Netabase<Boards>| {
        let mut kept = stored(node, 1).await?;
        append(node, 1, "more ").await?;
        replace(node, card(1, "other ")).await?;
        kept.text.insert("agenda".len(), "s");
        node.put_record(kept).await.map(drop)
    };
    while_apart(calls, 1, &["agendas", "more", "other"], 10);
}

#[test]
fn a_device_gets_its_edit_back_if_the_key_has_a_new_record() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "agenda")).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        synced(&db, &node, 30).await?;

        cluster.take_offline(&phone);
        replace(&node, card(1, "other")).await?;
        append(&db, 1, "s").await?;
        cluster.heal();
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, card(1, "other"));

        let [refused] = &db.refused_writes::<Card>().await?[..] else { panic!("there must be one refused write") };
        assert_eq!(refused.reason, WriteRefusal::Removed);
        db.retry_refused_write(refused.id).await?;
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?.text.replace("other", ""), "agendas");
        Ok(())
    });
}
