//! The kinds of read, and the one function that executes them.
//!
//! ```text
//! Store ──────────────────────────────────┐
//! node, copy: typed calls and JSON ───────┼─▶ execute(rows, may_read, plan, read) ─▶ Found
//! client, HTTP ─▶ the rights of the user ─┘
//! transaction, or a client whose member lacks its index ─▶ the values of `Read::records` ─▶ `Read::of_values` ─▶ Found
//! ```
//! The code between a call and this file forwards every kind. So a new kind needs only:
//! 1. Here: a line in `reads!`, and the arms that the compiler asks for. In `execute`, `select()` yields the readable rows of the
//!    plan. A function that decodes the result for several calls also belongs here.
//! 2. Its public calls, which pass the kind to `read`, as `explain` does in `handle/read.rs`, `store.rs` and `handle/json/browse.rs`.
//!
//! Invariants:
//! - A result has nothing of a record that `may_read` hides. So the position after a page is that of a readable record.
//! - Each result but that of [`All`] fits into one message.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::part::{self, Part};
use crate::error::{Error, Result};
use crate::machine::last_number;
use crate::schema::{After, EncodedGroups, KeyForm, Plan, RecordVtable};
use crate::storage::{
    Change, ChangePosition, Explained, Group, MayRead, RowsExt, count, groups, history, history_start, totals,
};
#[cfg(feature = "handle")]
use crate::storage::{groups_of_values, records_to_total, totals_of_values};

/// A kind of read, with the type of its result.
pub(crate) trait ReadKind: Into<Read> + Send + 'static {
    type Output: Send + 'static;

    /// Fails if a member has answered with the result of another kind.
    fn output(found: Found) -> Result<Self::Output>;
}

/// Declares a struct for each kind, and the enums that carry any kind and any result.
macro_rules! reads {
    ($($(#[$doc:meta])* $kind:ident { $($field:ident: $type:ty),* } -> $output:ty;)*) => {
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub(crate) enum Read {
            $($kind($kind),)*
        }

        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub(crate) enum Found {
            $($kind($output),)*
        }

        $(
            $(#[$doc])*
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
            pub(crate) struct $kind {
                $(pub(crate) $field: $type,)*
            }

            impl From<$kind> for Read {
                fn from(kind: $kind) -> Read {
                    Read::$kind(kind)
                }
            }

            impl ReadKind for $kind {
                type Output = $output;

                fn output(found: Found) -> Result<$output> {
                    match found {
                        Found::$kind(output) => Ok(output),
                        _ => Err(Error::Network { reason: "the member sent an invalid answer".into() }),
                    }
                }
            }
        )*
    };
}

reads! {
    /// The values that the plan selects, however many they are. It may end after it has skipped this many rows.
    All { skipped_max: usize } -> Part<Bytes>;
    /// The first values that the plan selects.
    Values {} -> Part<Bytes>;
    /// The first positions, each with the round of the last write.
    Keys {} -> Part<(After, u64)>;
    /// The first positions, each with its value.
    Entries {} -> Part<(After, Bytes)>;
    /// The number of records.
    Count {} -> u64;
    /// The number of records for each value of the first fields, which have this layout.
    Groups { form: KeyForm } -> Vec<Group>;
    /// The totals that the plan names.
    Totals {} -> EncodedGroups;
    /// Which rows the plan reads.
    Explain {} -> Explained;
    /// The last changes of the plan's record type or of one key, the newest first.
    History { key: Option<Bytes>, before: Option<ChangePosition>, limit: u32 } -> Vec<PlacedChange>;
    /// The oldest round with all its changes to the plan's record type.
    HistoryStart {} -> u64;
    /// The greatest generated number of the plan's record type that is used up.
    LastNumber {} -> u64;
}

/// A change of a record of the plan's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlacedChange {
    pub(crate) place: ChangePosition,
    pub(crate) round: u64,
    pub(crate) key: Bytes,
    pub(crate) before: Option<(u64, Bytes)>,
    pub(crate) after: Option<Bytes>,
    /// Only in a watch: whether `after` is missing although the record still exists.
    pub(crate) has_left: bool,
}

impl PlacedChange {
    pub(crate) fn new(place: ChangePosition, round: u64, Change { key, before, after, .. }: Change) -> Self {
        PlacedChange { place, round, key, before, after, has_left: false }
    }
}

/// `may_read` is `None` if no rules limit the caller.
pub(crate) fn execute(
    rows: &impl RowsExt,
    may_read: Option<MayRead<'_>>,
    plan: &Plan,
    vtable: &RecordVtable,
    read: &Read,
) -> Result<Found> {
    let select = || Result::<_>::Ok(rows.select(plan, vtable)?.readable(may_read));
    let page = || part::first_rows(rows, may_read, plan, vtable);

    Ok(match read {
        Read::All(All { skipped_max }) => {
            let (values, next) = select()?.first_values(*skipped_max)?;
            Found::All(Part { rows: values, next })
        }
        Read::Values(_) => Found::Values(page().up_to_error()?.map(|row| row.value)),
        Read::Keys(_) => Found::Keys(page().whole()?.map(|row| (row.place(), row.round))),
        Read::Entries(_) => Found::Entries(page().whole()?.map(|row| (row.place(), row.value))),
        Read::Count(_) => Found::Count(count(rows, plan, vtable, may_read)?),
        Read::Groups(Groups { form }) => Found::Groups(groups(rows, (plan, vtable), form, may_read)?),
        Read::Totals(_) => Found::Totals(totals(rows, plan, vtable, may_read)?),
        Read::Explain(_) => Found::Explain(select()?.explain(plan)?),

        Read::History(_) | Read::HistoryStart(_) if may_read.is_some() => {
            let reason = "the rules of the cluster limit this client: connect with an invite for an admin";
            return Err(Error::NotAuthorized { reason: reason.into() });
        }
        Read::History(History { key, before, limit }) => {
            let changes = history(rows, plan.record, key.as_deref(), *before, *limit as usize)?.into_iter();
            Found::History(changes.map(|(place, change)| PlacedChange::new(place, place.round, change)).collect())
        }
        Read::HistoryStart(_) => Found::HistoryStart(history_start(rows, plan.record)?),

        // The number could be the key of a hidden record.
        Read::LastNumber(_) if may_read.is_some() => Found::LastNumber(0),
        Read::LastNumber(_) => Found::LastNumber(last_number(rows, plan.record)?),
    })
}

#[cfg(feature = "handle")]
impl Read {
    /// Returns the plan of the records from which [`of_values`](Self::of_values) computes the result. `None` if the read needs rows.
    pub(crate) fn records(&self, plan: &Plan) -> Option<Plan> {
        match self {
            Read::All(_) | Read::Values(_) | Read::Count(_) => Some(plan.clone()),
            Read::Groups(_) => Some(plan.whole()),
            Read::Totals(_) => Some(records_to_total(plan)),
            Read::Keys(_)
            | Read::Entries(_)
            | Read::Explain(_)
            | Read::History(_)
            | Read::HistoryStart(_)
            | Read::LastNumber(_) => None,
        }
    }

    /// Returns the result for a caller without rows: a transaction, or a client whose member lacks its index.
    pub(crate) fn of_values(&self, values: Vec<Bytes>, plan: &Plan, vtable: &RecordVtable) -> Result<Found> {
        Ok(match self {
            Read::All(_) => Found::All(Part { rows: values, next: None }),
            Read::Values(_) => Found::Values(Part { rows: values, next: None }),
            Read::Count(_) => Found::Count(values.len() as u64),
            Read::Groups(Groups { form }) => Found::Groups(groups_of_values(&values, plan, vtable, form)?),
            Read::Totals(_) => Found::Totals(totals_of_values(&values, plan, vtable)?),
            Read::Keys(_)
            | Read::Entries(_)
            | Read::Explain(_)
            | Read::History(_)
            | Read::HistoryStart(_)
            | Read::LastNumber(_) => unreachable!("`records` returns no plan for this read"),
        })
    }
}

#[cfg(feature = "paxos")]
impl Found {
    /// Returns the selected values, which a member converts for a client with another version.
    pub(crate) fn values_mut(&mut self) -> Vec<&mut Bytes> {
        match self {
            Found::All(part) | Found::Values(part) => part.rows.iter_mut().collect(),
            Found::Entries(part) => part.rows.iter_mut().map(|(_, value)| value).collect(),
            Found::Keys(_)
            | Found::Count(_)
            | Found::Groups(_)
            | Found::Totals(_)
            | Found::Explain(_)
            | Found::History(_)
            | Found::HistoryStart(_)
            | Found::LastNumber(_) => Vec::new(),
        }
    }
}
