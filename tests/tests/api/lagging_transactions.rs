//! A transaction acts on current records, also on a member that lags and on its clients.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{JsonQuery, Result};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(references(User))]
    author: u64,
}

#[derive(NetabaseSchema)]
enum Blog {
    User(User),
    Post(Post),
}

test_in_simulation!(node and client: a_write_call_sees_every_acknowledged_write);
test_in_simulation!(each_transaction_needs_a_majority, a_current_run_is_not_repeated);

const CALLS: &[&str] = &[
    "tx put",
    "tx handled refusal",
    "tx update",
    "tx update or abort",
    "tx remove_records",
    "update",
    "update reference",
    "named tx",
    "named update",
    "json put",
    "json remove_records",
];

/// Makes a call that succeeds only if it sees the user with this id.
async fn sees_user(db: &Netabase<Blog>, call: &str, id: u64) -> Result<bool> {
    let post = || Post { id, author: id };
    let named = db.request_id(u128::from(id).to_be_bytes()).fingerprint("sees user");
    let update = |tx: Tx<Blog>| async move { tx.update_record::<User>(id, |_| {}).await };
    Ok(match call {
        "tx put" => db.transaction(async |tx| tx.put_record(post())).await.is_ok(),
        "tx handled refusal" => db.transaction(async |tx| Ok(tx.put_record(post()).is_ok())).await?.1,
        "tx update" => db.transaction(update).await?.1.is_some(),
        "tx update or abort" => {
            db.try_transaction(async |tx| update(tx).await?.ok_or_else(|| Error::abort("no user"))).await.is_ok()
        }
        "tx remove_records" => db.transaction(async |tx| tx.remove_records(User::range(id..)).await).await?.1 == 1,
        "update" => db.update_record::<User>(id, |_| {}).await?.is_some(),
        "update reference" => db.update_record::<Post>(0_u64, move |post| post.author = id).await.is_ok(),
        "named tx" => named.transaction(async |tx| tx.put_record(post())).await.is_ok(),
        "named update" => named.update_record::<User>(id, |_| {}).await?.is_some(),
        "json put" => db.json()?.put_record("post", &json!(post())).await.is_ok(),
        "json remove_records" => db.json()?.remove_records("user", &JsonQuery::all().from(id)).await? == 1,
        _ => unreachable!("{call}"),
    })
}

/// Regression test: a transaction returned `MissingReference` for a stored record, or succeeded without updating it.
async fn a_write_call_sees_every_acknowledged_write(kind: HandleKind) -> Result<()> {
    let mut cluster = Cluster::<Blog>::start(3).await?;
    cluster.node(0).put_record(User { id: 0 }).await?;
    cluster.node(0).put_record(Post { id: 0, author: 0 }).await?;
    let db = kind.of(&cluster).await?;

    let mut id = 0;
    'calls: for call in CALLS {
        // The member of the handle is unknown, so each follower lags in turn.
        for attempt in 0..30 {
            cluster.converged().await?;
            let leader = cluster.leader().await?;
            id += 1;
            cluster.cut(leader, (leader + 1 + attempt % 2) % 3);
            cluster.node(leader).put_record(User { id }).await?;
            tokio::time::sleep(Duration::from_millis(60)).await;
            let lags = db.get_record::<User>(id).await?.is_none();

            let heal = async {
                tokio::time::sleep(Duration::from_millis(20)).await;
                cluster.heal();
            };
            let (seen, ()) = tokio::join!(sees_user(&db, call, id), heal);
            assert!(seen?, "`{call}` missed an acknowledged write");
            if lags {
                continue 'calls;
            }

            if attempt % 2 == 1 {
                // The handle uses the leader, so another node has to lead.
                cluster.partition([&[leader], &[(leader + 1) % 3, (leader + 2) % 3]]);
                cluster.node((leader + 1) % 3).put_record(User { id }).await?;
                cluster.heal();
            }
        }
        panic!("`{call}` never ran on a member that lags");
    }
    cluster.shutdown().await
}

async fn each_transaction_needs_a_majority() -> Result<()> {
    let mut cluster = Cluster::<Blog>::start(3).await?;
    let db = cluster.node(0);
    cluster.partition([&[0], &[1, 2]]);

    let read = db.transaction(async |tx| tx.count(User::all()).await).await;
    assert!(matches!(read, Err(Error::NoQuorum)), "{read:?}");
    let refused = db.transaction(async |tx| tx.put_record(Post { id: 1, author: 1 })).await;
    assert!(matches!(refused, Err(Error::NoQuorum)), "{refused:?}");

    cluster.heal();
    cluster.shutdown().await
}

async fn a_current_run_is_not_repeated() -> Result<()> {
    let cluster = Cluster::<Blog>::start(3).await?;
    let db = cluster.node(0);
    // A new cluster decides some rounds of its own.
    tokio::time::sleep(Duration::from_secs(2)).await;

    let runs = AtomicU32::new(0);
    let refused = db.transaction(async |tx| {
        runs.fetch_add(1, Ordering::Relaxed);
        tx.put_record(Post { id: 1, author: 1 })
    });
    assert!(matches!(refused.await, Err(Error::MissingReference { .. })));
    assert_eq!(runs.into_inner(), 1);
    cluster.shutdown().await
}
