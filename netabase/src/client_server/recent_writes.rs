//! Recognises a write to an eventually consistent record that a client sends again.

use std::rc::Rc;

use libp2p::PeerId;
use tokio::sync::OnceCell;

use crate::cluster::client_message::{ServerError, WRITES_MAX, WriteId};
use crate::collections::HashMap;
use crate::command::Outcome;
use crate::eventual::TextOutcome;
use crate::tasks::time::Instant;

/// For how many clients the last writes are kept.
const CLIENTS_MAX: usize = 1_024;

pub(super) type WriteResult = Result<WriteAnswer, ServerError>;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum WriteAnswer {
    Outcome(Outcome),
    Text(Box<TextOutcome>),
}

impl WriteAnswer {
    pub(super) fn into_outcome(self) -> Result<Outcome, ServerError> {
        let WriteAnswer::Outcome(outcome) = self else { return Err(reused_id()) };
        Ok(outcome)
    }

    pub(super) fn into_text(self) -> Result<TextOutcome, ServerError> {
        let WriteAnswer::Text(outcome) = self else { return Err(reused_id()) };
        Ok(*outcome)
    }
}

fn reused_id() -> ServerError {
    ServerError::malformed("another kind of write has this id")
}

/// The last write in each slot of the clients that wrote last.
#[derive(Default)]
pub(super) struct RecentWrites(HashMap<PeerId, ClientWrites>);

impl RecentWrites {
    /// Returns the place for the result of a write. If the write has arrived before, it has the result, or gets it soon.
    pub(super) fn find(
        &mut self,
        now: Instant,
        peer: PeerId,
        id: WriteId,
    ) -> Result<Rc<OnceCell<WriteResult>>, ServerError> {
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
