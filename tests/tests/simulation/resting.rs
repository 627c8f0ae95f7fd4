//! A copy says whether it has synced, rests when nothing happens, and finishes on slow links.

mod gossip;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{AgreedRecords, ClientRules, Result, ScopeAccess, ScopeState, Text};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

const ROUND_TRIP: Duration = Duration::from_millis(50);
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
struct Card {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    picture: Vec<u8>,
    #[netabase(merge)]
    body: Text,
}

fn card(id: u64) -> Card {
    Card { team: 1, id, picture: Vec::new(), body: "Agenda.".into() }
}

fn simulation() -> Simulation {
    Simulation::seeds(1).time_limit(60 * MINUTE)
}

fn rules(is_valid: impl Fn() -> bool + Send + Sync + 'static) -> ClientRules<Card, ()> {
    ClientRules::new(move |_| is_valid().then_some(()))
        .allow_scopes(|(), _: &u64, _: &AgreedRecords<Card>| Ok(ScopeAccess::Write))
        .allow_writes(|(), _, _: Option<&Card>| true)
}

async fn open(cluster: &Cluster<Card>, device: &Device, is_scoped: bool) -> Result<Netabase<Card>> {
    cluster.delay_messages(ROUND_TRIP / 2 - Duration::from_millis(1)..ROUND_TRIP / 2);
    if !is_scoped {
        return cluster.start_copy(device).await;
    }
    let db = cluster.start_device(device, "ada").await?;
    db.subscribe(1_u64).await.map(|()| db)
}

/// Returns the number of messages during some work, and their bytes.
async fn traffic(cluster: &Cluster<Card>, work: impl Future<Output = Result<()>>) -> Result<(usize, usize)> {
    let sizes = Arc::new(Mutex::new(Vec::new()));
    let observed = Arc::clone(&sizes);
    cluster.observe_messages(move |_, _, message| observed.lock().expect("no holder panics").push(message.len()));
    work.await?;
    let sizes = sizes.lock().expect("no holder panics");
    println!("{} messages, {} bytes", sizes.len(), sizes.iter().sum::<usize>());
    Ok((sizes.len(), sizes.iter().sum()))
}

#[test]
fn a_copy_reports_its_first_download_and_its_unsent_writes() {
    for is_scoped in [false, true] {
        simulation().run(async |_| {
            let (cluster, device) = (Cluster::<Card>::start(1).await?, Device::default());
            cluster.node(0).put_record(card(1)).await?;
            let db = open(&cluster, &device, is_scoped).await?;
            assert!(!db.sync_status().await?.is_downloaded);
            db.synced().await?;
            assert_eq!(db.count(Card::all()).await?, 1);

            cluster.node(0).update_record::<Card>((1, 1), |card| card.picture.push(1)).await?;
            db.synced().await?;
            assert_eq!(db.query(Card::all()).await?[0].picture, [1]);

            db.pause_sync()?;
            db.put_record(card(2)).await?;
            assert!(db.synced().await.is_err_and(|error| error.to_string().contains("paused")));
            let paused = db.sync_status().await?;
            assert!(paused.state == ScopeState::Offline && paused.unsent > Some(0), "{paused:?}");
            assert_eq!(cluster.node(0).count(Card::all()).await?, 1);

            db.resume_sync()?;
            assert!(!db.sync_status_after(&paused).await?.is_paused);
            db.synced().await?;
            assert_eq!(cluster.node(0).count(Card::all()).await?, 2);
            db.shutdown().await?;
            assert!(open(&cluster, &device, is_scoped).await?.sync_status().await?.is_downloaded);
            cluster.shutdown().await
        });
    }
}

#[test]
fn an_idle_copy_is_quiet_and_still_gets_a_change_at_once() {
    for is_scoped in [false, true] {
        simulation().run(async |_| {
            let cluster = Cluster::<Card>::start(1).await?;
            let writer = open(&cluster, &Device::default(), is_scoped).await?;
            let reader = open(&cluster, &Device::default(), is_scoped).await?;
            writer.put_record(card(1)).await?;
            sleep(3 * MINUTE).await;

            let idle = async {
                sleep(5 * MINUTE).await;
                Ok(())
            };
            let (messages, bytes) = traffic(&cluster, idle).await?;
            assert!(messages <= 2 * 5 * 12 && bytes <= 2 * 5 * 3_000);
            writer.put_record(card(2)).await?;
            sleep(4 * ROUND_TRIP).await;
            assert_eq!(reader.count(Card::all()).await?, 2);
            cluster.shutdown().await
        });
    }
}

#[test]
fn a_resting_device_loses_an_expired_login_at_once() {
    simulation().run(async |_| {
        let is_valid = Arc::new(AtomicBool::new(true));
        let checked = Arc::clone(&is_valid);
        let cluster = Cluster::<Card>::start(1).client_rules(rules(move || checked.load(Ordering::Relaxed))).await?;
        let db = open(&cluster, &Device::default(), true).await?;
        sleep(3 * MINUTE).await;
        assert_eq!(db.sync_status().await?.state, ScopeState::Synced);

        is_valid.store(false, Ordering::Relaxed);
        sleep(Duration::from_millis(510)).await;
        cluster.node(0).put_record(card(1)).await?;
        sleep(Duration::from_secs(1)).await;
        assert!(matches!(db.sync_status().await?.state, ScopeState::Blocked { reason } if reason.contains("login")));
        assert_eq!(db.count(Card::all()).await?, 0);
        cluster.shutdown().await
    });
}

#[test]
fn a_large_record_crosses_a_slow_link_once() {
    const BYTES: usize = 1_000_000;
    simulation().run(async |mut random| {
        let cluster = Cluster::<Card>::start(1).client_rules(rules(|| true)).await?;
        let db = open(&cluster, &Device::default(), true).await?;
        db.synced().await?;
        cluster.limit_bandwidth(Some(12_500));
        for (id, from, to) in [(1, &db, &cluster.node(0)), (2, &cluster.node(0), &db)] {
            let picture = Vec::from_iter((0..BYTES).map(|_| random.below(256) as u8));
            let transfer = async {
                from.put_record(Card { picture, ..card(id) }).await?;
                sleep(2 * MINUTE).await;
                Ok(())
            };
            assert!(traffic(&cluster, transfer).await?.1 < BYTES / 2 * 3);
            assert_eq!(to.count(Card::all()).await?, id);
        }
        cluster.shutdown().await
    });
}

#[test]
fn a_keystroke_stays_small_after_many_starts_of_the_node() {
    simulation().run(async |_| {
        let mut cluster = Cluster::<Card>::start(1).await?;
        for id in 0..40 {
            cluster.stop(0).await?;
            cluster.restart(0).await?;
            cluster.node(0).put_record(card(id)).await?;
        }
        let writer = open(&cluster, &Device::default(), true).await?;
        let reader = open(&cluster, &Device::default(), true).await?;
        sleep(MINUTE).await;

        let typing = async {
            for _ in 0..100 {
                writer.update_record::<Card>((1, 1), |card| card.body.push_str("x")).await?;
                sleep(4 * ROUND_TRIP).await;
            }
            Ok(())
        };
        assert!(traffic(&cluster, typing).await?.1 < 100 * 600);
        assert_eq!(reader.query(Card::all()).await?, writer.query(Card::all()).await?);
        cluster.shutdown().await
    });
}
