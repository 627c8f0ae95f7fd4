//! Answers the requests of devices, on a member.

use std::time::Duration;

use bytes::Bytes;

use super::ScopeId;
use super::device::{SCOPE_BYTES_MAX, SCOPES_MAX};
use super::message::{Answer, Known, Request, Standing, UPLOAD_ROWS_MAX, Upload};
use crate::clock;
use crate::error::Result;
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Rights, UploadRules, scope_names, scope_page, scope_vector};
use crate::eventual::session::PAGE_BYTES_MAX;
use crate::schema::{RecordId, codec};
use crate::tasks::time::{self, Instant};

/// How often a waiting comparison asks the rules again.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(60);
const UNCONFIRMED: &str =
    "the member reaches no majority, so it cannot confirm the rights of this user: wait for the cluster";

/// What a user may do in a scope. Returned by the rule of `ClientRules::allow_scopes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScopeAccess {
    /// Nothing. Devices remove the scope.
    None,
    /// Read all records of the scope.
    Read,
    /// Also make the writes that the write rules allow.
    Write,
}

/// The user of a device, as a member sees them.
#[expect(async_fn_in_trait, reason = "its callers stay on one thread")]
pub trait DeviceUser {
    /// Returns the rights in a scope, or why they are unknown.
    fn access(&self, scope: &[u8]) -> Result<ScopeAccess, String>;

    /// Waits until `access` includes all agreed writes so far. Returns `false` if no majority answers soon.
    async fn confirm(&self) -> bool;

    /// Counts an upload. If the user has sent too much, returns how long they must wait instead, and why.
    fn count_upload(&self, bytes: usize) -> Result<(), (Duration, String)>;

    /// Returns whether the write rule of a record type reads agreed records.
    fn write_rule_reads(&self, record: RecordId) -> bool;

    fn rights(&self) -> Rights;

    fn upload_rules(&self, access: ScopeAccess) -> UploadRules;
}

/// Returns the encoded answer to a request. `None` if the request is invalid.
pub async fn serve_device(records: &EventualRecords, user: &impl DeviceUser, request: &[u8]) -> Result<Option<Bytes>> {
    let may_read = |scope: &Bytes| user.access(scope).is_ok_and(|access| access >= ScopeAccess::Read);
    let limited = |bytes_max: u32| (bytes_max as usize).clamp(1, PAGE_BYTES_MAX);
    let answer = match codec::decode(request) {
        Ok(Request::Compare { scopes, wait_ms })
            if scopes.len() <= SCOPES_MAX && scopes.iter().all(|it| it.scope.len() <= SCOPE_BYTES_MAX) =>
        {
            compare(records, user, &scopes, Duration::from_millis(wait_ms.into()).min(WAIT_MAX)).await?
        }
        Ok(Request::Fetch { scope, .. } | Request::Names { scope, .. }) if !may_read(&scope) => Answer::Unavailable,
        Ok(Request::Fetch { scope, above, bytes_max }) => {
            let page = scope_page(&records.durable_view(), ScopeId::of(&scope), &above, limited(bytes_max));
            Answer::Page(page.inspect_err(|error| records.on_read_error(error))?)
        }
        Ok(Request::Names { scope, from, bytes_max }) => {
            Answer::Names(scope_names(&records.durable_view(), ScopeId::of(&scope), from, limited(bytes_max))?)
        }
        Ok(Request::Upload(upload)) if is_bounded(&upload) => decide(records, user, upload, request.len()).await?,
        _ => return Ok(None),
    };
    Ok(codec::encode(&answer).ok().map(Bytes::from))
}

fn is_bounded(upload: &Upload) -> bool {
    upload
        .records
        .iter()
        .map(Vec::len)
        .chain([upload.records.len(), upload.secrets.len()])
        .all(|it| it <= UPLOAD_ROWS_MAX)
}

async fn compare(
    records: &EventualRecords,
    user: &impl DeviceUser,
    scopes: &[Known],
    wait: Duration,
) -> Result<Answer> {
    let deadline = Instant::now() + wait;
    let waiter = records.waiters.wait_for(scopes.iter().map(|known| ScopeId::of(&known.scope)));
    let all_rights = || scopes.iter().map(|known| user.access(&known.scope)).collect::<Vec<_>>();
    let is_new = |known: &Known, access: &Result<_, _>| {
        access.as_ref().is_ok_and(|access| known.is_denied != (*access == ScopeAccess::None))
    };
    loop {
        // This member may have old rights, and a device removes a scope that is denied.
        let mut rights = all_rights();
        let is_confirmed = scopes.iter().zip(&rights).any(|(known, it)| is_new(known, it)) && user.confirm().await;
        if is_confirmed {
            rights = all_rights();
        }
        let (view, mut changed) = (records.durable_view(), Vec::new());
        for ((position, known), access) in (0..).zip(scopes).zip(rights) {
            let standing = match access {
                _ if is_new(known, &access) && !is_confirmed => Standing::Blocked(UNCONFIRMED.to_owned()),
                Ok(ScopeAccess::None) => Standing::Denied,
                Ok(_) => Standing::of(&scope_vector(&view, ScopeId::of(&known.scope))?),
                Err(reason) => Standing::Blocked(reason),
            };
            changed.extend((standing != known.standing).then_some((position, standing)));
        }
        drop(view);
        if !changed.is_empty() || Instant::now() >= deadline {
            return Ok(Answer::Compared { changed, now_ms: clock::now_ms() });
        }
        let _ = time::timeout_at(deadline.min(Instant::now() + RIGHTS_INTERVAL), waiter.changed()).await;
    }
}

async fn decide(records: &EventualRecords, user: &impl DeviceUser, upload: Upload, bytes: usize) -> Result<Answer> {
    let later =
        |wait: Duration, reason| Answer::Later { reason, wait_ms: wait.as_millis().try_into().unwrap_or(u32::MAX) };
    if let Err((wait, reason)) = user.count_upload(bytes) {
        return Ok(later(wait, reason));
    }
    // The user may have got the right a moment ago.
    let may_be_outdated = user.access(&upload.scope) == Ok(ScopeAccess::Read)
        || upload.records.iter().flatten().any(|row| user.write_rule_reads(row.record));
    if may_be_outdated && !user.confirm().await {
        return Ok(later(RIGHTS_INTERVAL, UNCONFIRMED.to_owned()));
    }
    let Ok(access @ (ScopeAccess::Read | ScopeAccess::Write)) = user.access(&upload.scope) else {
        return Ok(Answer::Unavailable);
    };
    let rules = user.upload_rules(access);
    let rights = user.rights();
    records
        .change(move |batch| batch.with_rights(rights, |batch| batch.decide(&upload, &rules)))
        .await
        .map(Answer::Decided)
}
