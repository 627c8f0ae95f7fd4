//! A write keeps what others have changed, or fails with the name of the right call.

use netabase::testing::{Cluster, Device};
use netabase::{Error, Record as _, Result, WriteRefusal};
use netabase_tests::boards::{Boards, Card, FORBIDDEN, Grant, rules};
use netabase_tests::{HandleKind, test_in_simulation};
use serde_json::json;

use super::removals::{append, replace};
use super::{TEAM, card, simulate, start, stored, synced};

test_in_simulation!(node and client:
    a_put_only_creates_a_record_with_merged_fields,
    an_assigned_value_is_refused,
    a_save_stores_a_difference_but_no_text,
    a_patch_takes_operations_for_merged_fields,
    no_write_brings_a_removed_record_back,
);

#[track_caller]
fn assert_names<T>(result: Result<T>, remedy: &str) {
    let result = result.map(drop);
    assert!(result.as_ref().is_err_and(|error| error.to_string().contains(remedy)), "{result:?}");
}

async fn a_put_only_creates_a_record_with_merged_fields(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let json = db.json()?;
    assert!(!db.put_record(card(1, "one")).await?.existed());
    let read = stored(&db, 1).await?;

    for equal in [card(1, "one"), read.clone()] {
        assert!(json.put_record("card", &json!(equal)).await?.existed());
        assert!(db.put_record(equal).await?.existed());
    }
    for other in [card(1, "two"), Card { count: 6.into(), ..read.clone() }, Card { rank: 1, ..read }] {
        assert_names(json.put_record("card", &json!(other)).await, "`update_record`");
        assert_names(db.put_records([other.clone()]).await, "`update_record`");
        assert_names(db.put_record(other).await, "`update_record`");
    }
    assert_eq!(stored(&db, 1).await?, card(1, "one"));
    Ok(())
}

async fn an_assigned_value_is_refused(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_record(card(1, "one")).await?;
    let earlier = stored(&db, 1).await?;
    db.update_record::<Card>((TEAM, 1), |card| card.mark(3)).await?;
    let expected = stored(&db, 1).await?;

    let assignments: [fn(&mut Card, Card); 5] = [
        |card, _| card.text = "two".into(),
        |card, _| card.text = Default::default(),
        |card, earlier| card.text = earlier.text,
        |card, earlier| card.count = earlier.count,
        |card, earlier| card.marks = earlier.marks,
    ];
    for assign in assignments {
        let earlier = earlier.clone();
        assert_names(db.update_record((TEAM, 1), move |card| assign(card, earlier.clone())).await, "`replace_range`");
    }
    assert_eq!(stored(&db, 1).await?, expected);
    Ok(())
}

async fn a_save_stores_a_difference_but_no_text(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    for (id, in_json) in [(1, false), (2, true)] {
        let save = async |before: &Card, after: &Card| match in_json {
            true => db.json()?.save_changes("card", &json!(before), &json!(after)).await,
            false => db.save_changes(before, after).await,
        };
        db.put_record(card(id, "one")).await?;
        let opened = stored(&db, id).await?;
        let others = |card: &mut Card| {
            card.mark(3);
            card.rank = 7;
        };
        db.update_record((TEAM, id), others).await?;

        let edited =
            Card { title: "Plan".into(), count: 15.into(), marks: [2, 4].into_iter().collect(), ..opened.clone() };
        assert_names(save(&opened, &Card { text: "two".into(), ..edited.clone() }).await, "do not show where");
        assert_names(save(&opened, &Card { id: 9, ..edited.clone() }).await, "`move_record`");
        save(&opened, &edited).await?;

        let marks = [2, 3, 4].into_iter().collect();
        assert_eq!(stored(&db, id).await?, Card { rank: 7, count: 16.into(), marks, text: "xone".into(), ..edited });
    }
    Ok(())
}

async fn a_patch_takes_operations_for_merged_fields(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let json = db.json()?;
    db.put_record(card(1, "tea, tea, rum")).await?;
    let patch = async |patch| json.update_record("card", &json!([TEAM, 1]), &patch).await;

    for (refused, remedy) in [
        (json!({"count": 6}), r#"{"add": 1}"#),
        (json!({"marks": [3]}), r#"{"insert""#),
        (json!({"marks": [[3], [1]]}), r#"{"insert""#),
        (json!({"text": "milk"}), r#"{"append""#),
        (json!({"text": null}), r#"{"append""#),
        (json!({"text": {"replace": "tea", "with": "milk"}}), "several times"),
        (json!({"text": {"replace": "gin", "with": "milk"}}), "read it again"),
    ] {
        assert_names(patch(refused).await, remedy);
    }
    patch(json!({"rank": 7, "count": {"add": -2}, "marks": {"insert": [3], "remove": [1]}, "text": {"append": "!"}}))
        .await?;
    patch(json!({"marks": {"insert": [4]}, "text": {"replace": "tea, r", "with": "R"}})).await?;

    let marks = [2, 3, 4].into_iter().collect();
    assert_eq!(stored(&db, 1).await?, Card { rank: 7, count: 3.into(), marks, ..card(1, "tea, Rum!") });
    Ok(())
}

async fn no_write_brings_a_removed_record_back(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Boards>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_record(card(1, "agenda")).await?;
    let opened = stored(&db, 1).await?;
    append(&db, 1, " secret").await?;
    db.remove_record::<Card>((TEAM, 1)).await?;

    let mut edited = opened.clone();
    edited.marks.insert(3);
    assert!(db.update_record::<Card>((TEAM, 1), |card| card.rank = 1).await?.is_none());
    assert_names(db.save_changes(&opened, &edited).await, "was removed");
    assert_names(db.json()?.save_changes("card", &json!(opened), &json!(edited)).await, "was removed");
    assert_eq!(db.count(Card::all()).await?, 0);

    db.put_record(opened.clone()).await?;
    assert_eq!(stored(&db, 1).await?, opened);

    replace(&db, card(1, "other")).await?;
    db.save_changes(&opened, &edited).await?;
    assert_eq!(stored(&db, 1).await?.text, "other");
    Ok(())
}

#[test]
fn a_restore_is_refused_until_its_scope_is_back_after_a_new_subscription() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(1, "one")).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        synced(&db, &node, 30).await?;
        let removed = db.take_record::<Card>((TEAM, 1)).await?.expect("it exists");
        synced(&db, &node, 30).await?;

        cluster.take_offline(&phone);
        db.unsubscribe(TEAM).await?;
        db.subscribe(TEAM).await?;
        assert_names(db.restore_record(&removed).await, "`Synced`");

        cluster.heal();
        synced(&db, &node, 30).await?;
        db.restore_record(&removed).await?;
        assert_eq!(stored(&db, 1).await?, card(1, "one"));
        Ok(())
    });
}

#[test]
fn a_refused_record_shows_the_later_changes_of_others() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        node.put_record(card(1, "one")).await?;
        let db = start(&cluster, &Device::default()).await?;
        synced(&db, &node, 30).await?;

        let forbidden = |card: &mut Card| {
            card.title = FORBIDDEN.into();
            card.text.push_str("!");
        };
        db.update_record((TEAM, 1), forbidden).await?;
        synced(&db, &node, 30).await?;
        node.update_record::<Card>((TEAM, 1), |card| card.text.insert(0, "zero ")).await?;
        synced(&db, &node, 30).await?;

        let refused = db.refused_writes::<Card>().await?.remove(0).record;
        assert_eq!(refused, Some(Card { title: FORBIDDEN.into(), ..card(1, "zero one!") }));
        Ok(())
    });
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

        let [refused] = &db.refused_writes::<Card>().await?[..] else { panic!("there must be one refused write") };
        assert_eq!(refused.reason, WriteRefusal::Removed);
        assert!(refused.record.as_ref().is_some_and(|card| card.text == "agendas"), "{refused:?}");
        let retried = db.retry_refused_write(refused.id).await;
        assert!(matches!(retried, Err(Error::InvalidCall { call: "retry_refused_write", .. })), "{retried:?}");
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, card(1, "other"));

        db.remove_record::<Card>((TEAM, 1)).await?;
        db.retry_refused_write(refused.id).await?;
        synced(&db, &node, 30).await?;
        assert_eq!(stored(&node, 1).await?, card(1, "agendas"));
        Ok(())
    });
}

#[test]
fn the_retry_of_a_rename_stays_out_of_a_new_record() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        node.put_record(Card::of(TEAM, 1)).await?;
        let db = start(&cluster, &Device::default()).await?;
        synced(&db, &node, 30).await?;

        db.update_record::<Card>((TEAM, 1), |card| card.title = FORBIDDEN.into()).await?;
        synced(&db, &node, 30).await?;
        replace(&node, card(1, "other")).await?;
        synced(&db, &node, 30).await?;

        let retried = db.retry_refused_write(db.refused_writes::<Card>().await?[0].id).await;
        assert_names(retried, "another record");
        assert_eq!(stored(&db, 1).await?, card(1, "other"));
        Ok(())
    });
}

#[test]
fn a_json_put_that_is_repeated_at_another_node_has_its_text_once() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(2).await?;
        cluster.partition([&[0], &[1]]);
        for host in 0..2 {
            cluster.node(host).json()?.put_record("card", &json!(card(1, "once"))).await?;
        }
        cluster.heal();
        cluster.converged().await?;
        tokio::time::sleep(std::time::Duration::from_secs(15)).await;
        assert_eq!(stored(&cluster.node(0), 1).await?, card(1, "once"));
        Ok(())
    });
}
