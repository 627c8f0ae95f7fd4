//! Devices: clients whose copy has only some scopes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netabase::testing::{Cluster, Device, Simulation};
use netabase::{
    AgreedRecords, ClientRules, Counter, Error, Event, Netabase, NetabaseSchema, Record as _, Result, Role,
    ScopeAccess, ScopeLimits, ScopeState, WriteRefusal,
};
use netabase_tests::boards::{Banner, Boards, Card, FORBIDDEN, Grant, Note, content, rules};
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};
use tower::ServiceExt as _;

const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";

/// Runs a test with one node, and a synced device of a user who may write the board `team`.
fn with_device(
    rules: fn() -> ClientRules<Boards, String>,
    test: impl AsyncFn(&mut Cluster<Boards>, &Device, Netabase<Boards>) -> Result<()>,
) {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        let (mut cluster, device) = (Cluster::<Boards>::start(1).client_rules(rules()).await?, Device::default());
        cluster.node(0).put_record(Grant::of("ada", "team", true)).await?;
        let db = cluster.start_device(&device, "user ada").await?;
        db.subscribe("team").await?;
        wait_for_state(&db, "team", ScopeState::Synced).await;
        test(&mut cluster, &device, db).await?;
        cluster.shutdown().await
    });
}

async fn state(db: &Netabase<Boards>, board: &str) -> Option<ScopeState> {
    db.scopes::<String>().await.ok()?.into_iter().find(|status| status.scope == board).map(|status| status.state)
}

async fn wait_for_state(db: &Netabase<Boards>, board: &str, expected: ScopeState) {
    wait_until(async || state(db, board).await.as_ref() == Some(&expected)).await;
}

async fn wait_until_blocked(db: &Netabase<Boards>, board: &str, cause: &str) {
    wait_until(
        async || matches!(state(db, board).await, Some(ScopeState::Blocked { reason }) if reason.contains(cause)),
    )
    .await;
}

async fn wait_until_equal(db: &Netabase<Boards>, node: &Netabase<Boards>) {
    wait_until(async || content(db, "team").await.ok() == content(node, "team").await.ok()).await;
    wait_for_state(db, "team", ScopeState::Synced).await;
}

async fn refused_notes(db: &Netabase<Boards>) -> Result<Vec<(Option<Note>, WriteRefusal)>> {
    Ok(db.refused_writes::<Note>().await?.into_iter().map(|write| (write.record, write.reason)).collect())
}

#[test]
fn a_refused_write_is_undone_and_reported_and_blocks_no_other() {
    with_device(rules, async |cluster, device, db| {
        let (node, mut events) = (cluster.node(0), db.events());
        node.put_record(Note::of("team", 1, "first")).await?;
        wait_until_equal(&db, &node).await;
        cluster.take_offline(device);
        db.put_record(Note::of("team", 1, FORBIDDEN)).await?;
        db.put_record(Note::of("team", 2, "second")).await?;
        assert_eq!(db.scopes::<String>().await?[0].unsent, 2);
        cluster.heal();

        let refusal = Event::WriteRefused { record: "note".to_owned(), reason: WriteRefusal::NotAllowed };
        while events.next().await.expect("the device runs") != refusal {}
        wait_until_equal(&db, &node).await;
        assert_eq!(db.query(Note::by_text(..)).await?, [Note::of("team", 1, "first"), Note::of("team", 2, "second")]);

        db.shutdown().await?;
        let db = cluster.start_device(device, "user ada").await?;
        assert_eq!(refused_notes(&db).await?, [(Some(Note::of("team", 1, FORBIDDEN)), WriteRefusal::NotAllowed)]);
        db.dismiss_refused_write(db.refused_writes::<Note>().await?[0].id).await?;
        assert_eq!(refused_notes(&db).await?, []);
        db.shutdown().await
    });
}

#[test]
fn a_scope_follows_the_rights_of_its_user() {
    with_device(rules, async |cluster, device, db| {
        let node = cluster.node(0);
        // More than one step of the removal.
        node.put_records((0..1_500).map(|id| Note::of("team", id, "old")).collect::<Vec<_>>()).await?;
        wait_until_equal(&db, &node).await;
        cluster.take_offline(device);
        db.put_record(Note::of("team", 0, "unsent")).await?;
        node.remove_record::<Grant>(("ada", "team")).await?;
        cluster.heal();
        wait_until(async || db.count(Note::all()).await.is_ok_and(|count| count == 0)).await;
        assert_eq!(state(&db, "team").await, Some(ScopeState::Denied));
        assert_eq!(refused_notes(&db).await?, [(Some(Note::of("team", 0, "unsent")), WriteRefusal::Denied)]);
        assert!(matches!(db.put_record(Note::of("team", 0, "")).await, Err(Error::NotAuthorized { .. })));

        node.put_record(Grant::of("ada", "team", false)).await?;
        wait_until_equal(&db, &node).await;
        db.remove_record::<Note>(("team", 7)).await?;
        wait_until_equal(&db, &node).await;
        assert_eq!(refused_notes(&db).await?[1..], [(None, WriteRefusal::ReadOnly)]);
        assert_eq!(db.count(Note::all()).await?, 1_500);
        db.shutdown().await
    });
}

/// Regression test: after `set_token`, the directory of one user got the records of the next one.
#[test]
fn a_device_stays_with_its_user() {
    with_device(rules, async |cluster, _, db| {
        cluster.node(0).put_record(Grant::of("bob", "secrets", true)).await?;
        cluster.node(0).put_record(Note::of("secrets", 1, "of bob")).await?;
        db.set_token("user bob")?;
        db.subscribe("secrets").await?;
        db.put_record(Note::of("team", 1, "of ada")).await?;
        wait_until_blocked(&db, "team", "another user").await;
        assert_eq!(db.count(Note::prefix("secrets")).await?, 0);

        db.set_token("user ada")?;
        wait_until(async || cluster.node(0).count(Note::prefix("team")).await.is_ok_and(|count| count == 1)).await;
        db.shutdown().await
    });
}

#[test]
fn an_expired_login_and_an_unsubscription_lose_no_write() {
    with_device(rules, async |cluster, _, db| {
        db.set_token("expired")?;
        wait_until_blocked(&db, "team", "set_token").await;
        db.put_record(Note::of("team", 1, "kept")).await?;
        db.unsubscribe("team").await?;
        assert!(matches!(db.put_record(Note::of("team", 2, "")).await, Err(Error::InvalidCall { .. })));
        db.set_token("user ada")?;
        wait_until(async || db.count(Note::all()).await.is_ok_and(|count| count == 0)).await;
        assert_eq!(cluster.node(0).query(Note::all()).await?, [Note::of("team", 1, "kept")]);
        assert_eq!((db.scopes::<String>().await?, refused_notes(&db).await?), (vec![], vec![]));
        db.shutdown().await
    });
}

#[test]
fn a_clock_that_is_ahead_loses_no_write_and_wins_no_later_one() {
    with_device(rules, async |cluster, device, db| {
        let node = cluster.node(0);
        device.skew_clock(365 * 86_400);
        db.put_record(Note::of("team", 1, "from the future")).await?;
        wait_until_equal(&db, &node).await;
        let (other, other_device) = (Note::of("team", 2, "later"), Device::default());
        let other_db = cluster.start_device(&other_device, "user ada").await?;
        other_db.subscribe("team").await?;
        cluster.take_offline(&other_device);
        db.put_record(Note::of("team", 2, "earlier")).await?;
        wait_until_equal(&db, &node).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        other_db.put_record(other.clone()).await?;
        cluster.heal();
        wait_until_equal(&other_db, &node).await;
        assert_eq!(node.query(Note::all()).await?, [Note::of("team", 1, "from the future"), other]);
        other_db.shutdown().await?;
        db.shutdown().await
    });
}

#[test]
fn a_device_that_has_missed_dropped_tombstones_removes_their_records_and_keeps_its_writes() {
    with_device(rules, async |cluster, device, db| {
        cluster.node(0).put_records((0..2_400).map(|id| Note::of("team", id, "old")).collect::<Vec<_>>()).await?;
        wait_until_equal(&db, &cluster.node(0)).await;
        cluster.take_offline(device);
        db.put_record(Note::of("team", 5_000, "new")).await?;
        for id in (0..2_400).step_by(2) {
            cluster.node(0).remove_record::<Note>(("team", id)).await?;
        }
        // A node drops old tombstones after its start.
        cluster.stop(0).await?;
        cluster.skew_clock_of(0, 31 * 86_400);
        cluster.restart(0).await?;
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.heal();
        wait_until_equal(&db, &cluster.node(0)).await;
        assert_eq!(db.count(Note::all()).await?, 1_201);
        db.shutdown().await
    });
}

#[test]
fn a_change_to_a_removed_card_is_handed_back() {
    with_device(rules, async |cluster, device, db| {
        let node = cluster.node(0);
        db.put_record(Card::of("team", 1)).await?;
        wait_until_equal(&db, &node).await;
        cluster.take_offline(device);
        db.update_record::<Card>(("team", 1), |card| card.mark(1)).await?;
        node.remove_record::<Card>(("team", 1)).await?;
        cluster.heal();
        wait_until_equal(&db, &node).await;
        let refused = db.refused_writes::<Card>().await?;
        assert_eq!(refused.iter().map(|write| &write.reason).collect::<Vec<_>>(), [&WriteRefusal::Removed]);
        assert!(refused[0].record.as_ref().is_some_and(|card| card.marks.contains(&1)), "{refused:?}");
        db.shutdown().await
    });
}

#[test]
fn each_limit_names_itself() {
    let limited = || {
        rules().scope_limits(
            ScopeLimits::default().scopes_max(1).upload_bytes_per_second_max(4_000).scope_bytes_max(20_000),
        )
    };
    with_device(limited, async |cluster, _, db| {
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", "other", true)).await?;
        db.subscribe("other").await?;
        wait_until_blocked(&db, "other", "scopes_max").await;

        db.put_records((0..100).map(|id| Note::of("team", id, &"x".repeat(200))).collect::<Vec<_>>()).await?;
        wait_until_blocked(&db, "team", "upload_bytes_per_second_max").await;
        wait_until_equal(&db, &node).await;
        let (stored, refused) = (node.count(Note::all()).await?, refused_notes(&db).await?);
        assert!((60..100).contains(&stored) && stored + refused.len() as u64 == 100, "{stored}");
        assert!(refused.iter().all(|(_, reason)| *reason == WriteRefusal::ScopeFull { bytes_max: 20_000 }));

        db.remove_records(Note::range(..("team", 10))).await?;
        wait_until_equal(&db, &node).await;
        db.put_record(Note::of("team", 200, &"x".repeat(200))).await?;
        wait_until_equal(&db, &node).await;
        assert_eq!(node.count(Note::all()).await?, stored - 9);
        db.shutdown().await
    });
}

#[test]
fn a_failing_rule_removes_nothing() {
    let failing = || {
        rules().allow_scopes(|_: &String, _: &String, records: &AgreedRecords<Boards>| {
            if records.query(Grant::all())?.is_empty() { Err(Error::Conflict) } else { Ok(ScopeAccess::Write) }
        })
    };
    with_device(failing, async |cluster, _, db| {
        db.put_record(Note::of("team", 1, "kept")).await?;
        cluster.node(0).remove_record::<Grant>(("ada", "team")).await?;
        wait_until_blocked(&db, "team", "the rule for scopes has failed").await;
        assert_eq!(db.count(Note::all()).await?, 1);
        db.shutdown().await
    });
}

#[test]
fn the_rule_for_scopes_also_limits_a_client_without_a_copy() {
    with_device(rules, async |cluster, _, db| {
        cluster.node(0).put_records([Note::of("team", 1, "shown"), Note::of("other", 1, "hidden")]).await?;
        let client = cluster.client_with_token("user ada").await?;
        assert_eq!(client.query(Note::all()).await?, [Note::of("team", 1, "shown")]);
        client.put_record(Note::of("team", 2, "allowed")).await?;
        // The answer must not show which key exists.
        for id in [1, 2] {
            assert!(matches!(client.remove_record::<Note>(("other", id)).await, Err(Error::NotAuthorized { .. })));
        }
        assert!(matches!(client.subscribe("team").await, Err(Error::InvalidCall { .. })));

        // A device uses the member for the records without a scope.
        db.put_record(Banner { id: 1 }).await?;
        assert_eq!((cluster.node(0).count(Banner::all()).await?, db.count(Banner::all()).await?), (1, 1));
        assert!(db.subscribe(7_u64).await.is_err_and(|error| error.to_string().contains("String`, and not `u64`")));
        client.shutdown().await?;
        db.shutdown().await
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_that_a_device_could_not_follow_stop_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let of_numbers = |_: &String, _: &u64, _: &AgreedRecords<Boards>| Ok(ScopeAccess::None);
    let hiding = rules().allow_reads(|_: &String, note: &Note| note.id > 0);
    for (rules, cause) in [(rules().allow_scopes(of_numbers), "and not `u64`"), (hiding, "cannot hide one")] {
        let start = Netabase::<Boards>::start().data_dir(directory.path()).listen(LOOPBACK).client_rules(rules);
        let error = start.await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "tally", consistency = "eventual")]
struct OldTally {
    #[netabase(key)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    count: Counter,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Tally {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    count: Counter,
}

/// Also the only test over sockets, with a shared invite and real directories.
#[tokio::test(flavor = "multi_thread")]
async fn devices_get_the_writes_of_programs_without_the_attribute() -> Result<()> {
    let directory = tempfile::tempdir().unwrap();
    let [server, full, scoped] = ["server", "full", "scoped"].map(|name| directory.path().join(name));
    let old = Netabase::<OldTally>::start().data_dir(&server).listen(LOOPBACK).await?;
    for team in [1, 2] {
        old.put_record(OldTally { team, id: 0, count: Counter::default() }).await?;
        old.update_record::<OldTally>((team, 0), |tally| tally.count.add(1)).await?;
    }
    old.shutdown().await?;

    let node = Netabase::<Tally>::start().data_dir(&server).listen(LOOPBACK).await?;
    let invite = node.shared_invite(Role::Client, Duration::from_secs(600)).await?;
    let device = Netabase::<Tally>::connect(invite.clone()).data_dir(&scoped).scoped().await?;
    device.subscribe(1_u64).await?;
    let counts =
        async || Some(Vec::from_iter(device.query(Tally::all()).await.ok()?.iter().map(|it| it.count.value())));
    wait_until(async || counts().await == Some(vec![1])).await;

    let copy = Netabase::<OldTally>::connect(node.invite(Role::Client).await?).data_dir(&full).await?;
    let has = async |count| {
        copy.get_record::<OldTally>((1, 0)).await.is_ok_and(|it| it.is_some_and(|it| it.count.value() == count))
    };
    wait_until(async || has(1).await).await;
    copy.update_record::<OldTally>((1, 0), |tally| tally.count.add(10)).await?;
    device.update_record::<Tally>((1, 0), |tally| tally.count.add(100)).await?;
    wait_until(async || counts().await == Some(vec![111]) && has(111).await).await;
    assert_eq!(node.content_hash().await?, copy.content_hash().await?);

    device.shutdown().await?;
    let unscoped = Netabase::<Tally>::connect(invite).data_dir(&scoped).await.unwrap_err();
    assert!(unscoped.to_string().contains("call `scoped`"), "{unscoped}");
    copy.shutdown().await?;
    node.shutdown().await
}

#[test]
fn the_status_counts_a_refused_write_until_it_is_dismissed() {
    with_device(rules, async |_, _, db| {
        db.put_record(Note::of("team", 1, FORBIDDEN)).await?;
        db.synced().await?;
        let status = db.sync_status().await?;
        assert_eq!((&status.state, status.unsent, status.refused), (&ScopeState::Synced, Some(0), 1));
        assert_eq!(db.json()?.sync_status(None).await?["refused"], 1);

        db.dismiss_refused_write(db.refused_writes::<Note>().await?[0].id).await?;
        assert_eq!(db.sync_status_after(&status).await?.refused, 0);
        Ok(())
    });
}

/// Regression test: each new attempt of the device began the wait again.
#[test]
fn synced_fails_while_the_disk_of_the_node_is_full() {
    with_device(rules, async |cluster, _, db| {
        cluster.delay_messages(Duration::from_millis(20)..Duration::from_millis(30));
        cluster.set_disk_size(0, cluster.disk_bytes_used(0));
        db.put_record(Note::of("team", 1, "waits")).await?;

        let failed = tokio::time::timeout(Duration::from_secs(60), db.synced()).await.expect("it returns");
        assert!(failed.as_ref().is_err_and(|error| error.to_string().contains("disk")), "{failed:?}");
        Ok(())
    });
}

/// Regression test: it greeted its node twice per second for good.
#[test]
fn a_refused_device_rests_until_it_has_a_new_token() {
    with_device(rules, async |cluster, _, db| {
        let minute = Duration::from_secs(60);
        db.set_token("expired")?;
        tokio::time::sleep(2 * minute).await;

        let messages = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&messages);
        cluster.observe_messages(move |_, _, _| _ = counted.fetch_add(1, Ordering::Relaxed));
        db.put_record(Note::of("team", 1, "waits")).await?;
        tokio::time::sleep(minute).await;
        assert!(messages.load(Ordering::Relaxed) <= 6, "{messages:?}");

        db.set_token("user ada")?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(cluster.node(0).count(Note::all()).await?, 1);
        Ok(())
    });
}

async fn is_ready(node: &Netabase<Boards>) -> Result<bool> {
    let probes: axum::Router = netabase::console::probes(node.inspector()?);
    let request = axum::http::Request::builder().uri("/readyz").body(String::new()).expect("the request is valid");
    let Ok(response) = probes.oneshot(request).await;
    Ok(response.status().is_success())
}

#[test]
fn a_new_node_is_ready_only_after_its_first_sync() {
    Simulation::seeds(1).run(async |mut random| -> Result<()> {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        for id in 0..40 {
            let text: String = (0..10_000).map(|_| char::from(b'a' + random.below(26) as u8)).collect();
            cluster.node(0).put_record(Note::of("team", id, &text)).await?;
        }

        // The fetch of these notes takes about 20 s.
        cluster.limit_bandwidth(Some(20_000));
        let joined = cluster.join(0, Role::Learner).await?;
        let node = cluster.node(joined);
        assert!(!is_ready(&node).await?);

        cluster.calm();
        wait_until(async || matches!(is_ready(&node).await, Ok(true))).await;
        assert_eq!(node.count(Note::all()).await?, 40);
        Ok(())
    });
}
