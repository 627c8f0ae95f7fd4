//! Answers the requests of devices, on a member.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::Serialize;

use super::ScopeId;
use super::earlier_forms::earlier_forms;
use super::lists::KeptLists;
use super::message::{
    Answer, EarlierForms, FORM_ROWS_MAX, Known, REQUEST_SCOPES_MAX, Request, Slot, Standing, UPLOAD_ROWS_MAX, Upload,
    Wanted,
};
use super::short_vectors::{KeptVectors, convert_answers};
use crate::clock;
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Rights, UploadRules, scope_names, scope_page, scope_vector};
use crate::eventual::patches::{RESTORED_BYTES_MAX, RecentContributions, RowPatches};
use crate::eventual::row::{Row, Vector};
use crate::eventual::session::PAGE_BYTES_MAX;
use crate::memory::Memory;
use crate::schema::{RecordId, codec};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// How many versions of a contribution a member keeps for patches. Devices with slower links have older ones.
const SENT_VERSIONS_MAX: usize = 8;
/// The approximate size of a writer in a vector.
const WRITER_BYTES: usize = 12;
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
    /// Tells the connected devices apart.
    fn device(&self) -> PeerId;

    /// Returns the rights in a scope, or why they are unknown.
    fn access(&self, scope: &[u8]) -> Result<ScopeAccess, String>;

    /// Waits until `access` includes all agreed writes so far. Returns `false` if no majority answers soon.
    async fn confirm(&self) -> bool;

    /// Counts an upload. If the user has sent too much, returns how long they must wait instead, and why.
    fn count_upload(&self, bytes: usize) -> Result<(), (Duration, String)>;

    /// Returns whether the user depends on agreed records. A majority must then confirm each upload and each answer with rows.
    fn login_reads(&self) -> bool;

    /// Returns whether the write rule of a record type reads agreed records.
    fn write_rule_reads(&self, record: RecordId) -> bool;

    /// Returns the version of a record type in the app, if this member has a later one.
    fn older_version(&self, record: RecordId) -> Option<u8>;

    /// Returns the version of a record type to which the cluster has switched.
    fn active_version(&self, record: RecordId) -> Option<u8>;

    fn rights(&self) -> Rights;

    fn upload_rules(&self, access: ScopeAccess) -> UploadRules;
}

/// What a member keeps to make its messages with devices shorter. Losing it costs only bytes.
#[derive(Debug)]
pub(in crate::eventual) struct Served {
    lists: Mutex<KeptLists>,
    vectors: Mutex<KeptVectors>,
    sent: Mutex<RecentContributions>,
}

impl Served {
    pub(in crate::eventual) fn new(memory: &Memory) -> Self {
        Served {
            lists: Mutex::new(KeptLists::new(memory)),
            vectors: Mutex::new(KeptVectors::new(memory)),
            sent: Mutex::new(RecentContributions::new(SENT_VERSIONS_MAX, memory)),
        }
    }
}

/// Returns the encoded answer to a request. `None` if the request is invalid.
pub async fn serve_device(records: &EventualRecords, user: &impl DeviceUser, request: &[u8]) -> Result<Option<Bytes>> {
    let (decoded, whole_vectors) = match codec::decode(request) {
        Ok(Request::Short { bases, request }) if bases.len() <= REQUEST_SCOPES_MAX => {
            let Ok(mut inner) = codec::decode(&request) else { return Ok(None) };
            let Some(whole) = lock(&records.served.vectors).restore(user.device(), &mut inner, &bases) else {
                return Ok(encode(&Vec::<Answer>::new()));
            };
            (inner, whole)
        }
        Ok(other) => (other, Vec::new()),
        Err(_) => return Ok(None),
    };
    let limited = |bytes_max: u32| (bytes_max as usize).clamp(1, PAGE_BYTES_MAX);
    let encode_list = |mut answers: Vec<Answer>| {
        convert_answers(&mut answers, &whole_vectors, Vector::changes_to);
        encode(&answers)
    };

    Ok(match decoded {
        Request::Compare { changes, wait_ms } if changes.is_bounded() => {
            let scopes = lock(&records.served.lists).change(Instant::now(), user.device(), changes);
            match scopes {
                Some(scopes) => encode(&compare(records, user, &scopes, wait_ms).await?),
                None => encode(&Answer::UnknownBase),
            }
        }
        Request::Fetch { scopes, bytes_max, takes_patches } if scopes.len() <= REQUEST_SCOPES_MAX => {
            encode_list(pages(records, user, &scopes, limited(bytes_max), takes_patches).await?)
        }
        Request::Names { scope, from, bytes_max } => {
            let view = records.durable_view();
            confirm_login(user).await?;
            if may_read(user, &scope) {
                encode(&Answer::Names(scope_names(&view, ScopeId::of(&scope), from, limited(bytes_max))?))
            } else {
                encode(&Answer::Unavailable)
            }
        }
        Request::Upload(uploads) if are_bounded(&uploads) => {
            encode_list(decide(records, user, uploads, request.len()).await?)
        }
        Request::Forms(rows) if rows.len() <= FORM_ROWS_MAX => {
            let is_readable = |row: &&Row| {
                let scope = records.catalog().record(row.record).and_then(|vtable| vtable.scope_of(&row.key));
                scope.is_some_and(|scope| may_read(user, scope))
            };
            encode(&forms_for(records, user, rows.iter().filter(is_readable).collect()))
        }
        _ => None,
    })
}

fn encode(answer: &impl Serialize) -> Option<Bytes> {
    codec::encode(answer).ok().map(Bytes::from)
}

fn forms_for(records: &EventualRecords, user: &impl DeviceUser, rows: Vec<&Row>) -> EarlierForms {
    let with_reader = rows.into_iter().filter_map(|row| Some((row, user.older_version(row.record)?)));
    earlier_forms(records.catalog(), with_reader, |record| user.active_version(record))
}

/// Call this between taking rows and checking the rights. Rows can reach a member before an earlier agreed write does.
async fn confirm_login(user: &impl DeviceUser) -> Result<()> {
    if !user.login_reads() || user.confirm().await { Ok(()) } else { Err(Error::NoQuorum) }
}

fn may_read(user: &impl DeviceUser, scope: &[u8]) -> bool {
    user.access(scope).is_ok_and(|access| access >= ScopeAccess::Read)
}

fn are_bounded(uploads: &[(Upload, RowPatches)]) -> bool {
    let records = || uploads.iter().flat_map(|(upload, _)| &upload.records);
    let secrets = uploads.iter().map(|(upload, _)| upload.secrets.len()).sum();
    let counts = [records().count(), secrets];
    uploads.len() <= REQUEST_SCOPES_MAX && records().map(Vec::len).chain(counts).all(|count| count <= UPLOAD_ROWS_MAX)
}

/// Returns a page for each of the first scopes, until they have this size together.
async fn pages(
    records: &EventualRecords,
    user: &impl DeviceUser,
    scopes: &[Wanted],
    mut bytes_left: usize,
    takes_patches: bool,
) -> Result<Vec<Answer>> {
    let view = records.durable_view();
    confirm_login(user).await?;

    let mut answers = Vec::new();
    for Wanted { scope, above } in scopes {
        if bytes_left == 0 {
            break;
        }
        if !may_read(user, scope) {
            answers.push(Answer::Unavailable);
            continue;
        }

        let page = scope_page(&view, ScopeId::of(scope), above, bytes_left);
        let mut page = page.inspect_err(|error| records.on_read_error(error))?;
        let bytes = page.rows.iter().map(Row::bytes).sum::<usize>() + WRITER_BYTES * page.covered.iter().count();
        bytes_left = bytes_left.saturating_sub(bytes);

        let has = |(writer, sequence)| takes_patches && above.covers(writer, sequence);
        let patches = lock(&records.served.sent).shorten_all(&mut page.rows, has);
        let goal = if page.is_last { Vector::default() } else { scope_vector(&view, ScopeId::of(scope))? };
        let forms = forms_for(records, user, page.rows.iter().collect());
        answers.push(Answer::Page { page: Box::new(page), patches, forms, goal });
    }
    Ok(answers)
}

#[expect(clippy::disallowed_methods, reason = "tells devices the time, so that they upload no row from the future")]
async fn compare(records: &EventualRecords, user: &impl DeviceUser, scopes: &[Known], wait_ms: u32) -> Result<Answer> {
    let deadline = Instant::now() + Duration::from_millis(wait_ms.into()).min(WAIT_MAX);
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

/// Returns an answer for each upload of a request with this size.
async fn decide(
    records: &EventualRecords,
    user: &impl DeviceUser,
    uploads: Vec<(Upload, RowPatches)>,
    bytes: usize,
) -> Result<Vec<Answer>> {
    if let Err((wait, reason)) = user.count_upload(bytes) {
        return Ok(uploads.iter().map(|_| later(wait, reason.clone())).collect());
    }

    // The user may have got the right a moment ago.
    let may_be_outdated = |(upload, _): &(Upload, RowPatches)| {
        user.login_reads()
            || user.access(&upload.scope) == Ok(ScopeAccess::Read)
            || upload.records.iter().flatten().any(|row| user.write_rule_reads(row.record))
    };
    let doubts: Vec<bool> = uploads.iter().map(may_be_outdated).collect();
    let is_confirmed = doubts.contains(&true) && user.confirm().await;

    let mut answers = Vec::new();
    let mut admitted = Vec::new();
    let mut bytes_left = RESTORED_BYTES_MAX;
    for ((mut upload, patches), is_doubtful) in uploads.into_iter().zip(doubts) {
        let rules = match is_doubtful && !is_confirmed {
            true => Err(later(RIGHTS_INTERVAL, UNCONFIRMED.to_owned())),
            false => admit(records, user, &mut upload, &patches, &mut bytes_left),
        };
        answers.push(rules.map(|rules| admitted.push((upload, rules))).err());
    }

    let scopes = Vec::from_iter(admitted.iter().map(|(upload, _)| upload.scope.clone()));
    let rights = user.rights();
    let pauses = Arc::clone(&records.pauses);
    let decided = records.change(move |batch| match pauses.check() {
        Ok(()) => batch.with_rights(rights, |batch| batch.decide(&admitted)).map(Ok),
        Err(error) => Ok(Err(error)),
    });

    // A decision can have the rows of other writers. Without an answer, the device keeps its upload.
    if user.login_reads() && !scopes.is_empty() {
        let is_readable = user.confirm().await && scopes.iter().all(|scope| may_read(user, scope));
        if !is_readable {
            return Err(Error::ConnectionLost);
        }
    }
    let mut decided = decided.await??.into_iter().map(|decided| {
        let slots = decided.decisions.iter().flatten().flat_map(|decision| &decision.slots);
        let rows = slots.filter_map(|slot| if let Slot::Other(row) = slot { Some(row) } else { None });
        let forms = forms_for(records, user, rows.collect());
        Answer::Decided(decided, forms)
    });
    Ok(answers.into_iter().filter_map(|answer| answer.or_else(|| decided.next())).collect())
}

/// Restores the rows of an upload, and returns its rules. Returns the answer instead if this member does not decide about it now.
fn admit(
    records: &EventualRecords,
    user: &impl DeviceUser,
    upload: &mut Upload,
    patches: &RowPatches,
    bytes_left: &mut usize,
) -> Result<UploadRules, Answer> {
    let Ok(access @ (ScopeAccess::Read | ScopeAccess::Write)) = user.access(&upload.scope) else {
        return Err(Answer::Unavailable);
    };

    let view = records.view();
    let mut rows: Vec<&mut Row> = upload.records.iter_mut().flatten().collect();
    // The answer must not depend on the contributions in another scope.
    let is_in_scope = |row: &Row| {
        records.catalog().record(row.record).is_some_and(|vtable| vtable.scope_of(&row.key) == Some(&upload.scope[..]))
    };
    if patches.len() > rows.len() {
        return Err(Answer::UnknownBase);
    }
    for (index, patch) in patches {
        let row = rows.get_mut(*index as usize).filter(|row| is_in_scope(row));
        let bytes = row.and_then(|row| patch.restore(row, &view, *bytes_left)).ok_or(Answer::UnknownBase)?;
        *bytes_left -= bytes;
        // A short patch can give a large contribution.
        user.count_upload(bytes).map_err(|(wait, reason)| later(wait, reason))?;
    }
    Ok(user.upload_rules(access))
}

fn later(wait: Duration, reason: String) -> Answer {
    Answer::Later { reason, wait_ms: wait.as_millis().try_into().unwrap_or(u32::MAX) }
}
