//! Expiry of records: the field that `#[netabase(ttl = "…")]` names, as milliseconds since 1970.
//!
//! Invariants:
//! - The expiry is an ordinary index under a name that users cannot write. So its rows follow the record through
//!   writes, version changes and checks, and the expired records are a range of the index.
//! - A record expires exactly at its expiry time, never earlier.

use std::time::{SystemTime, UNIX_EPOCH};

use super::ids::IndexId;
use super::index::{IndexKeys, IndexVtable};
use super::key::{Key, KeyForm};
use super::record::RecordVtable;

/// The name of the expiry index.
#[doc(hidden)]
pub const EXPIRY: &str = "(expiry)";

/// Returns the key layout of the expiry index. It includes the field name, since all nodes must use the same field.
#[doc(hidden)]
#[must_use]
pub fn expiry_form(field: &str) -> KeyForm {
    KeyForm::Fields(vec![(field.to_owned(), u64::form())])
}

/// The type of the field that `ttl` names: a `SystemTime`, a `u64` with milliseconds since 1970, or an `Option` of
/// either. A record with `None` never expires.
///
/// ```
/// use std::time::{Duration, SystemTime};
///
/// use netabase::prelude::*;
/// use netabase::store::Store;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(ttl = "expires")]
/// struct Login {
///     #[netabase(key)]
///     id: u64,
///     expires: SystemTime,
/// }
///
/// # fn main() -> netabase::Result<()> {
/// let logins = Store::<Login>::open("", StoreKind::Memory)?;
/// let now = SystemTime::now();
/// logins.put_record(Login { id: 1, expires: now + Duration::from_secs(3_600) })?;
/// logins.put_record(Login { id: 2, expires: now - Duration::from_secs(1) })?;
/// assert_eq!(logins.get_record::<Login>(2)?, None);
/// assert_eq!(logins.count(Login::all())?, 1);
/// # Ok(())
/// # }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be used as the expiry time of a record",
    label = "expected `SystemTime`, `u64` (milliseconds since 1970), or an `Option` of one of these",
    note = "store the time at which the record expires, not a duration: `SystemTime::now() + Duration::from_secs(60)`"
)]
pub trait Expiry {
    /// Returns milliseconds since 1970, rounded up. `None` if the record never expires.
    #[doc(hidden)]
    fn __expires_at_ms(&self) -> Option<u64>;

    #[doc(hidden)]
    fn __expiry_key(&self) -> IndexKeys {
        u64::element_keys(&self.__expires_at_ms())
    }
}

impl Expiry for u64 {
    fn __expires_at_ms(&self) -> Option<u64> {
        Some(*self)
    }
}

impl Expiry for SystemTime {
    fn __expires_at_ms(&self) -> Option<u64> {
        // Times before 1970 count as 1970: the record has expired either way.
        let since = self.duration_since(UNIX_EPOCH).unwrap_or_default();
        Some(u64::try_from(since.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX))
    }
}

impl Expiry for Option<u64> {
    fn __expires_at_ms(&self) -> Option<u64> {
        self.as_ref().and_then(Expiry::__expires_at_ms)
    }
}

impl Expiry for Option<SystemTime> {
    fn __expires_at_ms(&self) -> Option<u64> {
        self.as_ref().and_then(Expiry::__expires_at_ms)
    }
}

/// Returns the key of the expiry index for this time.
pub fn expiry_key(expires_at_ms: u64) -> [u8; 8] {
    expires_at_ms.to_be_bytes()
}

/// Returns the time that a key of the expiry index encodes. `None` if the key is malformed.
pub fn expiry_of_key(index_key: &[u8]) -> Option<u64> {
    index_key.try_into().ok().map(u64::from_be_bytes)
}

impl IndexId {
    /// Returns the id of the expiry index.
    pub fn expiry() -> IndexId {
        IndexId::named(EXPIRY)
    }
}

impl IndexVtable {
    pub fn is_expiry(&self) -> bool {
        self.name == EXPIRY
    }
}

impl RecordVtable {
    /// Whether records of this type can expire, in any version.
    pub fn expires(&self) -> bool {
        self.versions().any(|vtable| vtable.indexes.iter().any(IndexVtable::is_expiry))
    }

    /// Returns when a stored record expires, by the rules of the version in which it is stored. A value that cannot be
    /// decoded never does: its readers get an error.
    pub fn expires_at_ms(&self, value: &[u8]) -> Option<u64> {
        let (stored, rows) = self.stored_rows(value).ok()?;
        let position = stored.indexes.iter().position(IndexVtable::is_expiry)?;
        expiry_of_key(rows.index_keys.get(position)?.first()?)
    }

    /// Whether that time has come at `now_ms`.
    pub fn has_expired(&self, value: &[u8], now_ms: u64) -> bool {
        self.expires_at_ms(value).is_some_and(|expires_at_ms| expires_at_ms <= now_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::schema::{Catalog, Record, Schema};

    /// The same stored bytes with different `ttl` attributes.
    macro_rules! logins {
        ($($module:ident $(ttl $ttl:tt)?),*) => { $(
            mod $module {
                use super::*;

                #[derive(Clone, Serialize, Deserialize, crate::NetabaseSchema)]
                #[netabase(crate = "crate" $(, ttl = $ttl)?)]
                pub(super) struct Login {
                    #[netabase(key)]
                    pub(super) id: u64,
                    pub(super) until: u64,
                    pub(super) at_most: u64,
                }
            }
        )* };
    }

    logins! { lasting, until ttl "until", at_most ttl "at_most" }

    #[test]
    fn the_ttl_field_is_part_of_the_schema() {
        fn descriptor<S: Schema>() -> crate::schema::Descriptor {
            Catalog::of::<S>().expect("a schema").descriptor().clone()
        }
        let all = [descriptor::<lasting::Login>(), descriptor::<until::Login>(), descriptor::<at_most::Login>()];
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            let difference = all[one].check(&all[other]).expect_err("the schemas differ in their expiry");
            assert!(difference.to_string().contains("`ttl = "), "{difference}");
        }
    }

    #[test]
    fn expiry_follows_the_ttl_field() {
        let value = until::Login { id: 1, until: 7, at_most: 9 }.__encode().expect("it encodes");
        let expired = |vtable: RecordVtable, now_ms| vtable.has_expired(&value, now_ms);
        assert!(!expired(until::Login::__VTABLE, 6) && expired(until::Login::__VTABLE, 7));
        assert!(!expired(at_most::Login::__VTABLE, 8) && expired(at_most::Login::__VTABLE, 9));
        assert!(!expired(lasting::Login::__VTABLE, u64::MAX));
        assert!(until::Login::__VTABLE.expires() && !lasting::Login::__VTABLE.expires());
        assert!(!until::Login::__VTABLE.has_expired(&value[..3], u64::MAX), "a damaged value has not expired");
    }

    #[test]
    fn expiry_times_are_rounded_up_to_milliseconds() {
        let at = |nanos: u64| (UNIX_EPOCH + Duration::from_nanos(nanos)).__expires_at_ms();
        assert_eq!((at(0), at(1), at(1_000_000), at(1_000_001)), (Some(0), Some(1), Some(1), Some(2)));
        assert_eq!((UNIX_EPOCH - Duration::from_secs(1)).__expires_at_ms(), Some(0));
        let latest = UNIX_EPOCH.checked_add(Duration::from_secs(i64::MAX as u64 / 2)).expect("it is a time");
        assert_eq!(latest.__expires_at_ms(), Some(u64::MAX));
        assert_eq!((7_u64.__expires_at_ms(), Some(7_u64).__expires_at_ms()), (Some(7), Some(7)));
        assert_eq!((None::<u64>.__expires_at_ms(), None::<SystemTime>.__expires_at_ms()), (None, None));
        assert_eq!(7_u64.__expiry_key().first().map(Vec::as_slice).and_then(expiry_of_key), Some(7));
    }
}
