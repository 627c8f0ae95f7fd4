//! Tries an upgrade on a branch of the rows, so that a failure changes nothing.
//!
//! ```text
//! view ─▶ branch: finish a large removal ─▶ remove expired records ─▶ check ─▶ switch ─▶ steps ─▶ verdict, and drop the branch
//! ```
//! It ends before the conversion, which cannot fail after the check and the steps. So an upgrade without steps and new constraints
//! only reads the records.

use std::sync::Arc;

use super::expire::{RemovalLimits, expire};
use super::local_upgrade::{LocalUpgrade, Progress, is_upgrade_pending};
use super::migration::{Migrator, StepRun, pending_steps};
use super::prepare::Preparer;
use super::removal;
use super::versions::{StoredVersions, Versions};
use crate::Error;
use crate::batch_size::batch_size;
use crate::level::Level;
use crate::schema::RecordId;
use crate::storage::{BranchEngine, BranchSize, PendingRemoval, Rows, StepFailure, Store, View};

/// The upgrade takes up to this many times the size of its new rows: pages are half full after random inserts, a commit copies
/// pages before it frees them, and a node also logs the rows.
const ROOM_FACTOR: u64 = 4;

/// A store whose writes are dropped with it.
pub struct Branch {
    pub store: Store,
    engine: Arc<BranchEngine>,
}

impl Branch {
    pub fn of(view: View) -> Result<Branch, Error> {
        let engine = BranchEngine::new(view);
        Ok(Branch { store: Store::open_branch(&engine)?, engine })
    }

    /// For calls that take the store and return it.
    pub fn map(self, change: impl FnOnce(Store) -> Result<Store, Error>) -> Result<Branch, Error> {
        Ok(Branch { store: change(self.store)?, engine: self.engine })
    }

    /// Activates the protocol level of this program, as a single node does before its upgrade.
    pub fn raise_level(&mut self) -> Result<(), Error> {
        let mut versions = Versions::load(&self.store.view())?;
        let level = StoredVersions::new(Level::NEWEST.number());
        let round = self.store.applied() + 1;
        let mut draft = self.store.draft();
        draft.write(versions.set(RecordId::LEVEL, level)?);
        draft.install(round)
    }
}

/// The disk of the rows.
pub struct Room {
    /// Returns `None` if that is unknown.
    pub free_bytes: Box<dyn Fn() -> Option<u64> + Send>,
    /// What must stay free.
    pub reserved_bytes: u64,
    /// What the upgrade adds to other files on this disk.
    pub other_growth_bytes: u64,
}

/// The result of a rehearsal.
#[derive(Debug)]
pub enum Verdict {
    Passed,
    /// Records prevent the switch.
    Violated(Error),
    StepFailed(StepFailure),
    /// The steps had begun before this rehearsal.
    BegunStepFailed(StepFailure),
}

impl Verdict {
    pub fn into_result(self) -> Result<(), Error> {
        match self {
            Verdict::Passed => Ok(()),
            Verdict::Violated(error) => Err(error),
            Verdict::StepFailed(failure) => Err(failure.to_refusal()),
            Verdict::BegunStepFailed(failure) => Err(failure.to_error()),
        }
    }
}

pub struct Rehearsal {
    branch: Branch,
    upgrade: LocalUpgrade,
    room: Room,
    have_steps_begun: bool,
    /// The time for the expiry of records. `None` once they are removed.
    now_ms: Option<u64>,
}

impl Rehearsal {
    pub fn new(branch: Branch, migrator: Arc<Migrator>, preparer: Preparer, room: Room) -> Result<Rehearsal, Error> {
        let view = branch.store.view();
        let versions = Versions::load(&view)?;
        let have_steps_begun = versions.migration().is_some();
        let upgrade = LocalUpgrade::new(migrator, preparer, versions);
        Ok(Rehearsal { branch, upgrade, room, have_steps_begun, now_ms: view.read_at_ms() })
    }

    /// Makes one round, and returns the verdict after the last one. Runs the user's code.
    ///
    /// # Errors
    /// [`Error::Storage`] if the disk has no room for the rehearsal or for the upgrade.
    pub fn advance(&mut self) -> Result<Option<Verdict>, Error> {
        self.flush_if_large()?;
        if self.settle()? {
            return Ok(None);
        }

        if is_upgrade_pending(self.upgrade.migrator().catalog(), &self.upgrade.versions) {
            match self.upgrade.advance(&mut self.branch.store, StepRun::Rehearsal)? {
                Progress::Continues => return Ok(None),
                Progress::StepFailed(failure) if self.have_steps_begun => {
                    return Ok(Some(Verdict::BegunStepFailed(failure)));
                }
                Progress::StepFailed(failure) => return Ok(Some(Verdict::StepFailed(failure))),
                Progress::Ended => {}
            }
        }
        if let Some(refusal) = self.upgrade.refusal() {
            return Ok(Some(Verdict::Violated(refusal)));
        }

        // The space of the file returns before the upgrade.
        let BranchSize { memory_bytes, file_bytes } = self.size();
        let growth_bytes = self.upgrade.growth_bytes() + self.room.other_growth_bytes;
        let needed_bytes = ROOM_FACTOR * (memory_bytes + file_bytes + growth_bytes);
        self.check_room(needed_bytes - file_bytes, "")?;
        Ok(Some(Verdict::Passed))
    }

    /// Describes an error of [`advance`](Self::advance) as a failure of the next step.
    pub fn failure_from(&self, error: &Error) -> Option<StepFailure> {
        let migrator = self.upgrade.migrator();
        let pending = pending_steps(migrator.catalog(), &self.upgrade.versions);
        let step = pending.first().copied().or(migrator.catalog().steps().last())?;
        Some(migrator.failure_of(step, None, &format!("the leader cannot rehearse it: {error}")))
    }

    /// Makes a round of the work that a node finishes before a switch. Returns whether there was any.
    fn settle(&mut self) -> Result<bool, Error> {
        let rules = self.upgrade.migrator().rules();
        let versions = &self.upgrade.versions;
        let round = self.branch.store.applied() + 1;
        let mut draft = self.branch.store.draft();

        if let Some(pending) = PendingRemoval::load(&draft)? {
            let step = removal::next_step(rules, &draft, &pending)?;
            let outcome = removal::execute(rules, versions, &mut draft, &step, round)?;
            outcome.map_err(|refusal| refusal.into_error(self.upgrade.migrator().catalog()))?;
        } else if let Some(now_ms) = self.now_ms {
            if expire((rules, versions), &mut draft, now_ms, round, RemovalLimits::PER_ROUND)? == 0 {
                self.now_ms = None;
            }
        } else {
            return Ok(false);
        }
        draft.install(round).map(|()| true)
    }

    fn flush_if_large(&mut self) -> Result<(), Error> {
        let store = &mut self.branch.store;
        let bytes = store.unflushed().memory;
        if bytes < batch_size(store.view().memory().budget().batch_bytes()) {
            return Ok(());
        }
        self.check_room(2 * bytes as u64, "more than ")?;
        self.branch.store.flush()
    }

    fn size(&self) -> BranchSize {
        let size = self.branch.engine.size();
        BranchSize { memory_bytes: size.memory_bytes + self.branch.store.unflushed().memory as u64, ..size }
    }

    /// `bound` says whether the rest of the rehearsal may need more.
    fn check_room(&self, further_bytes: u64, bound: &str) -> Result<(), Error> {
        let Some(free_bytes) = (self.room.free_bytes)() else { return Ok(()) };
        let Room { reserved_bytes, .. } = self.room;
        if free_bytes >= further_bytes + reserved_bytes {
            return Ok(());
        }

        let file_bytes = self.size().file_bytes;
        let reason = format!(
            "the disk has no room for the schema upgrade, which needs {bound}{} MiB and has {} MiB. It takes {} MiB, plus \
             {ROOM_FACTOR} times the size of what its steps write and of its new fields and indexes. Free that space, then try \
             again. No record was changed, and the previous program still works",
            (further_bytes + reserved_bytes + file_bytes).div_ceil(1 << 20),
            (free_bytes + file_bytes) >> 20,
            reserved_bytes >> 20,
        );
        Err(Error::Storage { reason, source: None })
    }
}
