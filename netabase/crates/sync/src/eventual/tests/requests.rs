//! Writes that a tab of a browser repeats, because their answers were lost.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::time::Duration;

use super::{Node, Note, put, record, remove};
use crate::clock;
use crate::command::{Applied, CallHashes, Fingerprint, Outcome, Refusal, RequestId, Write, WriteRequest};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::layout;
use crate::eventual::layout::{RequestRow, WriteKind, request_value, split_request_value};
use crate::schema::Record as _;
use crate::storage::Rows as _;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns an id of the tab with this number.
fn request(tab: u128, number: u64) -> WriteRequest {
    let id = RequestId(((tab << 64) + u128::from(number)).to_be_bytes());
    WriteRequest { is_numbered: true, ..WriteRequest::new(id) }
}

fn insert(id: u64, text: &str) -> Write {
    let value = Note { id, text: text.to_owned() }.__encode().expect("it can be encoded");
    Write::Insert { record: record(), value: value.into() }
}

impl Node {
    fn write_once(&mut self, request: WriteRequest, write: &Write) -> Result<Outcome> {
        let (outcome, _) =
            self.apply(|batch| batch.once(request, WriteKind::of(write), |batch| batch.write(&Basis::Nothing, write)))?;
        Ok(outcome)
    }

    fn requests(&self) -> Result<usize> {
        let view = self.copy.durable_view();
        view.scan_prefix(&layout::request_prefix()).map(Iterator::count)
    }

    /// Cleans up as if this much time had passed.
    fn clean_up_after(&mut self, time: Duration) -> Result<()> {
        let now_ms = clock::now_ms() + u64::try_from(time.as_millis()).expect("it is short");
        let mut next = None;
        loop {
            let mut batch = self.copy.begin_at(now_ms);
            next = batch.drop_old(next)?;
            batch.install()?;
            self.copy.flush()?;
            if next.is_none() {
                return Ok(());
            }
        }
    }
}

#[test]
fn a_repeated_write_returns_the_first_outcome_and_changes_nothing() -> Result<()> {
    let mut node = Node::new(0);
    node.write(&put(1, "old"))?;
    let first = node.write_once(request(7, 1), &remove(1))?;
    assert!(first.as_ref().is_ok_and(|applied| applied.existed));
    node.write(&put(1, "new"))?;
    assert_eq!(node.write_once(request(7, 1), &remove(1))?, first);
    assert_eq!(node.notes().len(), 1, "the new record is still there");
    assert!(node.write_once(request(8, 1), &remove(1))?.is_ok());
    assert_eq!(node.notes(), [], "another tab has its own numbers");
    Ok(())
}

#[test]
fn a_write_counts_once_after_a_crash_before_its_answer() -> Result<()> {
    let mut node = Node::new(0);
    let first = node.write_once(request(7, 1), &insert(1, "durable"))?;
    let mut batch = node.copy.begin();
    batch
        .once(request(7, 2), WriteKind::of(&insert(2, "lost")), |batch| {
            batch.write(&Basis::Nothing, &insert(2, "lost"))
        })?
        .expect("the key is free");
    batch.install()?;
    node.restart();
    assert_eq!(node.notes().len(), 1);
    assert_eq!(node.write_once(request(7, 1), &insert(1, "durable"))?, first, "it is not refused as a second one");
    assert!(node.write_once(request(7, 2), &insert(2, "lost"))?.is_ok());
    assert_eq!(node.notes().len(), 2);
    Ok(())
}

/// A write that replaces a value starts again if the value has changed, and the next one of the tab may overtake it.
#[test]
fn the_writes_of_a_tab_may_arrive_in_any_order() -> Result<()> {
    let mut node = Node::new(0);
    for number in [2, 1, 3] {
        assert!(node.write_once(request(7, number), &put(number, "text"))?.is_ok());
    }
    assert_eq!(node.notes().len(), 3);
    Ok(())
}

#[test]
fn a_refused_write_can_be_repeated() -> Result<()> {
    let mut node = Node::new(0);
    node.write(&put(1, "first"))?;
    let refused = node.write_once(request(7, 1), &insert(1, "second"))?;
    assert_eq!(refused, Err(Refusal::AlreadyExists { record: record() }));
    node.write(&remove(1))?;
    assert!(node.write_once(request(7, 1), &insert(1, "second"))?.is_ok());
    assert_eq!(node.notes().len(), 1);
    Ok(())
}

#[test]
fn requests_are_dropped_after_a_week_and_after_many_later_ones() -> Result<()> {
    let mut node = Node::new(0);
    node.write_once(request(7, 1), &put(1, "text"))?.expect("it is valid");
    node.clean_up_after(6 * DAY)?;
    assert_eq!(node.requests()?, 1);
    node.clean_up_after(8 * DAY)?;
    assert_eq!(node.requests()?, 0);

    node.apply(|batch| {
        for number in 0..5_000 {
            let outcome = batch.once(request(7, number), WriteKind::of(&put(1, "text")), |batch| {
                batch.write(&Basis::Nothing, &put(1, "text"))
            })?;
            assert!(outcome.is_ok());
        }
        Ok(())
    })?;
    assert_eq!(node.requests()?, 4_096);
    node.clean_up_after(8 * DAY)?;
    assert_eq!(node.requests()?, 0, "also if this takes several steps");
    Ok(())
}

#[test]
fn requests_are_not_part_of_the_content() -> Result<()> {
    let (mut tab, mut node) = (Node::new(0), Node::new(0));
    tab.write_once(request(7, 1), &put(1, "text"))?.expect("it is valid");
    node.fetch(&tab, usize::MAX)?;
    assert_eq!((tab.requests()?, node.requests()?), (1, 0));
    assert_eq!(tab.content_hash(), node.content_hash());
    Ok(())
}

#[test]
fn a_removal_under_the_id_of_a_put_is_refused() -> Result<()> {
    let mut node = Node::new(0);
    node.write_once(request(7, 1), &put(1, "text"))?.expect("it is valid");
    assert_eq!(node.write_once(request(7, 1), &remove(1))?, Err(Refusal::ReusedId { first: Applied::new(0, false) }));
    assert_eq!(node.notes().len(), 1);
    Ok(())
}

#[test]
fn the_counted_ids_of_an_app_displace_nothing() -> Result<()> {
    let mut node = Node::new(0);
    for number in [0, 4_096] {
        let request = WriteRequest::new(request(7, number).id);
        node.write_once(request, &put(1, "text"))?.expect("it is valid");
    }
    assert_eq!(node.requests()?, 2);
    Ok(())
}

/// The fixture of a request: without its kind, with it, and with the hashes of its call.
#[test]
fn the_rows_of_requests_stay_valid() {
    let applied = Applied::new(2, true);
    let row = |kind, hashes| Some(RequestRow { made_ms: 9, applied, kind, hashes });
    let none = CallHashes::default();
    let old = [0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 2, 1];
    assert_eq!(split_request_value(&old), row(None, none));

    let kind = WriteKind::of(&remove(1));
    let with_kind = [&old[..], &record().0.to_be_bytes(), &[1]].concat();
    assert_eq!(request_value(9, applied, kind, none), with_kind);
    assert_eq!(split_request_value(&with_kind), row(Some(kind), none));

    let hashes = CallHashes { fingerprint: None, arguments: Some(Fingerprint::of(b"key")) };
    let with_hashes = [&with_kind[..], &[0, 1], &blake3::derive_key("netabase fingerprint v1", b"key")[..16]].concat();
    assert_eq!(request_value(9, applied, kind, hashes), with_hashes);
    assert_eq!(split_request_value(&with_hashes), row(Some(kind), hashes));
}
