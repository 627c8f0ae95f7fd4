//! The leases that the client server keeps for clients between two requests: read snapshots and transactions.
//!
//! Invariants:
//! - A client has at most [`LEASES_MAX`] leases, and all clients together have at most [`ALL_MAX`].
//! - Every lease ends by itself, since the store's file must keep everything that it shows. A transaction ends after 5
//!   s, as on a node. A read snapshot ends 5 s after its last use, and after a minute at the latest.

use std::time::Duration;

use libp2p::PeerId;

use super::transaction_run::TransactionRun;
use crate::cluster::client_message::{LEASES_MAX, LeaseRef, ServerError, TRANSACTION_LIFETIME};
use crate::collections::HashMap;
use crate::command::OwnerId;
use crate::rights::Reader;
use crate::tasks::time::Instant;

/// The most leases of all clients together.
const ALL_MAX: usize = 1_024;
/// How long a read snapshot is kept after its last use, and in total.
const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) enum Lease {
    View(Reader),
    TransactionRun(Box<TransactionRun>),
}

#[derive(Debug)]
struct Entry {
    lease: Lease,
    user: Option<OwnerId>,
    /// When the lease ends if it is not used again, and when it ends in any case.
    expires_at: Instant,
    expires_at_latest: Instant,
}

/// The leases of one client server.
#[derive(Debug, Default)]
pub(super) struct Leases {
    clients: HashMap<PeerId, HashMap<u64, Entry>>,
}

impl Leases {
    /// Returns the lease that a request names. Creates it if the request says so.
    pub(super) fn find(
        &mut self,
        now: Instant,
        client: PeerId,
        user: Option<OwnerId>,
        lease_ref: LeaseRef,
        make: impl FnOnce() -> Lease,
    ) -> Result<&mut Lease, ServerError> {
        self.expire(now);
        let known = self.contains(client, lease_ref.id);
        if !known && !lease_ref.new {
            return Err(ServerError::NoLease);
        }
        if !known && self.clients.get(&client).map_or(0, HashMap::len) >= LEASES_MAX {
            return Err(ServerError::Overloaded { limit: LEASES_MAX as u64 });
        }
        if !known && !self.has_room(user) {
            return Err(ServerError::Overloaded { limit: ALL_MAX as u64 });
        }
        let leases = self.clients.entry(client).or_default();
        let entry = leases.entry(lease_ref.id).or_insert_with(|| {
            let lease = make();
            let lifetime = match lease {
                Lease::View(_) => SNAPSHOT_LIFETIME,
                Lease::TransactionRun(_) => TRANSACTION_LIFETIME,
            };
            Entry {
                lease,
                user,
                expires_at: now + SNAPSHOT_IDLE_TIMEOUT.min(lifetime),
                expires_at_latest: now + lifetime,
            }
        });
        entry.expires_at = (now + SNAPSHOT_IDLE_TIMEOUT).min(entry.expires_at_latest);
        Ok(&mut entry.lease)
    }

    pub(super) fn contains(&self, client: PeerId, id: u64) -> bool {
        self.clients.get(&client).is_some_and(|leases| leases.contains_key(&id))
    }

    /// A user gets no more leases than remain for the others.
    fn has_room(&self, user: Option<OwnerId>) -> bool {
        let all = || self.clients.values().flat_map(HashMap::values);
        let held = user.map_or(0, |_| all().filter(|entry| entry.user == user).count());
        all().count() + held < ALL_MAX
    }

    /// Ends a lease and returns it.
    pub(super) fn take(&mut self, client: PeerId, id: u64) -> Option<Lease> {
        let leases = self.clients.get_mut(&client)?;
        let entry = leases.remove(&id);
        if leases.is_empty() {
            self.clients.remove(&client);
        }
        entry.map(|entry| entry.lease)
    }

    /// Ends the expired leases.
    pub(super) fn expire(&mut self, now: Instant) {
        self.clients.retain(|_, leases| {
            leases.retain(|_, entry| entry.expires_at > now);
            !leases.is_empty()
        });
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.clients.values().map(HashMap::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rights::{Access, GuardedTransaction};
    use crate::storage::{MemoryEngine, Store};
    use std::sync::Arc;

    fn view() -> Reader {
        Reader::new(
            Store::open(Arc::new(MemoryEngine::default())).expect("it is new").views().view(),
            &Access::UNLIMITED,
        )
        .expect("no login is needed")
    }

    fn read_snapshot() -> Lease {
        Lease::View(view())
    }

    fn new(id: u64) -> LeaseRef {
        LeaseRef { id, new: true }
    }

    #[test]
    fn a_user_with_many_clients_leaves_leases_for_others() {
        let mut leases = Leases::default();
        let now = Instant::now();
        let mut take =
            |user| leases.find(now, PeerId::random(), Some(OwnerId([user; 16])), new(1), read_snapshot).is_ok();
        assert_eq!((0..ALL_MAX).filter(|_| take(1)).count(), ALL_MAX / 2);
        assert!(take(2));
    }

    #[test]
    fn leases_are_limited_per_client_and_in_total() {
        let (mut leases, now) = (Leases::default(), Instant::now());
        let greedy = PeerId::random();
        for id in 0..10_000 {
            let made = leases.find(now, greedy, None, new(id), read_snapshot).map(drop);
            assert_eq!(made.is_ok(), id < LEASES_MAX as u64, "{id}: {made:?}");
        }
        assert!(leases.find(now, greedy, None, new(0), || panic!("it is there")).is_ok(), "a repeated request");
        for _ in 0..ALL_MAX {
            let _ = leases.find(now, PeerId::random(), None, new(1), read_snapshot);
        }
        assert_eq!(leases.len(), ALL_MAX);
        leases.expire(now + SNAPSHOT_IDLE_TIMEOUT);
        assert_eq!(leases.len(), 0);
    }

    #[test]
    fn a_lease_is_available_to_its_client_until_it_expires() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        let (client, other) = (PeerId::random(), PeerId::random());
        let known = LeaseRef { id: 1, new: false };
        assert_eq!(leases.find(start, client, None, known, read_snapshot).map(drop), Err(ServerError::NoLease));
        leases.find(start, client, None, new(1), read_snapshot).expect("there is room");
        assert_eq!(leases.find(start, other, None, known, read_snapshot).map(drop), Err(ServerError::NoLease));
        // Each use extends a read snapshot, up to its total time.
        let mut now = start;
        while now < start + SNAPSHOT_LIFETIME {
            assert!(leases.find(now, client, None, known, read_snapshot).is_ok());
            now += SNAPSHOT_IDLE_TIMEOUT - Duration::from_millis(1);
        }
        assert_eq!(
            leases.find(start + SNAPSHOT_LIFETIME, client, None, known, read_snapshot).map(drop),
            Err(ServerError::NoLease)
        );
        // Uses do not extend a transaction.
        let run = || Lease::TransactionRun(Box::new(TransactionRun::new(GuardedTransaction::new(view()), false)));
        leases.find(start, client, None, new(2), run).expect("there is room");
        let known = LeaseRef { id: 2, new: false };
        assert!(leases.find(start + TRANSACTION_LIFETIME / 2, client, None, known, run).is_ok());
        assert_eq!(
            leases.find(start + TRANSACTION_LIFETIME, client, None, known, run).map(drop),
            Err(ServerError::NoLease)
        );
    }
}
