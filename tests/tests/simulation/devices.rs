//! The life of an app: records that are stored again, a server that loses writes, and the cost of a sync.

mod added_field;
mod erasures;
mod explicit_calls;
mod first_sync;
mod losses;
mod moves;
mod removals;
mod rollback;
mod saves;
mod shown;
mod status;
mod traffic;
mod trash;
mod undo_steps;

use std::time::Duration;

use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{Netabase, Result, ScopeState};
use netabase_tests::boards::{Boards, Card, content};
use tokio::time::{Instant, sleep};

const TEAM: &str = "team";

fn simulate(test: impl AsyncFn(Random) -> Result<()>) {
    Simulation::seeds(1).time_limit(Duration::from_secs(3_600)).run(test);
}

/// Starts a device of the user `ada`, with the scope `TEAM`.
async fn start(cluster: &Cluster<Boards>, device: &Device) -> Result<Netabase<Boards>> {
    let db = cluster.start_device(device, "user ada").await?;
    db.subscribe(TEAM).await?;
    Ok(db)
}

async fn states(db: &Netabase<Boards>) -> Result<Vec<ScopeState>> {
    Ok(db.scopes::<String>().await?.into_iter().map(|status| status.state).collect())
}

/// Waits until all scopes of a device are synced, and it has the same records in `TEAM` as a node.
async fn synced(db: &Netabase<Boards>, node: &Netabase<Boards>, seconds: u64) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    loop {
        let states = states(db).await?;
        let (ours, theirs) = (content(db, TEAM).await?, content(node, TEAM).await?);
        if states.iter().all(|state| *state == ScopeState::Synced) && ours == theirs {
            return Ok(());
        }
        assert!(Instant::now() < deadline, "{states:?}: the device has {ours:?}, and the node {theirs:?}");
        sleep(Duration::from_millis(200)).await;
    }
}

/// Returns a card with a change to each merged field.
fn card(id: u64, text: &str) -> Card {
    Card { text: text.into(), count: 5.into(), marks: [1, 2].into_iter().collect(), ..Card::of(TEAM, id) }
}

async fn stored(db: &Netabase<Boards>, id: u64) -> Result<Card> {
    Ok(db.get_record((TEAM, id)).await?.expect("the card exists"))
}

fn letters(count: usize, random: &mut Random) -> String {
    (0..count).map(|_| char::from(b'a' + random.below(26) as u8)).collect()
}
