//! Runs a query through each call of each handle, and returns the result as text.

use std::fmt::Debug;

use futures::TryStreamExt as _;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, Random};
use netabase::{JsonQuery, Result};
use netabase_tests::HandleKind;
use netabase_tests::tracker::{Issue, Project, Tracker, User};

use super::modifier::Modifier;

const ISSUES: u64 = 10;
const PROJECTS: u64 = 4;
const USERS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Handle,
    Linearizable,
    Tx,
    Json,
    Store,
    StoreTx,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Call {
    Query,
    First,
    Page,
    Count,
    CountBy,
    Totals,
    TotalsBy,
    Load,
    Stream,
    Live,
    Watch,
    Remove,
}

impl Way {
    pub(super) fn calls(self) -> Vec<Call> {
        use Call::*;
        let others: &[Call] = match self {
            Way::Handle => &[Load, Stream, Live, Watch, Remove],
            Way::Linearizable => &[Load, Stream],
            Way::Tx | Way::StoreTx => &[Load, Remove],
            Way::Json => &[Live, Watch, Remove],
            Way::Store => &[Load, Stream, Remove],
        };
        [&[Query, First, Page, Count, CountBy, Totals, TotalsBy], others].concat()
    }
}

/// The reads that all typed handles have.
macro_rules! read {
    ($db:expr, $call:expr, $query:expr $(, $wait:tt)?) => {
        match $call {
            Call::Query => $db.query($query)$(.$wait)?.map(text),
            Call::First => $db.first($query)$(.$wait)?.map(text),
            Call::Page => $db.page($query, None)$(.$wait)?.map(|page| text(page.records)),
            Call::Count => $db.count($query)$(.$wait)?.map(text),
            Call::CountBy => $db.count_by::<u64, _>($query)$(.$wait)?.map(text),
            Call::Totals => $db.totals::<u8, _>($query, Issue::by_priority)$(.$wait)?.map(text),
            Call::TotalsBy => {
                $db.totals_by::<u64, u8, _>($query, Issue::by_project, Issue::by_priority)$(.$wait)?.map(text)
            }
            Call::Load => $db.load($query, None)$(.$wait)?.map(|page| {
                let project = page.records.first().map(|issue| page.referenced.get_record::<Project>(issue.project));
                text((&page.records, project))
            }),
            call => unreachable!("{call:?} differs between the handles"),
        }
    };
}

fn text(result: impl Debug) -> String {
    format!("{result:?}")
}

pub(super) struct Handles {
    cluster: Cluster<Tracker>,
    db: Netabase<Tracker>,
    store: Store<Tracker>,
    issues: Vec<Issue>,
}

impl Handles {
    pub(super) async fn start(kind: HandleKind) -> Result<Handles> {
        let cluster = Cluster::start(1).await?;
        let db = kind.of(&cluster).await?;
        let store = Store::open("", StoreKind::Memory)?;

        let projects = || (1..=PROJECTS).map(|id| Project { id });
        let users = || (0..USERS).map(|id| User { id, tenant: 0, email: id.to_string() });
        db.put_records(projects()).await?;
        db.put_records(users()).await?;
        store.put_records(projects())?;
        store.put_records(users())?;
        Ok(Handles { cluster, db, store, issues: Vec::new() })
    }

    pub(super) async fn fill(&mut self, seed: u64) -> Result<()> {
        let mut random = Random::new(seed);
        let issue = |id| Issue {
            id,
            project: 1 + random.below(PROJECTS),
            assignee: Some(random.below(USERS)),
            priority: random.below(100) as u8,
            ..Issue::default()
        };
        self.issues = (1..=ISSUES).map(issue).collect();
        self.store.put_records(self.issues.clone())?;
        self.db.put_records(self.issues.clone()).await.map(drop)
    }

    pub(super) async fn run(&self, way: Way, call: Call, modifiers: &[Modifier]) -> Result<String> {
        let start = &self.issues[self.issues.len() / 2];
        let result = if way == Way::Json {
            let first = JsonQuery::index("project").from(2);
            self.in_json(call, &modifiers.iter().fold(first, |query, it| it.json(query, start))).await?
        } else {
            let first = Issue::by_project(2..);
            self.typed(way, call, modifiers.iter().fold(first, |query, it| it.typed(query, start))).await?
        };
        if call == Call::Remove { self.put_back(way).await } else { Ok(result) }
    }

    /// Returns the records that were removed.
    async fn put_back(&self, way: Way) -> Result<String> {
        let is_store = matches!(way, Way::Store | Way::StoreTx);
        let left = if is_store { self.store.query(Issue::all())? } else { self.db.query(Issue::all()).await? };
        let removed: Vec<_> = self.issues.iter().filter(|issue| !left.contains(issue)).cloned().collect();
        if is_store {
            self.store.put_records(removed.clone())?;
        } else {
            self.db.put_records(removed.clone()).await?;
        }
        Ok(text(removed))
    }

    async fn typed(&self, way: Way, call: Call, query: Query<Issue>) -> Result<String> {
        let Handles { db, store, .. } = self;
        match (way, call) {
            (Way::Handle, Call::Stream) => db.stream(query).try_collect::<Vec<_>>().await.map(text),
            (Way::Handle, Call::Live) => db.live(query).await?.next().await.transpose().map(text),
            (Way::Handle, Call::Watch) => db.watch(query).with_current().await?.next_current().await.map(text),
            (Way::Handle, Call::Remove) => db.remove_records(query).await.map(text),
            (Way::Handle, _) => read!(db, call, query, await),
            (Way::Linearizable, Call::Stream) => {
                db.linearizable().stream(query).await?.try_collect::<Vec<_>>().await.map(text)
            }
            (Way::Linearizable, _) => read!(db.linearizable(), call, query, await),
            (Way::Tx, Call::Remove) => db.transaction(|tx| tx.remove_records(query.clone())).await.map(text),
            (Way::Tx, _) => Ok(db.transaction(async |tx| read!(tx, call, query.clone(), await)).await?.1),
            (Way::Store, Call::Stream) => store.stream(query).collect::<Result<Vec<_>>>().map(text),
            (Way::Store, Call::Remove) => store.remove_records(query).map(text),
            (Way::Store, _) => read!(store, call, query),
            (Way::StoreTx, Call::Remove) => store.transaction(|tx| tx.remove_records(query)).map(text),
            (Way::StoreTx, _) => store.transaction(|tx| read!(tx, call, query)),
            (Way::Json, _) => unreachable!("JSON has queries of its own"),
        }
    }

    async fn in_json(&self, call: Call, query: &JsonQuery) -> Result<String> {
        let records = self.db.json()?;
        match call {
            Call::Query => records.query("issue", query).await.map(text),
            Call::First => records.first("issue", query).await.map(text),
            Call::Page => records.page("issue", query, None).await.map(|page| text(page.records)),
            Call::Count => records.count("issue", query).await.map(text),
            Call::CountBy => records.count_by("issue", query, 1).await.map(text),
            Call::Totals => records.totals("issue", query, "priority").await.map(text),
            Call::TotalsBy => records.totals_by("issue", query, "project", "priority").await.map(text),
            Call::Live => records.live("issue", query).await?.next().await.transpose().map(text),
            Call::Watch => {
                let mut changes = records.watch("issue", query, None).await?;
                let mut current = Vec::new();
                while let Some(record) = changes.next_current().await? {
                    current.push(record);
                }
                Ok(text(current))
            }
            Call::Remove => records.remove_records("issue", query).await.map(text),
            Call::Load | Call::Stream => unreachable!("JSON lacks {call:?}"),
        }
    }

    pub(super) async fn shutdown(self) -> Result<()> {
        self.cluster.shutdown().await
    }
}
