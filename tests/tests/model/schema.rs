//! The application: one schema with all features, in two releases.
//!
//! The next release adds the field `barred` to issues, tasks and notes. Its rules take the rights to a record away from the user that
//! this field names. So they also decide about calls of old programs by a value that those cannot see.

mod records;
mod typed;

use std::ops::Bound;
use std::time::SystemTime;

use netabase::prelude::*;
use netabase::{AgreedRecords, ClientRules, Counter, IntoKey, Record, ScopeAccess, Set};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::records::records;
pub(crate) use self::typed::Typed;
use self::typed::{by_id, by_number, conversions, referred_by};
use crate::call::{Bounds, Edit, INVALID_PRIORITY, INVALID_REASON, INVALID_WORD, Selection, Table};

pub(crate) mod first {
    pub(crate) use super::OfRelease::First as Tagged;
    use super::*;

    records!();
    conversions!();
}

pub(crate) mod next {
    pub(crate) use super::OfRelease::Next as Tagged;
    use super::*;

    records!(barred);
    conversions!(barred);
}

/// A first attempt at the next release. Its check fails if there are two issues.
pub(crate) mod mistaken {
    use super::*;

    records!(
        #[netabase(unique(name = "by_constant", with = constant, key_type = u8, since = 2))]
        barred
    );

    fn constant(_: &Issue) -> Option<u8> {
        Some(0)
    }
}

/// A value whose type depends on the release.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum OfRelease<F, N> {
    First(F),
    Next(N),
}

pub(crate) type Release = OfRelease<(), ()>;
pub(crate) type Handle = OfRelease<Netabase<first::App>, Netabase<next::App>>;

impl Release {
    pub(crate) const FIRST: Release = Release::First(());
    pub(crate) const NEXT: Release = Release::Next(());
}

/// A `Store` cannot have merged fields.
#[derive(NetabaseSchema)]
pub(crate) enum StoreApp {
    Member(first::Member),
    Project(first::Project),
    Issue(first::Issue),
    Claim(first::Claim),
    Task(first::Task),
}

/// Evaluates the expression with the value inside an [`OfRelease`], and with `release` as its module.
macro_rules! with_release {
    ($tagged:expr, $value:pat, $body:expr) => {
        match $tagged {
            $crate::schema::OfRelease::First($value) => {
                #[allow(unused_imports, reason = "only some expressions name a type")]
                use $crate::schema::first as release;
                $body
            }
            $crate::schema::OfRelease::Next($value) => {
                #[allow(unused_imports, reason = "only some expressions name a type")]
                use $crate::schema::next as release;
                $body
            }
        }
    };
}
pub(crate) use with_release;

/// Evaluates the expression with `R` as the Rust type of a table in the module `release`. The table must be in the list.
macro_rules! with_type {
    ($table:expr, all, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim, Task, Note], $body) };
    ($table:expr, stored, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim, Task], $body) };
    ($table:expr, agreed, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim], $body) };
    ($table:expr, generated, $body:expr) => { with_type!($table, [Project, Issue], $body) };
    ($table:expr, [$($name:ident),*], $body:expr) => {
        match $table {
            $($crate::call::Table::$name => {
                type R = release::$name;
                $body
            })*
            #[allow(unreachable_patterns, reason = "only some lists have all tables")]
            table => unreachable!("{table:?} does not have this call"),
        }
    };
}
pub(crate) use with_type;
