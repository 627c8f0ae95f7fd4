//! A put stores what its record shows, or fails with the name of the right call.

use futures::FutureExt as _;
use netabase::testing::{Cluster, Device};
use netabase::{Error, Netabase, Result};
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
    assert_names(db.update_record::<Card>((TEAM, 1), |card| card.text = Default::default()).await, "`set`");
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

/// A device saves "one two" as `refused`, and dismisses the refusal. `calls` gets the device, the node, and the record of the editor.
fn after_refusal(
    refused: &str,
    calls: impl AsyncFn(&Netabase<Boards>, &Netabase<Boards>, Card) -> Result<()>,
    expected: &str,
) {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        node.put_record(card(1, "one two")).await?;
        let db = start(&cluster, &Device::default()).await?;
        synced(&db, &node, 30).await?;

        let mut shown = stored(&db, 1).await?;
        shown.text.set(refused);
        db.put_record(Card { title: FORBIDDEN.into(), ..shown.clone() }).await?;
        synced(&db, &node, 30).await?;
        db.dismiss_refused_write(db.refused_writes::<Card>().await?[0].id).await?;

        calls(&db, &node, shown).await?;
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, card(1, expected));
        Ok(())
    });
}

async fn exclaim(db: &Netabase<Boards>, mut shown: Card) -> Result<()> {
    shown.text.push_str("!");
    db.put_record(shown).await.map(drop)
}

#[test]
fn an_editor_corrects_a_save_that_was_refused() {
    after_refusal("one two three", async |db, _, shown| exclaim(db, shown).await, "one two three!");
    after_refusal("two", async |db, _, shown| exclaim(db, shown).await, "two!");
}

#[test]
fn a_later_read_does_not_publish_a_dismissed_text() {
    let calls = async |db: &Netabase<Boards>, node: &Netabase<Boards>, _| {
        let read = stored(db, 1).await?;
        node.update_record::<Card>((TEAM, 1), |card| card.text.set("two")).await?;
        synced(db, node, 30).await?;
        exclaim(db, read).await
    };
    after_refusal("x one two", calls, "two!");
}

#[test]
fn a_save_is_refused_until_its_record_is_back_after_a_new_subscription() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "one")).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        synced(&db, &node, 30).await?;
        let shown = stored(&db, 1).await?;

        cluster.take_offline(&phone);
        db.unsubscribe(TEAM).await?;
        db.subscribe(TEAM).await?;
        assert_names(exclaim(&db, shown.clone()).await, "`Synced`");

        cluster.heal();
        synced(&db, &node, 30).await?;
        exclaim(&db, shown).await?;
        assert_eq!(stored(&db, 1).await?, card(1, "one!"));
        Ok(())
    });
}

#[test]
fn a_corrected_refused_record_keeps_the_later_changes_of_others() {
    let calls = async |db: &Netabase<Boards>, node: &Netabase<Boards>, shown| {
        exclaim(db, Card { title: FORBIDDEN.into(), ..shown }).await?;
        synced(db, node, 30).await?;
        node.update_record::<Card>((TEAM, 1), |card| card.text.insert(0, "zero ")).await?;
        synced(db, node, 30).await?;

        let refused = db.refused_writes::<Card>().await?.remove(0).record.expect("it is a put");
        db.put_record(Card { title: String::new(), ..refused }).await.map(drop)
    };
    after_refusal("one two", calls, "zero one two!");
}
