//! Serves records to clients with an earlier version of their type, before and after the switch.
//!
//! ```text
//! greeting ─▶ the versions of the client ─▶ its plans get that version, answers lose the later fields, its writes keep them
//! ```
//! Invariants:
//! - The rules see the whole record, since a later field may be the one that hides it.
//! - An agreed record without a form in the version of the client makes the call fail. An eventually consistent one counts as missing.
//! - A client that has not greeted this member gets no record of a type with several versions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::client::Client;
use super::parts::ClientServerParts;
use super::vtables::record_vtable;
use crate::cluster::client_message::{Request, ServerError, ValueHash};
use crate::collections::HashMap;
use crate::command::Write;
use crate::machine::filled_version;
use crate::rights::{Completion, GuardedTransaction};
use crate::schema::evolution::for_reader;
use crate::schema::{Catalog, Plan, RecordId, RecordVtable, Summary};
use crate::tasks::time::Instant;

/// How long the versions of a client are kept after its last greeting. Clients greet their member every half second.
const KEPT_TIME: Duration = Duration::from_secs(60);
/// For how many converted values the written one is remembered. An update needs it only between its read and its write.
const CONVERTED_MAX: usize = 1_024;

/// The record types of which a client has an earlier version than this member, with that version.
pub(super) type OlderVersions = Arc<BTreeMap<RecordId, u8>>;

#[derive(Default)]
pub(super) struct OlderClients {
    versions: HashMap<PeerId, (OlderVersions, Instant)>,
    /// The hashes of a value that a client got, and of the value from which it was converted. A conversion may give other
    /// bytes each time, as with a `HashMap`, so an update cannot repeat it to compare the hashes.
    converted: VecDeque<(ValueHash, ValueHash)>,
}

impl OlderClients {
    /// Notes the versions in a greeting, and returns them.
    pub(super) fn greet(&mut self, now: Instant, client: PeerId, ours: &Catalog, theirs: &Summary) -> OlderVersions {
        let mut versioned = ours.records().filter(|(_, vtable)| vtable.before.is_some()).peekable();
        if versioned.peek().is_none() {
            return OlderVersions::default();
        }

        let older = versioned.filter_map(|(record, vtable)| Some((record, vtable.older_version_in(theirs)?)));
        let older = Arc::new(older.collect::<BTreeMap<_, _>>());
        self.versions.insert(client, (Arc::clone(&older), now + KEPT_TIME));
        older
    }

    pub(super) fn versions_of(&self, client: PeerId) -> Option<OlderVersions> {
        self.versions.get(&client).map(|(versions, _)| Arc::clone(versions))
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.versions.retain(|_, (_, until)| *until > now);
    }

    /// Returns the answer to a get of this version.
    pub(super) fn convert(&mut self, newest: &RecordVtable, written: &Bytes, version: u8) -> Option<Bytes> {
        let seen = for_reader(newest, written, version)?;
        if seen != *written {
            if self.converted.len() == CONVERTED_MAX {
                self.converted.pop_front();
            }
            self.converted.push_back((hash(&seen), hash(written)));
        }
        Some(seen)
    }

    /// Returns whether a value with this hash was converted from the written one.
    pub(super) fn is_converted_from(
        &self,
        seen: ValueHash,
        newest: &RecordVtable,
        written: &Bytes,
        version: u8,
    ) -> bool {
        self.converted.contains(&(seen, hash(written)))
            || for_reader(newest, written, version).is_some_and(|again| hash(&again) == seen)
    }
}

pub(super) fn hash(value: &[u8]) -> ValueHash {
    blake3::hash(value).into()
}

impl Client {
    /// Returns the client's version of a record type, if this member has a later one.
    pub(super) fn older_version(&self, record: RecordId, newest: &RecordVtable) -> Result<Option<u8>, ServerError> {
        match &self.older_versions {
            Some(versions) => Ok(versions.get(&record).copied()),
            None if newest.before.is_some() => {
                Err(ServerError::Elsewhere { reason: "this client has not greeted the member".into() })
            }
            None => Ok(None),
        }
    }
}

/// Adds the client's version to the plan of its request. A plan without an index, or in JSON, states none.
pub(super) fn with_version(parts: &ClientServerParts, client: &Client, request: Request) -> Request {
    let plan = request.plan().and_then(|plan| {
        let version = *client.older_versions.as_ref()?.get(&plan.record)?;
        let is_eventual = parts.catalog.record(plan.record)?.eventual;
        let is_older = is_eventual || converts_for(parts, plan.record, version);
        is_older.then(|| Plan { version: Some(version), ..plan.clone() })
    });
    request.with_plan(plan)
}

/// Returns whether this member converts the records of an agreed type for a client that has sent the version `written`.
pub(super) fn converts_for_client(parts: &ClientServerParts, client: &Client, record: RecordId, written: u8) -> bool {
    let version = match &client.older_versions {
        Some(versions) => versions.get(&record).copied(),
        // After a restart of this member, a write may arrive before the next greeting.
        None => Some(written),
    };
    version.is_some_and(|version| converts_for(parts, record, version))
}

/// Returns whether the cluster has switched an agreed type past this version, and still serves it.
fn converts_for(parts: &ClientServerParts, record: RecordId, version: u8) -> bool {
    let known = parts.catalog.record(record).zip(parts.replica.versions().active(record));
    known.is_some_and(|(newest, active)| newest.converts_for(version, active))
}

/// Completes the write of an old client to an agreed record with the fields that it cannot see.
pub(super) fn complete(
    parts: &ClientServerParts,
    client: &Client,
    transaction: &mut GuardedTransaction,
    write: &Write,
) -> Result<Completion, ServerError> {
    let (&Write::Put { record, .. } | &Write::Insert { record, .. }) = write else { return Ok(Completion::NotNeeded) };
    let newest = record_vtable(&parts.catalog, record)?;
    let Some(version) = client.older_version(record, newest)? else { return Ok(Completion::NotNeeded) };
    let lacks_filled_fields =
        parts.gate.depends_on_steps(record) && Some(version) < filled_version(&parts.replica.versions(), record);
    Ok(transaction.complete(&parts.write_rules, newest, version, lacks_filled_fields, parts.record_bytes_max, write)?)
}
