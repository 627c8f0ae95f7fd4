//! The rules for clients while other things change: concurrent writes, the records that rules read, tokens and grants.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, limit_batches};
use netabase::{AgreedRecords, Changes, ClientRules, Live, Record, Result, ScopeAccess};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

test_in_simulation!(
    one_of_two_users_takes_a_free_key,
    the_reads_of_a_write_rule_are_conditions_of_the_commit,
    a_cascade_asks_a_rule_that_reads_records,
    a_rule_for_eventual_records_reads_agreed_ones,
    calls_after_a_change_of_the_token_are_those_of_the_new_user,
    a_watch_follows_a_new_user,
    a_watch_discards_the_unread_records_of_the_earlier_user,
    a_renewed_token_does_not_disturb_a_watch,
    a_watch_after_a_cursor_reports_that_the_rights_may_differ,
    a_live_query_follows_scopes_in_both_directions,
    a_watch_reports_a_short_right_under_which_its_client_has_read,
    a_live_query_follows_the_user_of_its_token,
    a_removal_leaves_a_record_that_is_no_longer_selected,
    a_refused_removal_removes_nothing,
);

/// Lets a user write in a team. No user may read it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Grant {
    #[netabase(key)]
    user: u64,
    #[netabase(key)]
    team: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Team {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    owner: u64,
    #[netabase(references(Team, cascade))]
    team: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Seat {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    owner: u64,
}

#[derive(NetabaseSchema)]
enum App {
    Grant(Grant),
    Team(Team),
    Task(Task),
    Seat(Seat),
}

const TASKS_MAX: usize = 3;
const SECOND: Duration = Duration::from_secs(1);

fn task(id: u64, owner: u64) -> Task {
    Task { id, owner, team: 0 }
}

fn seat(id: u64, owner: u64) -> Seat {
    Seat { team: 0, id, owner }
}

/// A token begins with the number of its user.
fn rules() -> ClientRules<App, u64> {
    ClientRules::new(|token| token.split(' ').next()?.parse().ok())
        .allow_scopes(|user: &u64, team: &u64, records: &AgreedRecords<App>| {
            Ok(records.get_record::<Grant>((*user, *team))?.map_or(ScopeAccess::None, |_| ScopeAccess::Write))
        })
        .allow_reads(|user, task: &Task| task.owner == *user)
        .allow_writes::<Team>(|_, _, _| true)
        .allow_writes::<Seat>(|user, before, after| before.into_iter().chain(after).all(|seat| seat.owner == *user))
        .allow_writes_with::<Task>(|user, before, _, records| {
            let has_room = before.is_some() || records.query(Task::by_owner(*user))?.len() < TASKS_MAX;
            Ok(has_room && records.get_record::<Grant>((*user, 0))?.is_some())
        })
}

/// Returns a cluster in which the users 1 and 2 belong to team 0, one of its nodes, and a client of user 1.
async fn started(voters: usize, rules: ClientRules<App, u64>) -> Result<(Cluster<App>, Netabase<App>, Netabase<App>)> {
    let cluster = Cluster::start(voters).client_rules(rules).await?;
    let node = cluster.node(0);
    node.put_record(Team { id: 0 }).await?;
    node.put_records([1, 2].map(|user| Grant { user, team: 0 })).await?;
    let db = cluster.client_with_token("1").await?;
    Ok((cluster, node, db))
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(result: Result<T>) {
    assert!(matches!(result, Err(Error::NotAuthorized { .. })), "{result:?}");
}

/// Returns the keys of the changes until the watch is quiet for a second, and `None` for each lag.
async fn reported(changes: &mut Changes<Task>) -> Result<Vec<Option<u64>>> {
    let mut keys = Vec::new();
    while let Ok(Some(change)) = timeout(SECOND, changes.next()).await {
        keys.push(if let Err(Error::Lagged { missed: 0 }) = change { None } else { Some(change?.key().0) });
    }
    Ok(keys)
}

async fn shown<R: Record>(live: &mut Live<R>, within: Duration) -> Result<Vec<R>> {
    timeout(within, live.next()).await.map_err(|_| Error::Timeout)?.ok_or(Error::ShutDown)?
}

async fn one_of_two_users_takes_a_free_key() -> Result<()> {
    let (cluster, node, first) = started(1, rules()).await?;
    let second = cluster.client_with_token("2").await?;
    cluster.delay_disk(0, Some(SECOND / 20..SECOND / 10));
    for id in 1..10 {
        // Both writes wait for the sync of the node's write, and then share a batch.
        let (_, first, second) =
            tokio::join!(node.put_record(seat(0, 0)), first.put_record(seat(id, 1)), second.put_record(seat(id, 2)));
        assert_ne!(first.is_ok(), second.is_ok());
    }
    cluster.shutdown().await
}

async fn the_reads_of_a_write_rule_are_conditions_of_the_commit() -> Result<()> {
    let (cluster, node, db) = started(3, rules()).await?;
    assert_denied(db.transaction(async |tx| (0..4).try_for_each(|id| tx.put_record(task(id, 1)))).await);

    let results = futures::future::join_all((0..8).map(|id| db.put_record(task(id, 1)))).await;
    results.into_iter().filter(Result::is_err).for_each(assert_denied);
    assert_eq!(node.linearizable().query(Task::all()).await?.len(), TASKS_MAX);

    // The parts of a batch conflict with each other, since each changes what the rule reads.
    limit_batches(2);
    cluster.client_with_token("2").await?.put_records((10..13).map(|id| task(id, 2))).await?;
    cluster.shutdown().await
}

async fn a_cascade_asks_a_rule_that_reads_records() -> Result<()> {
    let (cluster, node, _) = started(1, rules()).await?;
    node.put_record(task(1, 3)).await?;
    let db = cluster.client_with_token("3").await?;
    assert_denied(db.remove_record::<Team>(0).await);
    assert_denied(db.transaction(async |tx| tx.remove_record::<Team>(0)).await);

    node.put_record(Grant { user: 3, team: 0 }).await?;
    db.remove_record::<Team>(0).await?;
    assert_eq!(node.count(Task::all()).await?, 0);
    cluster.shutdown().await
}

async fn a_rule_for_eventual_records_reads_agreed_ones() -> Result<()> {
    let rules = rules().allow_writes_with::<Seat>(|_, _, after, records| {
        let seat = after.ok_or(Error::Timeout)?;
        Ok(records.get_record::<Task>(seat.id)?.is_some())
    });
    let (cluster, node, db) = started(1, rules).await?;
    node.put_records([task(1, 2), task(3, 2)]).await?;
    db.put_record(seat(1, 1)).await?;
    assert_denied(db.put_record(seat(2, 1)).await);
    assert_denied(db.remove_record::<Seat>((0, 1)).await);

    let device = cluster.start_device(&Device::default(), "1").await?;
    device.subscribe(0_u64).await?;
    device.put_records([seat(3, 1), seat(4, 1)]).await?;
    sleep(3 * SECOND).await;
    assert_eq!(node.query(Seat::all()).await?, [seat(1, 1), seat(3, 1)]);
    cluster.shutdown().await
}

async fn calls_after_a_change_of_the_token_are_those_of_the_new_user() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_records([task(1, 1), task(2, 2)]).await?;
    db.put_record(task(1, 1)).await?;
    cluster.delay_messages(SECOND / 1_000..SECOND / 20);
    cluster.reorder_messages(500);
    for _ in 0..10 {
        db.set_token("2")?;
        assert_eq!(db.query(Task::all()).await?, [task(2, 2)]);
        db.set_token("3")?;
        assert_denied(db.put_record(task(2, 2)).await);
        db.set_token("1")?;
        assert_eq!(db.get_record::<Task>(1).await?, Some(task(1, 1)));
    }
    cluster.shutdown().await
}

async fn a_watch_follows_a_new_user() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_record(task(0, 1)).await?;
    let mut changes = db.watch(Task::all()).await?;
    assert!(timeout(14 * SECOND, changes.next()).await.is_err());

    db.set_token("2")?;
    assert_eq!(reported(&mut changes).await?, [None]);
    node.put_records([task(1, 1), task(2, 2)]).await?;
    assert_eq!(reported(&mut changes).await?, [Some(2)]);

    // No record is left whose visibility differs, but the reader still has one.
    node.remove_records(Task::all()).await?;
    db.set_token("3")?;
    assert_eq!(reported(&mut changes).await?, [None]);
    cluster.shutdown().await
}

async fn a_watch_discards_the_unread_records_of_the_earlier_user() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_records([task(1, 1), task(2, 2), task(3, 1)]).await?;
    let mut current = db.watch(Task::all()).with_current().await?;
    let mut changes = db.watch(Task::all()).from_round(1).await?;
    db.set_token("2")?;
    assert_eq!(reported(&mut current).await?, [None]);
    assert_eq!(reported(&mut changes).await?, [None, Some(2)]);
    cluster.shutdown().await
}

async fn a_watch_after_a_cursor_reports_that_the_rights_may_differ() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_records([task(1, 1), task(2, 1)]).await?;
    let mut changes = db.watch(Task::all()).with_current().await?;
    let among_current = changes.next().await.expect("the client runs")?.cursor();
    assert_eq!(reported(&mut changes).await?, [Some(2)]);
    let after_current = changes.cursor().expect("the current records are complete");

    node.put_record(task(3, 1)).await?;
    assert_eq!(reported(&mut db.watch(Task::all()).after(after_current).await?).await?, [None, Some(3)]);
    assert_eq!(reported(&mut db.watch(Task::all()).after(among_current).await?).await?, [None, Some(2), Some(3)]);
    assert_eq!(reported(&mut node.watch(Task::all()).after(after_current).await?).await?, [Some(3)]);
    cluster.shutdown().await
}

async fn a_renewed_token_does_not_disturb_a_watch() -> Result<()> {
    let (cluster, node, db) = started(3, rules()).await?;
    db.put_records([task(1, 1), task(2, 1)]).await?;
    let mut changes = db.watch(Task::all()).with_current().await?;
    db.set_token("1 renewed")?;
    assert_eq!(reported(&mut changes).await?, [Some(1), Some(2)]);

    db.set_token("expired")?;
    node.put_record(task(3, 1)).await?;
    assert_eq!(reported(&mut changes).await?, []);
    db.set_token("1 again")?;
    assert_eq!(reported(&mut changes).await?, [Some(3)]);
    cluster.shutdown().await
}

async fn a_live_query_follows_scopes_in_both_directions() -> Result<()> {
    limit_batches(2);
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_records((0..20).map(|id| Seat { team: id / 5, id, owner: 1 })).await?;
    for query in [Seat::all(), Seat::by_owner(1_u64)] {
        let mut live = db.live(query).await?;
        assert_eq!(shown(&mut live, SECOND).await?.len(), 5);
        node.put_record(Grant { user: 1, team: 3 }).await?;
        assert_eq!(shown(&mut live, SECOND / 2).await?.len(), 10);

        assert!(shown(&mut live, 14 * SECOND).await.is_err());
        node.remove_record::<Grant>((1, 3)).await?;
        assert_eq!(shown(&mut live, SECOND / 2).await?.len(), 5);
    }
    cluster.shutdown().await
}

/// The member compared the rights only every 250 ms. So a live query that read in between kept the records of that moment.
async fn a_watch_reports_a_short_right_under_which_its_client_has_read() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    node.put_record(Seat { team: 3, id: 1, owner: 1 }).await?;
    let mut watch = db.watch(Seat::all()).await?;
    assert!(timeout(2 * SECOND, watch.next()).await.is_err());

    node.put_record(Grant { user: 1, team: 3 }).await?;
    assert_eq!(db.query(Seat::all()).await?.len(), 1);
    node.remove_record::<Grant>((1, 3)).await?;
    assert!(matches!(timeout(SECOND, watch.next()).await, Ok(Some(Err(Error::Lagged { .. })))));
    cluster.shutdown().await
}

async fn a_live_query_follows_the_user_of_its_token() -> Result<()> {
    let user = Arc::new(AtomicU64::new(1));
    let logged_in = Arc::clone(&user);
    let rules = ClientRules::new(move |_| Some(logged_in.load(Ordering::Relaxed)));
    let (cluster, node, db) = started(1, rules.allow_reads(|user, task: &Task| task.owner == *user)).await?;
    node.put_records([task(1, 1), task(2, 2)]).await?;
    let mut live = db.live(Task::all()).await?;
    assert_eq!(shown(&mut live, SECOND).await?, [task(1, 1)]);
    assert!(shown(&mut live, 14 * SECOND).await.is_err());

    user.store(2, Ordering::Relaxed);
    assert_eq!(shown(&mut live, 2 * SECOND).await?, [task(2, 2)]);
    cluster.shutdown().await
}

async fn a_removal_leaves_a_record_that_is_no_longer_selected() -> Result<()> {
    let (cluster, node, client) = started(1, rules().allow_writes::<Seat>(|_, _, _| true)).await?;
    cluster.delay_disk(0, Some(SECOND / 10..SECOND / 5));
    for db in [&node, &client] {
        node.put_records([seat(1, 1), seat(2, 1)]).await?;
        // The change waits for the sync of another write, so the removal still reads its key.
        let race = async {
            sleep(SECOND / 100).await;
            futures::try_join!(node.put_record(seat(1, 2)), db.remove_records(Seat::by_owner(1_u64)))
        };
        let (_, (_, removed)) = futures::try_join!(node.put_record(seat(0, 0)), race)?;
        assert_eq!(removed, 1);
        assert_eq!(node.query(Seat::all()).await?, [seat(0, 0), seat(1, 2)]);
    }
    cluster.shutdown().await
}

async fn a_refused_removal_removes_nothing() -> Result<()> {
    let (cluster, node, db) = started(1, rules()).await?;
    let hidden = Seat { team: 1, ..seat(0, 1) };
    node.put_records((0..9).map(|id| seat(id, 1)).chain([seat(9, 2), hidden.clone()])).await?;
    for batch_size in [100, 2] {
        limit_batches(batch_size);
        assert_denied(db.remove_records(Seat::all()).await);
        assert_eq!(node.count(Seat::all()).await?, 11);
    }

    assert_eq!(db.remove_records(Seat::all().limit(3)).await?, 3);
    assert_eq!(db.remove_records(Seat::by_owner(1_u64).reverse()).await?, 6);
    assert_eq!(node.query(Seat::all()).await?, [seat(9, 2), hidden]);
    cluster.shutdown().await
}
