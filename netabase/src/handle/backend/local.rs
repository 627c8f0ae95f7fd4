//! Reads and watches of records that are in this process.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

use super::{Part, Reads, RecordSource};
use crate::error::Result;
use crate::event::{Event, Hub, Watcher};
use crate::eventual::{EventualStore, check_not_stuck};
use crate::handle::Answer;
use crate::handle::change::check_log;
use crate::handle::watch::{Feed, Source, StartWatch};
use crate::network::ClusterId;
use crate::read::{LoadPlan, LoadedValues, StoredType, long};
use crate::schema::{After, EncodedGroups, KeyForm, Plan, RecordVtable};
use crate::storage::{
    Change, ChangePosition, Explained, Group, PageKeys, Pages, RowsExt, View, as_written, groups, totals,
};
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

    fn query(&self, mut plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        let _timer = self.read_timer();
        let mut view = match self.view_of(vtable) {
            Ok(view) => view,
            Err(error) => return Answer::ready(Err(error)),
        };

        let first =
            long::briefly(&mut view, |view| view.select(&plan, vtable)?.first_values(long::brief_skipped_max()));
        let first = match first {
            Some(Ok((values, Some(cut)))) => {
                plan.continue_after(Some(cut));
                plan.limit = plan.limit.map(|limit| limit - values.len());
                values
            }
            Some(whole) => return Answer::ready(whole.map(|(values, _)| values)),
            None => Vec::new(),
        };
        Answer::pending(long::patiently(view, move |view| {
            let mut values = view.select(&plan, vtable)?.values()?;
            values.splice(..0, first);
            Ok(values)
        }))
    }

    fn count(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<u64> {
        query(self, vtable, move |view| view.count(&plan, vtable))
    }

    fn totals(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<EncodedGroups> {
        query(self, vtable, move |view| totals(view, &plan, vtable, None))
    }

    fn groups(&self, plan: Plan, vtable: &'static RecordVtable, form: KeyForm) -> Answer<Vec<Group>> {
        query(self, vtable, move |view| groups(view, (&plan, vtable), &form, None))
    }
}

impl<L: LocalRecords> RecordSource for L {
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues> {
        query(self, load.vtable, move |view| load.read(view))
    }

    fn explain(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Explained> {
        query(self, vtable, move |view| view.select(&plan, vtable)?.explain(&plan))
    }

    fn values(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Part<Result<Bytes>>> {
        query(self, vtable, move |view| {
            let mut pages = Pages::of(plan.clone());
            let rows = pages.read(view, vtable).into_iter().map(|row| Ok(row?.value));
            Ok(Part { rows: rows.collect(), next: pages.next().cloned() })
        })
    }

    fn keys(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<PageKeys> {
        query(self, vtable, move |view| Pages::of(plan.clone()).read_keys(view, vtable))
    }

    fn entries(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Part<(After, Bytes)>> {
        query(self, vtable, move |view| {
            let mut pages = Pages::of(plan.clone());
            let rows = pages.read(view, vtable).into_iter().map(|row| row.map(|row| (row.place(), row.value)));
            Ok(Part { rows: rows.collect::<Result<_>>()?, next: pages.next().cloned() })
        })
    }

    fn history(
        &self,
        record: StoredType,
        key: Option<Bytes>,
        before: Option<ChangePosition>,
        limit: usize,
    ) -> Answer<Vec<(ChangePosition, Change)>> {
        read(self, record.vtable, |view| view.history(record.id, key.as_deref(), before, limit))
    }

    fn history_start(&self, record: StoredType) -> Answer<Option<u64>> {
        read(self, record.vtable, |view| view.oldest_change_of(record.id).map(Some))
    }

    fn last_number(&self, record: StoredType) -> Answer<u64> {
        read(self, record.vtable, |view| crate::machine::last_number(view, record.id))
    }

    fn watch(&self, vtable: &'static RecordVtable) -> StartWatch {
        let changes = self.changes_of(vtable);
        StartWatch::new(move |plan, start, cursor_log| {
            Answer::ready(changes.and_then(|(hub, log)| {
                check_log(cursor_log.unwrap_or(log), log)?;
                let watcher = Watcher::start(hub, &plan, *vtable, start)?;
                Ok(Source::of(LocalFeed { watcher, log }))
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
}

impl Feed for LocalFeed {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        self.watcher.poll_next(cx)
    }

    fn first_unread(&self) -> Option<ChangePosition> {
        self.watcher.first_unread()
    }

    fn log(&self) -> ClusterId {
        self.log
    }
}
