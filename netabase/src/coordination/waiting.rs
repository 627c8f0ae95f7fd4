//! The queue of the callers that wait for a lock.
//!
//! Each waiter holds a *ticket*: a lock of its own, whose name is that of the wanted lock, a separator, and a number above
//! those of all earlier tickets. Only the waiter with the first ticket tries to acquire the lock.
//!
//! Invariants:
//! - Tickets decide only the order. The lock's own record excludes other holders, so programs without tickets stay safe.
//! - A ticket has a short lease, so a waiter that has crashed delays the others only briefly. If its tickets keep
//!   expiring, the waiter's clock may be behind. Then they get the lease of the lock.

use std::time::Duration;

use super::{Lock, LockGuard, RETRY_INTERVAL, is_outage};
use crate::tasks::time;
use crate::{Change, Changes, Error, Netabase, Query, Record as _, RecordOf, Result, Schema, entropy};

const SEPARATOR: &str = "\0waiter ";
/// A ticket has the lease of its lock, within these bounds.
const TICKET_LEASE_MIN: Duration = Duration::from_secs(2);
const TICKET_LEASE_MAX: Duration = Duration::from_secs(10);
/// How often in a row a lease may expire during the acquisition. A single time may be due to an outage.
const EXPIRED_ATTEMPTS_MAX: u32 = 3;

impl Lock {
    /// Returns whether this record is the place of a caller that waits for a lock. Its name starts with the name of that lock
    /// and a zero byte.
    #[must_use]
    pub fn is_waiter(&self) -> bool {
        self.name.contains(SEPARATOR)
    }
}

impl<S: Schema> Netabase<S> {
    /// Waits until a lock is free, and acquires it for the time of `lease`. Keeps waiting while no majority can be reached.
    ///
    /// Callers get the lock in the order in which they began to wait, on all nodes and clients. A caller loses its place if it
    /// cannot write for `lease`, but at least 2 and at most 10 seconds. It has no place if the rules for clients refuse its
    /// [record](Lock::is_waiter).
    ///
    /// # Cancel safety
    /// This method is cancel safe, like [`try_lock`](Self::try_lock). Dropping the future gives up the place in the queue.
    ///
    /// # Errors
    /// As for [`try_lock`](Self::try_lock), without the errors of an outage.
    pub async fn lock(&self, name: &str, holder: &str, lease: Duration) -> Result<LockGuard<S>>
    where
        Lock: RecordOf<S>,
    {
        let (mut expired_attempts, mut expired_tickets) = (0, 0);
        loop {
            let ticket_lease_max =
                if expired_tickets < EXPIRED_ATTEMPTS_MAX { TICKET_LEASE_MAX } else { Duration::MAX };
            match self.wait_in_queue(name, holder, lease, lease.clamp(TICKET_LEASE_MIN, ticket_lease_max)).await {
                Ok(Some(guard)) => return Ok(guard),
                Err(Error::LockLost { .. }) if expired_attempts + 1 < EXPIRED_ATTEMPTS_MAX => expired_attempts += 1,
                Err(error) if !is_outage(&error) => return Err(error),
                ended => {
                    (expired_attempts, expired_tickets) = (0, expired_tickets + u32::from(ended.is_ok()));
                    time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Acquires the lock, with a ticket if it is held or wanted. Returns `None` if the ticket has expired.
    async fn wait_in_queue(
        &self,
        name: &str,
        holder: &str,
        lease: Duration,
        ticket_lease: Duration,
    ) -> Result<Option<LockGuard<S>>>
    where
        Lock: RecordOf<S>,
    {
        if let Some(guard) = self.lock_if_next(name, holder, lease, None).await? {
            return Ok(Some(guard));
        }
        let taken = time::now();
        let ticket = match self.take_ticket(name, holder, ticket_lease).await {
            Ok(Some(ticket)) => Some(ticket),
            Err(Error::NotAuthorized { .. }) => None,
            Ok(None) | Err(Error::LockLost { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let acquire = async {
            // The watch only shortens the wait. It cannot start in an outage, or if a client has too many.
            let mut changes = self.watch(Lock::range(name..end_of_tickets(name).as_str())).await.ok();
            loop {
                match self.lock_if_next(name, holder, lease, ticket.as_ref()).await {
                    Ok(Some(guard)) => return Ok(Some(guard)),
                    Err(error) if !is_outage(&error) => return Err(error),
                    Ok(None) | Err(_) => {}
                }
                time::timeout(RETRY_INTERVAL, removal(changes.as_mut())).await.unwrap_or(Ok(()))?;
            }
        };
        let Some(ticket) = &ticket else { return acquire.await };
        ticket.hold_since(taken, acquire).await.unwrap_or(Ok(None))
    }

    async fn take_ticket(&self, name: &str, holder: &str, lease: Duration) -> Result<Option<LockGuard<S>>>
    where
        Lock: RecordOf<S>,
    {
        let last = self.linearizable().first(tickets(name).reverse()).await?;
        let number_of =
            |last: Lock| u64::from_str_radix(last.name.get(name.len() + SEPARATOR.len()..)?.get(..16)?, 16).ok();
        let number = last.and_then(number_of).map_or(0, |last| last.saturating_add(1));
        // Concurrent callers get the same number, and the random part orders them.
        let random = u64::from_be_bytes(entropy::bytes());
        self.try_lock(&format!("{name}{SEPARATOR}{number:016x}{random:016x}"), holder, lease).await
    }

    /// Acquires the lock if it is free, and no other ticket is the first.
    async fn lock_if_next(
        &self,
        name: &str,
        holder: &str,
        lease: Duration,
        ticket: Option<&LockGuard<S>>,
    ) -> Result<Option<LockGuard<S>>>
    where
        Lock: RecordOf<S>,
    {
        let is_own = |first: Lock| ticket.is_some_and(|ticket| ticket.token.name == first.name);
        let is_next =
            self.get_record::<Lock>(name).await?.is_none() && self.first(tickets(name)).await?.is_none_or(is_own);
        if is_next { self.try_lock(name, holder, lease).await } else { Ok(None) }
    }
}

fn tickets(name: &str) -> Query<Lock> {
    Lock::range(format!("{name}{SEPARATOR}")..end_of_tickets(name))
}

/// Returns a name above those of all tickets, which end with hexadecimal digits.
fn end_of_tickets(name: &str) -> String {
    format!("{name}{SEPARATOR}g")
}

/// Waits until a watched record may have been removed.
async fn removal(changes: Option<&mut Changes<Lock>>) -> Result<()> {
    let Some(changes) = changes else { return std::future::pending().await };
    loop {
        match changes.next().await.ok_or(Error::ShutDown)? {
            Ok(Change::Put { .. }) => {}
            Ok(Change::Remove { .. }) | Err(Error::Lagged { .. } | Error::NoQuorum) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

#[cfg(all(test, feature = "paxos"))]
mod tests;
