//! The request id of a transaction. `encoded.rs` has its format.

use bytes::{BufMut, Bytes, BytesMut};

use super::owner::{Login, OwnerId, RequestOwner};
use super::wire::{Undecodable, put_bytes, take, take_bytes};
use super::write::RequestId;

/// The most bytes of a recorded return value.
pub const VALUE_BYTES_MAX: usize = 4 << 10;

/// A request id, with the return value that is recorded for repetitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotentRequest {
    pub id: RequestId,
    pub owner: RequestOwner,
    pub value: Bytes,
}

impl RequestId {
    pub fn returning(self, value: impl Into<Bytes>) -> IdempotentRequest {
        IdempotentRequest { id: self, owner: RequestOwner::Unknown, value: value.into() }
    }
}

impl IdempotentRequest {
    /// Returns the size of the login and the value.
    pub(super) fn variable_bytes(&self) -> usize {
        self.owner.login().map_or(0, |_| size_of::<Login>()) + self.value.len()
    }

    pub(super) fn encode_into(&self, out: &mut BytesMut) {
        let tag = match self.owner {
            RequestOwner::Unknown => 1,
            RequestOwner::Trusted => 3,
            RequestOwner::User(_) => 5,
        };
        out.put_u8(tag + u8::from(!self.value.is_empty()));
        if let Some(Login { user, token, client }) = self.owner.login() {
            out.put_slice([user.0, token.0, client.0].as_flattened());
        }

        out.put_slice(&self.id.0);
        if !self.value.is_empty() {
            put_bytes(out, &self.value);
        }
    }

    pub(super) fn decode(tag: u8, bytes: &mut Bytes) -> Result<Self, Undecodable> {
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
        Ok(IdempotentRequest { id, owner, value })
    }
}
