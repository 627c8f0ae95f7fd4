//! Decides whether the command of a client may enter the log, and adds what only a member knows.

use std::sync::Arc;

use super::access::{Access, Client};
use super::serve::ClientRequestHandler;
use super::unseen_fields::Completion;
use super::vtables::record_vtable;
use crate::cluster::client_message::ServerError;
use crate::command::{Action, Command, NumbersCommand, NumbersStep, Read, Refusal, Transaction, Write};
use crate::level::Level;
use crate::machine::{OpenTransaction, are_unchanged, recorded};
use crate::schema::RecordId;
use crate::storage::KEPT_NUMBER_MAX;

impl ClientRequestHandler {
    /// Refuses a command that a node could not read, or that takes numbers without the right to do so.
    pub(super) fn refuse_unsupported(&self, access: &Access, command: &Command) -> Option<Refusal> {
        let Command::Execute { action, .. } = command else { return None };
        let needs_third_level = command.writes().iter().find(|write| !write.is_plain());
        if let Some(write) = needs_third_level.filter(|_| self.parts.replica.versions().level() < Level::THIRD) {
            return Some(Refusal::UnknownRecord { record: write.record() });
        }

        match action {
            Action::TakeNumber(record) => self.refuse_number(access, *record, Level::SECOND),
            Action::Numbers(NumbersCommand { record, step: NumbersStep::Skip { last } })
                if !access.is_unlimited() || *last > KEPT_NUMBER_MAX =>
            {
                Some(Refusal::NotAllowed { record: *record })
            }
            Action::Numbers(command) => self.refuse_number(access, command.record, Level::THIRD),
            Action::Transact(transaction) => transaction.reads.iter().find_map(|read| match read {
                Read::NextNumber { record, .. } => self.refuse_number(access, *record, Level::THIRD),
                Read::WholeType { record, .. } if self.parts.replica.versions().level() < Level::THIRD => {
                    Some(Refusal::UnknownRecord { record: *record })
                }
                _ => None,
            }),
            _ => None,
        }
    }

    /// Keeps a user from holding the writes of others, unless this member can see the upgrade that calls for it.
    fn drop_holds(&self, command: &mut Command) {
        let lacks_reason = |read: &Read| matches!(read, Read::WholeType { record, .. } if !self.is_upgrading(*record));
        if let Command::Execute { action: Action::Transact(transaction), .. } = command
            && transaction.reads.iter().any(lacks_reason)
        {
            Arc::make_mut(transaction).set_hold_rounds(0);
        }
    }

    fn is_upgrading(&self, record: RecordId) -> bool {
        let versions = self.parts.replica.versions();
        let known = versions.get(record).zip(self.parts.catalog.record(record));
        known.is_some_and(|(stored, newest)| stored.floor < newest.version)
    }

    fn refuse_number(&self, access: &Access, record: RecordId, level: Level) -> Option<Refusal> {
        let is_generated = self.parts.catalog.record(record).is_some_and(|vtable| vtable.generated);
        if !is_generated || self.parts.replica.versions().level() < level {
            return Some(Refusal::UnknownRecord { record });
        }
        (!access.may_write_any(record)).then_some(Refusal::NotAllowed { record })
    }

    /// Returns whether [`authorize`](Self::authorize) may change this write even for a client without rules.
    pub(super) fn may_change(&self, write: &Write) -> bool {
        let Some(version) = write.value().and_then(|value| value.first().copied()) else {
            return self.write_rules.may_clear(write);
        };
        self.parts.catalog.record(write.record()).is_some_and(|newest| version < newest.version)
            && Some(version) < self.parts.replica.versions().active(write.record())
    }

    /// Checks the writes of a command, and makes it depend on the records that the rules have seen. Before each removal, adds the
    /// writes that clear references, since the client may lack those record types. Converts values that a switch has outdated, and
    /// keeps the fields that an old client lacks.
    ///
    /// # Errors
    /// The refusal of the first write that is not allowed.
    pub(super) fn authorize(
        &self,
        client: &Client,
        mut command: Command,
    ) -> Result<Result<Command, Refusal>, ServerError> {
        let access = &client.access;
        if !access.is_unlimited() {
            self.drop_holds(&mut command);
        }
        let Command::Execute { session, number, floor, action } = &command else { return Ok(Ok(command)) };
        if command.writes().is_empty() {
            return Ok(Ok(command));
        }
        let mut transaction = match action {
            Action::Transact(transaction) => Transaction { writes: Vec::new(), ..Transaction::clone(transaction) },
            _ => Transaction::default(),
        };
        let with_transaction = |transaction| {
            let action = Action::Transact(Arc::new(transaction));
            Command::Execute { session: *session, number: *number, floor: *floor, action }
        };

        let view = self.parts.views.view();
        let mut seen = OpenTransaction::new(view.clone());
        let mut has_refused_write = false;
        let mut keeps_fields = false;
        for write in command.writes() {
            let vtable = record_vtable(&self.parts.catalog, write.record())?;
            if write.value().is_some() && self.write_rules.key(write).is_none() {
                return Err(ServerError::malformed("the record cannot be decoded"));
            }
            let (write, unwritable) = match self.complete(client, &mut seen, write)? {
                Completion::NotNeeded => (write.clone(), None),
                Completion::Complete(complete) => {
                    keeps_fields = true;
                    (complete, None)
                }
                Completion::Refused(refusal) => (write.clone(), Some(refusal)),
            };

            // The rules come first: the other refusal would reveal something about a record that they hide.
            let forbidden = access.forbidden(&mut seen, &self.write_rules, vtable, &write)?;
            if let Some(refusal) = forbidden.map(|record| Refusal::NotAllowed { record }).or(unwritable) {
                // A member that has applied the command has its outcome. Then the client has only missed the answer.
                if self.parts.replica.machine().has_outcome(*session, *number) {
                    return Ok(Ok(command));
                }
                // A repetition must get its first outcome, also if the user has lost the right since.
                if let Some(name) = &transaction.name
                    && recorded(&view, name.id)?.is_some()
                {
                    return Ok(Ok(with_transaction(Transaction { name: transaction.name, ..Transaction::default() })));
                }
                // The closure has seen other records than the rules. Its next run may write something else.
                let is_outdated = has_refused_write
                    || !are_unchanged(&view, &transaction.reads, |record| self.parts.catalog.record(record))?;
                return Ok(Err(if is_outdated { Refusal::Conflict } else { refusal }));
            }
            match seen.write(&self.write_rules, &self.parts.catalog, &write)? {
                Ok(()) => transaction.writes.extend(seen.take_writes()),
                // The log refuses it, too.
                Err(_) => {
                    has_refused_write = true;
                    transaction.writes.push(write);
                }
            }
        }

        if access.is_unlimited() && !keeps_fields && transaction.writes == command.writes() {
            return Ok(Ok(command));
        }
        transaction.reads.extend(seen.into_reads());
        Ok(Ok(with_transaction(transaction)))
    }
}
