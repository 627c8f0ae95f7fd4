//! Writes to eventually consistent records. The member makes them as its own, and then exchanges them with the others.
//!
//! Invariants:
//! - A write never counts twice. The client sends it to another member only if the first one has certainly not made it.
//! - If an answer is lost, the client asks the same member again. That member recognises the write by its [`WriteId`].

use std::time::Duration;

use bytes::Bytes;

use super::ask::{RETRY_DELAY, into_error};
use super::connection::{ConnectionState, CurrentMember};
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::client_message::{
    IsRemovable, ReadText, RemoveEventual, SaveText, ServerError, WriteEventual, WriteId,
};
use crate::cluster::rpc::Rpc;
use crate::command::{Applied, Refusal, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::eventual::{Basis, MERGED_BYTES_MAX, RecordVersion, TextField, TextRead, TextSave, TextSaved};
use crate::schema::{Plan, RecordId};
use crate::tasks::time;

/// How much longer a larger write may take, per byte: that is 1 Mbit/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(8);
/// How long to wait before the member is asked again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a write waits for the answer of a member that the client no longer uses.
const RETURN_TIMEOUT: Duration = Duration::from_secs(3);

impl Shared {
    /// Makes a write to an eventually consistent record. The member detects the repetition of a `request`.
    ///
    /// # Errors
    /// [`Error::ConnectionLost`] or [`Error::Timeout`] if a member has received the write and its answer is lost.
    pub(crate) async fn write(&self, request: Option<WriteRequest>, basis: Basis, write: Write) -> Result<Applied> {
        self.check_write(write.record(), write.payload_bytes(), self.record_bytes_max() + MERGED_BYTES_MAX)?;

        let basis = basis.map(|stored| blake3::hash(&stored).into());
        let message = |id| WriteEventual { id, request, basis: basis.clone(), write: write.clone() };
        let outcome = self.send_write(write.payload_bytes(), message).await?;
        outcome.map_err(|refusal| refusal.into_error(self.catalog()))
    }

    pub(crate) async fn read_text(&self, field: TextField, last: Option<RecordVersion>) -> Result<TextRead> {
        self.read_long(ReadText { field, last }).await
    }

    pub(crate) async fn save_text(&self, request: Option<WriteRequest>, save: TextSave) -> Result<TextSaved> {
        let bytes = save.edits.bytes();
        self.check_write(save.field.record, bytes, MERGED_BYTES_MAX)?;
        let message = |id| SaveText { id, request, save: save.clone() };
        self.send_write(bytes, message).await?.map_err(|refusal| refusal.into_error(self.catalog()))
    }

    fn check_write(&self, record: RecordId, bytes: usize, bytes_max: usize) -> Result<()> {
        if let Some(refusal) = self.submitter().refusal() {
            return Err(refusal);
        }
        if bytes > bytes_max {
            return Err(Error::RecordTooLarge { record: self.name_of(record), bytes, bytes_max });
        }
        Ok(())
    }

    fn name_of(&self, record: RecordId) -> String {
        self.catalog().record(record).map(|vtable| vtable.name.to_owned()).unwrap_or_default()
    }

    /// Fails if the rules refuse the removal of a record that the plan selects.
    pub(crate) async fn check_removable(&self, plan: &Plan) -> Result<()> {
        let is_removable = self.read_long(IsRemovable { plan: plan.clone() }).await?;
        if is_removable { Ok(()) } else { Err(Refusal::NotAllowed { record: plan.record }.into_error(self.catalog())) }
    }

    /// Removes those of these records that the plan still selects, and returns their number.
    pub(crate) async fn remove_selected(&self, plan: &Plan, keys: Vec<Bytes>) -> Result<u64> {
        let bytes = keys.iter().map(Bytes::len).sum();
        let request = |id| RemoveEventual { id, plan: plan.clone(), keys: keys.clone() };
        let outcome = self.send_write(bytes, request).await?;
        Ok(outcome.map_err(|refusal| refusal.into_error(self.catalog()))?.number.unwrap_or(0))
    }

    /// Sends a request with `bytes` of keys and values.
    async fn send_write<R: Rpc>(&self, bytes: usize, request: impl Fn(WriteId) -> R) -> Result<R::Reply> {
        let slot = self.write_slots().take().await?;
        let _sent = self.write_slots().reserve(bytes).await?;
        let sending = TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        let deadline = time::now() + self.timeout() + sending;
        loop {
            let member = self.member_until(deadline).await?;
            let answer = tokio::select! {
                biased;
                answer = self.ask_until_answered(member, slot.next_id(), ANSWER_TIMEOUT + sending, &request) => answer,
                () = self.left_for_long(member) => return Err(Error::ConnectionLost),
                () = time::sleep_until(deadline) => return Err(Error::Timeout),
            };
            if let Err(failure) = &answer
                && let Some(error) = self.full_members().on_failure(member.peer, member.connection_number, failure)
            {
                return Err(error());
            }
            match answer {
                Ok(answer) => return Ok(answer),
                Err(failure) if self.is_retryable(member, &failure) && time::now() < deadline => {}
                Err(failure) => return Err(into_error(failure)),
            }
            time::sleep(RETRY_DELAY).await;
        }
    }

    /// Sends a write to a member, again and again until the member answers. An error means that the member has not made the
    /// write, unless the error itself says something else.
    async fn ask_until_answered<R: Rpc>(
        &self,
        member: CurrentMember,
        mut id: WriteId,
        timeout: Duration,
        request: impl Fn(WriteId) -> R,
    ) -> Result<R::Reply, RequestFailure> {
        let plan = self.plan_for(member, &request(id).into()).await?;
        loop {
            let answer = self.ask_peer(member.peer, request(id), plan.clone(), timeout).await;
            let is_lost = match &answer {
                Err(RequestFailure::NotSent) => id.repeated,
                Err(failure) if failure.is_permanent() => id.repeated,
                // A member gives these answers before it looks for the first request, for example just after its restart.
                Err(RequestFailure::ServerError(
                    ServerError::Elsewhere { .. } | ServerError::Removed | ServerError::NotAuthorized { .. },
                )) => id.repeated,
                // A member that stops refuses requests that it has begun.
                Err(RequestFailure::Lost | RequestFailure::Refused(_)) => true,
                _ => false,
            };
            if !is_lost {
                self.leave_if_failed(member, &answer);
                return answer;
            }
            id.repeated = true;
            time::sleep(RETRY_DELAY).await;
        }
    }

    /// Resolves when the client has not used this member for some time, or has ended.
    async fn left_for_long(&self, member: CurrentMember) {
        let uses = |now: &ConnectionState| matches!(now, ConnectionState::At(now) if now.peer == member.peer);
        let mut connection = self.connection().subscribe();
        loop {
            let _ = connection.wait_for(|now| !uses(now)).await;
            let changed = connection.wait_for(|now| uses(now) || *now == ConnectionState::Ended);
            match time::timeout(RETURN_TIMEOUT, changed).await {
                Ok(Ok(now)) if uses(&now) => {}
                _ => return,
            }
        }
    }
}
