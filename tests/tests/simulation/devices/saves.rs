//! A put stores what its record shows, or fails with the name of the right call.

use futures::FutureExt as _;
use netabase::testing::{Cluster, Device};
use netabase::{Error, Result};
use netabase_tests::boards::{Boards, Card, FORBIDDEN, Grant, rules};
use netabase_tests::{HandleKind, test_in_simulation};
use serde_json::json;

use super::{TEAM, card, simulate, start, stored, synced};

test_in_simulation!(node and client:
    an_editor_saves_its_record_after_each_change,
    saves_that_overlap_end_with_the_last_one,
    clones_keep_the_changes_of_each_other,
    an_assigned_text_is_refused,
    an_edit_after_a_dropped_save_is_refused,
    a_saved_word_stays_out_of_other_words,
);

#[track_caller]
fn assert_names<T>(result: Result<T>, call: &str) {
    let result = result.map(drop);
    assert!(matches!(&result, Err(Error::InvalidCall { reason, .. }) if reason.contains(call)), "{result:?}");
}

async fn an_editor_saves_its_record_after_each_change(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_record(card(1, "Hi,")).await?;
    let read = stored(&db, 1).await?;

    for mut shown in [read.clone(), card(2, ""), Card { id: 3, ..read }] {
        for typed in ["Hi, until Mnday", "Hi, until Monday", "Hi, until Friday", "Hi,"] {
            shown.text.set(typed);
            shown.count.add(1);
            db.put_record(shown.clone()).await?;
            db.put_records([shown.clone()]).await?;
            assert_eq!(stored(&db, shown.id).await?, shown);
        }
    }
    Ok(())
}

async fn saves_that_overlap_end_with_the_last_one(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let mut shown = card(1, "");
    let mut saves = Vec::new();
    for mark in 0..6 {
        shown.mark(mark);
        saves.push(db.put_record(shown.clone()));
    }

    saves.swap(2, 5);
    futures::future::try_join_all(saves).await?;
    assert_eq!(stored(&db, 1).await?, shown);
    Ok(())
}

async fn an_assigned_text_is_refused(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_records([card(1, "one"), card(2, "two")]).await?;
    let through_json = |card: Card| serde_json::from_value::<Card>(json!(card)).expect("it is a card");

    assert_names(db.put_record(Card { text: stored(&db, 2).await?.text, ..stored(&db, 1).await? }).await, "`set`");
    assert_names(db.update_record::<Card>((TEAM, 1), |card| card.text = "two".into()).await, "`set`");
    assert_names(db.put_record(through_json(card(1, "two"))).await, "`put_changed_record`");
    db.put_record(through_json(Card { count: 4.into(), ..card(1, "on") })).await?;
    assert_eq!(stored(&db, 1).await?, card(1, "one"), "the values may be merely stale");

    db.update_record::<Card>((TEAM, 1), |card| card.text.set("two")).await?;
    assert_eq!(stored(&db, 1).await?, card(1, "two"));
    Ok(())
}

async fn an_edit_after_a_dropped_save_is_refused(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let mut shown = card(1, "Mnday");
    assert!(db.put_record(shown.clone()).now_or_never().is_none());

    shown.text.set("Monday");
    assert_names(db.put_record(shown).await, "read it again");
    Ok(())
}

async fn a_saved_word_stays_out_of_other_words(kind: HandleKind) -> Result<()> {
    let mut cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let mut shown = card(1, "red tea ");
    db.put_record(shown.clone()).await?;
    db.update_record::<Card>((TEAM, 1), |card| card.text.set("rum ")).await?;
    // A restart loses the earlier versions of the text.
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    let db = kind.of(&cluster).await?;

    shown.text.insert(4, "hot ");
    db.put_record(shown).await?;
    assert_eq!(stored(&db, 1).await?.text, "rum hot ");
    Ok(())
}

async fn clones_keep_the_changes_of_each_other(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let first = card(1, "-");
    db.put_record(first.clone()).await?;
    for mark in [3, 4] {
        let mut clone = first.clone();
        clone.mark(mark);
        db.put_record(clone).await?;
    }
    db.put_record(first).await?;

    assert_eq!(stored(&db, 1).await?, Card { count: 7.into(), marks: (1..=4).collect(), ..card(1, "xx-") });
    Ok(())
}

#[test]
fn an_editor_corrects_a_save_that_was_refused() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        node.put_record(card(1, "one")).await?;
        let db = start(&cluster, &Device::default()).await?;
        synced(&db, &node, 30).await?;

        let mut shown = stored(&db, 1).await?;
        shown.text.push_str(" two");
        db.put_record(Card { title: FORBIDDEN.into(), ..shown.clone() }).await?;
        synced(&db, &node, 30).await?;
        db.dismiss_refused_write(db.refused_writes::<Card>().await?[0].id).await?;

        shown.text.push_str(" three");
        db.put_record(shown.clone()).await?;
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, shown);
        Ok(())
    });
}
