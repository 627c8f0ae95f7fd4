//! Selections of several values: those in a list, and the keys of the records that another query selects.

use std::any::TypeId;
use std::fmt;

use super::{IntoRange, IntoSelection, Selection};
use crate::schema::key::KeyParts;
use crate::schema::query::Query;
use crate::schema::record::Record;

/// Any of several selections. Created by [`any_of`].
#[derive(Clone, Debug)]
pub struct AnyOf<T>(Vec<T>);

/// Selects the records with any of these values: `Article::by_author(any_of([1, 7, 9]))`, or `Article::range(any_of(ids))`.
///
/// The records come in the order of their keys, and each one once. A value can also be a range or a [`leading`](super::leading).
/// Without a value, nothing is selected. There can be up to 10,000.
pub fn any_of<T>(values: impl IntoIterator<Item = T>) -> AnyOf<T> {
    AnyOf(values.into_iter().collect())
}

#[diagnostic::do_not_recommend]
impl<P, T: IntoSelection<P>> IntoSelection<P> for AnyOf<T> {
    fn into_selection(self) -> Selection {
        Selection::AnyOf(self.0.into_iter().map(T::into_selection).collect())
    }
}

#[diagnostic::do_not_recommend]
impl<K: KeyParts, T: IntoSelection<K::Parts>> IntoRange<K> for AnyOf<T> {
    fn into_range(self) -> Selection {
        self.into_selection()
    }
}

/// The references to the records of a query. Created by [`matching`].
pub struct Matching<R: Record>(Query<R>);

/// Selects the records that refer to one of these: `Comment::by_article(matching(Article::by_author(7)))`.
///
/// The field must have `references(R)`. The records come in the order of their keys. `query` is
/// [only a condition](Query#inner-queries). A record that the rules hide from a client never matches.
pub fn matching<R: Record>(query: Query<R>) -> Matching<R> {
    Matching(query)
}

#[diagnostic::do_not_recommend]
impl<P, R: Record> IntoSelection<P> for Matching<R> {
    fn into_selection(self) -> Selection {
        Selection::Matching(TypeId::of::<R>(), self.0.into_target())
    }
}

impl<R: Record> Clone for Matching<R> {
    fn clone(&self) -> Self {
        Matching(self.0.clone())
    }
}

impl<R: Record> fmt::Debug for Matching<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Matching").field(&self.0).finish()
    }
}
