//! Each call on each kind of handle. A handle that lacks the call returns one error, which names the call and the right kind.

use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use netabase::encryption::EncryptionKey;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::tools::Inspector;
use netabase::{Invite, JsonQuery, NetworkKey, PeerId, Result, StoreKind, SyncStatus, Tuning};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Card {
    #[netabase(key, scope)]
    board: u64,
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    ClusterNode,
    PrivateNode,
    Client,
    SharedClient,
    FullCopy,
    Device,
    StoppedNode,
    StoreFile,
}

/// How the error names the handles that have a call, and their kinds.
struct Needs(&'static str, &'static [Kind]);

const RUNNING: Needs = Needs(
    "a running node or a client",
    &[Kind::ClusterNode, Kind::PrivateNode, Kind::Client, Kind::SharedClient, Kind::FullCopy, Kind::Device],
);
const CLUSTER: Needs = Needs(
    "a node or a client of a cluster",
    &[Kind::ClusterNode, Kind::Client, Kind::SharedClient, Kind::FullCopy, Kind::Device],
);
const NODE: Needs = Needs("a node:", &[Kind::ClusterNode, Kind::PrivateNode]);
const CLUSTER_NODE: Needs = Needs("a node of a cluster", &[Kind::ClusterNode]);
const ALL_RECORDS: Needs =
    Needs("a node or a client with a full copy", &[Kind::ClusterNode, Kind::PrivateNode, Kind::FullCopy]);
const CLIENT: Needs = Needs("a client:", &[Kind::Client, Kind::SharedClient, Kind::FullCopy, Kind::Device]);
const COPY: Needs = Needs("a client with a copy:", &[Kind::FullCopy, Kind::Device]);
const RENEWABLE: Needs =
    Needs("a client with a copy or a shared invite", &[Kind::SharedClient, Kind::FullCopy, Kind::Device]);
/// A client gets the error of `COPY`, and a stopped node that of `RUNNING`.
const OWN_COPY: Needs = Needs("a ", &[Kind::ClusterNode, Kind::PrivateNode, Kind::FullCopy, Kind::Device]);
const DEVICE: Needs = Needs("a device", &[Kind::Device]);

const ANY_PORT: &str = "/ip4/127.0.0.1/tcp/0";
const HOUR: Duration = Duration::from_secs(3_600);

/// The arguments of the calls.
struct Samples<'s> {
    directory: &'s Path,
    invite: Invite,
    status: SyncStatus,
}

impl Kind {
    async fn check<T>(self, name: &str, Needs(needed, kinds): Needs, call: impl Future<Output = Result<T>>) {
        if kinds.contains(&self) {
            // A refusal comes before any work. Other tests check what the call does.
            let error = call.now_or_never().and_then(Result::err).map(|error| error.to_string());
            assert!(!error.as_ref().is_some_and(|error| error.contains("this call needs a")), "{self:?}: {error:?}");
            return;
        }
        match call.await.map(drop) {
            Err(Error::InvalidCall { call, reason }) => {
                assert_eq!(call, name, "{self:?}");
                assert!(reason.starts_with(&format!("this call needs {needed}")), "`{name}` on {self:?}: {reason}");
            }
            other => panic!("`{name}` on {self:?}: {other:?}"),
        }
    }
}

/// Checks one call in each row.
macro_rules! table {
    ($kind:expr, $handle:expr; $($needs:ident: $name:ident($($argument:expr),*) $(.$wait:tt)?;)*) => { $(
        $kind.check(stringify!($name), $needs, Box::pin(async { $handle.$name($($argument),*)$(.$wait)? })).await;
    )* };
}

async fn check_typed_calls(kind: Kind, db: &Netabase<Card>, samples: &Samples<'_>) {
    table! { kind, db;
        CLUSTER: transaction(|_| async { Ok(()) }).await;
        CLUSTER: try_transaction(|_| async { Ok::<(), Error>(()) }).await;
        CLUSTER: caught_up().await;
        CLUSTER: state_hash().await;
        CLUSTER_NODE: invite(Role::Reader).await;
        CLUSTER_NODE: shared_invite(Role::Reader, HOUR).await;
        CLUSTER_NODE: revoke(&samples.invite).await;
        CLUSTER_NODE: remove_member(PeerId::random()).await;
        CLUSTER_NODE: move_leader(db.peer_id()).await;
        CLUSTER_NODE: upgrade_plan().await;
        CLUSTER_NODE: check_upgrade().await;
        CLUSTER_NODE: finish_upgrade().await;
        CLUSTER_NODE: wait_for_migrations().await;
        CLUSTER_NODE: forget_history().await;
        CLUSTER_NODE: metrics(&mut Registry::default());
        NODE: backup(samples.directory.join(format!("{kind:?}.backup"))).await;
        NODE: backup_to(Vec::new()).await;
        NODE: network();
        NODE: publisher_id();
        ALL_RECORDS: audit().await;
        ALL_RECORDS: content_hash().await;
        CLIENT: set_token("token");
        RENEWABLE: set_invite(samples.invite.clone()).await;
        COPY: sync_status().await;
        COPY: sync_status_after(&samples.status).await;
        COPY: synced().await;
        COPY: pause_sync();
        COPY: resume_sync();
        DEVICE: subscribe(1_u64).await;
        DEVICE: unsubscribe(1_u64).await;
        OWN_COPY: retry_refused_write(1).await;
        OWN_COPY: dismiss_refused_write(1).await;
    }
    kind.check("request_id", CLUSTER, db.request_id([7; 16]).fingerprint("nothing").transaction(|_| async { Ok(()) }))
        .await;
    kind.check("start_providing", NODE, db.start_providing::<Card>((1, 1))).await;
    kind.check("stop_providing", NODE, db.stop_providing::<Card>((1, 1))).await;
    kind.check("scopes", DEVICE, db.scopes::<u64>()).await;
    kind.check("refused_writes", OWN_COPY, db.refused_writes::<Card>()).await;
}

async fn check_untyped_calls(kind: Kind, inspector: &Inspector, samples: &Samples<'_>) {
    let card = json!({"board": 1, "id": 1});
    let key = json!([1, 1]);
    let all = JsonQuery::all();
    table! { kind, inspector.records();
        RUNNING: put_record("card", &card).await;
        RUNNING: insert_record("card", &card).await;
        RUNNING: with_new_key("card", card.clone()).await;
        RUNNING: put_records("card", vec![card.clone()]).await;
        RUNNING: move_record("card", &key, &card).await;
        RUNNING: update_record("card", &key, &card).await;
        RUNNING: update_records("card", &all, &card).await;
        RUNNING: save_changes("card", &card, &card).await;
        RUNNING: import_records("card", vec![card.clone()]).await;
        RUNNING: take_record("card", &key).await;
        RUNNING: remove_record("card", &key).await;
        RUNNING: remove_records("card", &all).await;
        RUNNING: skip_numbers("card", 7).await;
        RUNNING: watch("card", &all, None).await;
        RUNNING: watch_from_now("card", &all).await;
        RUNNING: live("card", &all).await;
        CLIENT: set_token("token");
        RENEWABLE: set_invite(samples.invite.clone()).await;
        COPY: sync_status(None).await;
        COPY: synced().await;
        COPY: set_sync_paused(false);
        DEVICE: subscribe(&json!(1)).await;
        DEVICE: unsubscribe(&json!(1)).await;
        DEVICE: scopes().await;
        OWN_COPY: refused_writes("card").await;
        OWN_COPY: retry_refused_write(1).await;
        OWN_COPY: dismiss_refused_write(1).await;
    }
    table! { kind, inspector;
        CLIENT: invite(Role::Reader, None).await;
        CLIENT: revoke(&samples.invite).await;
        CLIENT: remove_member(PeerId::random()).await;
        CLIENT: move_leader(PeerId::random()).await;
        CLIENT: upgrade_plan().await;
        CLIENT: check_upgrade().await;
        CLIENT: finish_upgrade().await;
        CLIENT: forget_history().await;
        CLIENT: removals("card", None, None).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_on_the_wrong_kind_of_handle_names_the_right_kind() -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let path = |name| directory.path().join(name);
    let start = |name| Netabase::<Card>::start().data_dir(path(name)).listen(ANY_PORT);
    let node = start("node").await?;
    let connect = async || Ok::<_, Error>(Netabase::<Card>::connect(node.invite(Role::Client).await?));

    let copy = connect().await?.data_dir(path("copy")).await?;
    let invite = node.shared_invite(Role::Client, HOUR).await?;
    let samples = Samples { directory: directory.path(), invite: invite.clone(), status: copy.sync_status().await? };
    let handles = [
        (Kind::Client, connect().await?.await?),
        (Kind::SharedClient, Netabase::connect(invite).await?),
        (Kind::FullCopy, copy),
        (Kind::Device, connect().await?.data_dir(path("device")).scoped().await?),
        (Kind::PrivateNode, start("private").private_network(NetworkKey::generate()?).await?),
        (Kind::ClusterNode, node.clone()),
    ];
    for (kind, db) in handles {
        check_typed_calls(kind, &db, &samples).await;
        check_untyped_calls(kind, &db.inspector()?, &samples).await;
        db.shutdown().await?;
    }

    start("stopped").await?.shutdown().await?;
    drop(Store::<Card>::open(path("store"), StoreKind::Redb)?);
    for (kind, name) in [(Kind::StoppedNode, "stopped"), (Kind::StoreFile, "store")] {
        check_untyped_calls(kind, &Inspector::open(path(name)).await?, &samples).await;
    }
    Ok(())
}

fn assert_refused(result: Result<impl Debug>, option: &str) {
    let error = result.expect_err(option);
    assert!(matches!(error, Error::Configuration { .. }) && error.to_string().contains(option), "{option}: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn options_without_an_effect_are_refused() -> Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let start = |name| Netabase::<Card>::start().data_dir(directory.path().join(name)).listen(ANY_PORT);
    let node = start("node").await?;
    let tuning = Tuning::default();

    let client = Netabase::<Card>::connect(node.invite(Role::Client).await?);
    for (connect, option) in [
        (client.clone().scoped(), "scoped"),
        (client.clone().user("ada"), "user"),
        (client.clone().accept_restored_cluster(), "accept_restored_cluster"),
        (client.clone().encryption_key(EncryptionKey::from([7; 32])), "encryption_key"),
        (client.clone().tuning(tuning.log_bytes_max(0)), "tuning"),
    ] {
        assert_refused(connect.await, option);
    }
    // No refusal has used up the invite.
    client.tuning(tuning.request_timeout(HOUR)).await?.shutdown().await?;

    let private = start("private").private_network(NetworkKey::generate()?);
    for (start, option) in [
        (private.clone().store(StoreKind::Memory), "store"),
        (private.clone().without_waiting(), "without_waiting"),
        (private.clone().tuning(tuning.heartbeat(HOUR, HOUR)), "heartbeat"),
        (private.clone().tuning(tuning.log_bytes_max(0)), "log_bytes_max"),
        (private.clone().tuning(tuning.request_timeout(HOUR)), "request_timeout"),
        (private.clone().tuning(tuning.upgrade_trial(true)), "upgrade_trial"),
    ] {
        assert_refused(start.await, option);
    }
    node.shutdown().await
}
