//! Reads and watches at the member that a client uses.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::client::{MemberReader, Watch};
use crate::cluster::client_message::Age;
use crate::error::Result;
use crate::event::Event;
use crate::handle::Answer;
use crate::handle::backend::local::LocalRecords;
use crate::handle::backend::{Reads, RecordSource};
use crate::handle::change::check_log;
use crate::handle::watch::{Feed, Source, StartWatch};
use crate::network::ClusterId;
use crate::read::{Found, LoadPlan, LoadedValues, Read, StoredType};
use crate::schema::{Plan, RecordVtable};
use crate::storage::ChangePosition;
use crate::sync::lock;

/// The records at the member. A read does not keep the client running.
#[derive(Clone, Debug)]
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

    fn execute(&self, plan: Plan, _: &'static RecordVtable, read: Read) -> Answer<Found> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.execute(plan, read).await })
    }
}

impl RecordSource for RemoteRecords {
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues> {
        let reader = self.0.clone();
        Answer::pending(async move { reader.load(&load).await })
    }

    fn watch(&self, _: &'static RecordVtable) -> StartWatch {
        let shared = Arc::clone(&self.0.shared);
        let is_stale = self.0.age == Age::Stale;
        StartWatch::new(move |plan, start, cursor_log| {
            Answer::pending(async move {
                // The member names the log in its answer.
                let watch = Watch::begin(shared, plan, cursor_log, start, is_stale).await?;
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
