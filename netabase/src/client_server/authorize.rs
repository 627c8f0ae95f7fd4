//! Decides whether the command of a client may enter the log, and adds what only a member knows.

use std::sync::Arc;

use bytes::Bytes;

use super::client::Client;
use super::older_clients::complete;
use super::parts::ClientServerParts;
use super::vtables::record_vtable;
use crate::cluster::CommandKey;
use crate::cluster::client_message::ServerError;
use crate::command::{
    Action, Command, EncodedCommand, Login, NODE_NUMBER_MIN, NumbersCommand, NumbersStep, OwnerId, Read, Refusal,
    RequestOwner, Transaction, TurnRequest, Write, entry_bytes_max, single_command_body_bytes,
};
use crate::error::Error;
use crate::rights::{Access, Completion, GuardedTransaction};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::KEPT_NUMBER_MAX;

pub(super) struct Authorizer<'a> {
    pub(super) parts: &'a ClientServerParts,
    pub(super) client: &'a Client,
}

impl Authorizer<'_> {
    /// Returns the name of a command, with the command for the log or its refusal.
    pub(super) fn check(&self, bytes: Bytes) -> Result<(CommandKey, Result<EncodedCommand, Refusal>), ServerError> {
        let client = self.client;
        let (encoded, mut command) =
            EncodedCommand::open(bytes).map_err(|error| ServerError::malformed(error.to_string()))?;
        let name = self.name(&command).ok_or_else(|| ServerError::malformed("clients may not send this command"))?;
        let bytes_max = entry_bytes_max(self.parts.record_bytes_max);
        let has_notes = matches!(&command, Command::Execute { action: Action::Transact(it), .. } if it.has_notes());
        let notes_bytes = if has_notes { Transaction::NOTES_BYTES_MAX } else { 0 };
        let is_too_large = |command: &EncodedCommand, bytes_max: usize| {
            single_command_body_bytes(command.as_bytes().len()) > bytes_max + notes_bytes
        };
        if is_too_large(&encoded, bytes_max) {
            return Err(ServerError::malformed("a command is too large for a log entry"));
        }

        let unread = command.writes().iter().find_map(|write| self.parts.unread(&client.access, write));
        if let Some(refusal) = unread.or_else(|| self.refuse_numbers(&client.access, &command)) {
            return Ok((name, Err(refusal)));
        }

        let has_owner = self.name_owner(&mut command);
        let record = command.writes().first().map_or(RecordId(0), Write::record);
        let stays = client.access.is_unlimited() && !command.writes().iter().any(|write| self.may_change(write));
        let authorized = if stays { Ok(command) } else { self.authorize(command)? };
        // Only now, since the write of an older client has got the stored fields that it lacks.
        let authorized = authorized.and_then(|command| {
            match command.writes().iter().find_map(|write| Refusal::of_check(write, &self.parts.catalog)) {
                Some(refusal) => Err(refusal),
                None if stays && !has_owner => Ok(encoded),
                None => Ok(command.encode()),
            }
        });

        let with_owner = bytes_max + size_of::<Login>();
        if authorized.as_ref().is_ok_and(|command| is_too_large(command, with_owner)) {
            return Ok((name, Err(Refusal::TooLarge { record, bytes_max: bytes_max as u64 })));
        }
        Ok((name, authorized))
    }

    /// Returns `None` for a command that no handle sends.
    fn name(&self, command: &Command) -> Option<CommandKey> {
        let is_eventual = |write: &Write| self.parts.catalog.record(write.record()).is_some_and(|known| known.eventual);
        let has_other_write =
            command.writes().iter().any(|write| is_eventual(write) || matches!(write, Write::Clear { .. }));
        let is_of_node =
            matches!(command, Command::Execute { number, floor, .. } if *number.max(floor) >= NODE_NUMBER_MIN);
        CommandKey::of(command).filter(|_| !has_other_write && !is_of_node)
    }

    /// Binds a new session or a request id to this client, whatever it has claimed. Returns whether the command has one.
    fn name_owner(&self, command: &mut Command) -> bool {
        let access = &self.client.access;
        match command {
            Command::Open { nonce } => {
                *command = Command::OpenSecret { nonce: *nonce, user: access.user().map(OwnerId::tag) };
                true
            }
            Command::Execute { action: Action::Transact(transaction), .. } => {
                let owner = RequestOwner::of(access.login());
                Arc::make_mut(transaction).names_mut().for_each(|name| name.owner = owner);
                transaction.names().next().is_some()
            }
            _ => false,
        }
    }

    /// Refuses a command that takes numbers without the right to do so.
    fn refuse_numbers(&self, access: &Access, command: &Command) -> Option<Refusal> {
        let Command::Execute { action, .. } = command else { return None };
        match action {
            Action::TakeNumber(record) => self.refuse_number(access, *record),
            Action::Numbers(NumbersCommand { record, step: NumbersStep::Skip { last } })
                if !access.is_unlimited() || *last > KEPT_NUMBER_MAX =>
            {
                Some(Refusal::NotAllowed { record: *record })
            }
            Action::Numbers(command) => self.refuse_number(access, command.record),
            Action::Transact(transaction) => transaction.reads.iter().find_map(|read| match read {
                Read::NextNumber { record, .. } => self.refuse_number(access, *record),
                _ => None,
            }),
            _ => None,
        }
    }

    /// Keeps a user from holding the writes to a type that is closed to it, or for an upgrade that this member cannot see.
    fn drop_holds(&self, command: &mut Command) {
        let Command::Execute { action: Action::Transact(transaction), .. } = command else { return };
        let lacks_reason = |read: &Read| matches!(read, Read::WholeType { record, .. } if !self.is_upgrading(*record));
        if transaction.reads.iter().any(lacks_reason) {
            Arc::make_mut(transaction).set_hold_rounds(0);
        }

        let is_closed = |read: &Read| !self.client.access.may_use(read.record());
        if transaction.reads.iter().any(is_closed) {
            let queue = transaction.turn.map_or(0, |turn| turn.queue);
            Arc::make_mut(transaction).turn = Some(TurnRequest { queue, hold_ms: 0, renewable: None });
        }
    }

    fn is_upgrading(&self, record: RecordId) -> bool {
        let versions = self.parts.replica.versions();
        let known = versions.get(record).zip(self.parts.catalog.record(record));
        known.is_some_and(|(stored, newest)| stored.floor < newest.version)
    }

    fn refuse_number(&self, access: &Access, record: RecordId) -> Option<Refusal> {
        let is_generated = self.parts.catalog.record(record).is_some_and(|vtable| vtable.generated);
        if !is_generated {
            return Some(Refusal::UnknownRecord { record });
        }
        (!access.may_write_any(record)).then_some(Refusal::NotAllowed { record })
    }

    /// Returns whether [`authorize`](Self::authorize) may change this write even for a client without rules.
    fn may_change(&self, write: &Write) -> bool {
        let Some(version) = write.value().and_then(|value| ValueVersion::of(value).number()) else {
            return self.parts.write_rules.may_clear(write);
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
    fn authorize(&self, mut command: Command) -> Result<Result<Command, Refusal>, ServerError> {
        let client = self.client;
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

        let view = self.parts.gate.agreed(&client.access)?;
        let mut seen = GuardedTransaction::new(view.clone());
        let mut has_refused_write = false;
        let mut keeps_fields = false;
        for write in command.writes() {
            let vtable = record_vtable(&self.parts.catalog, write.record())?;
            if write.value().is_some() && self.parts.write_rules.key(write).is_none() {
                return Err(ServerError::malformed("the record cannot be decoded"));
            }
            let (write, unwritable) = match complete(self.parts, client, &mut seen, write)? {
                Completion::NotNeeded => (write.clone(), None),
                Completion::Complete(complete) => {
                    keeps_fields = true;
                    (complete, None)
                }
                Completion::Refused(refusal) => (write.clone(), Some(refusal)),
            };

            // The rules come first: the other refusal would reveal something about a record that they hide.
            let forbidden = match seen.forbidden(&self.parts.write_rules, vtable, &write) {
                // An error would also fail the other commands of the request. The client reports this as `UpgradePending`.
                Err(Error::MigrationPending { record }) => {
                    Some(Refusal::UnknownRecord { record: RecordId::named(&record) })
                }
                forbidden => forbidden?.map(|record| Refusal::NotAllowed { record }),
            };
            if let Some(refusal) = forbidden.or(unwritable) {
                // A member that has applied the command has its outcome. Then the client has only missed the answer.
                if self.parts.replica.has_outcome(*session, *number) {
                    return Ok(Ok(with_transaction(Transaction::default())));
                }
                // A repetition must get its first outcome, also if the user has lost the right since.
                if let Some(name) = &transaction.name
                    && view.recorded(name.id)?.is_some()
                {
                    return Ok(Ok(with_transaction(Transaction { name: transaction.name, ..Transaction::default() })));
                }
                // The closure has seen other records than the rules. Its next run may write something else.
                let is_outdated = has_refused_write || !view.are_unchanged(&transaction.reads, &self.parts.catalog)?;
                return Ok(Err(if is_outdated { Refusal::Conflict } else { refusal }));
            }
            match seen.write(&self.parts.write_rules, &self.parts.catalog, &write)? {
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
