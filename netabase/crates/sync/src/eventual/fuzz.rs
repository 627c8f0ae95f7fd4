//! Entry points for `crate::fuzzing`: a copy that receives the messages of any member, next to a map that must have the
//! same rows.

mod any_message;
mod audit;

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::any_message::encode_answer;
pub use self::any_message::{AnyMessage, next_page};
use super::content_hash;
use super::local_copy::{Batch, LocalCopy, PushOutcome, load_dropped, load_unread, page, start_session};
use super::message::{Answer, Message, Page, Request, SessionStart, Then, WritePosition, WriteRange};
use super::row::{Content, DroppedTombstones, HybridTime, Row, Vector, WriterId};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::machine::{WriteRules, verify};
use crate::schema::{Catalog, RecordId, codec};
use crate::storage::{Engine, MemoryEngine, RowsExt, View};

/// So small that most fetches have several pages.
const PAGE_BYTES: usize = 100;
/// No input has a larger record.
const RECORD_BYTES_MAX: usize = 1_000;
/// The position before all writes.
const START: WritePosition = (WriterId(0), 0);

/// The rows and the vectors that a copy must have.
#[derive(Debug, Default, PartialEq, Eq)]
struct Expected {
    /// The current write to each key.
    rows: BTreeMap<(RecordId, Bytes), Row>,
    vector: Vector,
    dropped: DroppedTombstones,
}

impl Expected {
    /// Returns whether the copy must store this row, if it is valid: it is the latest write to its key.
    fn is_new(&self, row: &Row) -> bool {
        let current = self.rows.get(&(row.record, row.key.clone()));
        !self.vector.covers(row.timestamp.writer, row.sequence)
            && current.is_none_or(|current| (current.timestamp, current.sequence) < (row.timestamp, row.sequence))
    }

    fn store(&mut self, row: &Row) {
        if self.is_new(row) {
            self.rows.insert((row.record, row.key.clone()), row.clone());
        }
    }

    /// Returns whether the copy may have dropped a later tombstone of the same key.
    fn may_be_removed(&self, row: &Row) -> bool {
        !self.rows.contains_key(&(row.record, row.key.clone())) && row.timestamp.time <= self.dropped.until
    }

    /// Returns the rows from this write on, in the order in which they are sent.
    fn rows_from(&self, from: WritePosition) -> Vec<&Row> {
        let mut rows: Vec<&Row> = self.rows.values().filter(|row| position(row) >= from).collect();
        rows.sort_by_key(|row| position(row));
        rows
    }
}

/// Returns whether there is no contribution among the rows: the model has no merged fields.
fn is_modelled(rows: &[Row]) -> bool {
    rows.iter().all(|row| !matches!(row.content, Content::Contribution(_)))
}

fn position(row: &Row) -> WritePosition {
    (row.timestamp.writer, row.sequence)
}

/// A session in which a copy receives pages.
struct ExpectedFetch {
    start: SessionStart,
    next: WritePosition,
    /// The rows that the sender lacks.
    missing: BTreeSet<WritePosition>,
    has_refused: bool,
}

/// The copy of one node. Every call checks it.
pub struct CheckedCopy {
    disk: Arc<dyn Engine>,
    catalog: Catalog,
    copy: LocalCopy,
    writer: WriterId,
    now_ms: u64,
    expected: Expected,
    /// The vector of the last fetch of another node, and whether its session is complete.
    above: (Vector, bool),
    /// The vector of the other node of the last audit.
    auditor: Vector,
    fetch: Option<ExpectedFetch>,
}

impl CheckedCopy {
    pub fn new(catalog: Catalog, now_ms: u64) -> Self {
        CheckedCopy::of_writer(WriterId(1), catalog, now_ms)
    }

    fn of_writer(writer: WriterId, catalog: Catalog, now_ms: u64) -> Self {
        let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let copy = open(writer, &disk, &catalog);
        let (expected, above) = (Expected::default(), (Vector::default(), false));
        CheckedCopy { disk, catalog, copy, writer, now_ms, expected, above, auditor: Vector::default(), fetch: None }
    }

    /// Restarts the node with a program that has these record types.
    pub fn restart(&mut self, catalog: Catalog) {
        self.catalog = catalog;
        self.writer = self.unused_writer();
        self.copy = open(self.writer, &self.disk, &self.catalog);
        self.fetch = None;
        self.check();
    }

    /// Returns a writer that no message has named, like the random id of a node that starts.
    fn unused_writer(&self) -> WriterId {
        let Expected { rows, vector, .. } = &self.expected;
        let has_written = |writer| rows.values().any(|row| row.timestamp.writer == writer);
        let mut writers = (1..).map(WriterId).filter(|writer| *writer != self.writer && vector.get(*writer) == 0);
        writers.find(|writer| !has_written(*writer)).expect("an input names few writers")
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn advance_clock(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    /// Returns the sequence that the next write of this writer must have.
    pub fn next_sequence(&self, writer: u64) -> u64 {
        self.expected.vector.get(WriterId(writer)).saturating_add(1)
    }

    /// Commits a batch as the committer does, and expects the writes that the node itself makes in it.
    fn commit<T>(&mut self, apply: impl FnOnce(&mut Batch<'_>) -> Result<T>) -> T {
        let mut batch = self.copy.begin_at(self.now_ms);
        let result = apply(&mut batch).expect("reads cannot fail");
        for row in install(batch) {
            assert_eq!(position(&row), (self.writer, self.next_sequence(self.writer.0)));
            assert!(self.expected.is_new(&row), "a write of this node must replace the current one");
            self.expected.store(&row);
            self.expected.vector.raise(self.writer, row.sequence);
        }
        result
    }

    /// Applies a write of this node. It must be refused if only another program can read the record.
    pub fn write(&mut self, write: &Write) {
        let key = WriteRules::new(&self.catalog).key(write);
        let current = key.and_then(|key| self.expected.rows.get(&(write.record(), key)));
        let is_fixed = |row: &Row| self.needs_other_program(row) || row.timestamp.time == HybridTime::MAX;
        let is_valid = self.catalog.record(write.record()).is_some() && !current.is_some_and(is_fixed);
        let outcome = self.commit(|batch| batch.write(&Basis::Nothing, write));
        assert_eq!(outcome.is_ok(), is_valid, "{write:?}: {outcome:?}");
        self.check();
    }

    fn needs_other_program(&self, row: &Row) -> bool {
        let Some(value) = row.content.value() else { return false };
        let known = self.catalog.record(row.record);
        known.is_none_or(|vtable| !value.is_empty() && vtable.of_value(value).is_none())
    }

    /// Drops all tombstones that are older than this, unless the node is receiving pages.
    pub fn drop_tombstones(&mut self, retention: Duration) {
        if self.fetch.is_some() {
            return;
        }
        self.commit(|batch| batch.drop_tombstones(None, retention));
        let retention_ms = u64::try_from(retention.as_millis()).expect("it is short");
        let before = HybridTime::of_clock(self.now_ms - retention_ms);
        let Expected { rows, vector, dropped } = &mut self.expected;
        rows.retain(|_, row| {
            let is_old = row.content == Content::Removal && row.timestamp.time < before;
            // A record of an unknown type may have merged fields.
            let is_known = self.catalog.record(row.record).is_some();
            let is_dropped = is_old && is_known && vector.covers(row.timestamp.writer, row.sequence);
            if is_dropped {
                dropped.writes.raise(row.timestamp.writer, row.sequence);
                dropped.until = dropped.until.max(row.timestamp.time);
            }
            !is_dropped
        });
        self.check();
    }

    /// Handles a request of a member.
    pub fn request(&mut self, bytes: &[u8]) {
        let Ok(Message { request, .. }) = codec::decode(bytes) else { return };
        match request {
            Request::Push { rows, patches } if patches.is_empty() && is_modelled(&rows) => self.push(&rows),
            Request::Fetch { above, dropped, .. } => drop(self.start_session(above, &dropped)),
            Request::Continue { from, .. } => drop(self.pages(&self.above, from)),
            Request::Push { .. } | Request::Compare { .. } => {}
            Request::Schema | Request::News | Request::Forms(_) | Request::FetchSketched { .. } => {}
            Request::Audit(request) => self.audit(&request),
        }
    }

    /// Returns the pages for a member with these vectors. `None` if this node must fetch first.
    fn start_session(&mut self, above: Vector, dropped: &Vector) -> Option<Vec<Page>> {
        let start = start_session(&self.copy.durable_view(), &above, dropped).expect("reads cannot fail");
        let is_complete = !above.covers_all(&self.expected.dropped.writes);
        let is_sender_behind = !self.expected.vector.covers_all(dropped);
        let expected = SessionStart { is_complete, is_sender_behind, dropped: self.expected.dropped.clone() };
        assert_eq!(start, Some(expected).filter(|_| is_complete || !is_sender_behind));
        self.above = (above, is_complete);
        let mut pages = self.pages(&self.above, START);
        pages[0].start = Some(start?);
        Some(pages)
    }

    /// Handles the answer of a member to a fetch of this node.
    pub fn answer(&mut self, bytes: &[u8]) {
        match codec::decode(bytes) {
            Ok(Answer::Page(page) | Answer::FirstPage { page, .. }) if is_modelled(&page.rows) => self.receive(page),
            Ok(Answer::Audit(answer)) => self.audit_answer(answer),
            _ => {}
        }
    }

    fn push(&mut self, rows: &[Row]) {
        for row in rows {
            let (is_new, may_be_removed) = (self.expected.is_new(row), self.expected.may_be_removed(row));
            let (writer, sequence) = position(row);
            match self.commit(|batch| batch.push(slice::from_ref(row))) {
                PushOutcome::Stored => {
                    assert!(!is_new || !may_be_removed, "the record may have been removed: {row:?}");
                    self.expected.store(row);
                    self.expected.vector.raise(writer, sequence);
                    let mut fetch = self.fetch.as_mut().filter(|fetch| fetch.start.is_complete && is_new);
                    if let Some(fetch) = fetch.as_mut().filter(|fetch| position(row) < fetch.next) {
                        fetch.missing.insert(position(row));
                    }
                }
                PushOutcome::NeedsFetch => {
                    let is_next = sequence - self.expected.vector.get(writer) == 1;
                    assert!(!is_next || may_be_removed, "no write is missing before {row:?}");
                    break;
                }
                PushOutcome::Refused(_) => break,
            }
        }
        self.check();
    }

    fn begin_fetch(&mut self) -> (Vector, Vector) {
        let (start, missing) = (SessionStart::default(), BTreeSet::new());
        self.fetch = Some(ExpectedFetch { start, next: START, missing, has_refused: false });
        self.commit(|batch| Ok(batch.begin_fetch())).expect("the last session is finished")
    }

    fn receive(&mut self, page: Page) {
        if self.fetch.is_none() {
            self.begin_fetch();
        }
        let mut fetch = self.fetch.take().expect("it has begun");
        let Page { mut start, rows, known_ranges, then } = page;
        if let Some(start) = &start {
            fetch.start = start.clone();
            let until = start.dropped.until.min(HybridTime::CLOCK_MAX);
            self.expected.dropped.until = self.expected.dropped.until.max(until);
        }
        for row in &rows {
            // In a page of its own, to see whether it is refused.
            let (rows, then) = (vec![row.clone()], Then::Continue(fetch.next));
            let (is_new, page) =
                (self.expected.is_new(row), Page { start: start.take(), rows, known_ranges: Vec::new(), then });
            let received = self.commit(|batch| batch.receive(&page));
            assert_eq!(received.is_new, is_new && received.refused.is_none(), "{row:?}: {:?}", received.refused);
            fetch.has_refused |= received.refused.is_some();
            if received.is_new {
                self.expected.store(row);
            }
        }
        let of_row = |row: &Row| WriteRange { writer: row.timestamp.writer, first: row.sequence, last: row.sequence };
        let known_ranges: Vec<WriteRange> = rows.iter().map(of_row).chain(known_ranges).collect();
        if fetch.start.is_complete {
            self.find_missing(&mut fetch, &known_ranges, &then);
        }
        let page = Page { start, rows: Vec::new(), known_ranges, then };
        self.commit(|batch| batch.receive(&page));
        match page.then {
            Then::Continue(next) => self.fetch = Some(ExpectedFetch { next, ..fetch }),
            Then::Adopt(vector) if !fetch.has_refused => self.finish_fetch(&fetch, &vector),
            Then::Adopt(_) => {}
        }
        self.check();
    }

    fn find_missing(&self, fetch: &mut ExpectedFetch, known_ranges: &[WriteRange], then: &Then) {
        // In this order, the longest range counts if a page names a write twice.
        let ranges: BTreeSet<(WriterId, u64, u64)> =
            known_ranges.iter().map(|range| (range.writer, range.first, range.last)).collect();
        let is_held = |(writer, sequence): WritePosition| {
            let range = ranges.range(..=(writer, sequence, u64::MAX)).next_back();
            range.is_some_and(|(of, _, last)| *of == writer && sequence <= *last)
        };
        let rows = self.expected.rows_from(fetch.next).into_iter().map(position);
        let in_page = rows.filter(|row| if let Then::Continue(next) = then { row < next } else { true });
        fetch.missing.extend(in_page.filter(|row| !is_held(*row)));
    }

    fn finish_fetch(&mut self, fetch: &ExpectedFetch, vector: &Vector) {
        self.expected.rows.retain(|_, row| {
            let (writer, sequence) = position(row);
            let is_missing = fetch.missing.contains(&(writer, sequence));
            let is_old = row.timestamp.time <= fetch.start.dropped.until;
            let is_removed = is_missing && is_old && vector.covers(writer, sequence);
            let is_new = is_missing && is_old && !is_removed && row.content != Content::Removal;
            assert!(!is_new, "it must be written again: {row:?}");
            !is_removed
        });
        // No other node has writes of this one that it lacks itself.
        for (writer, sequence) in vector.iter().filter(|(writer, _)| *writer != self.writer) {
            self.expected.vector.raise(writer, sequence);
        }
        for (writer, sequence) in fetch.start.dropped.writes.iter() {
            self.expected.dropped.writes.raise(writer, sequence.min(self.expected.vector.get(writer)));
        }
    }

    /// Returns the pages for a member with this vector.
    fn pages(&self, (above, is_complete): &(Vector, bool), from: WritePosition) -> Vec<Page> {
        let view = self.copy.durable_view();
        let (covered, expected): (Vec<&Row>, Vec<&Row>) =
            self.expected.rows_from(from).into_iter().partition(|row| above.covers(row.timestamp.writer, row.sequence));
        let (mut pages, mut next) = (Vec::new(), Some(from));
        while let Some(position) = next {
            assert!(pages.len() <= covered.len() + expected.len(), "the pages do not end");
            let page = page(&view, above, *is_complete, position, PAGE_BYTES).expect("reads cannot fail");
            next = match &page.then {
                Then::Continue(next) => Some(*next),
                Then::Adopt(vector) => {
                    assert_eq!(vector, &self.expected.vector);
                    None
                }
            };
            pages.push(page);
        }
        let sent: Vec<&Row> = pages.iter().flat_map(|page| &page.rows).collect();
        assert_eq!(sent, expected);
        let ranges = pages.iter().flat_map(|page| &page.known_ranges);
        let known_ranges: Vec<WritePosition> =
            ranges.flat_map(|range| (range.first..=range.last).map(|sequence| (range.writer, sequence))).collect();
        let covered = covered.into_iter().filter(|_| *is_complete).map(position);
        assert_eq!(known_ranges, covered.collect::<Vec<_>>());
        pages
    }

    /// Checks that the copy has the expected rows, and that all of them can be read.
    fn check(&mut self) {
        self.copy.flush().expect("writes cannot fail");
        let view = self.copy.durable_view();
        assert_eq!(load_dropped(&view).expect("reads cannot fail"), self.expected.dropped);
        self.pages(&(Vector::default(), false), START);
        verify(&view, &self.catalog).expect("records and indexes agree");
        let unread = self.expected.rows.values().filter(|row| self.needs_other_program(row)).count();
        assert_eq!(load_unread(&view).expect("reads cannot fail"), unread as u64);
    }

    /// Exchanges all rows with another node, which has made these writes. Both must have the same rows afterwards.
    pub fn exchange_with_new_node(mut self, writes: &[Write]) {
        let mut other = CheckedCopy::of_writer(self.unused_writer(), self.catalog.clone(), self.now_ms);
        writes.iter().for_each(|write| other.write(write));
        other.fetch_from(&mut self);
        self.fetch_from(&mut other);
        assert_eq!(self.expected, other.expected);
        assert_eq!(self.content_hash(), other.content_hash());
    }

    fn content_hash(&self) -> [u8; 32] {
        content_hash::of(&self.copy.durable_view()).expect("reads cannot fail")
    }

    fn fetch_from(&mut self, other: &mut CheckedCopy) {
        let (above, dropped) = self.begin_fetch();
        for page in other.start_session(above, &dropped).expect("the other node lacks no removals") {
            let vector = if let Then::Adopt(vector) = &page.then { vector.clone() } else { Vector::default() };
            self.answer(&encode_answer(page));
            assert!(self.expected.vector.covers_all(&vector), "rows that another node has stored were refused");
        }
    }
}

/// Makes any request of an editor in a new copy that has the record of `put`.
pub fn edit_any(catalog: &Catalog, put: &Write, save: &crate::eventual::TextSave) {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let mut copy = open(WriterId(1), &disk, catalog);
    let mut batch = copy.begin_at(0);
    batch.write(&Basis::Nothing, put).expect("reads cannot fail").expect("the record is valid");
    drop(batch.save_text(None, save, |_| Ok(())).expect("reads cannot fail"));
    drop(batch.read_text(&save.field).expect("reads cannot fail"));
    install(batch);
}

/// Applies any write of a client to a new copy: once as a new record, once more, and once as a replacement.
pub fn apply_any(catalog: &Catalog, write: &Write) {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let mut copy = open(WriterId(1), &disk, catalog);
    let key = WriteRules::new(catalog).key(write).filter(|_| catalog.record(write.record()).is_some());
    for is_replacement in [false, false, true] {
        let stored = key.as_ref().and_then(|key| stored_value(&copy.durable_view(), write.record(), key));
        let mut batch = copy.begin_at(0);
        match stored.filter(|_| is_replacement) {
            Some(stored) => drop(batch.write(&Basis::Stored(stored), write).expect("reads cannot fail")),
            None => drop(batch.write(&Basis::Nothing, write).expect("reads cannot fail")),
        }
        install(batch);
        copy.flush().expect("writes cannot fail");
    }
    verify(&copy.durable_view(), catalog).expect("records and indexes agree");
}

fn stored_value(view: &View, record: RecordId, key: &[u8]) -> Option<Bytes> {
    view.stored(record, key).expect("reads cannot fail").map(|(_, value)| value)
}

fn open(writer: WriterId, disk: &Arc<dyn Engine>, catalog: &Catalog) -> LocalCopy {
    LocalCopy::open_as(writer, Arc::clone(disk), catalog, RECORD_BYTES_MAX).expect("the copy wrote these rows")
}

/// Installs a batch as the committer does, and returns the writes of the node.
fn install(batch: Batch<'_>) -> Vec<Row> {
    batch.install().expect("reads cannot fail")
}
