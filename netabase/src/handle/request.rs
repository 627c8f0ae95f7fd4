//! Makes a write or a transaction once for its request id, whichever kind of handle gets the call.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Receipt;
use super::origin::Origin;
use super::stored_result::{decode_result, encode_result};
use super::transaction::{Run, TransactOptions, transact};
use crate::command::{
    Call, CallHashes, CallKind, IdempotentRequest, Login, RecordKey, RequestId, RequestOwner, WriteRequest,
};
use crate::error::{Error, Result};
use crate::machine::Recorded;

/// A request for agreed records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) id: RequestId,
    pub(super) hashes: CallHashes,
    /// The user over HTTP to whom the id belongs.
    pub(super) login: Option<Login>,
}

impl Request {
    pub(super) fn new(WriteRequest { id, hashes, .. }: WriteRequest) -> Request {
        Request { id, hashes, login: None }
    }

    /// Returns it as the log stores it. A member names the owner for a client.
    pub(super) fn name(&self, origin: &Origin, kind: CallKind) -> Result<IdempotentRequest> {
        origin.in_cluster("request_id")?;
        let owner = if origin.is_client() { RequestOwner::Unknown } else { RequestOwner::of(self.login) };
        Ok(IdempotentRequest { id: self.id, owner, value: Bytes::new(), call: Some(self.call(kind)) })
    }

    fn call(&self, kind: CallKind) -> Call {
        Call { kind, hashes: self.hashes }
    }

    /// Returns the outcome of the first call under this id. `None` if there is none here.
    async fn recorded(&self, origin: &Origin, call: Call) -> Result<Option<Recorded>> {
        origin.in_cluster("request_id")?.recorded(self.id, RequestOwner::of(self.login), Some(call)).await
    }
}

/// Runs the closure, unless the outcome of an earlier call under this id is known: then returns that.
pub(super) async fn transact_once<T, F, Fut>(
    origin: &Origin,
    request: Request,
    kind: CallKind,
    updated: Option<&RecordKey>,
    closure: F,
) -> Result<(Receipt, T)>
where
    F: Fn(Arc<Run>) -> Fut + Send,
    Fut: Future<Output = Result<T>> + Send,
    T: Serialize + DeserializeOwned + Send,
{
    let call = request.call(kind);
    if let Some(recorded) = request.recorded(origin, call).await? {
        return result_of(origin, recorded);
    }
    // The first call may have been applied a moment ago elsewhere, but not here yet.
    origin.confirm_reads().await?;
    if let Some(recorded) = request.recorded(origin, call).await? {
        return result_of(origin, recorded);
    }

    let storing = move |run: Arc<Run>| {
        let returned = closure(Arc::clone(&run));
        async move {
            let value = returned.await?;
            run.store_result(encode_result(origin, &value)?);
            Ok(value)
        }
    };
    let options = TransactOptions { request: Some((&request, kind)), updated, is_confirmed: true, runs_max: None };
    match transact(origin, options, storing).await {
        Ok((receipt, value)) if !receipt.is_repetition() => Ok((receipt, value)),
        Err(error) if error.may_have_happened() || matches!(error, Error::NoQuorum) => Err(error),
        // Another call under this id may have been faster. Then this closure has read its writes, or its return value
        // was not stored. In both cases the stored outcome is the right one.
        done => match request.recorded(origin, call).await {
            // The error of a read would say that nothing was written.
            Err(_) if done.is_ok() => Err(Error::ConnectionLost),
            recorded => recorded?.map_or(done, |recorded| result_of(origin, recorded)),
        },
    }
}

fn result_of<T: Serialize + DeserializeOwned>(origin: &Origin, recorded: Recorded) -> Result<(Receipt, T)> {
    let catalog = origin.catalog()?;
    let applied = recorded.outcome.map_err(|refusal| refusal.into_error(catalog))?;
    Ok((Receipt::of(applied), decode_result(catalog, &recorded.value)?))
}
