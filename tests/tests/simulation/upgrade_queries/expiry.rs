//! The old `ttl` holds for all records until the switch, and the new one from then on.

use std::time::{Duration, UNIX_EPOCH};

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation, limit_batches, now};
use netabase::{Result, Tuning};
use netabase_tests::{Random, deploy, impl_from, record, wait_until};
use tokio::time::sleep;

use super::single_node;

record!(Login(ttl = "until_ms") { #[netabase(unique)] token: u64, until_ms: Option<u64>, next_until_ms: Option<u64> });
record!(Moved(name = "login", version = 2, from = Login, ttl = "until_ms") {
    #[netabase(unique)] token: u64,
    until_ms: Option<u64>,
});
impl_from!(Login => Moved, |Login { id, token, next_until_ms, .. }| Moved { id, token, until_ms: next_until_ms });

fn now_ms() -> u64 {
    now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn lives(until_ms: Option<u64>, at_ms: u64) -> bool {
    until_ms.is_none_or(|until_ms| until_ms > at_ms)
}

/// Regression: after the switch, a record still expired by its old `ttl` until the conversion reached it.
#[test]
fn each_record_follows_the_ttl_of_the_cluster() {
    Simulation::seeds(4).run(follow_the_switch);
}

async fn follow_the_switch(mut random: Random) -> Result<()> {
    limit_batches(2 + random.index(8));
    let mut cluster = Cluster::<Login>::start(3).tuning(Tuning::default().upgrade_trial(true)).await?;

    // The switch is 30 s after the start, and the conversion begins 5 s later. No record expires in the second around the switch.
    let start_ms = now_ms();
    let switch_ms = start_ms + 30_000;
    let mut time = || (random.index(5) > 0).then(|| start_ms + 21_000 + 2_000 * random.index(10) as u64);
    let logins: Vec<_> = (0..60).map(|id| Login { id, token: id, until_ms: time(), next_until_ms: time() }).collect();
    cluster.node(0).put_records(logins.clone()).await?;
    for host in 0..3 {
        deploy::<Moved>(&mut cluster, host).await?;
    }

    let db = cluster.node_with::<Moved>(random.index(3));
    let client = cluster.client_with::<Moved>().await?;
    for at_ms in (start_ms + 20_500..start_ms + 42_000).step_by(1_000) {
        if (switch_ms..switch_ms + 1_000).contains(&at_ms) {
            db.finish_upgrade().await?;
        }
        sleep(Duration::from_millis(at_ms.saturating_sub(now_ms()))).await;

        let is_visible = |login: &&Login| match at_ms < switch_ms {
            true => lives(login.until_ms, at_ms),
            false => lives(login.until_ms, switch_ms) && lives(login.next_until_ms, at_ms),
        };
        let expected: Vec<u64> = logins.iter().filter(is_visible).map(|login| login.id).collect();
        for db in [&db, &client] {
            let found: Vec<u64> = db.query(Moved::by_token(..)).await?.iter().map(|login| login.id).collect();
            assert_eq!(found, expected, "{} ms after the start", at_ms - start_ms);
            assert_eq!(db.count(Moved::all()).await?, expected.len() as u64);
            let by_key = db.get_records::<Moved>(0..60).await?;
            assert_eq!(by_key.iter().flatten().count(), expected.len());
        }

        // An expired record gives up its unique value, also before its conversion.
        if let Some(gone) = logins.iter().find(|login| at_ms > switch_ms && !is_visible(login)) {
            db.insert_record(Moved { id: 1_000, token: gone.token, until_ms: None }).await?;
            db.remove_record::<Moved>(1_000).await?;
        }
    }

    wait_until(async || db.status().await.is_ok_and(|status| status.records[0].oldest == Some(2))).await;
    cluster.converged().await?;
    client.shutdown().await?;
    cluster.shutdown().await
}

/// Regression: a single node removed a record by its old `ttl`, seconds after its start had returned.
#[test]
fn a_removed_ttl_has_ended_when_the_start_returns() {
    record!(Lasting(name = "login", version = 2, from = Login) {});
    impl_from!(Login => Lasting, |Login { id, .. }| Lasting { id });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Login>::start(1).await?;
        for (id, lifetime_ms) in [(1, 1_000), (2, 13_000)] {
            let login = Login { id, token: id, until_ms: Some(now_ms() + lifetime_ms), next_until_ms: None };
            cluster.node(0).put_record(login).await?;
        }
        cluster.stop(0).await?;
        sleep(Duration::from_secs(10)).await;
        cluster.change_schema::<Lasting>()?;
        cluster.restart(0).await?;

        let db = cluster.node_with::<Lasting>(0);
        wait_until(async || db.status().await.is_ok_and(|status| status.records[0].oldest == Some(2))).await;
        let ids: Vec<u64> = db.query(Lasting::all()).await?.iter().map(|login| login.id).collect();
        assert_eq!(ids, [2], "a record that has expired before the upgrade stays away");
        cluster.shutdown().await
    });
}

#[test]
fn a_time_that_the_conversion_counts_from_now_starts_at_the_switch() {
    record!(ForAMinute(name = "login", version = 2, from = Login, ttl = "until_ms") { until_ms: u64 });
    impl_from!(Login => ForAMinute, |Login { id, .. }| ForAMinute { id, until_ms: now_ms() + 60_000 });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Login>().await?;
        cluster.node(0).put_record(Login { id: 1, token: 1, until_ms: None, next_until_ms: None }).await?;
        let db = deploy::<ForAMinute>(&mut cluster, 0).await?;
        db.check_upgrade().await?;
        sleep(Duration::from_secs(90)).await;
        db.finish_upgrade().await?;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(db.count(ForAMinute::all()).await?, 1);
        cluster.shutdown().await
    });
}
