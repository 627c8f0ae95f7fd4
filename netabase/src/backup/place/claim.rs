//! The object by which a node that restores itself shows that it runs. It keeps a second one from starting with an old state.
//!
//! ```text
//! running node   reads the claim twice per delay ─▶ writes its own again if that is gone ─▶ replaces it by its last state at its shutdown
//! new node       finds a claim ─▶ writes its own ─▶ waits ─▶ fails if the other one is back, and otherwise restores
//! ```
//! So an idle node uploads nothing, no clocks are compared, and only a start after a kill waits. A node that cannot reach the place
//! cannot answer. The notes of the series then show the overlap later.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::note::NOTES;
use super::objects::Place;
use crate::entropy;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::tasks::{self, time};

const CLAIM_BYTES_MAX: u64 = 4_096;
/// How long the requests of an answer may take, at least.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(1);
/// Limits the wait for a claim that has a very long interval.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// A later release may add fields. A claim that cannot be decoded counts as missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    /// Drawn at each start.
    id: u64,
    /// The time between two reads of its node.
    interval_millis: u64,
}

/// The state with which a node has shut down. Its backups have all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastState {
    pub(crate) series: String,
    pub(crate) round: u64,
}

/// What the object says about the node that has had the place before.
pub(crate) enum Predecessor {
    Running,
    Stopped(LastState),
    /// It was killed, or there was none.
    Unknown,
}

async fn read_object(place: &Place) -> Result<Bytes> {
    Ok(place.run(|objects| objects.read(&Claim::name(), CLAIM_BYTES_MAX)).await?.unwrap_or_default())
}

async fn write_object(place: &Place, contents: &impl Serialize) -> Result<()> {
    let bytes = serde_json::to_vec(contents).map_err(|error| Error::storage("a claim cannot be encoded", error))?;
    place.run(move |objects| objects.put(&Claim::name(), Bytes::from(bytes))).await
}

impl Claim {
    fn name() -> String {
        format!("{NOTES}/running.json")
    }

    fn interval(self) -> Duration {
        Duration::from_millis(self.interval_millis)
    }

    async fn read(place: &Place) -> Result<Option<Claim>> {
        Ok(serde_json::from_slice(&read_object(place).await?).ok())
    }

    async fn renew(self, place: &Place) -> Result<()> {
        if Claim::read(place).await? == Some(self) { Ok(()) } else { write_object(place, &self).await }
    }
}

/// The claim of this start, before it is held.
pub(crate) struct NewClaim {
    place: Place,
    claim: Claim,
}

impl NewClaim {
    pub(crate) fn new(place: Place, delay: Duration) -> Self {
        let interval_millis = (delay / 2).min(WAIT_MAX / 2).as_millis().max(1) as u64;
        NewClaim { place, claim: Claim { id: u64::from_be_bytes(entropy::bytes()), interval_millis } }
    }

    /// Replaces the claim in the place, and waits for the answer of its node.
    pub(crate) async fn take_over(&self) -> Result<Predecessor> {
        let found = read_object(&self.place).await?;
        write_object(&self.place, &self.claim).await?;
        let Ok(earlier) = serde_json::from_slice::<Claim>(&found) else {
            return Ok(serde_json::from_slice(&found).map_or(Predecessor::Unknown, Predecessor::Stopped));
        };

        let interval = earlier.interval().min(WAIT_MAX / 2);
        tracing::info!("the previous node has not shut down: waiting to see whether it still runs");
        time::sleep(interval + interval.max(ANSWER_TIME_MIN)).await;
        let is_answered = Claim::read(&self.place).await?.is_some_and(|claim| claim != self.claim);
        Ok(if is_answered { Predecessor::Running } else { Predecessor::Unknown })
    }

    /// Answers other nodes from now on. That has its own thread, since a restore or the app may keep the others busy.
    pub(crate) fn hold(self) -> Result<HeldClaim> {
        let NewClaim { place, claim } = self;
        let (release, mut released) = watch::channel(None);
        tasks::spawn_thread("netabase-claim", async move || {
            let ending = loop {
                if let Err(error) = claim.renew(&place).await {
                    tracing::debug!(%error, "the claim on the backups cannot be renewed");
                }
                if let Ok(ending) = time::timeout(claim.interval(), released.changed()).await {
                    break ending;
                }
            };

            // If the claim remains, the next start only waits a little.
            if ending.is_ok() {
                let last: Option<LastState> = released.borrow().clone();
                let _ = match last {
                    Some(last) => write_object(&place, &last).await,
                    None => place.run(|objects| objects.delete(&[Claim::name()])).await.map(drop),
                };
            }
            drop(released);
        })?;
        Ok(HeldClaim(release))
    }
}

/// Dropping it ends the answers, and leaves the claim in the place.
#[derive(Debug)]
pub(crate) struct HeldClaim(watch::Sender<Option<LastState>>);

impl HeldClaim {
    /// Lets the next node start at once. `None` if the backups lack writes.
    pub(crate) async fn release(&self, last: Option<LastState>) {
        self.0.send_replace(last);
        self.0.closed().await;
    }
}
