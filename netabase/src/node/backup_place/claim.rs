//! The object by which a node that restores itself shows that it runs. It keeps a second one from starting with an old state.
//!
//! ```text
//! running node   reads the claim twice per delay ─▶ writes its own again if that is gone ─▶ deletes it at its shutdown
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

impl Claim {
    fn name() -> String {
        format!("{NOTES}/running.json")
    }

    fn interval(self) -> Duration {
        Duration::from_millis(self.interval_millis)
    }

    async fn read(place: &Place) -> Result<Option<Claim>> {
        let bytes = place.run(|objects| objects.read(&Claim::name(), CLAIM_BYTES_MAX)).await?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    async fn write(self, place: &Place) -> Result<()> {
        let bytes = serde_json::to_vec(&self).map_err(|error| Error::storage("a claim cannot be encoded", error))?;
        place.run(move |objects| objects.put(&Claim::name(), Bytes::from(bytes))).await
    }

    async fn renew(self, place: &Place) -> Result<()> {
        if Claim::read(place).await? == Some(self) { Ok(()) } else { self.write(place).await }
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

    /// Replaces the claim in the place. Returns whether another node has answered.
    pub(crate) async fn is_contested(&self) -> Result<bool> {
        let earlier = Claim::read(&self.place).await?;
        self.claim.write(&self.place).await?;
        let Some(earlier) = earlier else { return Ok(false) };

        let interval = earlier.interval().min(WAIT_MAX / 2);
        tracing::info!("the previous node has not shut down: waiting to see whether it still runs");
        time::sleep(interval + interval.max(ANSWER_TIME_MIN)).await;
        Ok(Claim::read(&self.place).await?.is_some_and(|claim| claim != self.claim))
    }

    /// Answers other nodes from now on. That has its own thread, since a restore or the app may keep the others busy.
    pub(crate) fn hold(self) -> Result<HeldClaim> {
        let NewClaim { place, claim } = self;
        let (release, mut released) = watch::channel(());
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
                let _ = place.run(|objects| objects.delete(&[Claim::name()])).await;
            }
            drop(released);
        })?;
        Ok(HeldClaim(release))
    }
}

/// Dropping it ends the answers, and leaves the claim in the place.
#[derive(Debug)]
pub(crate) struct HeldClaim(watch::Sender<()>);

impl HeldClaim {
    /// Lets the next node start at once.
    pub(crate) async fn release(&self) {
        self.0.send_replace(());
        self.0.closed().await;
    }
}
