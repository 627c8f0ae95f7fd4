//! Reads and watches of records that are in this process.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::watch;

use super::outages::Outages;
use super::{Reads, RecordSource};
use crate::error::{Error, Result};
use crate::event::{Event, Hub, Watcher};
use crate::eventual::{EventualStore, check_not_stuck};
use crate::handle::Answer;
use crate::handle::change::check_log;
use crate::handle::watch::{Feed, Source, StartWatch};
use crate::network::ClusterId;
use crate::read::execute::All;
use crate::read::{Found, LoadPlan, LoadedValues, Read, StoredType, execute, long, typed};
use crate::schema::{Plan, RecordVtable};
use crate::storage::{ChangePosition, RowsExt, View, as_written};
use crate::timing::Timer;

/// The stores of a node, or the copy of a client.
pub(crate) trait LocalRecords: Send + Sync {
    /// Returns the newest view of the records of this type.
    fn view_of(&self, vtable: &RecordVtable) -> Result<View>;

    /// Returns the hub that delivers the changes of the records of this type, and the id of the log that numbers them.
    fn changes_of(&self, vtable: &RecordVtable) -> Result<(Arc<Hub>, ClusterId)>;

    /// Starts to measure a read, if there are metrics.
    fn read_timer(&self) -> Option<Timer<'_>> {
        None
    }

    /// Returns a receiver that changes when the watches of this type must report an outage.
    fn outages_of(&self, _: &RecordVtable) -> Option<watch::Receiver<bool>> {
        None
    }
}

impl LocalRecords for EventualStore {
    fn view_of(&self, _: &RecordVtable) -> Result<View> {
        self.view()
    }

    fn changes_of(&self, _: &RecordVtable) -> Result<(Arc<Hub>, ClusterId)> {
        Ok(self.changes())
    }
}

fn read<T>(records: &impl LocalRecords, vtable: &RecordVtable, read: impl FnOnce(&View) -> Result<T>) -> Answer<T> {
    let _timer = records.read_timer();
    Answer::ready(match records.view_of(vtable) {
        Ok(ref view) => read(view),
        Err(error) => Err(error),
    })
}

/// Like `read`, but may take long.
fn query<T: Send + 'static>(
    records: &impl LocalRecords,
    vtable: &RecordVtable,
    read: impl Fn(&View) -> Result<T> + Send + 'static,
) -> Answer<T> {
    let _timer = records.read_timer();
    let mut view = match records.view_of(vtable) {
        Ok(view) => view,
        Err(error) => return Answer::ready(Err(error)),
    };
    match long::briefly(&mut view, &read) {
        Some(result) => Answer::ready(result),
        None => Answer::pending(long::patiently(view, read)),
    }
}

fn value_in(view: &View, record: StoredType, key: &[u8]) -> Result<Option<Bytes>> {
    match view.record(record.id, record.vtable, key)? {
        Some((_round, value)) if record.vtable.has_retired_fields => {
            as_written(view, record.id, record.vtable, key, value).map(Some)
        }
        Some((_round, value)) => Ok(Some(value)),
        None => check_not_stuck(view, record.id, record.vtable, key).map(|()| None),
    }
}

impl<L: LocalRecords> Reads for L {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        read(self, record.vtable, |view| value_in(view, record, &key))
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        read(self, record.vtable, |view| keys.iter().map(|key| value_in(view, record, key)).collect())
    }

    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        let _timer = self.read_timer();
        let mut view = match self.view_of(vtable) {
            Ok(view) => view,
            Err(error) => return Answer::ready(Err(error)),
        };

        let all = All { skipped_max: long::brief_skipped_max() };
        let (first, rest) = match long::briefly(&mut view, |view| typed::read(view, &plan, vtable, all)) {
            Some(Ok(part)) => match part.rest_of(plan) {
                Some(rest) => (part.rows, rest),
                None => return Answer::ready(Ok(part.rows)),
            },
            Some(Err(error)) => return Answer::ready(Err(error)),
            None => (Vec::new(), plan),
        };
        Answer::pending(long::patiently(view, move |view| {
            let mut values = typed::values(view, &rest, vtable)?;
            values.splice(..0, first);
            Ok(values)
        }))
    }

    fn execute(&self, plan: Plan, vtable: &'static RecordVtable, read: Read) -> Answer<Found> {
        query(self, vtable, move |view| execute(view, None, &plan, vtable, &read))
    }
}

impl<L: LocalRecords> RecordSource for L {
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues> {
        query(self, load.vtable, move |view| load.read(view))
    }

    fn watch(&self, vtable: &'static RecordVtable) -> StartWatch {
        let changes = self.changes_of(vtable);
        let outages = self.outages_of(vtable);
        StartWatch::new(move |plan, start, cursor_log| {
            Answer::ready(changes.and_then(|(hub, log)| {
                check_log(cursor_log.unwrap_or(log), log)?;
                let watcher = Watcher::start(hub, &plan, *vtable, start)?;
                Ok(Source::of(LocalFeed { watcher, log, outages: outages.map(Outages::new) }))
            }))
        })
    }

    fn local(&self) -> Option<&dyn LocalRecords> {
        Some(self)
    }
}

#[derive(Debug)]
struct LocalFeed {
    watcher: Watcher,
    log: ClusterId,
    outages: Option<Outages>,
}

impl Feed for LocalFeed {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        let next = self.watcher.poll_next(cx);
        if next.is_pending() && self.outages.as_mut().is_some_and(|outages| outages.poll_next(cx).is_ready()) {
            return Poll::Ready(Some(Err(Error::NoQuorum)));
        }
        next
    }

    fn first_unread(&self) -> Option<ChangePosition> {
        self.watcher.first_unread()
    }

    fn log(&self) -> ClusterId {
        self.log
    }
}
