//! The body of an entry: a list of commands.
//!
//! ```text
//! [version] ([length BE4][command])*
//! ```
//! Commands are copied unchanged. If any part of a body is invalid, the whole body is void, and `apply` ignores it. A
//! body without commands is a no-op.
//!
//! Version 2 first activates protocol level 7, unless that is active already. So every command of this program meets the newest rules,
//! even as the first one in an old directory. Netabase 0.1 wrote version 1, whose commands meet the level that the log has reached.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::command::Command;
use super::encoded::{COMMAND_OVERHEAD_BYTES, EncodedCommand};
use super::membership::Seal;
use super::wire::{SEAL, Undecodable, take, take_bytes};
use crate::level::Level;

const VERSION: u8 = 2;
const VERSION_WITHOUT_LEVEL: u8 = 1;

/// The most bytes of a body with several commands. A larger command gets a body of its own.
pub const BATCH_BYTES: usize = 1 << 20;

/// The most commands of a body.
pub const COMMANDS_MAX: usize = 4_096;

/// Returns the size of the largest body, given the largest allowed record.
pub const fn entry_bytes_max(record_bytes_max: usize) -> usize {
    let alone = 1 + COMMAND_OVERHEAD_BYTES + record_bytes_max;
    if alone > BATCH_BYTES { alone } else { BATCH_BYTES }
}

/// Like [`entry_bytes_max`], with the owner of a request id (from protocol level 4 on) and the notes of level 5.
pub const fn owned_entry_bytes_max(record_bytes_max: usize) -> usize {
    entry_bytes_max(record_bytes_max) + size_of::<super::Login>() + super::Transaction::NOTES_BYTES_MAX
}

/// Returns the size of a body with a single command of this size.
pub const fn single_command_body_bytes(command_bytes: usize) -> usize {
    1 + 4 + command_bytes
}

/// The offset of the first command's tag in a body.
const FIRST_TAG: usize = 1 + 4;

/// A decoded body. Its commands share the memory of the entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The level that it activates before its commands.
    pub level: Option<Level>,
    pub commands: Vec<Command>,
}

impl Batch {
    pub fn decode(body: &Bytes) -> Result<Batch, Undecodable> {
        let mut rest = body.clone();
        let level = match take(&mut rest)? {
            [VERSION] => Some(Level::SEVENTH),
            [VERSION_WITHOUT_LEVEL] => None,
            _ => return Err(Undecodable("an unknown version")),
        };
        let mut commands = Vec::with_capacity(count_commands(&rest));
        while !rest.is_empty() {
            if commands.len() == COMMANDS_MAX {
                return Err(Undecodable("too many commands"));
            }
            commands.push(Command::decode(take_bytes(&mut rest)?)?);
        }
        Ok(Batch { level, commands })
    }

    /// Returns the body of an entry that ends an epoch.
    pub fn seal(seal: Seal) -> Bytes {
        let mut batch = BatchBuilder::new();
        // The first command always fits.
        let _ = batch.push(&Command::Seal(Arc::new(seal)).encode());
        batch.finish()
    }

    /// Returns the seal in this body, which ends the epoch if the entry is chosen. This is called for every proposal,
    /// and usually looks at one byte only.
    pub fn find_seal(body: &Bytes) -> Option<Arc<Seal>> {
        if body.get(FIRST_TAG) != Some(&SEAL) {
            return None;
        }
        match Batch::decode(body).ok()?.commands.into_iter().next()? {
            Command::Seal(seal) => Some(seal),
            _ => None,
        }
    }
}

/// Only follows their lengths, so the result is a guess for invalid bytes.
fn count_commands(mut bytes: &[u8]) -> usize {
    let mut count = 0;
    while count < COMMANDS_MAX
        && let Some((length, rest)) = bytes.split_first_chunk()
    {
        bytes = rest.get(u32::from_be_bytes(*length) as usize..).unwrap_or_default();
        count += 1;
    }
    count
}

/// Collects commands in a body.
#[derive(Debug)]
pub struct BatchBuilder {
    body: BytesMut,
    commands: usize,
}

impl BatchBuilder {
    #[expect(clippy::new_without_default, reason = "a body begins with its version")]
    pub fn new() -> Self {
        BatchBuilder::with_room(0, 0)
    }

    /// Has room for this many commands with this size in total.
    pub fn with_room(commands: usize, bytes: usize) -> Self {
        let mut body = BytesMut::with_capacity((1 + 4 * commands + bytes).min(BATCH_BYTES));
        body.put_u8(VERSION);
        BatchBuilder { body, commands: 0 }
    }

    /// Begins a body as Netabase 0.1 wrote it, to test how old logs replay.
    #[cfg(any(test, feature = "testing"))]
    pub fn without_level() -> Self {
        BatchBuilder { body: BytesMut::from(&[VERSION_WITHOUT_LEVEL][..]), commands: 0 }
    }

    /// Adds a command. Returns `false` if it must go into the next body. The first command always fits.
    #[must_use]
    pub fn push(&mut self, command: &EncodedCommand) -> bool {
        let command = command.as_bytes();
        let Ok(length) = u32::try_from(command.len()) else {
            return false;
        };
        let bytes = self.body.len() + 4 + command.len();
        if self.commands > 0 && (bytes > BATCH_BYTES || self.commands == COMMANDS_MAX) {
            return false;
        }
        self.body.put_u32(length);
        self.body.put_slice(command);
        self.commands += 1;
        true
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn commands(&self) -> usize {
        self.commands
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn bytes(&self) -> usize {
        self.body.len()
    }

    /// Returns the body. Without commands, it is a no-op.
    pub fn finish(self) -> Bytes {
        self.body.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{MemberId, SessionId, Write};
    use crate::schema::RecordId;

    fn put(value_bytes: usize) -> Command {
        let write = Write::Put { record: RecordId(5), value: Bytes::from(vec![9; value_bytes]) };
        Command::Execute { session: SessionId { round: 1, position: 0 }, number: 3, floor: 2, action: write.into() }
    }

    #[test]
    fn a_body_holds_the_commands_in_order() {
        let commands = vec![Command::Open { nonce: [1; 16] }, put(0), put(300)];
        let mut builder = BatchBuilder::new();
        assert!(commands.iter().all(|command| builder.push(&command.encode())));
        assert_eq!(builder.commands(), 3);
        let body = builder.finish();
        assert_eq!(Batch::decode(&body), Ok(Batch { level: Some(Level::SEVENTH), commands }));
        assert_eq!(Batch::decode(&BatchBuilder::without_level().finish()), Ok(Batch::default()));
    }

    #[test]
    fn a_body_of_level_7_keeps_its_bytes() {
        let mut builder = BatchBuilder::new();
        let open = Command::Open { nonce: [1; 16] }.encode();
        assert!(builder.push(&open));
        assert_eq!(builder.finish(), [&[2, 0, 0, 0, 17][..], open.as_bytes()].concat());
    }

    #[test]
    fn find_seal_returns_the_seal_of_a_body() {
        let voter = MemberId::new(vec![7; 38]);
        let seal = Seal { epoch: 3, voters: vec![voter.clone()], first: voter };
        let body = Batch::seal(seal.clone());
        assert_eq!(Batch::find_seal(&body).as_deref(), Some(&seal));
        assert_eq!(Batch::find_seal(&BatchBuilder::new().finish()), None);
        let mut builder = BatchBuilder::new();
        assert!(builder.push(&put(300).encode()) && builder.push(&Command::Seal(Arc::new(seal)).encode()));
        assert_eq!(Batch::find_seal(&builder.finish()), None, "a seal after another command is void");
        assert_eq!(Batch::find_seal(&body.slice(..body.len() - 1)), None);
    }

    #[test]
    fn a_body_is_bounded_in_commands_and_bytes() {
        let mut builder = BatchBuilder::new();
        let small = put(0).encode();
        assert!((0..COMMANDS_MAX).all(|_| builder.push(&small)));
        assert!(!builder.push(&small));
        assert_eq!(Batch::decode(&builder.finish()).map(|batch| batch.commands.len()), Ok(COMMANDS_MAX));

        let mut builder = BatchBuilder::new();
        let large = put(1 << 20).encode();
        assert!(builder.push(&large), "one command always fits");
        assert!(!builder.push(&small));
        assert!(builder.bytes() <= entry_bytes_max(1 << 20));

        let mut builder = BatchBuilder::new();
        assert!(builder.push(&small) && !builder.push(&large));
        while builder.push(&put(60_000).encode()) {}
        assert!(builder.bytes() <= BATCH_BYTES && builder.bytes() > BATCH_BYTES - 61_000);
    }

    #[test]
    fn any_invalid_part_makes_the_body_void() {
        let mut builder = BatchBuilder::new();
        assert!(builder.push(&Command::Open { nonce: [1; 16] }.encode()));
        let body = builder.finish();
        // The first byte alone is a no-op. Every other truncated body is invalid.
        assert!((2..body.len()).chain([0]).all(|length| Batch::decode(&body.slice(..length)).is_err()));
        let with = |tail: &[u8]| Batch::decode(&Bytes::from([&body[..], tail].concat()));
        assert!(with(&[0]).is_err());
        assert!(with(&[0, 0, 0, 0]).is_err());
        assert!(with(&[0xff; 4]).is_err());
        assert!(with(&[0, 0, 0, 1, 77]).is_err());
        assert!(Batch::decode(&Bytes::from_static(&[3])).is_err());
        let too_many = body.slice(1..).repeat(COMMANDS_MAX + 1);
        assert!(Batch::decode(&Bytes::from([&[VERSION][..], &too_many].concat())).is_err());
    }
}
