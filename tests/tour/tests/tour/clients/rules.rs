//! Clients whose access the application limits with rules.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Change, ClientRules, Error, Netabase, NetabaseSchema, Record, Role};
use netabase_tests::{test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};

test_in_simulation!(
    reads_return_only_what_the_rules_allow,
    writes_happen_only_if_the_rules_allow_them,
    a_client_needs_a_valid_token
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    owner: String,
    is_locked: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    owner: String,
    #[netabase(key)]
    id: u64,
    is_published: bool,
}

/// No rule allows anything for this type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Secret {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Office {
    Task(Task),
    Draft(Draft),
    Secret(Secret),
}

struct User(String);

fn task(id: u64, owner: &str) -> Task {
    Task { id, owner: owner.into(), is_locked: false }
}

fn draft(id: u64, owner: &str) -> Draft {
    Draft { owner: owner.into(), id, is_published: false }
}

/// The token is the name of the user.
fn log_in(token: &str) -> Option<User> {
    (!token.is_empty()).then(|| User(token.into()))
}

/// Every user may access the own records.
fn own_records() -> ClientRules<Office, User> {
    ClientRules::new(log_in)
        .allow_reads(|user: &User, task: &Task| task.owner == user.0)
        .allow_reads_by_key::<Draft>(|user, key| key.owner == user.0)
        .allow_writes(|user: &User, before: Option<&Task>, after: Option<&Task>| {
            before.is_none_or(|task| !task.is_locked)
                && before.into_iter().chain(after).all(|task| task.owner == user.0)
        })
        .allow_writes(|user: &User, before: Option<&Draft>, after: Option<&Draft>| {
            before.into_iter().chain(after).all(|draft| draft.owner == user.0 && !draft.is_published)
        })
}

fn is_denied<T: std::fmt::Debug>(result: netabase::Result<T>) -> bool {
    match result {
        Err(Error::NotAuthorized { .. }) => true,
        other => panic!("{other:?}"),
    }
}

async fn reads_return_only_what_the_rules_allow() -> netabase::Result<()> {
    let cluster = Cluster::<Office>::start(1).client_rules(own_records()).await?;
    let node = cluster.node(0);
    node.put_records((0..1_000).map(|id| task(id, if id % 100 == 7 { "ada" } else { "bob" }))).await?;
    node.put_record(draft(1, "ada")).await?;
    node.put_record(draft(2, "bob")).await?;
    node.put_record(Secret { id: 1 }).await?;

    let ada = cluster.client_with_token("ada").await?;
    assert_eq!(ada.get_record::<Task>(7).await?, Some(task(7, "ada")));
    assert_eq!(ada.get_record::<Task>(8).await?, None);
    assert_eq!(ada.get_records::<Task>([6, 7]).await?, [None, Some(task(7, "ada"))]);
    let expected: Vec<Task> = (0..10).map(|id| task(100 * id + 7, "ada")).collect();
    assert_eq!(ada.query(Task::all()).await?, expected);
    assert_eq!(ada.query(Task::all().limit(3)).await?, expected[..3], "the limit counts readable records");
    assert_eq!(ada.first(Task::all().reverse()).await?.as_ref(), expected.last());
    assert_eq!(ada.query(Task::by_owner("bob")).await?, []);
    assert_eq!(ada.count(Task::all()).await?, 10);
    assert_eq!(ada.count(Task::all().limit(4)).await?, 4);
    let in_transaction =
        ada.transaction(async |tx| Ok((tx.get_record::<Task>(8).await?, tx.query(Task::all().limit(3)).await?)));
    assert_eq!(in_transaction.await?.1, (None, expected[..3].to_vec()));
    assert_eq!(ada.get_record::<Draft>(draft(1, "ada").key()).await?, Some(draft(1, "ada")));
    assert_eq!(ada.get_record::<Draft>(draft(2, "bob").key()).await?, None);
    assert_eq!((ada.get_record::<Secret>(1).await?, ada.count(Secret::all()).await?), (None, 0));

    let mut changes = ada.watch(Task::all()).await?;
    node.put_record(task(8, "carl")).await?;
    node.put_record(task(9, "ada")).await?;
    node.put_record(task(9, "bob")).await?;
    let change = changes.next().await.ok_or(Error::ShutDown)??;
    assert!(matches!(&change, Change::Put { record, previous: None, .. } if *record == task(9, "ada")), "{change:?}");
    let change = changes.next().await.ok_or(Error::ShutDown)??;
    assert!(
        matches!(&change, Change::Remove { key, has_left: true, .. } if key.0 == 9),
        "it is not hers any more: {change:?}"
    );
    ada.shutdown().await?;
    cluster.shutdown().await
}

async fn writes_happen_only_if_the_rules_allow_them() -> netabase::Result<()> {
    let cluster = Cluster::<Office>::start(3).client_rules(own_records()).await?;
    let node = cluster.node(0);
    node.put_record(task(1, "bob")).await?;
    node.put_record(draft(1, "bob")).await?;

    let ada = cluster.client_with_token("ada").await?;
    assert!(!ada.put_record(task(2, "ada")).await?.existed());
    assert!(ada.put_record(task(2, "ada")).await?.existed());
    assert!(is_denied(ada.put_record(task(1, "ada")).await), "she would take it from bob");
    assert!(is_denied(ada.put_record(task(2, "bob")).await), "she would give it to bob");
    assert!(is_denied(ada.remove_record::<Task>(1).await));
    assert!(is_denied(ada.insert_record(Secret { id: 1 }).await));
    assert!(is_denied(ada.request_id([1; 16]).put_record(task(1, "ada")).await));
    let both = ada.transaction(async |tx| {
        tx.put_record(task(3, "ada"))?;
        tx.put_record(task(1, "ada"))
    });
    assert!(is_denied(both.await));
    assert!(is_denied(ada.put_record(draft(1, "bob")).await));
    ada.put_record(draft(2, "ada")).await?;
    assert!(is_denied(ada.update_record::<Draft>(draft(2, "ada").key(), |draft| draft.is_published = true).await));
    ada.remove_record::<Draft>(draft(2, "ada").key()).await?;
    ada.put_records((10..200).map(|id| task(id, "ada"))).await?;

    let ids = |tasks: Vec<Task>| tasks.into_iter().map(|task| task.id).collect::<Vec<_>>();
    let node = node.linearizable();
    assert_eq!(ids(node.query(Task::by_owner("bob")).await?), [1]);
    assert_eq!(ids(node.query(Task::by_owner("ada")).await?), (2..3).chain(10..200).collect::<Vec<_>>());
    ada.shutdown().await?;
    cluster.shutdown().await
}

/// The rule waits until a node has locked the record. So the client's write must not happen, although the rule allows it.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_depends_on_the_record_that_the_rule_has_seen() -> netabase::Result<()> {
    let (asked, was_asked) = mpsc::sync_channel::<()>(1);
    let (answer, may_answer) = mpsc::sync_channel::<()>(1);
    let (has_waited, pause) = (AtomicBool::new(false), Mutex::new((asked, may_answer)));
    let rules = ClientRules::<Office, User>::new(log_in).allow_writes(
        move |_: &User, before: Option<&Task>, _: Option<&Task>| {
            if !has_waited.swap(true, Ordering::Relaxed) {
                let pause = pause.lock().unwrap_or_else(PoisonError::into_inner);
                let _ = pause.0.send(());
                let _ = pause.1.recv_timeout(Duration::from_secs(30));
            }
            before.is_none_or(|task| !task.is_locked)
        },
    );
    let cluster = Cluster::<Office>::start(1).client_rules(rules).await?;
    let node = cluster.node(0);
    node.put_record(task(1, "ada")).await?;
    let ada = cluster.client_with_token("ada").await?;
    let write = tokio::spawn(async move { ada.put_record(task(1, "eve")).await });
    tokio::task::spawn_blocking(move || was_asked.recv_timeout(Duration::from_secs(30)))
        .await
        .expect("it does not panic")
        .expect("the rule is asked");
    let locked = Task { is_locked: true, ..task(1, "ada") };
    node.put_record(locked.clone()).await?;
    let _ = answer.send(());
    assert!(is_denied(write.await.expect("it does not panic")));
    assert_eq!(node.get_record::<Task>(1).await?, Some(locked));
    cluster.shutdown().await
}

async fn a_client_needs_a_valid_token() -> netabase::Result<()> {
    let valid = Arc::new(Mutex::new("first".to_owned()));
    let expected = Arc::clone(&valid);
    let log_in = move |token: &str| {
        (token == *expected.lock().unwrap_or_else(PoisonError::into_inner)).then(|| User("ada".into()))
    };
    let rules = ClientRules::<Office, User>::new(log_in).allow_reads(|_: &User, _: &Task| true);
    let cluster = Cluster::<Office>::start(1).client_rules(rules).await?;
    cluster.node(0).put_record(task(1, "ada")).await?;
    assert!(is_denied(cluster.client().await), "without a token");
    assert!(is_denied(cluster.client_with_token("false").await));

    let db: Netabase<Office> = cluster.client_with_token("first").await?;
    assert!(db.get_record::<Task>(1).await?.is_some());
    "second".clone_into(&mut valid.lock().unwrap_or_else(PoisonError::into_inner));
    wait_until(|| async { matches!(db.get_record::<Task>(1).await, Err(Error::NotAuthorized { .. })) }).await;
    db.set_token("second")?;
    wait_until(|| async { db.get_record::<Task>(1).await.is_ok_and(|task| task.is_some()) }).await;
    db.shutdown().await?;
    cluster.shutdown().await
}

/// An invite for a reader allows no writes, whatever the rules say.
#[tokio::test(flavor = "multi_thread")]
async fn rules_give_a_reader_no_further_rights() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = Netabase::<Office>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0");
    let node = start.client_rules(own_records()).await?;
    let reader = Netabase::<Office>::connect(node.invite(Role::Reader).await?).token("ada").await?;
    assert!(is_denied(reader.put_record(task(1, "ada")).await));
    node.put_record(task(1, "ada")).await?;
    assert_eq!(reader.get_record::<Task>(1).await?, Some(task(1, "ada")));
    reader.shutdown().await?;
    node.shutdown().await
}
