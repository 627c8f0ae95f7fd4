//! The names of earlier releases, so that programs which use them compile and behave as before.
//!
//! Rust has no aliases for fields, associated types, and variants with fields. So three old names are declared with
//! their types: a field of `Status`, `Schema::LogEntry` and `Event::Lags`. `CHANGELOG.md` lists all old names.

#![allow(deprecated, reason = "the aliases refer to each other")]

#[cfg(feature = "native")]
use std::panic::{RefUnwindSafe, UnwindSafe};

#[cfg(feature = "handle")]
use crate::cluster::Event;
use crate::schema::{DowngradeTo, RecordOf, RecordSendSync, Schema, UpgradeFrom};

// The compiler ignores `#[deprecated]` on a re-export. So each old trait is a subtrait with a blanket implementation.

/// The former name of [`RecordOf`].
#[deprecated(note = "use `RecordOf`")]
pub trait Member<S: Schema>: RecordOf<S> {}

impl<S: Schema, R: RecordOf<S>> Member<S> for R {}

/// The former name of [`UpgradeFrom`].
#[deprecated(note = "use `UpgradeFrom`")]
pub trait MadeFrom<Before>: UpgradeFrom<Before> {}

impl<Before, T: UpgradeFrom<Before>> MadeFrom<Before> for T {}

/// The former name of [`DowngradeTo`].
#[deprecated(note = "use `DowngradeTo`")]
pub trait WrittenAs<Before>: DowngradeTo<Before> {}

impl<Before, T: DowngradeTo<Before>> WrittenAs<Before> for T {}

/// The former name of [`RecordSendSync`].
#[deprecated(note = "use `RecordSendSync`")]
pub trait RecordThreads: RecordSendSync {}

impl<T: RecordSendSync> RecordThreads for T {}

/// The former name of [`QueryPlan`](crate::QueryPlan).
#[cfg(feature = "handle")]
#[deprecated(note = "use `QueryPlan`")]
pub type Explain = crate::QueryPlan;

/// The former name of [`Idempotent`](crate::Idempotent).
#[cfg(feature = "client")]
#[deprecated(note = "use `Idempotent`")]
pub type Requested<S> = crate::Idempotent<S>;

// A constant is also a pattern, so `match` accepts these like variants, except through a reference. Real variants
// would repeat four more events for every reader.
#[cfg(feature = "handle")]
#[allow(non_upper_case_globals, reason = "they stand for variants")]
impl Event {
    /// The former name of [`Event::BecameLeader`].
    #[deprecated(note = "use `Event::BecameLeader`")]
    pub const Leads: Event = Event::BecameLeader;

    /// The former name of [`Event::LostLeadership`].
    #[deprecated(note = "use `Event::LostLeadership`")]
    pub const LeadsNoLonger: Event = Event::LostLeadership;

    /// The former name of [`Event::GainedVote`].
    #[deprecated(note = "use `Event::GainedVote`")]
    pub const Votes: Event = Event::GainedVote;

    /// The former name of [`Event::LostVote`].
    #[deprecated(note = "use `Event::LostVote`")]
    pub const VotesNoLonger: Event = Event::LostVote;

    /// Returns this event under its former name, if that name is a variant of its own. Readers get both events.
    pub(crate) fn under_former_name(&self) -> Option<Event> {
        match *self {
            Event::FellBehind { rounds } => Some(Event::Lags { rounds }),
            _ => None,
        }
    }
}

// The compiler does not infer these traits, because the options can hold the closures of `ClientRules`. The builders
// never call those closures, so a panic cannot leave a builder half changed.
#[cfg(feature = "native")]
impl<S: Schema> UnwindSafe for crate::Start<S> {}
#[cfg(feature = "native")]
impl<S: Schema> RefUnwindSafe for crate::Start<S> {}
#[cfg(any(feature = "testing", all(test, feature = "paxos")))]
impl<S: Schema> UnwindSafe for crate::testing::Setup<S> {}
#[cfg(any(feature = "testing", all(test, feature = "paxos")))]
impl<S: Schema> RefUnwindSafe for crate::testing::Setup<S> {}

#[cfg(all(test, feature = "paxos"))]
mod tests {
    use std::panic::{RefUnwindSafe, UnwindSafe};

    use serde::{Deserialize, Serialize};

    use crate::prelude::*;
    use crate::requirement::{MadeFrom, RecordThreads, WrittenAs};
    use crate::testing::Cluster;
    use crate::{Event, Explain, LogEntry, Member, Requested, Result, Schema, Status};

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Item {
        #[netabase(key)]
        id: u64,
    }

    #[test]
    fn the_former_names_of_events_are_patterns() {
        let former_name = |event: Event| match event {
            Event::Leads => "Leads",
            Event::LeadsNoLonger => "LeadsNoLonger",
            Event::Votes => "Votes",
            Event::VotesNoLonger => "VotesNoLonger",
            _ => "none",
        };
        let events = [Event::BecameLeader, Event::LostLeadership, Event::GainedVote, Event::LostVote, Event::DiskFull];
        assert_eq!(events.map(former_name), ["Leads", "LeadsNoLonger", "Votes", "VotesNoLonger", "none"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_former_names_of_types_and_traits_work_with_a_node() -> Result<()> {
        async fn explain<S: Schema, R>(db: &Netabase<S>) -> Result<Explain>
        where
            R: Member<S> + RecordThreads + MadeFrom<R> + WrittenAs<R>,
        {
            db.explain(R::all()).await
        }

        fn unwind_safe<T: UnwindSafe + RefUnwindSafe>(builder: T) -> T {
            builder
        }

        drop(unwind_safe(Netabase::<Item>::start()));
        let cluster = unwind_safe(Cluster::<Item>::start(1)).await?;
        let db = cluster.node(0);
        let requested: Requested<Item> = db.request_id([1; 16]);
        requested.put_record(Item { id: 1 }).await?;
        assert_eq!(explain::<Item, Item>(&db).await?.rows, 1);

        let Status { keeper_restarts, paxos_restarts, .. } = db.status().await?;
        assert_eq!(keeper_restarts, paxos_restarts);
        let entry: <Item as Schema>::LogEntry = LogEntry::Put(Item { id: 1 });
        assert_eq!(entry, ItemLogEntry::Put(Item { id: 1 }));
        cluster.shutdown().await
    }
}
