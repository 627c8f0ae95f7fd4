//! Writes of clients to eventually consistent records, which this member makes as its own.
//!
//! ```text
//! request ─▶ RecentWrites: has the write arrived before? ─ no ──▶ EventualRecords ─▶ outcome
//!                                                        └ yes ─▶ the outcome of the first request
//! ```
//! Invariants:
//! - A write that arrives several times is made once.
//! - If this member may have made a repeated write and forgotten it, it does not make the write again, and says so.

use std::rc::Rc;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::OnceCell;

use super::access::derived_id;
use super::access::{Access, Client};
use super::read::record_vtable;
use super::serve::ClientRequestHandler;
use crate::cluster::client_message::{ServerError, ValueHash, WRITES_MAX, WriteId};
use crate::collections::HashMap;
use crate::command::{Outcome, Refusal, Write};
use crate::error::Error;
use crate::eventual::EventualRecords;
use crate::schema::merge;
use crate::storage::RowsExt;
use crate::tasks::time::Instant;

/// For how many clients the last writes are kept.
const CLIENTS_MAX: usize = 1_024;

/// `None` if the record had another value than the one to be replaced.
type WriteResult = Result<Option<Outcome>, ServerError>;

/// The last write in each slot of the clients that wrote last.
#[derive(Default)]
pub(super) struct RecentWrites(HashMap<PeerId, ClientWrites>);

struct ClientWrites {
    /// See [`WriteId::client`].
    client: u64,
    used_at: Instant,
    slots: HashMap<u8, LastWrite>,
}

struct LastWrite {
    number: u64,
    /// Empty while the write is being made.
    result: Rc<OnceCell<WriteResult>>,
}

impl RecentWrites {
    /// Returns the place for the result of a write. If the write has arrived before, it has the result, or gets it soon.
    fn find(&mut self, now: Instant, peer: PeerId, id: WriteId) -> Result<Rc<OnceCell<WriteResult>>, ServerError> {
        if usize::from(id.slot) >= WRITES_MAX {
            return Err(ServerError::malformed("a write in an unknown slot"));
        }
        if self.0.len() >= CLIENTS_MAX && !self.0.contains_key(&peer) {
            let oldest = self.0.iter().min_by_key(|(_, writes)| writes.used_at).map(|(peer, _)| *peer);
            oldest.map(|oldest| self.0.remove(&oldest));
        }
        let new = || ClientWrites { client: id.client, used_at: now, slots: HashMap::default() };
        let writes = self.0.entry(peer).or_insert_with(new);
        if writes.client != id.client {
            *writes = new();
        }
        writes.used_at = now;
        match writes.slots.get(&id.slot) {
            Some(last) if last.number == id.number => return Ok(Rc::clone(&last.result)),
            Some(last) if last.number > id.number => return Err(ServerError::OutcomeUnknown),
            // An earlier write in the slot proves that this one has not arrived before. Without one, this member may have
            // restarted since then.
            None if id.repeated => return Err(ServerError::OutcomeUnknown),
            _ => {}
        }
        let result = Rc::new(OnceCell::new());
        writes.slots.insert(id.slot, LastWrite { number: id.number, result: Rc::clone(&result) });
        Ok(result)
    }
}

impl ClientRequestHandler {
    pub(super) async fn write(
        &self,
        client: &Client,
        id: WriteId,
        replaces: Option<ValueHash>,
        write: Write,
    ) -> WriteResult {
        client.permission.check_write()?;
        let records = self.check_write(&write, replaces.is_some())?;
        // A write may be repeated on another connection.
        let writer = client.shared.map_or(client.peer, |shared| derived_id(shared, id.client));
        let result = self.recent_writes.borrow_mut().find(Instant::now(), writer, id)?;
        result.get_or_init(|| self.make_write(&client.access, records, replaces, write)).await.clone()
    }

    /// Checks everything that the handle of a node checks, and returns the records.
    fn check_write(&self, write: &Write, is_replacement: bool) -> Result<&EventualRecords, ServerError> {
        let vtable = record_vtable(&self.catalog, write.record())?;
        let records = self.eventual.as_ref().filter(|_| vtable.eventual);
        let records = records.ok_or_else(|| ServerError::malformed("the write needs consensus"))?;
        if is_replacement && !matches!(write, Write::Put { .. }) {
            return Err(ServerError::malformed("only a new value can replace a record"));
        }
        // Other members refuse larger records, and could then never catch up with this one.
        let limited = vtable.merged.and_then(|_| merge::plain(write.payload()));
        let key_bytes = self.write_rules.key(write).map_or(0, |key| key.len());
        if limited.as_ref().unwrap_or(write.payload()).len().max(key_bytes) > self.record_bytes_max {
            return Err(ServerError::malformed("the record is larger than the limit"));
        }
        Ok(records)
    }

    /// Refuses a value in JSON whose keys are forged, or of which the program of this member would lose a part.
    pub(super) fn unread(&self, write: &Write) -> Option<Refusal> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return None };
        let vtable = self.catalog.record(*record)?;
        let reason = vtable.check_foreign(vtable.plain(value)).err()?;
        Some(Refusal::undecodable(*record, format!("update the nodes first, which do not read it whole: {reason}")))
    }

    async fn make_write(
        &self,
        access: &Access,
        records: &EventualRecords,
        replaces: Option<ValueHash>,
        write: Write,
    ) -> WriteResult {
        if let Some(refusal) = self.unread(&write) {
            return Err(refusal.into_error(&self.catalog).into());
        }
        if !access.is_unlimited() {
            let before = self.current_value(records, &write)?;
            if !access.may_write(write.record(), before.as_deref(), write.value()) {
                let refusal = Refusal::NotAllowed { record: write.record() };
                return Err(refusal.into_error(&self.catalog).into());
            }
        }
        let replaced = match replaces {
            None => None,
            Some(hash) => match self.current_value(records, &write)? {
                Some(value) if *blake3::hash(&value).as_bytes() == hash => Some(value),
                _ => return Ok(None),
            },
        };
        records.write(None, replaced, write).await.map_err(write_error)
    }

    fn current_value(&self, records: &EventualRecords, write: &Write) -> Result<Option<Bytes>, ServerError> {
        let vtable = record_vtable(&self.catalog, write.record())?;
        let key = self.write_rules.key(write).ok_or_else(|| ServerError::malformed("the record cannot be decoded"))?;
        Ok(records.view().record(write.record(), vtable, &key)?.map(|(_, value)| value))
    }
}

fn write_error(error: Error) -> ServerError {
    if error.may_have_happened() {
        return ServerError::OutcomeUnknown;
    }
    ServerError::Elsewhere { reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: WriteId = WriteId { client: 1, slot: 3, number: 7, repeated: false };

    #[test]
    fn a_repeated_write_is_recognised_unless_it_may_be_forgotten() {
        let (mut recent, now, peer) = (RecentWrites::default(), Instant::now(), PeerId::random());
        let first = recent.find(now, peer, NEW).expect("it is new");
        let again = recent.find(now, peer, WriteId { repeated: true, ..NEW }).expect("it is known");
        assert!(Rc::ptr_eq(&first, &again));
        let next = WriteId { number: 9, repeated: true, ..NEW };
        let next = recent.find(now, peer, next).expect("the slot shows that it has not arrived before");
        assert!(!Rc::ptr_eq(&first, &next));
        let is_unknown = |recent: &mut RecentWrites, peer, id| {
            matches!(recent.find(now, peer, id), Err(ServerError::OutcomeUnknown))
        };
        assert!(is_unknown(&mut recent, peer, NEW), "the slot has a later write");
        assert!(is_unknown(&mut recent, peer, WriteId { slot: 4, repeated: true, ..NEW }));
        assert!(is_unknown(&mut recent, PeerId::random(), WriteId { repeated: true, ..NEW }));
        assert!(
            is_unknown(&mut recent, peer, WriteId { client: 2, repeated: true, ..NEW }),
            "the client has restarted"
        );
        assert!(recent.find(now, peer, WriteId { client: 2, number: 1, ..NEW }).is_ok());
    }

    #[test]
    fn the_memory_for_recent_writes_is_limited() {
        let (mut recent, start) = (RecentWrites::default(), Instant::now());
        let peers: Vec<PeerId> = (0..2 * CLIENTS_MAX).map(|_| PeerId::random()).collect();
        for (peer, ms) in peers.iter().zip(0..) {
            recent.find(start + std::time::Duration::from_millis(ms), *peer, NEW).expect("it is new");
        }
        assert_eq!(recent.0.len(), CLIENTS_MAX);
        assert!(recent.0.contains_key(&peers[CLIENTS_MAX]), "the oldest are dropped first");
        let beyond = WriteId { slot: u8::MAX, ..NEW };
        assert!(matches!(recent.find(start, peers[0], beyond), Err(ServerError::Malformed { .. })));
    }
}
