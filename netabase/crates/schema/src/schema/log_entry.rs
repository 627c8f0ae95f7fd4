//! Writes to any record of a schema as one type, `LogEntry<S>`, and the keys of any record, such as `BankKey`.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use super::{DebugPart, Key, Schema};

/// A write to any record of the schema `S`: what a watch reports, without the previous record.
///
/// A watch reports the changes of one record type as `Change<R>`. Convert them to log entries to handle
/// several record types in one place. The derive names this type after the schema: `BankLogEntry`.
///
/// ```
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// struct Account {
///     #[netabase(key)]
///     id: u64,
/// }
///
/// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// struct Booking {
///     #[netabase(key)]
///     number: u64,
/// }
///
/// #[derive(NetabaseSchema)]
/// enum Bank {
///     Account(Account),
///     Booking(Booking),
/// }
///
/// fn audit(entry: BankLogEntry) -> String {
///     match entry {
///         BankLogEntry::Put(Bank::Account(account)) => format!("account {} was stored", account.id),
///         BankLogEntry::Put(Bank::Booking(booking)) => format!("booking {} was stored", booking.number),
///         BankLogEntry::Remove(key) => format!("{key:?} was removed"),
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Bank>::start().data_dir(directory.path()).await?;
/// let (mut accounts, mut bookings) = (db.watch(Account::all()).await?, db.watch(Booking::all()).await?);
/// db.put_record(Booking { number: 1 }).await?;
/// db.remove_record::<Booking>(1).await?;
/// for expected in ["booking 1 was stored", "Booking(BookingKey(1)) was removed"] {
///     let entry: BankLogEntry = tokio::select! {
///         Some(change) = accounts.next() => change?.into(),
///         Some(change) = bookings.next() => change?.into(),
///     };
///     assert_eq!(audit(entry), expected);
/// }
/// # db.shutdown().await
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
pub enum LogEntry<S: Schema> {
    /// This record was stored.
    Put(S),
    /// The record with this key was removed, or has expired.
    Remove(S::Key),
}

/// The enum `BankKey`, which the derive generates for a schema: one variant with the key of each record type.
#[doc(hidden)]
pub trait SchemaKey {
    /// Returns the position and the name of the variant, and the key in it.
    fn part(&self) -> (usize, &'static str, &dyn AnyKey);

    fn debug(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, name, key) = self.part();
        f.debug_tuple(name).field(&DebugPart(&|f| key.debug(f))).finish()
    }

    /// Compares the position of the variant, then the key.
    fn compare(&self, other: &Self) -> Ordering {
        let ((one, _, key), (two, _, other)) = (self.part(), other.part());
        one.cmp(&two).then_with(|| key.bytes().cmp(&other.bytes()))
    }

    fn hash<H: Hasher>(&self, state: &mut H) {
        let (position, _, key) = self.part();
        (position, key.bytes()).hash(state);
    }
}

/// Any key, as a trait object.
#[doc(hidden)]
pub trait AnyKey {
    /// Returns the encoded key. It sorts like the value.
    fn bytes(&self) -> Vec<u8>;
    fn debug(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;
}

#[diagnostic::do_not_recommend]
impl<K: Key> AnyKey for K {
    fn bytes(&self) -> Vec<u8> {
        self.to_bytes()
    }

    fn debug(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.debug_key(f)
    }
}
