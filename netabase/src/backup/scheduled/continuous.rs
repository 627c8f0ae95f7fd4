//! Uploads the rows that change between two full backups.
//!
//! Invariants:
//! - The increments are uploaded in order, and each one until it succeeds.
//! - An increment has no row that a power cut could undo.
//! - The reported lag covers each write that a restore would lack.

mod backlog;
mod chain;
mod collector;
mod own_names;
mod place_check;

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::watch;

use self::backlog::Backlog;
use self::chain::{Chain, FirstState, Unsent};
pub(super) use self::collector::Collectors;
use self::collector::{Collected, Taken};
use self::place_check::PlaceCheck;
use super::lineage::Lineage;
use super::phase::{Phase, Phases};
use super::progress::OVERDUE_MARGIN;
use super::{BackupPlan, RETRY_DELAY_MIN, describe};
use crate::backup::encryption::BackupEncryption;
use crate::backup::format::{BackupParts, Increment, StoreState};
use crate::backup::place::{Kind, Name, Place, Series};
use crate::cluster::ContinuousBackup;
use crate::directory::Disk;
use crate::schema::codec;
use crate::sync::lock;
use crate::tasks::time;

/// The last tenth of the delay is for the upload.
const UPLOAD_PARTS: u32 = 10;
const TURN: Duration = Duration::from_millis(1);
const DURABLE_POLL_INTERVAL: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Continuous {
    place: Place,
    encryption: BackupEncryption,
    delay: Duration,
    lineage: Arc<Lineage>,
    collectors: Arc<Collectors>,
    /// Its receivers wait for changes of the chain.
    state: watch::Sender<State>,
    backlog: Mutex<Backlog>,
    place_check: PlaceCheck,
}

#[derive(Debug)]
struct State {
    chain: Chain,
    /// The stores when the collectors were last emptied. A full backup must not be older.
    taken: BackupParts<u64>,
    /// That in the name of the last increment, or of the start if the chain continues one.
    last_digest: Option<u64>,
    failure: Option<String>,
    /// No increment is made while a full backup waits for the earlier ones.
    is_paused: bool,
}

/// The increments continue when this is dropped.
pub(super) struct Pause<'c>(&'c Continuous);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| state.is_paused = false);
    }
}

impl Continuous {
    /// Returns `None` if the plan has only full backups.
    pub(super) fn new(plan: &BackupPlan, lineage: &Arc<Lineage>, disk: Weak<dyn Disk>) -> Option<Self> {
        let collectors = plan.collectors.clone()?;
        let taken = collectors.each(|collected| collected.after.round);
        Some(Continuous {
            place: plan.place.clone(),
            encryption: plan.encryption.clone(),
            delay: plan.delay,
            lineage: Arc::clone(lineage),
            collectors,
            state: watch::Sender::new(State {
                chain: Chain::new(time::now()),
                taken,
                last_digest: None,
                failure: None,
                is_paused: false,
            }),
            backlog: Mutex::new(Backlog::new(disk)),
            place_check: PlaceCheck::new(plan.place.clone(), Arc::clone(lineage)),
        })
    }

    /// Returns the lag, and why it is too long.
    pub(super) fn status(&self) -> (ContinuousBackup, Option<String>) {
        // The collectors are emptied only under this lock, so no write is on its way from them to the chain.
        let state = self.state.borrow();
        let first_write = state.chain.first_unsaved_write().into_iter().chain(self.collectors.first_write()).min();
        // Zero means that nothing is missing.
        let lag = first_write.map_or(Duration::ZERO, |first| (time::now() - first).max(Duration::from_nanos(1)));

        let behind = format!("a restore would lack the writes of the last {} s", lag.as_secs());
        let is_overdue = lag.saturating_sub(OVERDUE_MARGIN) / 2 > self.delay;
        let shared_series = self.place_check.failure();
        let failure = match &state.failure {
            Some(failure) => Some(format!("{behind}: {failure}")),
            None if shared_series.is_some() => shared_series.map(str::to_owned),
            None if !is_overdue => None,
            None if state.chain.has_gap() => {
                Some(format!("{behind}, until a full backup is complete: wait, or use a faster link"))
            }
            None => Some(format!("{behind}, since the uploads do not keep up: check the link")),
        };
        (ContinuousBackup { lag, round: state.chain.saved_round() }, failure)
    }

    pub(super) fn retry_delay_max(&self) -> Duration {
        RETRY_DELAY_MAX.max(self.delay)
    }

    pub(super) fn on_listed(&self, series: &Series) {
        let before = self.collectors.each(|collected| collected.before);
        let first_digest =
            before.iter().all(Option::is_some).then(|| self.digest(&before.map(|state| state.unwrap_or_default())));
        let first =
            first_digest.map(|digest| FirstState { digest, has_later_writes: self.collectors.first_write().is_some() });
        self.state.send_modify(|state| {
            let was_linked = state.chain.is_linked();
            state.chain.on_listed(series, first, time::now());
            if !was_linked && state.chain.is_linked() {
                state.last_digest = first_digest;
            }
        });
    }

    /// Returns whether some writes are in no increment, so that only a full backup can save them.
    pub(super) fn has_gap(&self) -> bool {
        self.has_dropped_rows() || self.state.borrow().chain.has_gap()
    }

    fn has_dropped_rows(&self) -> bool {
        self.collectors.each(|collected| collected.before).iter().any(Option::is_none)
    }

    pub(super) fn needs_full_backup(&self) -> bool {
        self.has_gap() || self.state.borrow().chain.needs_full_backup()
    }

    pub(super) async fn full_backup_needed(&self) {
        self.wait_for(|chain| chain.needs_full_backup()).await;
    }

    pub(super) fn is_uploading(&self, name: &Name) -> bool {
        self.state
            .borrow()
            .chain
            .first_unsent()
            .is_some_and(|unsent| unsent.name.number <= name.number && !name.is_full())
    }

    /// Stops making increments, and waits until all earlier ones are uploaded.
    pub(super) async fn pause(&self) -> Pause<'_> {
        self.state.send_modify(|state| state.is_paused = true);
        let pause = Pause(self);
        self.wait_for(|chain| chain.first_unsent().is_none()).await;
        pause
    }

    /// Lets the collectors begin again after a gap. The next full backup has the rows that this drops.
    pub(super) fn restart_if_broken(&self) {
        let has_dropped_rows = self.has_dropped_rows();
        self.state.send_modify(|state| {
            if has_dropped_rows || !state.chain.is_linked() {
                state.chain.on_gap(self.collectors.first_write().unwrap_or_else(time::now));
                state.taken = self.collectors.each(Collected::take).map(|taken| taken.after.round);
            }
        });
    }

    /// Returns the name for a full backup with these rounds. `None` if it would lack rows that no later increment has.
    pub(super) fn begin_full_backup(&self, rounds: BackupParts<u64>, kind: Kind) -> Option<Name> {
        let mut name = None;
        self.state.send_if_modified(|state| {
            if rounds.all_with(&state.taken, |round, taken| round >= taken) {
                let number = state.chain.begin_full_backup();
                self.place_check.on_named(name.insert(self.lineage.name(number, kind)));
            }
            name.is_some()
        });
        name
    }

    pub(super) fn on_full_backup(&self, name: &Name, round: u64, bytes: u64) {
        self.place_check.on_uploaded(name);
        self.state.send_modify(|state| state.chain.on_full_backup(name.number, round, bytes));
    }

    pub(super) async fn run(&self, phases: &Phases) {
        let make_increments = async {
            let _ = phases.until(Phase::Closing, self.make_increments()).await;
            if phases.has_reached(Phase::Closed) {
                return;
            }

            // Also without writes, so that the next start can continue the chain.
            if self.state.borrow().last_digest != Some(self.digest(&self.collectors.each(|collected| collected.after)))
            {
                self.make_increment();
            }
            self.wait_for(|chain| chain.first_unsent().is_none()).await;
        };
        let all = async {
            tokio::select! {
                biased;
                () = make_increments => {}
                () = self.upload_increments() => {}
                () = self.check_place() => {}
            }
        };
        let _ = phases.until(Phase::Closed, all).await;
    }

    async fn wait_for(&self, holds: impl Fn(&Chain) -> bool) {
        // Cannot fail, since `self` holds the sender.
        let _ = self.state.subscribe().wait_for(|state| holds(&state.chain)).await;
    }

    async fn make_increments(&self) {
        loop {
            let may_continue =
                |state: &State| state.chain.is_linked() && !state.is_paused && lock(&self.backlog).has_room();
            let _ = self.state.subscribe().wait_for(may_continue).await;
            let is_urgent = self.collectors.each(|collected| collected.is_urgent()).iter().any(|is_urgent| *is_urgent);
            let due = self.collectors.first_write().map(|first| first + (self.delay - self.delay / UPLOAD_PARTS));
            match due {
                _ if is_urgent => self.make_increment(),
                Some(due) if due <= time::now() => self.make_increment(),
                Some(due) => drop(time::timeout_at(due, self.collectors.news.notified()).await),
                None => self.collectors.news.notified().await,
            }
            // Under heavy writes, the next one is urgent at once, and the uploads would never get their turn.
            time::sleep(TURN).await;
        }
    }

    fn make_increment(&self) {
        let mut rows = None;
        self.state.send_modify(|state| rows = self.take_rows(state));
        let Some(BackupParts { replicated, eventual }) = rows else { return };

        let increment = Increment {
            replicated: replicated.and_then(Taken::into_changes),
            eventual: eventual.and_then(Taken::into_changes),
        };
        match increment.encode(&self.encryption) {
            Ok(bytes) => {
                self.state.send_modify(|state| state.chain.add_weight(bytes.len() as u64));
                lock(&self.backlog).push(bytes);
            }
            Err(error) => self.drop_unsent(&describe(error)),
        }
    }

    /// Adds the next increment to the chain. Returns `None` if there is a gap instead.
    fn take_rows(&self, state: &mut State) -> Option<BackupParts<Taken>> {
        let (number, after) = state.chain.next_increment()?;
        let taken = self.collectors.each(Collected::take);
        let first_write = taken.iter().filter_map(|taken| taken.first_write).min();
        state.taken = taken.map(|taken| taken.after.round);
        if taken.iter().any(|taken| taken.before.is_none()) {
            tracing::warn!(
                "the increments cannot continue after an outage, a large write, a snapshot or a new schema: a full backup follows"
            );
            state.chain.on_gap(first_write.unwrap_or_else(time::now));
            return None;
        }

        let round = state.taken.replicated.unwrap_or_default();
        let digest = self.digest(&taken.map(|taken| taken.after));
        let name = self.lineage.name(number, Kind::Increment { after, round, digest, is_idle: first_write.is_none() });
        self.place_check.on_named(&name);
        state.chain.add(Unsent { name, round, eventual_round: state.taken.eventual, first_write });
        state.last_digest = Some(digest);
        Some(taken)
    }

    /// It covers the recipients, so that a restore needs only one identity.
    fn digest(&self, states: &BackupParts<StoreState>) -> u64 {
        let bytes = codec::encode(&(states, self.encryption.fingerprint())).unwrap_or_default();
        let hash = blake3::derive_key("netabase state of a continuous backup v1", &bytes);
        u64::from_be_bytes(std::array::from_fn(|at| hash[at]))
    }

    fn drop_unsent(&self, reason: &str) {
        tracing::error!(reason, "the increments that were not uploaded are lost: a full backup follows");
        lock(&self.backlog).clear();
        self.state.send_modify(|state| state.chain.drop_unsent(time::now()));
    }

    async fn upload_increments(&self) {
        let mut retry_delay = RETRY_DELAY_MIN.min(self.delay);
        loop {
            self.wait_for(|chain| chain.first_unsent().is_some()).await;
            let Some(Unsent { name, eventual_round, .. }) = self.state.borrow().chain.first_unsent().cloned() else {
                continue;
            };
            if self.collectors.each(|collected| collected.durable_round).eventual < eventual_round {
                time::sleep(DURABLE_POLL_INTERVAL).await;
                continue;
            }

            let Err(reason) = self.upload(name).await else {
                retry_delay = RETRY_DELAY_MIN.min(self.delay);
                continue;
            };
            if self.state.borrow().failure.is_none() {
                tracing::error!(reason, "an increment cannot be uploaded");
            }
            self.state.send_modify(|state| state.failure = Some(reason));
            time::sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(RETRY_DELAY_MAX);
        }
    }

    async fn upload(&self, name: Name) -> Result<(), String> {
        let bytes = lock(&self.backlog).first();
        let bytes = match bytes {
            Ok(bytes) => bytes,
            Err(error) => {
                self.drop_unsent(&error.to_string());
                return Ok(());
            }
        };
        let text = name.to_string();
        self.place.run(move |objects| objects.put(&text, bytes)).await.map_err(describe)?;

        self.state.send_modify(|state| {
            state.failure = None;
            if state.chain.first_unsent().is_some_and(|unsent| unsent.name == name) {
                lock(&self.backlog).pop();
                state.chain.on_uploaded();
                self.place_check.on_uploaded(&name);
            }
        });
        Ok(())
    }

    async fn check_place(&self) {
        self.wait_for(Chain::is_linked).await;
        let on_lost = || self.state.send_modify(|state| state.chain.on_lost(time::now()));
        self.place_check.run(self.delay, on_lost).await;
    }
}
