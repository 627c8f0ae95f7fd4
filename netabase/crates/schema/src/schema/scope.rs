//! Scopes: the first key field that partitions a record type.

use super::key::{Key, KeyForm, decode_all};
use super::record::{Record, RecordVtable};

/// The functions through which the byte-level core finds the scope of a record.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct ScopeVtable {
    pub form: fn() -> KeyForm,
    pub type_name: fn() -> &'static str,
    /// Returns the scope with which a key begins. `None` if it is not a key of the record type.
    pub(crate) of_key: fn(&[u8]) -> Option<&[u8]>,
}

impl ScopeVtable {
    pub fn of<K: Key>() -> ScopeVtable {
        ScopeVtable { form: K::form, type_name: std::any::type_name::<K>, of_key: leading::<K> }
    }

    /// Fails if the scopes of `other` are encoded in another way.
    pub fn check_same(&self, other: &ScopeVtable) -> Result<(), String> {
        let [ours, theirs] = [self, other].map(|scope| (scope.type_name)());
        if (self.form)() == (other.form)() {
            return Ok(());
        }
        Err(format!("the scopes of the schema have the type `{ours}`, and not `{theirs}`"))
    }
}

impl RecordVtable {
    /// Returns the scope of a key. `None` if the record type has no scopes, or the key is invalid.
    pub fn scope_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        (self.scope?.of_key)(key)
    }
}

/// Marks the first key field of a record type, which has the type `K`, as its scope.
#[doc(hidden)]
#[must_use]
pub const fn scoped<R: Record, K: Key>(vtable: RecordVtable) -> RecordVtable {
    let scope = ScopeVtable { form: K::form, type_name: std::any::type_name::<K>, of_key: of_key::<R, K> };
    RecordVtable { scope: Some(scope), ..vtable }
}

fn of_key<R: Record, K: Key>(key: &[u8]) -> Option<&[u8]> {
    decode_all::<R::Key>(key).ok().and_then(|_| leading::<K>(key))
}

fn leading<K: Key>(key: &[u8]) -> Option<&[u8]> {
    let mut rest = key;
    K::decode(&mut rest).ok().map(|_| &key[..key.len() - rest.len()])
}

/// A value of the field with `#[netabase(scope)]`: a [`Key`], or a `&str` for a `String`.
pub trait IntoScope {
    /// The type of the field.
    type Scope: Key;

    /// Returns the value of the field.
    fn into_scope(self) -> Self::Scope;
}

impl<K: Key> IntoScope for K {
    type Scope = K;

    fn into_scope(self) -> K {
        self
    }
}

impl IntoScope for &str {
    type Scope = String;

    fn into_scope(self) -> String {
        self.to_owned()
    }
}
