//! The arguments of `range`, `prefix` and the generated `by_…` functions, and their conversion to byte bounds.
//!
//! The traits are public because they appear in the signatures of queries. Users meet them mainly in compile errors, so
//! each has its own messages.

mod several;

use std::any::TypeId;
use std::ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

pub use self::several::{AnyOf, Matching, any_of, matching};
use super::bounds::Bounds;
use super::condition::Target;
use super::key::{IntoField, Key, KeyParts, KeyValue, Text, escape};

/// What the argument of a query selects.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum Selection {
    Range(Bounds),
    /// The records that are not in the index.
    Missing,
    AnyOf(Vec<Selection>),
    /// The references to records of this Rust type that meet the conditions.
    Matching(TypeId, Target),
}

impl Selection {
    /// Turns a selection in one field into that of the keys in which it follows `prefix`.
    #[must_use]
    pub fn after_fields(self, prefix: &[u8]) -> Selection {
        match self {
            Selection::Range(bounds) => Selection::Range(bounds.after_fields(prefix)),
            Selection::Missing => Selection::Range(Bounds::nothing().after_fields(prefix)),
            Selection::AnyOf(all) => Selection::AnyOf(all.into_iter().map(|one| one.after_fields(prefix)).collect()),
            // No index over several fields is a reference, so the query fails.
            matching @ Selection::Matching(..) => matching,
        }
    }
}

/// A value that converts to the key type `K`: `7`, `"name"`, `(7, 3)`, or the key itself.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be used as `{K}`",
    label = "expected a value that converts to `{K}`",
    note = "pass the type of the key field: convert a number first, for example with `u64::from(..)` or \
            `u64::try_from(..)?`, and pass your own key type as it is, `Id(7)`; a key with several fields takes a \
            tuple"
)]
pub trait IntoKey<K> {
    /// Converts the value to the key.
    fn into_key(self) -> K;
}

#[diagnostic::do_not_recommend]
impl<K: Key, T: Into<K>> IntoKey<K> for T {
    fn into_key(self) -> K {
        self.into()
    }
}

/// A range of keys: `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..`, or [`starts_with`] for strings.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a range of `{K}`",
    label = "expected a range such as `a..b`, `a..=b`, `a..` or `..`",
    note = "to read a single key, use `get_record`; for string keys, `starts_with(\"…\")` is a range"
)]
pub trait IntoRange<K> {
    #[doc(hidden)]
    fn into_range(self) -> Selection;
}

/// The search argument for an index over a field of type `P`: a value, a range of values, or [`starts_with`] for strings.
/// For an index over several fields, `P` is their tuple, and [`leading`] selects by the first ones.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is neither a value nor a range of `{P}`",
    label = "expected a value, or a range such as `a..=b`",
    note = "pass the type of the indexed field: convert a number first, for example with `i64::from(..)`, and pass \
            your own key type as it is, `Status::Open`; `starts_with(\"…\")` works only for strings",
    note = "for an index over several fields, pass a tuple, a range of tuples, or `leading(..)` with the first fields; \
            each value must have the type of its field"
)]
pub trait IntoSelection<P> {
    #[doc(hidden)]
    fn into_selection(self) -> Selection;
}

/// The first fields of a composite key or of an index over several fields: one value, or a tuple.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a prefix of `{K}`",
    label = "expected the first fields of a composite key: one value, or a tuple",
    note = "only a key with several fields has prefixes; to search for the start of a string, use \
            `range(starts_with(\"…\"))`"
)]
pub trait IntoPrefix<K> {
    #[doc(hidden)]
    fn into_prefix(self) -> Bounds;
}

fn encoded<T>((lower, upper): (Bound<T>, Bound<T>), bytes: impl Fn(T) -> Vec<u8>) -> Bounds {
    Bounds::between(lower.map(&bytes), upper.map(&bytes))
}

macro_rules! ranges {
    ($($t:ty, $range:ident => $ends:expr;)*) => { $(
        impl<K: Key, T: IntoKey<K>> IntoRange<K> for $t {
            fn into_range(self) -> Selection {
                let $range = self;
                Selection::Range(encoded($ends, |value: T| value.into_key().to_bytes()))
            }
        }
        #[diagnostic::do_not_recommend]
        impl<P: Key, T: IntoField<P>> IntoSelection<P> for $t {
            fn into_selection(self) -> Selection {
                let $range = self;
                Selection::Range(encoded($ends, |value: T| value.into_field().to_bytes()))
            }
        }
    )* };
}

ranges! {
    Range<T>, range => (Bound::Included(range.start), Bound::Excluded(range.end));
    RangeFrom<T>, range => (Bound::Included(range.start), Bound::Unbounded);
    RangeTo<T>, range => (Bound::Unbounded, Bound::Excluded(range.end));
    RangeToInclusive<T>, range => (Bound::Unbounded, Bound::Included(range.end));
    Between<T>, range => (range.0, range.1);
    RangeInclusive<T>, range => {
        let (first, last) = range.into_inner();
        (Bound::Included(first), Bound::Included(last))
    };
}

/// A range with any kind of ends. Created by [`between`].
#[derive(Clone, Debug)]
pub struct Between<T>(Bound<T>, Bound<T>);

/// Selects a range whose ends are included, excluded or open: `Order::by_total(between(Bound::Excluded(10), Bound::Unbounded))`.
pub fn between<T>(lower: Bound<T>, upper: Bound<T>) -> Between<T> {
    Between(lower, upper)
}

impl<K> IntoRange<K> for RangeFull {
    fn into_range(self) -> Selection {
        Selection::Range(Bounds::everything())
    }
}

#[diagnostic::do_not_recommend]
impl<P> IntoSelection<P> for RangeFull {
    fn into_selection(self) -> Selection {
        Selection::Range(Bounds::everything())
    }
}

/// All strings with a given prefix. Created by [`starts_with`].
#[derive(Clone, Debug)]
pub struct StartsWith(String);

/// Selects the strings that start with `prefix`, for a string key or a string index.
///
/// Examples: `Package::range(starts_with("lib"))`, `Account::by_city(starts_with("Par"))`. Case-sensitive. An empty
/// prefix selects everything.
pub fn starts_with(prefix: impl Into<String>) -> StartsWith {
    StartsWith(prefix.into())
}

impl StartsWith {
    fn bounds<P: Text>(&self) -> Bounds {
        let mut prefix = Vec::new();
        escape(P::__fold(&self.0).as_bytes(), &mut prefix);
        Bounds::starting_with(prefix)
    }
}

#[diagnostic::do_not_recommend]
impl<K: KeyParts<Parts: Text>> IntoRange<K> for StartsWith {
    fn into_range(self) -> Selection {
        Selection::Range(self.bounds::<K::Parts>())
    }
}

#[diagnostic::do_not_recommend]
impl<P: Text> IntoSelection<P> for StartsWith {
    fn into_selection(self) -> Selection {
        Selection::Range(self.bounds::<P>())
    }
}

/// All keys with given first fields. Created by [`leading`].
#[derive(Clone, Debug)]
pub struct Leading<T>(T);

/// Selects the records with these first fields, for an index over several fields.
///
/// `Account::by_city_balance(leading("Paris"))` returns all accounts in Paris, sorted by balance. `leading(("Paris",
/// 10))` fixes two fields; the remaining fields can have any value. For a range in the next field, add
/// [`then`](Leading::then). For a composite key, use `Entry::prefix(7)` instead.
pub fn leading<T>(fields: T) -> Leading<T> {
    Leading(fields)
}

#[diagnostic::do_not_recommend]
impl<P, T: IntoFirst<P>> IntoSelection<P> for Leading<T> {
    fn into_selection(self) -> Selection {
        Selection::Range(Bounds::starting_with(self.0.into_first()))
    }
}

/// All keys with given first fields, and a selection in the next one. Created by [`Leading::then`].
#[derive(Clone, Debug)]
pub struct Then<T, S>(T, S);

impl<T> Leading<T> {
    /// Also selects by the next field: `leading("Paris").then(10..=20)`, or `leading(7).then(starts_with("a"))`.
    ///
    /// This works for an index over several fields, and in `range` for a composite key.
    pub fn then<S>(self, next: S) -> Then<T, S> {
        Then(self.0, next)
    }
}

#[diagnostic::do_not_recommend]
impl<P, T: IntoFirst<P>, S: IntoSelection<T::Next>> IntoSelection<P> for Then<T, S> {
    fn into_selection(self) -> Selection {
        self.1.into_selection().after_fields(&self.0.into_first())
    }
}

#[diagnostic::do_not_recommend]
impl<K: KeyParts, T: IntoFirst<K::Parts>, S: IntoSelection<T::Next>> IntoRange<K> for Then<T, S> {
    fn into_range(self) -> Selection {
        self.into_selection()
    }
}

#[diagnostic::do_not_recommend]
impl<K: KeyParts, T: IntoFirst<K::Parts>> IntoPrefix<K> for T {
    fn into_prefix(self) -> Bounds {
        Bounds::starting_with(self.into_first())
    }
}

/// The first fields of the tuple `P`: one value, or a tuple.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the beginning of `{P}`",
    label = "expected the first fields: one value, or a tuple"
)]
pub trait IntoFirst<P> {
    /// The type of the field after these.
    type Next;

    fn into_first(self) -> Vec<u8>;
}

/// The first `N` fields of a tuple.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "a key of `{Self}` has fewer than {N} fields",
    label = "expected a key with more fields"
)]
pub trait FirstFields<const N: usize> {
    type Parts: Key;
    /// The type of the field after these, or `()`.
    type Next;
}

macro_rules! first_fields {
    ($($n:literal ($($p:ident)*) $next:tt of ($($all:ident)*);)*) => { $(
        impl<$($all: Key),*> FirstFields<$n> for ($($all,)*) {
            type Parts = ($($p,)*);
            type Next = $next;
        }
    )* };
}

first_fields! {
    1 (A) B of (A B); 2 (A B) () of (A B);
    1 (A) B of (A B C); 2 (A B) C of (A B C); 3 (A B C) () of (A B C);
    1 (A) B of (A B C D); 2 (A B) C of (A B C D); 3 (A B C) D of (A B C D); 4 (A B C D) () of (A B C D);
    1 (A) B of (A B C D E); 2 (A B) C of (A B C D E); 3 (A B C) D of (A B C D E);
    4 (A B C D) E of (A B C D E); 5 (A B C D E) () of (A B C D E);
    1 (A) B of (A B C D E F); 2 (A B) C of (A B C D E F); 3 (A B C) D of (A B C D E F);
    4 (A B C D) E of (A B C D E F); 5 (A B C D E) F of (A B C D E F);
    6 (A B C D E F) () of (A B C D E F);
}

/// Every key type but `Option`.
#[doc(hidden)]
pub trait NoOption {}

/// For a field that is itself a key of the type `Option`, in an index over several fields.
#[diagnostic::do_not_recommend]
impl<P: Key, T: IntoField<P>> IntoSelection<Option<P>> for Option<T> {
    fn into_selection(self) -> Selection {
        Selection::Range(Bounds::exactly(&IntoField::<Option<P>>::into_field(self)))
    }
}

#[diagnostic::do_not_recommend]
impl<P: Key + NoOption> IntoSelection<P> for Option<P> {
    fn into_selection(self) -> Selection {
        self.map_or(Selection::Missing, |key| Selection::Range(Bounds::exactly(&key)))
    }
}

#[diagnostic::do_not_recommend]
impl<T, P: FirstFields<1>> IntoFirst<P> for Option<T>
where
    (Option<T>,): IntoField<P::Parts>,
{
    type Next = P::Next;

    fn into_first(self) -> Vec<u8> {
        (self,).into_field().to_bytes()
    }
}

// One impl per source type. A blanket impl could not distinguish a value from a tuple, and would leave the type of
// integer literals open; with these impls, the type of the key field selects exactly one.
macro_rules! values {
    ($([$($g:tt)*] $t:ty;)*) => { $(
        impl<$($g)*> NoOption for $t {}

        #[diagnostic::do_not_recommend]
        impl<$($g)* P: Key> IntoSelection<P> for $t
        where
            $t: IntoField<P>,
        {
            fn into_selection(self) -> $crate::schema::Selection {
                $crate::schema::Selection::Range(Bounds::exactly(&self.into_field()))
            }
        }

        #[diagnostic::do_not_recommend]
        impl<$($g)* P: FirstFields<1>> IntoFirst<P> for $t
        where
            ($t,): IntoField<P::Parts>,
        {
            type Next = P::Next;

            fn into_first(self) -> Vec<u8> {
                (self,).into_field().to_bytes()
            }
        }
    )* };
}

pub(super) use values;

values! {
    [] u8; [] u16; [] u32; [] u64; [] u128;
    [] i8; [] i16; [] i32; [] i64; [] i128;
    [] bool; [] char;
    [] String; ['a,] &'a str; ['a,] &'a String;
    [] Vec<u8>; ['a,] &'a [u8]; ['a,] &'a Vec<u8>;
    [const N: usize,] [u8; N]; ['a, const N: usize,] &'a [u8; N];
    [T: KeyValue,] T;
}

macro_rules! tuples {
    ($($n:literal ($($t:ident)*);)*) => { $(
        impl<$($t),*> NoOption for ($($t,)*) {}

        #[diagnostic::do_not_recommend]
        impl<P: Key, $($t),*> IntoSelection<P> for ($($t,)*)
        where
            ($($t,)*): IntoField<P>,
        {
            fn into_selection(self) -> Selection {
                Selection::Range(Bounds::exactly(&self.into_field()))
            }
        }

        #[diagnostic::do_not_recommend]
        impl<P: FirstFields<$n>, $($t),*> IntoFirst<P> for ($($t,)*)
        where
            ($($t,)*): IntoField<P::Parts>,
        {
            type Next = P::Next;

            fn into_first(self) -> Vec<u8> {
                self.into_field().to_bytes()
            }
        }
    )* };
}

tuples! { 1 (A); 2 (A B); 3 (A B C); 4 (A B C D); 5 (A B C D E); 6 (A B C D E F); }
