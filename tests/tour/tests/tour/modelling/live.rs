//! Live queries.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{NetabaseSchema, Record as _, Result};
use netabase_tests::tracker::Issue;
use netabase_tests::{HandleKind, Random, test_in_simulation};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{issue, tracker};

test_in_simulation!(node and client: each_result_follows_the_writes, a_result_has_whole_transactions);

const QUIET: Duration = Duration::from_millis(200);

async fn each_result_follows_the_writes(kind: HandleKind) -> Result<()> {
    let ((cluster, db), mut random) = (tracker(kind).await?, Random::new(1));
    let queries = [
        Issue::all().reverse().limit(3),
        Issue::by_labels("bug"..).and(Issue::by_priority(1..)).limit(2),
        Issue::by_labels(..).reverse().limit(4),
        Issue::by_title("cr"),
    ];
    let mut lives = Vec::new();
    for query in queries {
        let mut live = db.live(query.clone()).await?;
        let result = live.next().await.expect("the node runs")?;
        lives.push((query, live, result));
    }
    for _ in 0..120 {
        let id = 1 + random.below(12);
        match random.below(4) {
            0 => db.remove_record::<Issue>(id).await?,
            _ => db.put_record(Issue::random(&mut random, id, 1)).await?,
        };
        for (query, live, result) in &mut lives {
            let expected = db.query(query.clone()).await?;
            let next =
                timeout(QUIET, live.next()).await.ok().map(|next| next.expect("the node runs").expect("a result"));
            assert_eq!(next.as_ref(), (expected != *result).then_some(&expected), "{query:?}");
            *result = expected;
        }
    }
    cluster.shutdown().await?;
    db.shutdown().await?;
    assert!(lives[0].1.next().await.is_none());
    Ok(())
}

async fn a_result_has_whole_transactions(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let mut live = db.live(Issue::all()).await?;
    let write = async {
        for step in 0..20 {
            db.transaction(async |tx| (1..=5).try_for_each(|id| tx.put_record(issue(5 * step + id, 1))))
                .await
                .expect("it commits");
        }
    };
    let read = async {
        while let found @ ..100 = live.next().await.expect("the node runs").expect("a result").len() {
            assert_eq!(found % 5, 0);
        }
    };
    tokio::join!(write, read);
    cluster.shutdown().await
}

thread_local! {
    static CHECKED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(filter(name = "by_checked", with = count_check, key_type = u64))]
struct Row {
    #[netabase(key)]
    id: u64,
}

fn count_check(row: &Row) -> Option<u64> {
    CHECKED.set(CHECKED.get() + usize::from(row.id == 1));
    Some(row.id)
}

#[test]
fn a_change_beyond_the_limit_does_not_run_the_query() {
    netabase::testing::Simulation::seeds(1).run(async |_| -> Result<()> {
        let cluster = Cluster::<Row>::start(1).await?;
        let db = cluster.node(0);
        db.put_records((1..4).map(|id| Row { id })).await?;
        let mut live = db.live(Row::by_checked(..).limit(2)).await?;
        live.next().await.unwrap()?;
        for (id, runs) in [(3, 0), (4, 0), (2, 1)] {
            CHECKED.set(0);
            db.put_record(Row { id }).await?;
            assert!(timeout(QUIET, live.next()).await.is_err());
            assert_eq!(CHECKED.get(), runs, "after a write of {id}");
        }
        cluster.shutdown().await
    });
}
