//! A list of conditions and writes, as one transaction.
//!
//! Invariants:
//! - A write is applied only if every record that a condition or a rule has seen is unchanged.
//! - To a condition, a record that the caller may not read does not exist. But `If-None-Match: *` never replaces one.
//! - The outcome under an idempotency key has a hash of the operations, so other operations never pass for a repetition.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Caller, Condition, Tag};
use crate::client_server::CATCH_UP_TIMEOUT;
use crate::command::{Applied, CallKind, Refusal, RequestId, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::handle::encode::check_size;
use crate::handle::json::{RecordType, invalid};
use crate::handle::removal::with_cascade;
use crate::handle::request::{Request, transact_once};
use crate::handle::save::Target;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::read::StoredType;
use crate::schema::{RecordId, unreadable_value};
use crate::tasks::time;

#[derive(Debug, Serialize)]
pub(crate) struct Operation {
    pub(crate) record_type: String,
    pub(crate) kind: OperationKind,
    pub(crate) condition: Condition,
}

#[derive(Debug, Serialize)]
pub(crate) enum OperationKind {
    /// Only the condition, for the record with this key.
    Check(Value),
    /// With a key, the record must have that one.
    Put {
        key: Option<Value>,
        record: Value,
    },
    /// Inserts the record, under a new key if its type generates them.
    Create(Value),
    Remove(Value),
    /// Applies a JSON merge patch to a record that must exist.
    Patch {
        key: Value,
        patch: Value,
    },
}

/// The result of an operation.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) key: Value,
    /// `None` after a check or a removal, and for eventually consistent records.
    pub(crate) tag: Option<Tag>,
}

/// Why nothing was written, inside of [`Error::Aborted`]. The numbers are positions in the list.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("{1}")]
    Invalid(usize, Error),
    #[error("the record has changed, or does not meet the condition: read it again")]
    Unmet(usize),
    #[error("there is no record to patch: put it")]
    Missing(usize),
    #[error("the record has the key {0}, but the path has another one: make them equal")]
    OtherKey(Value),
    #[error(
        "an earlier request with this `Idempotency-Key` has happened, and this one differs from it, so it was not made: use a new \
         key, such as a UUID, for each request"
    )]
    ReusedIdempotencyKey,
}

/// An operation with its encoded record.
struct Encoded<'o> {
    operation: &'o Operation,
    record_type: RecordType<'o>,
    key: Vec<u8>,
    /// `None` for a check, and for a patch, whose write depends on the stored record.
    write: Option<Write>,
}

/// What a repetition returns. For each operation, it has the generated key and the tag.
#[derive(Serialize, Deserialize)]
struct Outcome {
    operations_hash: Option<[u8; 32]>,
    results: Vec<OperationResult>,
}

type OperationResult = (Option<Vec<u8>>, Option<Tag>);

impl Target for Caller {
    fn read_value(&self, record: StoredType, key: Vec<u8>) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(async move { self.stored(self.records.record_type(record.vtable.name)?, key).await })
    }

    fn write_on(&self, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>> {
        Box::pin(self.commit_eventual(basis, write))
    }
}

impl Caller {
    /// The outcome of more might exceed the 4 KiB that are stored for a repetition.
    pub(crate) const OPERATIONS_MAX: usize = 100;
    /// How often a request generates its keys again. Each time takes a round.
    const NEW_KEYS_MAX: usize = 4;

    pub(crate) async fn run(&self, operations: &[Operation], idempotency_key: Option<&str>) -> Result<Vec<Written>> {
        if !(1..=Self::OPERATIONS_MAX).contains(&operations.len()) {
            return Err(invalid(format!("a transaction needs 1 to {} operations", Self::OPERATIONS_MAX)));
        }

        // Another write may have chosen a generated key itself. Like `create_record`, take the next one then.
        for _ in 0..Self::NEW_KEYS_MAX {
            match self.run_once(operations, idempotency_key).await {
                Err(Error::AlreadyExists { record, .. }) if self.generates_key(operations, &record) => {}
                result => return result,
            }
        }
        self.run_once(operations, idempotency_key).await
    }

    fn generates_key(&self, operations: &[Operation], record_type: &str) -> bool {
        operations.iter().any(|it| it.record_type == record_type && matches!(it.kind, OperationKind::Create(_)))
            && self.version(record_type).is_ok_and(|version| version.for_tools.generated.is_some())
    }

    async fn run_once(&self, operations: &[Operation], idempotency_key: Option<&str>) -> Result<Vec<Written>> {
        let mut encoded = Vec::with_capacity(operations.len());
        for (position, operation) in operations.iter().enumerate() {
            encoded.push(self.encode_after(&encoded, operation).await.map_err(|error| match error {
                Error::Aborted(_) => error,
                error => Error::abort(Rejection::Invalid(position, error)),
            })?);
        }
        let operations_hash = idempotency_key.map(|_| hash_of(operations));
        let outcome = match &encoded[..] {
            [only] if only.operation.condition.is_empty() && idempotency_key.is_none() => {
                self.write_alone(only).await?
            }
            all => self.transact(all, idempotency_key, operations_hash).await?,
        };
        if outcome.operations_hash != operations_hash {
            return Err(Error::abort(Rejection::ReusedIdempotencyKey));
        }
        let results = encoded.iter().zip(outcome.results);
        let written = results.map(|(encoded, (generated, tag))| {
            Ok(Written { key: encoded.record_type.key_to_json(generated.as_ref().unwrap_or(&encoded.key))?, tag })
        });
        written.collect()
    }

    /// Skips the generated keys that earlier operations name. The cluster counts those as used only with the commit.
    async fn encode_after<'o>(&'o self, earlier: &[Encoded<'_>], operation: &'o Operation) -> Result<Encoded<'o>> {
        loop {
            let encoded = self.encode(operation).await?;
            let is_taken =
                || earlier.iter().any(|it| it.record_type.id == encoded.record_type.id && it.key == encoded.key);
            if !self.generates_key(std::slice::from_ref(operation), &operation.record_type) || !is_taken() {
                return Ok(encoded);
            }
        }
    }

    async fn encode<'o>(&'o self, operation: &'o Operation) -> Result<Encoded<'o>> {
        let record_type = self.records.record_type(&operation.record_type)?;
        let record = record_type.id;
        operation.condition.check()?;
        if !matches!(operation.kind, OperationKind::Check(_)) && !self.access.may_write_any(record) {
            return Err(self.not_allowed(record));
        }
        let (key, write) = match &operation.kind {
            OperationKind::Check(_) if operation.condition.is_empty() => {
                return Err(invalid("`check` needs `if_match` or `if_none_match`".to_owned()));
            }
            OperationKind::Check(key) | OperationKind::Patch { key, .. } => (record_type.key(key)?, None),
            OperationKind::Remove(key) => {
                let key = record_type.key(key)?;
                (key.clone(), Some(Write::Remove { record, key: key.into() }))
            }
            OperationKind::Put { key: expected, record: json } => {
                self.refuse_bytes(record_type, json)?;
                let (key, value) = self.records.checked(record_type, json, None).await?;
                if expected.as_ref().map(|key| record_type.key(key)).transpose()?.is_some_and(|other| other != key) {
                    return Err(Error::abort(Rejection::OtherKey(record_type.key_to_json(&key)?)));
                }
                let is_new = operation.condition.if_none_match.as_deref() == Some("*");
                // `If-Match` needs a record, too, and has a status of its own.
                if !is_new && operation.condition.if_match.is_none() {
                    self.records.check_placeholder(record_type, &key).await?;
                }
                (key, Some(if is_new { Write::Insert { record, value } } else { Write::Put { record, value } }))
            }
            OperationKind::Create(json) => {
                let generated = self.with_generated_key(&operation.record_type, json).await?;
                self.refuse_bytes(record_type, json)?;
                let (key, value) = self.records.checked(record_type, generated.as_ref().unwrap_or(json), None).await?;
                (key, Some(Write::Insert { record, value }))
            }
        };
        check_size(&self.records.origin("write")?, &operation.record_type, key.len())?;
        Ok(Encoded { operation, record_type, key, write })
    }

    /// Returns `None` if the type does not generate its keys.
    async fn with_generated_key(&self, record_type: &str, record: &Value) -> Result<Option<Value>> {
        let Some(field) = &self.version(record_type)?.for_tools.generated else { return Ok(None) };
        if record.get(field).is_some() {
            return Err(invalid(format!(
                "`{field}` is generated: leave it out. To replace an existing record, put it under its key"
            )));
        }
        self.records.with_new_key(record_type, record.clone()).await.map(Some)
    }

    /// Bytes could contain forged keys of an index.
    fn refuse_bytes(&self, record_type: RecordType<'_>, record: &Value) -> Result<()> {
        if !self.access.is_unlimited() && unreadable_value(record).is_some() {
            return Err(self.not_allowed(record_type.id));
        }
        Ok(())
    }

    async fn write_alone(&self, encoded: &Encoded<'_>) -> Result<Outcome> {
        match &encoded.write {
            _ if encoded.record_type.vtable.eventual => self.write_eventual(encoded).await?,
            Some(write) if self.access.is_unlimited() => {
                self.records.submit(encoded.record_type, write.clone()).await.map(drop)?
            }
            _ => return self.transact(std::slice::from_ref(encoded), None, None).await,
        }
        Ok(Outcome { operations_hash: None, results: vec![encoded.result(encoded.write.as_ref())] })
    }

    async fn write_eventual(&self, Encoded { operation, record_type, key, write }: &Encoded<'_>) -> Result<()> {
        match (&operation.kind, write) {
            (OperationKind::Patch { patch, .. }, _) => {
                let applied = self.records.update_eventual(self, *record_type, key, patch).await?;
                applied.map(drop).ok_or_else(|| Error::abort(Rejection::Missing(0)))
            }
            (_, Some(write)) => self.write_on(Basis::Nothing, write.clone()).await.map(drop),
            (_, None) => Ok(()),
        }
    }

    async fn commit_eventual(&self, basis: Basis, write: Write) -> Result<Applied> {
        let origin = self.records.origin("write")?;
        if self.access.is_unlimited() {
            return origin.write_on(basis, write).await;
        }

        if self.access.login_reads() {
            origin.confirm_reads().await?;
        }
        let access = self.access.current()?;

        let records = origin.exchanged("write")?.records;
        let catch_up = async { matches!(time::timeout(CATCH_UP_TIMEOUT, origin.confirm_reads()).await, Ok(Ok(()))) };
        let outcome = access.write_eventual(&records, None, None, basis, write, catch_up).await?;
        outcome.map_err(|refusal| refusal.into_error(records.catalog()))
    }

    async fn transact(
        &self,
        all: &[Encoded<'_>],
        idempotency_key: Option<&str>,
        hash: Option<[u8; 32]>,
    ) -> Result<Outcome> {
        if let Some(eventual) = all.iter().find(|encoded| encoded.record_type.vtable.eventual) {
            return Err(invalid(format!(
                "`{}` is eventually consistent: write each record alone, without a condition or an `Idempotency-Key`",
                eventual.operation.record_type
            )));
        }
        let [only @ Encoded { write: Some(Write::Remove { record, key }), .. }] = all else {
            return self.commit(all, idempotency_key, hash).await;
        };

        let origin = &self.records.origin("write")?;
        let mark = |roots| {
            let marked = async move {
                match origin.backend().as_member() {
                    Some(node) => node.large_removals().mark(roots, self.access.clone()).await,
                    None => origin.in_cluster("write")?.mark_removal(roots).await,
                }
            };
            marked.boxed()
        };
        let submit = |write| async move {
            self.commit(&[Encoded { key: only.key.clone(), write: Some(write), ..*only }], idempotency_key, hash).await
        };
        with_cascade(origin, (*record, key.clone()), &mark, submit).await
    }

    async fn commit(
        &self,
        all: &[Encoded<'_>],
        idempotency_key: Option<&str>,
        hash: Option<[u8; 32]>,
    ) -> Result<Outcome> {
        for Encoded { record_type, .. } in all {
            if let Some(reader) = self.reader(record_type.vtable)? {
                reader.versions().check_settled(record_type.id)?;
            }
        }

        let origin = &self.records.origin("write")?;
        let closure = |run: Arc<Run>| async move {
            self.apply(&run, all).await.map(|results| Outcome { operations_hash: hash, results })
        };
        // Concurrent writes must not make a patch fail.
        let patched = match all {
            [Encoded { record_type, key, write: None, .. }] => Some((record_type.id, Bytes::from(key.clone()))),
            _ => None,
        };
        let updated = patched.as_ref().filter(|_| all[0].operation.condition.is_empty());
        let (_, outcome) = match idempotency_key {
            Some(key) => {
                let request =
                    Request { login: self.access.login(), ..Request::new(WriteRequest::new(request_id(key))) };
                transact_once(origin, request, CallKind::Transaction, updated, closure).await?
            }
            None => {
                // Otherwise a node that lags could refuse the current tag.
                origin.confirm_reads().await?;
                transact(origin, TransactOptions { updated, is_confirmed: true, ..TransactOptions::default() }, closure)
                    .await?
            }
        };
        Ok(outcome)
    }

    async fn apply(&self, run: &Run, all: &[Encoded<'_>]) -> Result<Vec<OperationResult>> {
        // One login decides about all writes, and the commit depends on it.
        let writer = self.access.current()?;
        let mut results = Vec::with_capacity(all.len());
        for (position, encoded) in all.iter().enumerate() {
            let write = self.write_in(run, position, encoded).await?;
            results.push(encoded.result(write.as_ref()));

            let Some(write) = write else { continue };
            if let Some(record) = run.snapshot.forbidden(&writer, encoded.record_type.vtable, &write)? {
                return Err(self.not_allowed(record));
            }
            run.write(write)?;
        }
        Ok(results)
    }

    /// Checks the condition of an operation, and returns its write.
    async fn write_in(&self, run: &Run, position: usize, encoded: &Encoded<'_>) -> Result<Option<Write>> {
        let Encoded { operation, record_type, key, write } = encoded;
        let patch = if let OperationKind::Patch { patch, .. } = &operation.kind { Some(patch) } else { None };
        if operation.condition.is_empty() && patch.is_none() {
            return Ok(write.clone());
        }

        let current = run.snapshot.get(record_type.stored_type(), key.clone()).await?;
        let current = self.access.current()?.shown(record_type.id, current);
        if !operation.condition.holds(current.as_deref().map(Tag::of)) {
            return Err(Error::abort(Rejection::Unmet(position)));
        }

        let Some(patch) = patch else { return Ok(write.clone()) };
        let current = current.ok_or_else(|| Error::abort(Rejection::Missing(position)))?;
        let patched = self.records.patched(*record_type, key, &current, patch).await;
        patched.map(Some).map_err(|error| Error::abort(Rejection::Invalid(position, error)))
    }

    fn not_allowed(&self, record: RecordId) -> Error {
        Refusal::NotAllowed { record }.into_error(&self.records.catalog)
    }
}

impl Encoded<'_> {
    fn result(&self, write: Option<&Write>) -> OperationResult {
        let value = write.and_then(Write::value).filter(|_| !self.record_type.vtable.eventual);
        // The vtable of a tool does not say whether keys are generated.
        let has_generated_keys = self.record_type.newest().is_ok_and(|it| it.for_tools.generated.is_some());
        let is_generated = has_generated_keys && matches!(self.operation.kind, OperationKind::Create(_));
        (is_generated.then(|| self.key.clone()), value.map(Tag::of))
    }
}

/// The order of the fields of an object does not count.
fn hash_of(operations: &[Operation]) -> [u8; 32] {
    let mut json = serde_json::json!(operations);
    json.sort_all_objects();
    blake3::hash(json.to_string().as_bytes()).into()
}

fn request_id(idempotency_key: &str) -> RequestId {
    let hash = blake3::derive_key("netabase Idempotency-Key", idempotency_key.as_bytes());
    RequestId(std::array::from_fn(|byte| hash[byte]))
}
