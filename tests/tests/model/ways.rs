//! The ways that a call can take to the library: a place, and an interface. Each adapter only encodes and decodes.

pub(crate) mod http;
pub(crate) mod json;
mod typed;

use std::fmt;

use axum::Router;
use netabase::store::Store;
use netabase::{Error, JsonRecords, QueryPlan, Result, SortDirection};

use crate::call::{Call, INVALID_REASON, Op, Outcome, Refusal, Select, Table};
use crate::generate::Kind;
use crate::reference::{Caller, NewField};
use crate::schema::{Handle, StoreApp};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Store,
    Leader,
    Follower,
    Client,
    /// A client that the rules limit.
    User,
    /// A client with a copy of all eventually consistent records.
    Copy,
    Device,
    /// A client without the Rust types.
    Tool,
}

impl Place {
    pub(crate) const ALL: &[Place] = {
        use Place::*;
        &[Store, Leader, Follower, Client, User, Copy, Device, Tool]
    };
}

#[derive(Clone)]
pub(crate) enum Interface {
    Store(Store<StoreApp>),
    Typed(Handle),
    Linearizable(Handle),
    Json(JsonRecords),
    Http(Router),
}

#[derive(Clone)]
pub(crate) struct Way {
    /// The position of its site in the world.
    pub(crate) site: usize,
    pub(crate) place: Place,
    pub(crate) interface: Interface,
    pub(crate) caller: Caller,
    /// With an id, a successful call is made twice.
    pub(crate) request_id: Option<[u8; 16]>,
}

impl Way {
    /// Returns the calls that this way has for a table. A kind that occurs several times is drawn more often.
    pub(crate) fn kinds(&self, table: Table) -> Vec<Kind> {
        use Kind::*;
        let typed = &[Load, Stream, Explain, PutAll, Transaction, Transaction, Transaction, Transaction, Transaction];
        let json = &[Explain, History, Put, Insert, Create, Patch, Remove, RemoveAll, PutAll, Import];
        let mut kinds = match (&self.interface, self.request_id) {
            (Interface::Linearizable(_), _) | (_, Some(_)) if table.is_eventual() => vec![],
            (Interface::Store(_) | Interface::Linearizable(_), Some(_)) => vec![],
            (Interface::Store(_), _) => [Kind::READS, Kind::WRITES, Kind::WRITES, typed, &[Backup]].concat(),
            (Interface::Linearizable(_), _) => [Kind::READS, &[Load, Stream]].concat(),
            (Interface::Typed(_), None) => [Kind::READS, Kind::WRITES, Kind::WRITES, typed].concat(),
            (Interface::Typed(_), Some(_)) => vec![Put, Insert, Create, Update, Remove, Transaction, Transaction],
            (Interface::Json(_), None) => [Kind::READS, json, &[HasUsedNumber, SkipNumbers]].concat(),
            (Interface::Json(_), Some(_)) => vec![Put, Insert, Patch, Remove],
            (Interface::Http(_), None) if table.is_eventual() => {
                vec![Get, Count, Totals, TotalsBy, Pages, Put, Put, Insert, Patch, Remove]
            }
            (Interface::Http(_), None) => {
                vec![Get, Count, Totals, TotalsBy, Pages, Put, Insert, Create, Update, Patch, Remove, Operations]
            }
            (Interface::Http(_), Some(_)) => vec![Put, Insert, Create, Patch, Remove, Operations],
        };
        let is_plain_handle =
            matches!(self.interface, Interface::Typed(_) | Interface::Json(_)) && self.request_id.is_none();
        if is_plain_handle || matches!((&self.interface, self.request_id), (Interface::Store(_), None)) {
            kinds.extend([UpdateAll; 2]);
        }
        if matches!(self.interface, Interface::Store(_) | Interface::Typed(_)) && self.request_id.is_none() {
            kinds.push(CreateAll);
        }
        if is_plain_handle && table.is_eventual() {
            kinds.extend([SaveChanges, Take, ImportMissing, Move].repeat(2));
            kinds.extend([Undo; 3]);
        }
        kinds.retain(|kind| kind.exists_for(table));
        kinds
    }

    /// Returns whether a read includes all acknowledged writes, also on a node that lags.
    pub(crate) fn is_linearizable(&self) -> bool {
        matches!(self.interface, Interface::Linearizable(_) | Interface::Http(_))
    }

    pub(crate) async fn run(&self, call: &Call) -> Outcome {
        let outcome = self.run_once(call).await;
        // Over HTTP, the patch of a missing record fails with 404. Like any failed request, it leaves its key unused.
        let is_not_found =
            matches!((&self.interface, &call.op), (Interface::Http(_), Op::Patch(..))) && outcome == Outcome::of(false);
        if self.request_id.is_some() && !outcome.is_refused() && !is_not_found {
            // A repeated transaction must not run its closure.
            let expected = if matches!(call.op, Op::Transaction(_)) { &Outcome::Done } else { &outcome };
            assert_eq!(&self.run_once(call).await, expected, "a repetition must return the first outcome");
            if matches!(self.interface, Interface::Typed(_) | Interface::Json(_)) {
                let other = Call { table: Table::Member, op: Op::Remove(vec![0, 0]) };
                assert_eq!(
                    self.run_once(&other).await,
                    Outcome::Refused(Refusal::ReusedIdempotencyKey),
                    "another call under the id"
                );
            }
        }
        outcome
    }

    async fn run_once(&self, call: &Call) -> Outcome {
        let place = self.place;
        outcome(match (&self.interface, self.request_id) {
            (Interface::Store(store), _) => typed::on_store(store, call),
            (Interface::Typed(db), None) => Box::pin(typed::on_handle(place, db, call)).await,
            (Interface::Typed(db), Some(id)) => Box::pin(typed::with_request_id(place, db, id, call)).await,
            (Interface::Linearizable(db), _) => Box::pin(typed::linearizable(place, db, call)).await,
            (Interface::Json(records), None) => Box::pin(json::run(self, records, call)).await,
            (Interface::Json(records), Some(id)) => Box::pin(json::with_request_id(self, records, id, call)).await,
            (Interface::Http(router), _) => {
                Ok(http::Client::new(self, router).run(call).await.unwrap_or_else(Outcome::Refused))
            }
        })
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let interface = match self.interface {
            Interface::Store(_) | Interface::Typed(_) => "typed",
            Interface::Linearizable(_) => "linearizable",
            Interface::Json(_) => "JSON",
            Interface::Http(_) => "HTTP",
        };
        write!(f, "{:?} {}, {interface}", self.place, self.site)?;
        if self.caller.new_field != NewField::Lacking {
            f.write_str(", next release")?;
        }
        if let Some(user) = self.caller.user {
            write!(f, ", as user {user}")?;
        }
        f.write_str(if self.request_id.is_some() { ", with a request id" } else { "" })
    }
}

/// Half of the calls with a request id have a fingerprint. The others are compared by their arguments.
fn has_fingerprint(id: [u8; 16]) -> bool {
    id[0] & 1 == 0
}

fn outcome(result: Result<Outcome>) -> Outcome {
    result.unwrap_or_else(|error| Outcome::Refused(refusal(error)))
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::AlreadyExists { .. } => Refusal::AlreadyExists,
        Error::UniqueViolation { .. } => Refusal::UniqueViolation,
        Error::MissingReference { .. } => Refusal::MissingReference,
        Error::StillReferenced { .. } => Refusal::StillReferenced,
        Error::CascadeTooLarge { .. } => Refusal::CascadeTooLarge,
        Error::CheckFailed { .. } => Refusal::CheckFailed,
        Error::Codec { reason, .. } if reason == INVALID_REASON => Refusal::CheckFailed,
        Error::NotAuthorized { .. } => Refusal::NotAllowed,
        Error::InvalidCall { .. } => Refusal::InvalidRequest,
        Error::RequestIdReused { .. } => Refusal::ReusedIdempotencyKey,
        Error::Aborted(_) => Refusal::Aborted,
        Error::Batch { source, .. } | Error::UpdateFailed { source, .. } => refusal(*source),
        error => Refusal::Other(error.to_string()),
    }
}

pub(crate) fn direction(descends: bool) -> SortDirection {
    if descends { SortDirection::Descending } else { SortDirection::Ascending }
}

fn plan_outcome(select: &Select, plan: &QueryPlan) -> Outcome {
    Outcome::of(((!select.leaves_choice()).then_some(plan.index.is_some()), plan.reverse, plan.limit))
}
