//! The encoding of a command, on the wire and in the log.
//!
//! ```text
//! open    [1][nonce 16]
//! close   [2][session: round BE8, position BE4]
//! put     [3][session 12][number BE8][floor BE8][RecordId BE4][value ...]
//! insert  [4]      "         "         "          "          [value ...]
//! remove  [5]      "         "         "          "          [key ...]
//! transact[6]      "         "         "
//!         [0 | 1, request id 16 | 2, request id 16, bytes returned value (not empty)]
//!         3 and 4 are 1 and 2 of a trusted handle. 5 and 6 are those of a user, with [user 16][token 16][client 16] before the id
//!         9 to 14 are 1 to 6, followed by a call
//!         [reads BE4][read ...][writes BE4][write ...][turn, optional][grouped ...][4 if it is bulk]
//!   call  [0: transaction, 1: put, 2: insert, 3: remove, 4: update, 5: create][RecordId or 0 BE4]
//!         [0 | 1, fingerprint 16 | 2, arguments 16 | 3, fingerprint 16, arguments 16]
//!   turn  [1][queue BE8][milliseconds to hold BE2][0 | 1, RecordId BE4]
//!   grouped [2 | 3: its record existed][a request id with its tag, as above]
//!   read  [1][RecordId BE4][bytes key][round BE8]
//!      or [2][RecordId BE4][0 | 1, IndexId BE4][bound][bound][rows BE8][hash 16]
//!      or [3][RecordId BE4][bytes key][round BE8]
//!      or [4][RecordId BE4][0 | 1, IndexId BE4][bound][bound][milliseconds since 1970 BE8, not 0][rows BE8][hash 16]
//!      or [5][RecordId BE4][the predicted number BE8]
//!      or [6][RecordId BE4][round BE8][rounds to hold 1]
//!   bound [0] | [1: included, 2: excluded][bytes row key]
//!   write [3 | 4 | 5 | 14 | 15 | 16][RecordId BE4][bytes value or key]
//!   bytes [length BE4][...]
//! membership[7]    "         "         "          codec bytes of a membership change
//! seal    [8] codec bytes of a seal
//! upgrade [9]      "         "         "          [RecordId BE4]
//! expire  [10]     "         "         "          [milliseconds since 1970 BE8]
//! upgrade [11]     "         "         "          [RecordId BE4][milliseconds since 1970 BE8]
//! convert [12]     "         "         "          [RecordId BE4][version][milliseconds since 1970 BE8][value ...]
//!   value [blake3 of the old value 32][0, bytes new value | 1, bytes reason]
//! number  [13]     "         "         "          [RecordId BE4]
//! all     [14]     "         "         "          [RecordId BE4][bytes key ...]
//! marked  [15]     "         "         "          [RecordId BE4][ticket 16]
//! clear   [16]     "         "         "          [RecordId BE4][value ...]
//! numbers [17]     "         "         "          codec bytes of a `NumbersCommand`
//! removal [18]     "         "         "          codec bytes of a `RemovalCommand`
//! prepare [19]     "         "         "          codec bytes of a `PrepareCommand`
//! secret  [20][nonce 16][tag of the user or 0 BE4]
//! erasure [21]     "         "         "          codec bytes of an `ErasureStep`
//! migrate [22]     "         "         "          codec bytes of a `MigrationCommand`
//! rules   [23]     "         "         "
//! requests[24]     "         "         "          codec bytes of a `RequestsStep`
//! ```
//! This does not use the codec, so that a decoded command shares the memory of its entry instead of copying each value.
//! Decoding is total and strict: each command has exactly one encoding, and all other bytes return [`Undecodable`].

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::command::{Action, Command, SessionId};
use super::conversion::Conversion;
use super::membership;
use super::owner::UserTag;
use super::transaction::{TRANSACTION_OVERHEAD_BYTES, Transaction};
use super::wire::{
    CLOSE, CONVERT, ERASURE, EXPIRE, MIGRATE, NUMBER, NUMBERS, OPEN, OPEN_SECRET, PREPARE, PUT, REFORM, REMOVAL,
    REQUESTS, RULES, SEAL, TRANSACT, UPGRADE, UPGRADE_AT, Undecodable, from_codec, take, to_codec, write_from_tag,
    write_tag,
};
use crate::schema::RecordId;

/// The size of the tag, session, number and floor.
const HEAD_BYTES: usize = 1 + 12 + 8 + 8;

/// The most bytes that a command takes in a body in addition to keys and values, including its length prefix. This is
/// for a transaction with one read and one write, which takes more than a single write.
pub(crate) const COMMAND_OVERHEAD_BYTES: usize = 4 + HEAD_BYTES + TRANSACTION_OVERHEAD_BYTES;

/// The bytes of a command that is known to decode, so that a command from a peer cannot make its whole batch void.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedCommand {
    bytes: Bytes,
}

impl EncodedCommand {
    /// Checks bytes received from a peer.
    pub fn check(bytes: Bytes) -> Result<EncodedCommand, Undecodable> {
        EncodedCommand::open(bytes).map(|(encoded, _)| encoded)
    }

    /// Checks bytes received from a peer, and also returns the decoded command.
    pub fn open(bytes: Bytes) -> Result<(EncodedCommand, Command), Undecodable> {
        let command = Command::decode(bytes.clone())?;
        Ok((EncodedCommand { bytes }, command))
    }

    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn is_seal(&self) -> bool {
        self.bytes.first() == Some(&SEAL)
    }
}

impl Action {
    /// Returns the largest encoded size of an action that fits into an entry.
    pub fn bytes_max(record_bytes_max: usize) -> usize {
        super::entry_bytes_max(record_bytes_max) - super::single_command_body_bytes(HEAD_BYTES)
    }
}

impl Command {
    pub fn encode(&self) -> EncodedCommand {
        let mut out;
        match self {
            Command::Open { nonce } => {
                out = BytesMut::with_capacity(1 + nonce.len());
                out.put_u8(OPEN);
                out.put_slice(nonce);
            }
            Command::OpenSecret { nonce, user } => {
                out = BytesMut::new();
                out.put_u8(OPEN_SECRET);
                out.put_slice(nonce);
                out.put_u32(user.map_or(0, UserTag::get));
            }
            Command::Close { session } => {
                out = BytesMut::with_capacity(1 + 12);
                out.put_u8(CLOSE);
                put_session(&mut out, *session);
            }
            Command::Seal(seal) => {
                out = BytesMut::new();
                out.put_u8(SEAL);
                out.put_slice(&to_codec(&**seal));
            }
            Command::Execute { session, number, floor, action } => {
                let (tag, action_bytes) = match action {
                    Action::Write(write) => (write_tag(write), 4 + write.payload_bytes()),
                    Action::Transact(transaction) => (TRANSACT, transaction.bytes()),
                    Action::MembershipChange(_) => (REFORM, 0),
                    Action::Upgrade(_) => (UPGRADE, 4),
                    Action::UpgradeAt { .. } => (UPGRADE_AT, 12),
                    Action::Convert(conversion) => (CONVERT, conversion.bytes()),
                    Action::Expire { .. } => (EXPIRE, 8),
                    Action::TakeNumber(_) => (NUMBER, 4),
                    Action::Numbers(_) => (NUMBERS, 0),
                    Action::Removal(_) => (REMOVAL, 0),
                    Action::Prepare(_) => (PREPARE, 0),
                    Action::Erasure(_) => (ERASURE, 0),
                    Action::Migrate(_) => (MIGRATE, 0),
                    Action::RequireRules => (RULES, 0),
                    Action::Requests(_) => (REQUESTS, 0),
                };
                out = BytesMut::with_capacity(HEAD_BYTES + action_bytes);
                out.put_u8(tag);
                put_session(&mut out, *session);
                out.put_u64(*number);
                out.put_u64(*floor);
                match action {
                    Action::Write(write) => {
                        out.put_u32(write.record().0);
                        out.put_slice(write.payload());
                    }
                    Action::Transact(transaction) => transaction.encode_into(&mut out),
                    Action::MembershipChange(membership) => out.put_slice(&to_codec(&**membership)),
                    Action::Upgrade(record) | Action::TakeNumber(record) => out.put_u32(record.0),
                    Action::UpgradeAt { record, now_ms } => {
                        out.put_u32(record.0);
                        out.put_u64(*now_ms);
                    }
                    Action::Convert(conversion) => conversion.encode_into(&mut out),
                    Action::Expire { now_ms } => out.put_u64(*now_ms),
                    Action::Erasure(step) => out.put_slice(&to_codec(&**step)),
                    Action::Migrate(command) => out.put_slice(&to_codec(&**command)),
                    Action::Requests(step) => out.put_slice(&to_codec(&**step)),
                    Action::Numbers(command) => out.put_slice(&to_codec(command)),
                    Action::Removal(command) => out.put_slice(&to_codec(&**command)),
                    Action::Prepare(command) => out.put_slice(&to_codec(&**command)),
                    Action::RequireRules => {}
                }
            }
        }
        EncodedCommand { bytes: out.freeze() }
    }

    /// Decodes a command, which shares the memory of `bytes`.
    pub fn decode(mut bytes: Bytes) -> Result<Command, Undecodable> {
        let [tag] = take(&mut bytes)?;
        match tag {
            OPEN => {
                let command = Command::Open { nonce: take(&mut bytes)? };
                expect_end(&bytes, command)
            }
            OPEN_SECRET => {
                let nonce = take(&mut bytes)?;
                let user = UserTag::new(u32::from_be_bytes(take(&mut bytes)?));
                expect_end(&bytes, Command::OpenSecret { nonce, user })
            }
            CLOSE => {
                let command = Command::Close { session: take_session(&mut bytes)? };
                expect_end(&bytes, command)
            }
            SEAL => Ok(Command::Seal(Arc::new(membership::decode(&bytes)?))),
            PUT..=PREPARE | ERASURE | MIGRATE | RULES | REQUESTS => {
                let session = take_session(&mut bytes)?;
                let number = u64::from_be_bytes(take(&mut bytes)?);
                let floor = u64::from_be_bytes(take(&mut bytes)?);
                let action = match tag {
                    TRANSACT => Action::Transact(Arc::new(Transaction::decode(bytes)?)),
                    CONVERT => Action::Convert(Arc::new(Conversion::decode(bytes)?)),
                    REFORM => Action::MembershipChange(Arc::new(membership::decode(&bytes)?)),
                    ERASURE => Action::Erasure(Arc::new(from_codec(&bytes)?)),
                    MIGRATE => Action::Migrate(Arc::new(from_codec(&bytes)?)),
                    RULES => expect_end(&bytes, Action::RequireRules)?,
                    REQUESTS => Action::Requests(Arc::new(from_codec(&bytes)?)),
                    NUMBERS => Action::Numbers(from_codec(&bytes)?),
                    PREPARE => Action::Prepare(Arc::new(from_codec(&bytes)?)),
                    REMOVAL => Action::Removal(Arc::new(from_codec(&bytes)?)),
                    UPGRADE | NUMBER => {
                        let record = RecordId(u32::from_be_bytes(take(&mut bytes)?));
                        expect_end(
                            &bytes,
                            if tag == UPGRADE { Action::Upgrade(record) } else { Action::TakeNumber(record) },
                        )?
                    }
                    UPGRADE_AT => {
                        let record = RecordId(u32::from_be_bytes(take(&mut bytes)?));
                        let now_ms = u64::from_be_bytes(take(&mut bytes)?);
                        expect_end(&bytes, Action::UpgradeAt { record, now_ms })?
                    }
                    EXPIRE => {
                        let now_ms = u64::from_be_bytes(take(&mut bytes)?);
                        expect_end(&bytes, Action::Expire { now_ms })?
                    }
                    _ => {
                        let record = RecordId(u32::from_be_bytes(take(&mut bytes)?));
                        write_from_tag(tag, record, bytes).ok_or(Undecodable("an unknown kind of write"))?.into()
                    }
                };
                Ok(Command::Execute { session, number, floor, action })
            }
            _ => Err(Undecodable("an unknown tag")),
        }
    }
}

fn put_session(out: &mut BytesMut, session: SessionId) {
    out.put_u64(session.round);
    out.put_u32(session.position);
}

fn take_session(bytes: &mut Bytes) -> Result<SessionId, Undecodable> {
    let round = u64::from_be_bytes(take(bytes)?);
    let position = u32::from_be_bytes(take(bytes)?);
    Ok(SessionId { round, position })
}

fn expect_end<T>(rest: &Bytes, decoded: T) -> Result<T, Undecodable> {
    if rest.is_empty() { Ok(decoded) } else { Err(Undecodable("unexpected trailing bytes")) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use std::ops::Bound;

    use super::*;
    use crate::command::Write;
    use crate::command::wire::{CLEAR, REMOVE, REMOVE_ALL};
    use crate::command::{
        ConvertedValue, Digest, MemberId, MemberRole, MembershipChange, RangeRead, Read, RequestId, Seal, VoteLogId,
    };
    use crate::schema::IndexId;

    fn commands() -> impl Strategy<Value = Command> {
        let session = || (any::<u64>(), any::<u32>()).prop_map(|(round, position)| SessionId { round, position });
        let payload = prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from);
        let record = any::<u32>().prop_map(RecordId);
        let write = (prop_oneof![PUT..=REMOVE, REMOVE_ALL..=CLEAR], record.clone(), payload.clone())
            .prop_map(|(tag, record, payload)| write_from_tag(tag, record, payload).expect("a tag of a write"));
        let bound = (0..3, payload.clone()).prop_map(|(kind, bytes)| match kind {
            0 => Bound::Unbounded,
            1 => Bound::Included(bytes),
            _ => Bound::Excluded(bytes),
        });
        let index = prop::option::of(any::<u32>().prop_map(IndexId));
        let seen = (any::<u64>(), any::<[u8; 16]>()).prop_map(|(rows, hash)| Digest { rows, hash });
        let read = prop_oneof![
            (record.clone(), any::<u64>()).prop_map(|(record, number)| Read::NextNumber { record, number }),
            (record.clone(), any::<u64>(), any::<u8>()).prop_map(|(record, round, hold_rounds)| Read::WholeType {
                record,
                round,
                hold_rounds
            }),
            (record.clone(), payload, any::<u64>(), any::<bool>()).prop_map(|(record, key, round, hidden)| {
                if hidden { Read::Hidden { record, key, round } } else { Read::Record { record, key, round } }
            }),
            (record, index, bound.clone(), bound, prop::option::of(any::<u64>()), seen).prop_map(
                |(record, index, lower, upper, hidden_by_ms, seen)| {
                    let hidden_by_ms = hidden_by_ms.unwrap_or(0);
                    Read::Range(RangeRead { record, index, lower, upper, hidden_by_ms, seen })
                }
            ),
        ];
        let value = prop::collection::vec(any::<u8>(), 0..9);
        let name = (any::<[u8; 16]>(), value).prop_map(|(id, value)| RequestId(id).returning(value));
        let transaction = (
            prop::option::of(name),
            prop::collection::vec(read, 0..4),
            prop::collection::vec(write.clone(), 0..4),
            any::<bool>(),
        )
            .prop_map(|(name, reads, writes, is_bulk)| {
                Action::Transact(Arc::new(Transaction { name, reads, writes, is_bulk, ..Transaction::default() }))
            });
        let member = || prop::collection::vec(any::<u8>(), 1..64).prop_map(MemberId::new);
        let addresses = || prop::collection::vec("[ -~]{0,40}", 0..4);
        let membership = prop_oneof![
            (any::<[u8; 32]>(), any::<u64>()).prop_map(|(hash, expires_at_ms)| MembershipChange::Invite {
                hash,
                role: MemberRole::Client,
                expires_at_ms
            }),
            any::<[u8; 32]>().prop_map(|hash| MembershipChange::Revoke { hash }),
            (any::<[u8; 32]>(), member()).prop_map(|(hash, member)| MembershipChange::Admit { hash, member }),
            member().prop_map(|member| MembershipChange::Remove { member }),
            member().prop_map(|member| MembershipChange::AdmitFounder { member }),
            (member(), any::<[u8; 16]>(), any::<u32>(), addresses()).prop_map(
                |(member, incarnation, resets, addresses)| MembershipChange::Announce {
                    member,
                    vote_log: VoteLogId { incarnation, resets },
                    addresses,
                    reads: [(RecordId(resets), 3)].into(),
                }
            ),
        ]
        .prop_map(Action::from);
        let seal = (any::<u64>(), prop::collection::btree_set(member(), 1..5)).prop_map(|(epoch, voters)| {
            let voters: Vec<MemberId> = voters.into_iter().collect();
            Command::Seal(Arc::new(Seal { epoch, first: voters[0].clone(), voters }))
        });
        let upgrade = any::<u32>().prop_map(|record| Action::Upgrade(RecordId(record)));
        let expire = any::<u64>().prop_map(|now_ms| Action::Expire { now_ms });
        let upgrade_at = (any::<u32>(), any::<u64>())
            .prop_map(|(record, now_ms)| Action::UpgradeAt { record: RecordId(record), now_ms });
        let new = prop::result::maybe_ok(any::<[u8; 5]>().prop_map(|new| Bytes::copy_from_slice(&new)), ".{0,9}");
        let values = prop::collection::vec(new.prop_map(|new| ConvertedValue::new(b"old", new)), 0..3);
        let convert =
            (any::<u32>(), any::<u8>(), any::<u64>(), values).prop_map(|(record, version, now_ms, values)| {
                Action::Convert(Arc::new(Conversion { record: RecordId(record), version, now_ms, values }))
            });
        let action =
            prop_oneof![write.prop_map(Action::Write), transaction, membership, upgrade, expire, upgrade_at, convert];
        prop_oneof![
            seal,
            any::<[u8; 16]>().prop_map(|nonce| Command::Open { nonce }),
            any::<([u8; 16], u32)>().prop_map(|(nonce, tag)| Command::OpenSecret { nonce, user: UserTag::new(tag) }),
            session().prop_map(|session| Command::Close { session }),
            (session(), any::<u64>(), any::<u64>(), action)
                .prop_map(|(session, number, floor, action)| Command::Execute { session, number, floor, action }),
        ]
    }

    proptest! {
        #[test]
        fn commands_survive_encoding(command in commands()) {
            let bytes = command.encode().as_bytes().clone();
            if let Command::Execute { action: Action::Transact(transaction), .. } = &command {
                prop_assert!(bytes.len() <= HEAD_BYTES + transaction.bytes(), "`Transaction::bytes` is too small");
            }
            for length in 0..bytes.len() {
                prop_assert_ne!(Command::decode(bytes.slice(..length)), Ok(command.clone()));
            }
            prop_assert_eq!(Command::decode(bytes), Ok(command));
        }

        /// Everything that decodes is the encoding of its command: no command has two encodings.
        #[test]
        fn decoding_is_total_and_strict(bytes in prop::collection::vec(any::<u8>(), 0..60), tag in 0..=PREPARE + 1) {
            let mut bytes = bytes;
            if let Some(first) = bytes.first_mut() {
                *first = tag;
            }
            let bytes = Bytes::from(bytes);
            if let Ok(command) = Command::decode(bytes.clone()) {
                let again = command.encode();
                prop_assert_eq!(again.as_bytes(), &bytes);
            }
        }
    }

    #[test]
    fn truncated_or_longer_bytes_do_not_decode() {
        let session = SessionId { round: 1, position: 2 };
        for command in [Command::Open { nonce: [3; 16] }, Command::Close { session }] {
            let bytes = command.encode().as_bytes().clone();
            for length in 0..bytes.len() {
                assert!(Command::decode(bytes.slice(..length)).is_err());
            }
            let longer = Bytes::from([&bytes[..], b"!"].concat());
            assert!(EncodedCommand::check(longer).is_err());
        }
        let write = Write::Remove { record: RecordId(7), key: Bytes::new() };
        let bytes = Command::Execute { session, number: 1, floor: 1, action: write.into() }.encode().as_bytes().clone();
        assert_eq!(bytes.len(), HEAD_BYTES + 4);
        assert!((0..bytes.len()).all(|length| Command::decode(bytes.slice(..length)).is_err()));
    }
}
