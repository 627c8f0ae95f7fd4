//! The request id of a write, and the commands that maintain the stored results. `encoded.rs` has their formats.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::call::{Call, CallHashes, CallKind, Fingerprint};
use super::owner::{Login, OwnerId, RequestOwner};
use super::wire::{Undecodable, put_bytes, take, take_bytes};
use super::write::RequestId;

/// The most bytes of a recorded return value.
pub const VALUE_BYTES_MAX: usize = 4 << 10;
/// The space for the results of all trusted handles. All users of the rules together have the same again.
pub(crate) const RESULTS_MIB_MAX: usize = 4 << 10;
/// The bit of the tag that announces a [`Call`].
const HAS_CALL: u8 = 8;

/// What a caller says about its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRequest {
    pub id: RequestId,
    pub hashes: CallHashes,
    /// Whether its sender counts its writes with the id, and repeats only the last ones, as a tab of a browser does.
    pub is_numbered: bool,
}

/// A step of `machine::requests`. From protocol level 7 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestsStep {
    /// The leader had applied this round at this time, in milliseconds since 1970. Removes some results that are a day old.
    Age { round: u64, now_ms: u64 },
    /// Erases the return values in the rows with these ids.
    EraseValues { stored_ids: Vec<RequestId> },
}

/// A request id, with the return value that is recorded for repetitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotentRequest {
    pub id: RequestId,
    pub owner: RequestOwner,
    pub value: Bytes,
    /// `None` below protocol level 5.
    pub call: Option<Call>,
}

/// The request id of one among several closures that commit as one transaction. From protocol level 5 on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupedRequest {
    pub name: IdempotentRequest,
    /// For the outcome that this closure would have had alone.
    pub existed: bool,
}

impl WriteRequest {
    pub fn new(id: RequestId) -> WriteRequest {
        WriteRequest { id, hashes: CallHashes::default(), is_numbered: false }
    }

    #[must_use]
    pub fn with_arguments(self, arguments: Fingerprint) -> WriteRequest {
        WriteRequest { hashes: CallHashes { arguments: Some(arguments), ..self.hashes }, ..self }
    }
}

impl RequestId {
    pub fn returning(self, value: impl Into<Bytes>) -> IdempotentRequest {
        IdempotentRequest { id: self, owner: RequestOwner::Unknown, value: value.into(), call: None }
    }
}

impl IdempotentRequest {
    /// Whether a write that the log refuses is the outcome of the request. A closure runs again instead, and may handle the refusal.
    pub fn keeps_refusal(&self) -> bool {
        self.call.is_none_or(|call| matches!(call.kind, CallKind::Put(_) | CallKind::Insert(_) | CallKind::Remove(_)))
    }

    /// Returns the size of the login, the value and the call.
    pub(super) fn variable_bytes(&self) -> usize {
        self.owner.login().map_or(0, |_| size_of::<Login>())
            + self.value.len()
            + self.call.map_or(0, |_| Call::BYTES_MAX)
    }

    pub(super) fn encode_into(&self, out: &mut BytesMut) {
        let tag = match self.owner {
            RequestOwner::Unknown => 1,
            RequestOwner::Trusted => 3,
            RequestOwner::User(_) => 5,
        };
        out.put_u8(tag + u8::from(!self.value.is_empty()) + self.call.map_or(0, |_| HAS_CALL));
        if let Some(Login { user, token, client }) = self.owner.login() {
            out.put_slice([user.0, token.0, client.0].as_flattened());
        }

        out.put_slice(&self.id.0);
        if !self.value.is_empty() {
            put_bytes(out, &self.value);
        }
        if let Some(call) = self.call {
            call.encode_into(out);
        }
    }

    pub(super) fn decode(tag: u8, bytes: &mut Bytes) -> Result<Self, Undecodable> {
        let has_call = tag & HAS_CALL != 0;
        let tag = tag & !HAS_CALL;
        let mut next_id = || take(bytes).map(OwnerId);
        let owner = match tag {
            1 | 2 => RequestOwner::Unknown,
            3 | 4 => RequestOwner::Trusted,
            5 | 6 => RequestOwner::User(Login { user: next_id()?, token: next_id()?, client: next_id()? }),
            _ => return Err(Undecodable("an invalid tag before the request id")),
        };

        let id = RequestId(take(bytes)?);
        let has_value = matches!(tag, 2 | 4 | 6);
        let value = if has_value { take_bytes(bytes)? } else { Bytes::new() };
        if has_value && !(1..=VALUE_BYTES_MAX).contains(&value.len()) {
            return Err(Undecodable("a return value with an invalid length"));
        }
        let call = if has_call { Some(Call::decode(bytes)?) } else { None };
        Ok(IdempotentRequest { id, owner, value, call })
    }
}
