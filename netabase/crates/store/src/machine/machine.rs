//! The state machine of one node: applies rounds in order, answers commands and flushes the store.
//!
//! Invariants:
//! - Every round is applied exactly once, completely and in order. Readers see all of a round or nothing of it.
//! - A flush contains the rows and the sessions of the same round.
//! - After an error in `apply`, the machine accepts nothing more, since its sessions may be ahead of its rows. It must
//!   be reopened.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::actions::MutableState;
use super::expire::is_due;
use super::hash::HashableState;
#[cfg(any(test, feature = "testing"))]
use super::hash::StateHash;
use super::requests::Requests;
use super::roster::Roster;
use super::schema::bind_schema;
use super::sessions::{self, Admission, CapturedSession, LogPosition, SessionLimits, Sessions, WriteReply};
use super::versions::{RoundSource, Versions};
use super::write_rules::WriteRules;
use super::{client_rules, convert, level, removal};
use crate::Error;
use crate::command::{
    Action, Batch, Command, Conversion, Entry, RecordKey, Refusal, RemovalCommand, SessionId, Transaction,
};
use crate::level::Level;
use crate::schema::{Catalog, RecordId, RecordVtable};
#[cfg(any(test, feature = "testing"))]
use crate::storage::archive::ArchiveSource;
use crate::storage::{
    self, ConversionPass, FlushDone, PendingRemoval, RetiredRows, RowsExt, Store, StoreError, View, Views,
};

/// The result of a command, for the client that sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandAnswer {
    Opened { nonce: [u8; 16], session: SessionId },
    Write { session: SessionId, number: u64, reply: WriteReply },
}

/// A transaction that was applied or refused.
#[derive(Debug)]
pub struct Attempt {
    pub session: SessionId,
    pub transaction: Arc<Transaction>,
    pub had_conflict: bool,
    /// The claims of the first reads that have caused it.
    pub lost: Vec<RecordKey>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Locks {
    removal: Option<(storage::Ticket, storage::RemovalPhase)>,
    frozen: usize,
    /// Whether writes wait for migration steps.
    is_migrating: bool,
    /// The last round in which a quiet period holds writes.
    held_until_round: u64,
}

/// The next step of an upgrade of a record type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DueUpgrade {
    /// Rows of an earlier version are still to be converted, or those of a retired record type to be removed.
    Rows,
    /// All rows were tried, and some could not be converted. They are tried again later.
    Stuck,
}

/// The replicated state and the rules that change it.
pub struct Machine {
    store: Store,
    catalog: Catalog,
    write_rules: Arc<WriteRules>,
    versions: Versions,
    sessions: Sessions,
    requests: Requests,
    roster: Arc<Roster>,
    requires_rules: bool,
    failed: bool,
    /// Those of the last round. They are not part of the replicated state.
    attempts: Vec<Attempt>,
}

impl Machine {
    /// Opens the state at the last durable round of the store. A new store gets the descriptor of this schema; a store
    /// with an incompatible schema is refused. `founders` is the roster until the log changes it.
    pub fn open(store: Store, catalog: Catalog, founders: Roster) -> Result<Machine, Error> {
        Machine::open_with(store, catalog, founders, SessionLimits::default())
    }

    pub(super) fn open_with(
        mut store: Store,
        catalog: Catalog,
        founders: Roster,
        limits: SessionLimits,
    ) -> Result<Machine, Error> {
        let versions = bind_schema(&mut store, &catalog, RoundSource::Node, founders.founding_versions())?;
        Machine::with_versions(store, catalog, founders, limits, versions)
    }

    /// Does not check the schema.
    pub(super) fn with_versions(
        store: Store,
        catalog: Catalog,
        founders: Roster,
        limits: SessionLimits,
        versions: Versions,
    ) -> Result<Machine, Error> {
        level::check(versions.level())?;
        let roster = Arc::new(Roster::load(&store.view())?.unwrap_or(founders));
        let sessions = Sessions::load(&store.view(), limits)?;
        let requests = Requests::load(&store.view(), limits)?;
        let requires_rules = client_rules::are_required(&store.view())?;
        let write_rules = Arc::new(WriteRules::new(&catalog));
        Ok(Machine {
            store,
            catalog,
            write_rules,
            versions,
            sessions,
            requests,
            roster,
            requires_rules,
            failed: false,
            attempts: Vec::new(),
        })
    }

    /// Returns the last applied round.
    pub fn applied(&self) -> u64 {
        self.store.applied()
    }

    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the members as of the last applied round.
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Returns whether a node has stored that the cluster has rules for clients.
    pub fn requires_rules(&self) -> bool {
        self.requires_rules
    }

    /// Returns the versions of the record types as of the last applied round.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns what this program announces in the log: the newest version of each record type, its migration steps, and its level.
    pub fn announcement(&self) -> BTreeMap<RecordId, u8> {
        level::with_level(self.catalog.newest_and_steps())
    }

    /// Returns a record type whose rows are to be converted or removed, and the next step.
    ///
    /// Converting comes before retrying rows that could not be converted. `may` returns whether a record type with unconverted rows may
    /// be upgraded now. It is called for each of them, so that the caller starts the pause of each when it first sees it.
    pub fn due_upgrade(&self, mut may: impl FnMut(RecordId, DueUpgrade) -> bool) -> Option<(RecordId, DueUpgrade)> {
        if self.versions.migration().is_some() {
            return None;
        }
        let waits = |(record, vtable): (RecordId, &RecordVtable)| {
            let is_retired = vtable.retired && self.is_retiring(record);
            let stored = self.versions.get(record).filter(|stored| is_retired || stored.is_converting())?;
            // A read error shows in the next step.
            let is_stuck =
                |pass: &ConversionPass| pass.is_stuck(&self.store.view(), record, stored.active).unwrap_or(true);
            let is_stuck = !is_retired && stored.pass.as_ref().is_some_and(is_stuck);
            Some((record, if is_stuck { DueUpgrade::Stuck } else { DueUpgrade::Rows }))
        };
        let mut due: Vec<_> = self.catalog.records().filter_map(waits).collect();
        due.retain(|(record, due)| may(*record, *due));
        due.iter().find(|(_, due)| *due == DueUpgrade::Rows).or(due.first()).copied()
    }

    fn is_retiring(&self, record: RecordId) -> bool {
        self.roster.has_retired(record) && self.versions.is_retiring(record)
    }

    /// Returns the work that converts the next rows of a record type, to be run on another thread. `None` if
    /// [`Action::Upgrade`] does the next step.
    pub fn next_conversion(
        &self,
        record: RecordId,
        now_ms: u64,
        record_bytes_max: usize,
    ) -> Option<impl FnOnce() -> Result<Conversion, Error> + Send + use<>> {
        let is_proposed = !self.is_retiring(record);
        let stored = self.versions.get(record).filter(|stored| is_proposed && stored.is_converting())?.clone();
        let (view, write_rules) = (self.store.view(), Arc::clone(&self.write_rules));
        Some(move || convert::prepare(&view, &write_rules, record, (&stored, now_ms), record_bytes_max))
    }

    pub fn pending_removal(&self) -> Result<Option<PendingRemoval>, Error> {
        PendingRemoval::load(&self.store.view())
    }

    /// Returns a value that changes whenever a command that was refused as locked may succeed.
    pub fn locks(&self) -> Locks {
        let removal = self.store.views().has_removal().then(|| self.pending_removal().ok()?).flatten();
        let frozen = self.catalog.records().filter(|(record, _)| self.versions.is_frozen(*record)).count();
        let held_until_round =
            self.versions.quiet_periods().map(|(_, period)| period.holds_until_round).max().unwrap_or(0);
        let is_migrating = self.versions.migration().is_some_and(|migration| migration.failure.is_none());
        Locks {
            removal: removal.map(|pending| (pending.ticket, pending.phase)),
            frozen,
            is_migrating,
            held_until_round,
        }
    }

    /// Returns the work that prepares the leader's next step of this removal, to be run on another thread.
    pub fn next_removal_step(
        &self,
        pending: PendingRemoval,
    ) -> impl FnOnce() -> Result<RemovalCommand, Error> + Send + use<> {
        let view = self.store.view();
        let write_rules = Arc::clone(&self.write_rules);
        move || removal::next_step(&write_rules, &view, &pending)
    }

    /// Returns whether this program lacks versions that the cluster began with. It cannot apply the first round then
    /// and must start from a snapshot.
    pub fn must_start_from_snapshot(&self) -> bool {
        self.applied() == 0 && self.versions.is_empty() && !self.roster.founding_versions().is_empty()
    }

    /// Returns whether a record has expired by `now_ms` and is not removed yet.
    pub fn is_due(&self, now_ms: u64) -> Result<bool, Error> {
        is_due(&self.write_rules, &self.store.view(), now_ms)
    }

    /// Returns whether the results of request ids need the step [`Age`](crate::command::RequestsStep::Age) at this time.
    pub fn is_aging_due(&self, now_ms: u64) -> Result<bool, Error> {
        // The first step must come after the last request of the earlier levels.
        Ok(self.versions.level() >= Level::SEVENTH && self.requests.is_aging_due(&self.store.view(), now_ms)?)
    }

    /// Returns whether records of this type expire in any version.
    pub fn expires(&self, record: RecordId) -> bool {
        self.catalog.record(record).is_some_and(RecordVtable::expires)
    }

    /// Returns the expiry clock of the log.
    pub fn clock_ms(&self) -> Result<u64, Error> {
        self.store.view().clock_ms()
    }

    /// Returns the source of the newest view, for readers.
    pub fn views(&self) -> Views {
        self.store.views()
    }

    /// Applies a round and returns the answers to its commands, in their order. A body that does not decode has no
    /// effect.
    ///
    /// Returns an error without changing anything if `round` is not the next round. After any other error this node
    /// cannot continue.
    pub fn apply(&mut self, round: u64, entry: &Entry) -> Result<Vec<CommandAnswer>, Error> {
        self.apply_with(round, entry, |_, _| None)
    }

    /// Like [`apply`](Self::apply). `own_transaction` returns the original of a command of this node by its session and its
    /// number, which may have been [computed](crate::command::Computed) already.
    pub fn apply_with(
        &mut self,
        round: u64,
        entry: &Entry,
        own_transaction: impl FnOnce(SessionId, u64) -> Option<Arc<Transaction>>,
    ) -> Result<Vec<CommandAnswer>, Error> {
        if self.failed {
            return Err(StoreError::Failed("an earlier round failed on this node: restart it".to_owned()).into_error());
        }
        if self.must_start_from_snapshot() {
            return Err(StoreError::Failed(
                "this program lacks record versions that the cluster began with: start from a snapshot".to_owned(),
            )
            .into_error());
        }
        let applied = self.applied();
        if applied.checked_add(1) != Some(round) {
            return Err(
                StoreError::Failed(format!("round {round} does not follow the applied round {applied}")).into_error()
            );
        }
        let batch = Batch::decode(&entry.body).unwrap_or_default();
        let mut answers = Vec::with_capacity(batch.commands.len());
        self.attempts.clear();
        let new_level = batch.level.filter(|level| *level > self.versions.level());
        self.store.keep_removed_numbers(new_level.unwrap_or(self.versions.level()) >= Level::THIRD);

        // Only the first command meets the rows on which its closure has run, and a new level may change them.
        let own = match batch.commands.first() {
            Some(Command::Execute { session, number, action: Action::Transact(chosen), .. }) if new_level.is_none() => {
                own_transaction(*session, *number)
                    .filter(|own| own.reads == chosen.reads && own.writes == chosen.writes)
            }
            _ => None,
        };
        let computed = own.as_ref().and_then(|own| own.computed.as_ref()?.writes_of(own, round));

        let mut draft = self.store.draft();
        draft.reserve(batch.commands.iter().map(|command| command.writes().len()).sum());
        if let Some(level) = new_level {
            level::activate(level, &mut self.roster, &mut self.versions, &mut draft)
                .inspect_err(|_| self.failed = true)?;
        }

        for (position, command) in (0_u32..).zip(batch.commands) {
            let log_position = LogPosition { round, position };
            match command {
                Command::Open { nonce } => {
                    answers.push(CommandAnswer::Opened { nonce, session: self.sessions.open(log_position) });
                }
                Command::OpenSecret { nonce, user } => {
                    answers.push(CommandAnswer::Opened {
                        nonce,
                        session: self.sessions.open_secret(log_position, nonce, user),
                    });
                }
                Command::Close { session } => self.sessions.close(session),
                Command::Execute { session, number, floor, action } => {
                    let reply = match self.sessions.admit(session, number, floor, log_position) {
                        Admission::CommandAnswer(reply) => reply,
                        Admission::Execute => {
                            let mut state = MutableState {
                                catalog: &self.catalog,
                                write_rules: &self.write_rules,
                                versions: &mut self.versions,
                                requests: &mut self.requests,
                                roster: &mut self.roster,
                                requires_rules: &mut self.requires_rules,
                                draft: &mut draft,
                                computed: if position == 0 { computed } else { None },
                            };
                            let outcome = state.execute(&action, log_position).inspect_err(|_| self.failed = true)?;
                            if let Action::Transact(transaction) = action {
                                let had_conflict = outcome == Err(Refusal::Conflict);
                                let lost = if had_conflict { state.changed_claims(&transaction) } else { Vec::new() };
                                self.attempts.push(Attempt { session, transaction, had_conflict, lost });
                            }
                            self.sessions.record(session, number, outcome.clone());
                            WriteReply::Done(outcome)
                        }
                    };
                    answers.push(CommandAnswer::Write { session, number, reply });
                }
                Command::Seal(seal) => {
                    let earlier = Arc::clone(&self.roster);
                    let roster = Arc::make_mut(&mut self.roster);
                    if roster.seal(&seal, log_position) {
                        let rows = roster.store(&earlier, &draft, self.versions.level());
                        draft.write(rows.inspect_err(|_| self.failed = true)?);
                        // The epoch has ended: everything after its seal is void.
                        break;
                    }
                }
            }
        }
        draft.install(round).inspect_err(|_| self.failed = true)?;
        Ok(answers)
    }

    /// Returns the transactions of the last round, in their order.
    pub fn attempts(&self) -> &[Attempt] {
        &self.attempts
    }

    /// Returns whether a round has failed, so that the machine must be reopened.
    pub fn has_failed(&self) -> bool {
        self.failed
    }

    /// Returns the rows as a restart would find them.
    #[cfg(any(test, feature = "testing"))]
    pub fn durable_state(&self) -> ArchiveSource {
        self.store.durable_state()
    }

    /// Replaces this state with that of a machine opened at a later round. Existing readers continue there. Must not be
    /// called during a flush. Returns the old view: drop it on a thread that may block.
    pub fn replace_with(&mut self, next: Machine) -> View {
        let Machine {
            store,
            catalog,
            write_rules,
            versions,
            sessions,
            requests,
            roster,
            requires_rules,
            failed,
            attempts: _,
        } = next;
        let before = self.store.replace_with(store);
        (self.catalog, self.write_rules, self.versions) = (catalog, write_rules, versions);
        (self.sessions, self.requests) = (sessions, requests);
        (self.roster, self.failed) = (roster, failed);
        self.requires_rules = requires_rules;
        before
    }

    /// Whether this write was applied or refused, and its outcome is still kept.
    pub fn has_outcome(&self, session: SessionId, number: u64) -> bool {
        self.sessions.has_outcome(session, number)
    }

    /// Returns the state as of the last applied round, to be hashed on another thread.
    pub fn state(&self) -> HashableState {
        HashableState::new(self.store.view(), self.sessions.capture())
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn open_sessions(&self) -> usize {
        self.sessions.capture().len()
    }

    /// Returns the hash of the state as of the last applied round. Reads all rows.
    #[cfg(any(test, feature = "testing"))]
    pub fn state_hash(&self) -> Result<StateHash, Error> {
        self.state().hash()
    }

    /// Takes all applied rounds that are not durable, to be written on another thread while more rounds are applied.
    /// `None` if there are none, or if a flush is already running.
    pub fn begin_flush(&mut self) -> Option<Flush> {
        if self.failed {
            return None;
        }
        let store = self.store.begin_flush()?;
        Some(Flush { store, sessions: self.sessions.take_dirty() })
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn set_observer(&mut self, observer: Option<Arc<dyn crate::storage::RowObserver>>) {
        self.store.set_observer(observer);
    }

    /// Returns the rows of all applied rounds, for reading. Their sessions are those of the last flush.
    pub fn into_store(self) -> Store {
        self.store
    }

    /// See [`Store::prune_history`].
    pub fn prune_history(&mut self, surroundings: storage::Surroundings) -> Result<bool, Error> {
        self.store.prune_history(surroundings)
    }

    /// See [`Store::trim_history`].
    pub fn trim_history(&mut self, bytes_max: u64, round: u64) -> Result<(), Error> {
        self.store.trim_history(bytes_max, round)
    }

    /// See [`Store::begin_spill`].
    pub fn begin_spill(&mut self) -> Option<storage::Spill> {
        self.store.begin_spill()
    }

    pub fn end_spill(&mut self, done: storage::SpillDone) {
        self.store.end_spill(done);
    }

    /// Makes all applied rounds durable, on this thread.
    pub fn flush(&mut self) -> Result<(), Error> {
        let Some(flush) = self.begin_flush() else { return Ok(()) };
        self.end_flush(flush.run()?).map(drop)
    }

    /// Finishes a flush: readers now read the flushed rows from the engine. Drop the result on a thread that may block.
    pub fn end_flush(&mut self, done: FlushDone) -> Result<RetiredRows, Error> {
        self.store.end_flush(done)
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").field("store", &self.store).field("sessions", &self.sessions).finish_non_exhaustive()
    }
}

/// Rows and sessions of one round, to be written to disk.
pub struct Flush {
    store: storage::Flush,
    sessions: Vec<CapturedSession>,
}

impl Flush {
    /// Writes them in one synced transaction. After an error the store must be reopened.
    pub fn run(self) -> Result<FlushDone, Error> {
        let rows = self.sessions.iter().map(sessions::row).collect::<Result<Vec<_>, _>>()?;
        self.store.run(rows)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod transactions;
