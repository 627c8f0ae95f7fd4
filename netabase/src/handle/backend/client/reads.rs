//! Reads and watches at the member that a client uses.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::client::{MemberReader, Watch};
use crate::cluster::client_message::WatchedChange;
use crate::error::Result;
use crate::event::Event;
use crate::handle::Answer;
use crate::handle::backend::local::LocalRecords;
use crate::handle::backend::{Part, Reads, RecordSource};
use crate::handle::change::check_log;
use crate::handle::watch::{Feed, Source, StartWatch};
use crate::network::ClusterId;
use crate::read::{LoadPlan, LoadedValues, StoredType};
use crate::schema::{After, EncodedGroups, KeyForm, Plan, RecordVtable};
use crate::storage::{Change, ChangePosition, Explained, Group, PageKeys};
use crate::sync::lock;

/// The records at the member. A read does not keep the client running.
#[derive(Debug)]
pub(super) struct RemoteRecords(pub(super) MemberReader);

impl Reads for RemoteRecords {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.get(record.id, key).await })
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.get_all(record.id, keys).await })
    }

    fn query(&self, plan: Plan, _: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.query(plan).await })
    }

    fn count(&self, plan: Plan, _: &'static RecordVtable) -> Answer<u64> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.count(plan).await })
    }

    fn totals(&self, plan: Plan, _: &'static RecordVtable) -> Answer<EncodedGroups> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.totals(plan).await })
    }

    fn groups(&self, plan: Plan, _: &'static RecordVtable, form: KeyForm) -> Answer<Vec<Group>> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.groups(plan, form).await })
    }
}

impl RecordSource for RemoteRecords {
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.load(&load).await })
    }

    fn explain(&self, plan: Plan, _: &'static RecordVtable) -> Answer<Explained> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.explain(plan).await })
    }

    fn values(&self, plan: Plan, _: &'static RecordVtable) -> Answer<Part<Result<Bytes>>> {
        let reader = self.0.clone();
        Answer::pending(async move {
            let (values, next) = reader.page(plan).await?;
            Ok(Part { rows: values.into_iter().map(Ok).collect(), next })
        })
    }

    fn keys(&self, plan: Plan, _: &'static RecordVtable) -> Answer<PageKeys> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.keys(plan).await })
    }

    fn entries(&self, plan: Plan, _: &'static RecordVtable) -> Answer<Part<(After, Bytes)>> {
        let reader = self.0.clone();
        Answer::pending(async move {
            let entries = reader.shared.entries(&plan).await?;
            let next = entries.rows.last().filter(|_| entries.has_more).map(|(position, _)| position.clone());
            Ok(Part { rows: entries.rows, next })
        })
    }

    fn history(
        &self,
        record: StoredType,
        key: Option<Bytes>,
        before: Option<ChangePosition>,
        limit: usize,
    ) -> Answer<Vec<(ChangePosition, Change)>> {
        let reader = self.0.clone();
        Answer::pending(async move {
            let changes = reader.shared.history(record.id, key, before, limit).await?;
            let with_place = |WatchedChange { place, key, before, after, .. }| {
                (place, Change { record: record.id, key, before, after })
            };
            Ok(changes.into_iter().map(with_place).collect())
        })
    }

    fn history_start(&self, record: StoredType) -> Answer<Option<u64>> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.shared.history_start(record.id).await })
    }

    fn last_number(&self, record: StoredType) -> Answer<u64> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.last_number(record.id).await })
    }

    fn watch(&self, _: &'static RecordVtable) -> StartWatch {
        let shared = Arc::clone(&self.0.shared);
        StartWatch::new(move |plan, start, cursor_log| {
            Answer::pending(async move {
                // The member names the log in its answer.
                let watch = Watch::begin(shared, plan, cursor_log, start).await?;
                check_log(cursor_log.unwrap_or(watch.log()), watch.log())?;
                Ok(Source::of(Mutex::new(watch)))
            })
        })
    }

    fn local(&self) -> Option<&dyn LocalRecords> {
        None
    }
}

/// The mutex only makes the pending request `Sync`.
impl Feed for Mutex<Watch> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        lock(self).poll_next(cx)
    }

    fn first_unread(&self) -> Option<ChangePosition> {
        lock(self).first_unread()
    }

    fn log(&self) -> ClusterId {
        lock(self).log()
    }
}
