//! Executes the action of one command: a write, a transaction, a change of the members, or a step of an expiry or an upgrade.
//!
//! Invariant: a refused action is an outcome. An error means that this node cannot continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::expire::{RemovalLimits, expire, overdue_removal};
use super::numbers::take_number;
use super::requests::{Requests, recorded};
use super::roster::Roster;
use super::sessions::LogPosition;
use super::upgrade::{apply_conversion, retire, upgrade};
use super::versions::Versions;
use super::write_rules::{CascadeBudget, WriteRules};
use super::{client_rules, erasure, level, migration, numbers, prepare, quiet, read_set, removal, requests};
use crate::Error;
use crate::command::{
    Action, Applied, ComputedWrite, GroupedRequest, MembershipChange, NumbersCommand, NumbersStep, Outcome,
    RANGE_ROWS_MAX, Read, RecordKey, Refusal, RequestOwner, Transaction, Write,
};
use crate::level::Level;
use crate::schema::{Catalog, RecordId};
use crate::storage::{Draft, PendingRemoval};

/// The parts of the machine that an action reads and changes, during one round.
pub(super) struct MutableState<'m, 'd> {
    pub(super) catalog: &'m Catalog,
    pub(super) write_rules: &'m WriteRules,
    pub(super) versions: &'m mut Versions,
    pub(super) requests: &'m mut Requests,
    pub(super) roster: &'m mut Arc<Roster>,
    pub(super) requires_rules: &'m mut bool,
    pub(super) draft: &'m mut Draft<'d>,
    /// The writes of a transaction whose closure has run on exactly these rows.
    pub(super) computed: Option<&'m [ComputedWrite]>,
}

impl MutableState<'_, '_> {
    pub(super) fn execute(&mut self, action: &Action, log_position: LogPosition) -> Result<Outcome, Error> {
        if quiet::is_held(self.versions, action, log_position.round) {
            return Ok(Err(Refusal::Held));
        }
        let outcome = self.perform(action, log_position)?;
        quiet::follow(self.versions, self.draft, action, log_position.round);
        Ok(outcome)
    }

    /// Only turns depend on this, so it looks at a limited number of reads, and ignores errors.
    pub(super) fn changed_claims(&self, transaction: &Transaction) -> Vec<RecordKey> {
        const READS_MAX: usize = 512;
        const CHANGED_MAX: usize = 64;
        let has_changed = |read: &&Read| {
            let same = read_set::are_unchanged(self.draft, std::slice::from_ref(read), |record| {
                self.write_rules.vtable(record)
            });
            matches!(same, Ok(false))
        };
        let mut rows = 0_u64;
        let is_in_budget = |read: &&Read| {
            rows = rows.saturating_add(if let Read::Range(range) = read { range.seen.rows.max(100) } else { 0 });
            rows <= RANGE_ROWS_MAX
        };
        transaction
            .reads
            .iter()
            .take(READS_MAX)
            .take_while(is_in_budget)
            .filter(has_changed)
            .take(CHANGED_MAX)
            .flat_map(Read::claims)
            .collect()
    }

    fn perform(&mut self, action: &Action, log_position: LogPosition) -> Result<Outcome, Error> {
        let round = log_position.round;
        if let Some(outcome) = self.outcome_during_migration(action, round) {
            return Ok(outcome);
        }
        match action {
            Action::Write(write) => return self.write(write, None, round, &mut CascadeBudget::per_command()),
            Action::Transact(transaction) => return self.transact(transaction, log_position),
            Action::MembershipChange(change) => return self.change_membership(change, log_position),
            Action::Expire { now_ms } => {
                let rules = (self.write_rules, &*self.versions);
                let removed = expire(rules, self.draft, *now_ms, round, RemovalLimits::PER_ROUND)?;
                return Ok(Ok(Applied::new(round, removed > 0)));
            }
            Action::TakeNumber(record) | Action::Numbers(NumbersCommand { record, .. })
                if self.versions.get(*record).is_none() =>
            {
                return Ok(Err(Refusal::UnknownRecord { record: *record }));
            }
            Action::TakeNumber(record) => return take_number(self.draft, *record, round),
            Action::Numbers(command) => return numbers::execute(self.draft, *command, round),
            Action::Removal(command) => {
                return removal::execute(self.write_rules, self.versions, self.draft, command, round);
            }
            Action::Prepare(_) | Action::Convert(_) | Action::Upgrade(_) | Action::UpgradeAt { .. }
                if PendingRemoval::load(self.draft)?.is_some() =>
            {
                return Ok(Err(Refusal::Locked));
            }
            Action::Prepare(command) => {
                prepare::execute(self.catalog, &**self.roster, self.versions, self.draft, command, round)?
            }
            Action::Migrate(command) => {
                return migration::execute(self.catalog, self.write_rules, self.versions, self.draft, command, round);
            }
            Action::Erasure(step) => erasure::execute(self.roster, self.draft, step, round, self.versions.level())?,
            Action::Requests(step) => requests::execute(self.draft, step)?,
            Action::RequireRules => {
                client_rules::require(self.draft)?;
                *self.requires_rules = true;
            }
            Action::Convert(conversion) => apply_conversion(self.write_rules, self.versions, self.draft, conversion)?,
            Action::Upgrade(record) => self.upgrade(*record, 0, round)?,
            Action::UpgradeAt { record, now_ms } => self.upgrade(*record, *now_ms, round)?,
        }
        Ok(Ok(Applied::new(round, false)))
    }

    /// Returns the outcome of an action that must not overtake the migration steps. `write` decides that for each write.
    fn outcome_during_migration(&self, action: &Action, round: u64) -> Option<Outcome> {
        let running = self.versions.migration()?;
        match action {
            Action::Upgrade(RecordId::LEVEL)
            | Action::Numbers(NumbersCommand { step: NumbersStep::GiveBack { .. }, .. }) => None,
            // The leader sends these again after the last step.
            Action::Convert(_) | Action::Upgrade(_) | Action::UpgradeAt { .. } => Some(Ok(Applied::new(round, false))),
            Action::TakeNumber(record) | Action::Numbers(NumbersCommand { record, .. }) => {
                migration::refusal_for(self.versions, *record).map(Err)
            }
            Action::Removal(_) => Some(Err(running.refusal())),
            _ => None,
        }
    }

    fn upgrade(&mut self, record: RecordId, now_ms: u64, round: u64) -> Result<(), Error> {
        if record == RecordId::LEVEL {
            level::activate(level::announced(self.roster), self.roster, self.versions, self.draft)
        } else if self.roster.has_retired(record) {
            retire(self.write_rules, self.versions, self.draft, record, round)
        } else {
            let readable = self.roster.readable(record);
            upgrade((self.catalog, self.write_rules), self.versions, self.draft, record, (readable, now_ms))
        }
    }

    fn write(
        &mut self,
        write: &Write,
        computed: Option<&ComputedWrite>,
        round: u64,
        budget: &mut CascadeBudget,
    ) -> Result<Outcome, Error> {
        let (write_rules, versions) = (self.write_rules, &*self.versions);
        if let Some(refusal) = migration::refusal_for(versions, write.record()) {
            return Ok(Err(refusal));
        }
        if migration::has_left_behind(versions, write.record()) && !matches!(write, Write::Clear { .. }) {
            return Ok(Err(Refusal::UnknownRecord { record: write.record() }));
        }
        // During a large removal the switch waits, so puts need not.
        if write.value().is_some() && versions.is_frozen(write.record()) && PendingRemoval::load(self.draft)?.is_none()
        {
            return Ok(Err(Refusal::Locked));
        }
        while let Some(swept) = removal::doomed_in_the_way(write_rules, versions, self.draft, write, round)? {
            self.draft.write(swept);
        }
        loop {
            let mut compute = || write_rules.apply_within(self.draft, versions, (write, round), budget);
            let (changes, outcome) = match computed {
                Some(ComputedWrite { rows, applied, .. }) => {
                    debug_assert_eq!(compute()?, (rows.clone(), Ok(*applied)), "other nodes compute other rows");
                    (rows.clone(), Ok(*applied))
                }
                None => compute()?,
            };
            if let Some(refusal) = changes.cascaded.iter().find_map(|it| migration::refusal_for(versions, it.record)) {
                return Ok(Err(refusal));
            }
            if removal::is_locked(write_rules, self.draft, write, &changes)? {
                return Ok(Err(Refusal::Locked));
            }
            self.draft.write(changes);
            let Some(removal) = overdue_removal((write_rules, versions), self.draft, (write, &outcome), round)? else {
                return Ok(outcome);
            };
            self.draft.write(removal);
        }
    }

    fn store_roster(&mut self, earlier: &Roster) -> Result<(), Error> {
        let rows = Arc::make_mut(self.roster).store(earlier, self.draft, self.versions.level())?;
        self.draft.write(rows);
        Ok(())
    }

    /// Changes the roster and writes its rows.
    fn change_membership(&mut self, change: &MembershipChange, log_position: LogPosition) -> Result<Outcome, Error> {
        let earlier = Arc::clone(self.roster);
        match Arc::make_mut(self.roster).change_membership(change, log_position, self.versions.level()) {
            Ok(()) => {
                self.store_roster(&earlier)?;
                Ok(Ok(Applied::new(log_position.round, false)))
            }
            Err(refusal) => Ok(Err(Refusal::MembershipChange(refusal))),
        }
    }

    /// Performs all writes of a transaction if everything that it read is unchanged, and none otherwise.
    ///
    /// A transaction with a request id that was applied before returns the recorded outcome. A conflict is not recorded,
    /// since the caller runs the transaction again.
    fn transact(&mut self, transaction: &Transaction, log_position: LogPosition) -> Result<Outcome, Error> {
        if let Some(name) = &transaction.name
            && let Some(known) = recorded(self.draft, name.id, name.owner)?
        {
            return Ok(match known.for_call(name.call).outcome {
                Err(Refusal::ReusedId { .. }) if self.versions.level() < Level::SEVENTH => Err(Refusal::OtherCall),
                outcome => outcome,
            });
        }
        if self.has_repetition(&transaction.grouped)? {
            return Ok(Err(Refusal::OtherCall));
        }
        // In an old log, its member had not applied the activation of the level yet.
        let lacks_owner = transaction.names().any(|name| name.owner == RequestOwner::Unknown);
        if lacks_owner && self.versions.level() >= Level::FOURTH {
            return Ok(Err(Refusal::Conflict));
        }
        if self.versions.level() >= Level::SEVENTH && !self.requests.has_space(self.draft, transaction)? {
            return Ok(Err(Refusal::RequestsFull));
        }
        if let Some(&Read::NextNumber { record, number }) = transaction.reads.first() {
            let taken = self.perform(&Action::TakeNumber(record), log_position)?;
            if !taken.as_ref().is_ok_and(|taken| taken.number == Some(number)) {
                return Ok(taken);
            }
        }
        if !quiet::check(self.versions, self.draft, transaction, log_position.round) || !self.reads_hold(transaction)? {
            return Ok(Err(Refusal::Conflict));
        }
        if self.versions.level() >= Level::FOURTH && removal::has_read_marked(self.draft, transaction)? {
            return Ok(Err(Refusal::Locked));
        }
        self.draft.begin();
        let outcome = self.write_all(transaction, log_position.round)?;
        if outcome.is_ok() {
            self.draft.commit()
        } else {
            self.draft.roll_back()
        }
        self.record_requests(transaction, log_position, &outcome)?;
        Ok(outcome)
    }

    fn reads_hold(&mut self, transaction: &Transaction) -> Result<bool, Error> {
        let write_rules = self.write_rules;
        let check =
            |draft: &Draft<'_>| read_set::are_unchanged(draft, &transaction.reads, |record| write_rules.vtable(record));
        if self.computed.is_some() {
            debug_assert!(check(self.draft)?, "other nodes find a conflict");
            return Ok(true);
        }

        self.load_changed(transaction)?;
        check(self.draft)
    }

    /// Stops at the first refusal.
    fn write_all(&mut self, transaction: &Transaction, round: u64) -> Result<Outcome, Error> {
        let own_writes = transaction.writes.iter().filter(|write| !matches!(write, Write::Clear { .. })).count();
        let mut budget = CascadeBudget::per_command();
        let mut last = Applied::new(round, false);
        let mut existed_bits = 0;

        for (position, write) in transaction.writes.iter().enumerate() {
            let computed = self.computed.and_then(|writes| writes.get(position));
            last = match self.write(write, computed, round, &mut budget)? {
                Ok(applied) => applied,
                refused => return Ok(refused),
            };
            if last.existed {
                existed_bits |= Applied::bit_of_write(position);
            }
        }

        let number = if transaction.is_bulk { Some(existed_bits) } else { last.number };
        Ok(Ok(Applied { existed: last.existed && own_writes == 1, number, ..last }))
    }

    /// Loads the records that the check of the reads, and probably also a write, will need.
    fn load_changed(&mut self, transaction: &Transaction) -> Result<(), Error> {
        let changed_types = BTreeSet::from_iter(transaction.writes.iter().map(Write::record));
        for read in &transaction.reads {
            if let Read::Record { record, key, .. } = read
                && changed_types.contains(record)
            {
                self.draft.load(*record, key)?;
            }
        }
        Ok(())
    }

    /// The writes of a group cannot be told apart, so its closures must then run alone.
    fn has_repetition(&self, grouped: &[GroupedRequest]) -> Result<bool, Error> {
        let mut ids = BTreeSet::new();
        for GroupedRequest { name, .. } in grouped {
            if !ids.insert(name.id) || recorded(self.draft, name.id, name.owner)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn record_requests(
        &mut self,
        transaction: &Transaction,
        log_position: LogPosition,
        outcome: &Outcome,
    ) -> Result<(), Error> {
        // Not recorded: the same request succeeds once its record type or version is active, its cascade is smaller,
        // its records are unlocked, or its sender has cleared the references.
        let is_early = matches!(
            outcome,
            Err(Refusal::UnknownRecord { .. } | Refusal::NotActive { .. } | Refusal::CascadeTooLarge { .. })
                | Err(Refusal::Locked | Refusal::Conflict | Refusal::MigrationFailed { .. })
        );
        // Or once its sender has converted the values.
        let is_late = matches!(outcome, Err(Refusal::Outdated { .. })) && !self.versions.converts_locally();
        let level = self.versions.level();
        if let Some(name) = &transaction.name
            && (outcome.is_ok() || (name.keeps_refusal() && !is_early && !is_late))
        {
            self.requests.record(self.draft, level, name, log_position, outcome.clone())?;
        }

        if outcome.is_ok() {
            for GroupedRequest { name, existed } in &transaction.grouped {
                let applied = Applied::new(log_position.round, *existed);
                self.requests.record(self.draft, level, name, log_position, Ok(applied))?;
            }
        }
        Ok(())
    }
}
