//! Locks and sequences. Workers take a lock and write under it, while they pause for longer than its lease, nodes are cut
//! off, and their clocks jump. No write of a holder may succeed after the next holder has acquired the lock.

use std::sync::Mutex;
use std::time::Duration;

use netabase::coordination::{Lock, Sequence};
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{Result, Tuning};
use netabase_tests::{Note, Random, wait_until};
use tokio::time::sleep;

const LEASE_MS: u64 = 400;
const FAULTS: usize = 8;

#[derive(NetabaseSchema)]
enum Jobs {
    Note(Note),
    Lock(Lock),
    Sequence(Sequence),
}

#[derive(Debug, Default)]
struct History {
    /// The numbers of all tokens, which are the rounds of the acquisitions.
    tokens: Vec<u64>,
    /// The token and the round of each acknowledged write.
    writes: Vec<(u64, u64)>,
    refused: usize,
}

#[test]
fn two_holders_of_a_lock_never_both_write() {
    Simulation::seeds(4).run(simulate);
}

async fn simulate(mut random: Random) -> Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(3));
    let mut cluster = Cluster::<Jobs>::start(3).tuning(tuning).await?;
    let history = Mutex::new(History::default());
    let handles = [cluster.node(0), cluster.node(1), cluster.client().await?];
    let [a, b, c] = handles.map(|db| work(db, Random::new(random.next_number()), &history));
    let faults = async {
        for _ in 0..FAULTS {
            let node = random.below(3) as usize;
            match random.below(5) {
                0 => cluster.partition([&[node], &[(node + 1) % 3, (node + 2) % 3]]),
                1 => cluster.cut(node, (node + 1) % 3),
                2 => {
                    let seconds = random.below(2) as i64;
                    (0..3).for_each(|node| cluster.skew_clock_of(node, seconds));
                }
                _ => cluster.heal(),
            }
            sleep(Duration::from_millis(random.below(2 * LEASE_MS))).await;
        }
        cluster.heal();
        wait_until(async || history.lock().is_ok_and(|history| history.refused > 0 && history.writes.len() > 1)).await;
    };
    tokio::select! {
        biased;
        _ = async { tokio::join!(a, b, c) } => {}
        () = faults => {}
    }
    let History { mut tokens, writes, .. } = history.into_inner().expect("no worker has panicked");
    tokens.sort_unstable();
    assert!(tokens.is_sorted_by(|one, next| one < next), "two holders have the same token");
    for (token, round) in writes {
        let next = tokens.iter().find(|next| (token + 1..round).contains(next));
        assert_eq!(next, None, "the holder {token} wrote in round {round}");
    }
    cluster.converged().await?;
    let notes = cluster.node(0).query(Note::all()).await?;
    assert!(notes.iter().zip(1..).all(|(note, id)| note.id == id), "the ids have a gap");
    assert!(notes.is_sorted_by_key(|note| note.text.parse::<u64>().ok()), "{notes:?}");
    cluster.shutdown().await
}

/// Never returns. Errors are expected, and only the history counts.
async fn work(db: Netabase<Jobs>, mut random: Random, history: &Mutex<History>) {
    let history = || history.lock().expect("no worker has panicked");
    loop {
        sleep(Duration::from_millis(random.below(50))).await;
        let Ok(guard) = db.lock("job", "worker", Duration::from_millis(LEASE_MS)).await else { continue };
        let token = guard.token();
        history().tokens.push(token.number());
        for _ in 0..2 {
            let mut pause = || Duration::from_millis(if random.below(8) == 0 { 2 * LEASE_MS } else { 0 });
            let (before_check, after_check) = (pause(), pause());
            sleep(before_check).await;
            let write = |tx: Tx<Jobs>| async move {
                tx.check_lock(token).await?;
                sleep(after_check).await;
                let id = tx.next_ids("notes", 1).await?.start;
                tx.insert_record(Note { text: token.number().to_string(), ..Note::of(id) })
            };
            match db.transaction(write).await {
                Ok((receipt, ())) => history().writes.push((token.number(), receipt.round().expect("it has written"))),
                Err(Error::LockLost { .. }) => history().refused += 1,
                Err(_) => {}
            }
            let _ = guard.renew().await;
        }
        let _ = guard.release().await;
    }
}

#[test]
fn a_leader_stays_while_it_renews_and_stops_when_it_is_cut_off() {
    Simulation::seeds(2).run(hold_and_cut_off);
}

async fn hold_and_cut_off(_: Random) -> Result<()> {
    let mut cluster = Cluster::<Jobs>::start(3).await?;
    let (lease, other) = (Duration::from_secs(3), cluster.node(1));
    let guard = cluster.node(0).lock("leader", "first", lease).await?;
    guard.hold_while(sleep(lease * 3 / 2)).await?;
    assert!(other.try_lock("leader", "second", lease).await?.is_none());
    let work = guard.hold_while(async {
        cluster.partition([&[0], &[1, 2]]);
        std::future::pending::<()>().await;
    });
    let (stopped, next) = tokio::join!(work, other.lock("leader", "second", 20 * lease));
    assert!(matches!(stopped, Err(Error::LockLost { .. })), "{stopped:?}");
    assert!(next?.token().number() > guard.token().number());
    assert_eq!(other.get_record::<Lock>("leader").await?.map(|lock| lock.holder).as_deref(), Some("second"));
    cluster.shutdown().await
}

#[test]
fn work_does_not_continue_after_a_sleep_of_the_machine() {
    if !netabase::testing::in_own_process() {
        return;
    }
    Simulation::seeds(1).run(async |_| {
        // The skew of an earlier seed would hide the jump.
        netabase::testing::skew_clock(0);
        let cluster = Cluster::<Jobs>::start(1).await?;
        let guard = cluster.node(0).lock("leader", "first", Duration::from_secs(60)).await?;
        let work = guard.hold_while(async {
            netabase::testing::skew_clock(3_600);
            sleep(Duration::from_millis(1)).await;
        });
        let result = work.await;
        assert!(matches!(result, Err(Error::LockLost { .. })), "{result:?}");
        cluster.shutdown().await
    });
}
