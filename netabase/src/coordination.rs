//! Locks, leader election and sequences, built on transactions and `ttl`.
//!
//! They are ordinary records. Add [`Lock`] or [`Sequence`] to your schema, and read or watch them like any other record.
//!
//! ```
//! use std::time::Duration;
//! use netabase::coordination::{Lock, Sequence};
//! # use netabase::prelude::*;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
//! # struct Invoice { #[netabase(key)] number: u64 }
//!
//! #[derive(NetabaseSchema)]
//! enum Shop { Invoice(Invoice), Lock(Lock), Sequence(Sequence) }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> netabase::Result<()> {
//! # let directory = tempfile::tempdir().expect("a temporary directory");
//! # let db = Netabase::<Shop>::start().data_dir(directory.path()).await?;
//! let guard = db.lock("billing", "worker 1", Duration::from_secs(30)).await?;
//! let token = guard.token();
//! db.transaction(|tx| async move {
//!     tx.check_lock(token).await?; // nothing is written if the lock was lost
//!     tx.put_record(Invoice { number: tx.next_ids("invoices", 1).await?.start })
//! })
//! .await?;
//! guard.release().await?;
//! # db.shutdown().await
//! # }
//! ```
//!
//! # Why writes need the token
//!
//! A lock has a *lease*: it expires unless its holder renews it, so a crashed program does not keep it forever. But a program
//! that was only paused continues as if it still had the lock. [`Tx::check_lock`] refuses its writes. That depends on no
//! clock: the check is part of the transaction, which the log orders with the next acquisition.
//!
//! Clocks only decide when a lease ends. Choose one that is much longer than the differences between your clocks.
//!
//! # Leader election
//!
//! The holder of a lock is the leader. Every instance of your program waits for the lock, and works while it has it. Others find
//! the leader in [`Lock::holder`].
//!
//! ```no_run
//! # use netabase::{coordination::{FencingToken, Lock}, prelude::*};
//! # async fn schedule_jobs(_: &FencingToken) {}
//! # async fn run(db: Netabase<Lock>) -> netabase::Result<()> {
//! loop {
//!     let guard = db.lock("scheduler", "10.0.0.1:8080", std::time::Duration::from_secs(10)).await?;
//!     if guard.hold_while(schedule_jobs(guard.token())).await.is_ok() {
//!         return guard.release().await;
//!     }
//! }
//! # }
//! ```

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::tasks::time::{self, Instant};
use crate::{Error, Netabase, NetabaseSchema, Record as _, RecordOf, Result, Schema, Tx, clock, entropy};

/// How long a caller waits for a change of a lock before it tries again anyway.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A lock that is held. There is no record for a free one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", name = "netabase.lock", ttl = "expires_at_ms")]
pub struct Lock {
    /// The name of the lock.
    #[netabase(key)]
    pub name: String,
    /// The description that the holder has given, such as its address.
    pub holder: String,
    /// The end of the lease, in milliseconds since 1970.
    pub expires_at_ms: u64,
    /// Random, and different each time the lock is acquired.
    acquisition: [u8; 16],
}

/// A counter for unique ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", name = "netabase.sequence")]
pub struct Sequence {
    /// The name of the sequence.
    #[netabase(key)]
    pub name: String,
    /// The first id that was not returned yet. A new sequence starts at 1.
    pub next: u64,
}

/// Names one acquisition of a lock. Present it with [`Tx::check_lock`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencingToken {
    name: String,
    acquisition: [u8; 16],
    number: u64,
}

impl FencingToken {
    /// Returns a number that is greater for each later holder of the lock. A system outside of Netabase can refuse a former
    /// holder if it keeps the greatest number that it has received.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    fn check(&self, lock: Option<Lock>) -> Result<Lock> {
        lock.filter(|lock| lock.acquisition == self.acquisition).ok_or_else(|| self.lost())
    }

    fn lost(&self) -> Error {
        Error::LockLost { name: self.name.clone() }
    }
}

/// An acquired lock. If you drop the guard, the lock stays until its lease expires.
#[derive(Debug)]
#[must_use = "the lock stays until you release it or its lease expires"]
pub struct LockGuard<S: Schema> {
    db: Netabase<S>,
    token: FencingToken,
    lease: Duration,
}

impl<S: Schema> Netabase<S> {
    /// Waits until a lock is free, and acquires it for the time of `lease`. Callers that wait have no order.
    ///
    /// # Errors
    /// As for [`try_lock`](Self::try_lock).
    pub async fn lock(&self, name: &str, holder: &str, lease: Duration) -> Result<LockGuard<S>>
    where
        Lock: RecordOf<S>,
    {
        let mut changes = self.watch(Lock::range(name..=name)).await?;
        loop {
            if self.get_record::<Lock>(name).await?.is_none()
                && let Some(guard) = self.try_lock(name, holder, lease).await?
            {
                return Ok(guard);
            }
            match time::timeout(RETRY_INTERVAL, changes.next()).await {
                Err(_) | Ok(Some(Ok(_) | Err(Error::Lagged { .. }))) => {}
                Ok(Some(Err(error))) => return Err(error),
                Ok(None) => return Err(Error::ShutDown),
            }
        }
    }

    /// Acquires a lock for the time of `lease`. Returns `None` if it is held, also if by this program.
    ///
    /// # Errors
    /// [`Error::LockLost`] if the lease has expired during the call: choose a longer one, and check the clock. Otherwise as for
    /// [`put_record`](Self::put_record). After an error, the lock may be taken until the lease expires.
    pub async fn try_lock(&self, name: &str, holder: &str, lease: Duration) -> Result<Option<LockGuard<S>>>
    where
        Lock: RecordOf<S>,
    {
        let acquisition = entropy::bytes();
        let lock = Lock { name: name.into(), holder: holder.into(), expires_at_ms: end_of(lease), acquisition };
        // Unlike a put, this replaces an expired lock only after the clocks of a majority have agreed.
        let receipt = match self.insert_record(lock).await {
            Err(Error::AlreadyExists { .. }) => return Ok(None),
            inserted => inserted?,
        };
        let token = FencingToken { name: name.into(), acquisition, number: receipt.round().unwrap_or_default() };
        // If the lock has expired in its own round, another holder may have the same number.
        token.check(self.get_record::<Lock>(name).await?)?;
        Ok(Some(LockGuard { db: self.clone(), token, lease }))
    }

    /// Returns `count` ids that no other caller gets. Each call is one transaction on the same record, so take many ids at once
    /// if you need many.
    ///
    /// # Errors
    /// As for [`Tx::next_ids`] and [`transaction`](Self::transaction). After an error, some ids may stay unused.
    pub async fn next_ids(&self, sequence: &str, count: u64) -> Result<Range<u64>>
    where
        Sequence: RecordOf<S>,
    {
        Ok(self.transaction(|tx| async move { tx.next_ids(sequence, count).await }).await?.1)
    }
}

impl<S: Schema> Tx<S> {
    /// Makes the writes of this transaction depend on a lock: they happen only if no one else has acquired it since.
    ///
    /// If the token comes from another handle, this node may not have its lock yet. Call [`Netabase::caught_up`] first.
    ///
    /// # Errors
    /// [`Error::LockLost`] if the lock has expired or was released, and otherwise as for [`Tx::get_record`].
    pub async fn check_lock(&self, token: &FencingToken) -> Result<Lock>
    where
        Lock: RecordOf<S>,
    {
        token.check(self.get_record::<Lock>(token.name.as_str()).await?)
    }

    /// Returns the next `count` ids of a sequence. They are only used up if the transaction commits, so there are no gaps.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the sequence has too few ids left, and otherwise as for [`Tx::update_record`].
    pub async fn next_ids(&self, sequence: &str, count: u64) -> Result<Range<u64>>
    where
        Sequence: RecordOf<S>,
    {
        let first = self.get_record::<Sequence>(sequence).await?.map_or(1, |stored| stored.next);
        let next = first.checked_add(count).ok_or_else(|| Error::InvalidCall {
            call: "next_ids",
            reason: format!("`{sequence}` has fewer than {count} ids left: take fewer, or use another sequence"),
        })?;
        self.put_record(Sequence { name: sequence.into(), next })?;
        Ok(first..next)
    }
}

impl<S: Schema> LockGuard<S>
where
    Lock: RecordOf<S>,
{
    /// Returns the token that writes present.
    #[must_use]
    pub fn token(&self) -> &FencingToken {
        &self.token
    }

    /// Starts the lease again.
    ///
    /// # Errors
    /// [`Error::LockLost`] if it has already expired, and otherwise as for [`Netabase::transaction`].
    pub async fn renew(&self) -> Result<()> {
        let renew = |tx: Tx<S>| async move {
            let lock = tx.check_lock(&self.token).await?;
            tx.put_record(Lock { expires_at_ms: end_of(self.lease), ..lock })
        };
        self.db.transaction(renew).await.map(drop)
    }

    /// Runs `work`, and renews the lease until it has finished.
    ///
    /// # Errors
    /// [`Error::LockLost`] if the lease could not be renewed in time. Then `work` is dropped. If the first renewal fails, `work`
    /// does not start, and the error is that of [`renew`](Self::renew).
    pub async fn hold_while<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut renewed = Instant::now();
        self.renew().await?;
        let keep_renewing = async {
            loop {
                let renew = async {
                    time::sleep(self.lease / 4).await;
                    (Instant::now(), self.renew().await)
                };
                match time::timeout(self.lease.saturating_sub(renewed.elapsed()), renew).await {
                    Ok((began, Ok(()))) => renewed = began,
                    Ok((_, Err(Error::LockLost { .. }))) | Err(_) => return self.token.lost(),
                    // There may be a leader again before the lease ends.
                    Ok((_, Err(_))) => {}
                }
            }
        };
        tokio::select! {
            biased;
            lost = keep_renewing => Err(lost),
            result = work => Ok(result),
        }
    }

    /// Frees the lock.
    ///
    /// # Errors
    /// As for [`renew`](Self::renew).
    pub async fn release(self) -> Result<()> {
        let token = &self.token;
        let release = |tx: Tx<S>| async move { tx.remove_record::<Lock>(tx.check_lock(token).await?.name) };
        self.db.transaction(release).await.map(drop)
    }
}

fn end_of(lease: Duration) -> u64 {
    clock::now_ms().saturating_add(u64::try_from(lease.as_millis()).unwrap_or(u64::MAX))
}
