//! Clocks that are years ahead or behind.

use super::merged::{self, exchange, new_post, shown};
use super::{Node, Note, put, remove};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::PushOutcome;
use crate::eventual::message::{Page, SessionStart};
use crate::eventual::row::{DroppedTombstones, HybridTime, Row, Timestamp};

pub(super) const YEAR_S: i64 = 365 * 86_400;

/// How wrong the clocks are. The first one is before 1970, and the last one beyond the range of times.
const SKEWS_S: [i64; 7] = [-100 * YEAR_S, -10 * YEAR_S, -300, 0, 300, 10 * YEAR_S, 100_000 * YEAR_S];

fn note(id: u64, text: &str) -> Note {
    Note { id, text: text.to_owned() }
}

fn pairs() -> impl Iterator<Item = [i64; 2]> {
    SKEWS_S.into_iter().flat_map(|one| SKEWS_S.map(|other| [one, other]))
}

/// Regression: with a clock that was five minutes behind, the other node ignored an edit and a removal, and an audit undid them.
#[test]
fn a_write_replaces_what_its_node_has_read() -> Result<()> {
    for skews in pairs() {
        let mut nodes = skews.map(Node::new);
        for write in [put(1, "old"), put(2, "old")] {
            nodes[0].write(&write)?;
        }
        nodes[0].put(&new_post("old", 1))?;
        exchange(&mut nodes)?;
        nodes[1].restart();
        for write in [put(1, "new"), remove(2)] {
            nodes[1].write(&write)?;
        }
        nodes[1].update(|post| {
            post.text = "new".to_owned();
            post.likes.add(2);
        })?;
        exchange(&mut nodes)?;
        let [one, other] = &mut nodes;
        assert_eq!(other.audit(one)?.map(|(repaired, _)| repaired), Some(Default::default()), "{skews:?}");
        for node in &nodes {
            assert_eq!((node.notes(), node.shown()), (vec![note(1, "new")], shown("new", 3)), "{skews:?}");
        }
        nodes[0].write(&merged::remove())?;
        exchange(&mut nodes)?;
        assert_eq!(nodes[1].shown(), None, "{skews:?}");
    }
    Ok(())
}

#[test]
fn a_record_is_created_again_after_a_tombstone_that_only_some_nodes_have_dropped() -> Result<()> {
    for [remover, creator] in pairs() {
        let mut nodes = [remover, remover, creator].map(Node::new);
        nodes[0].write(&put(1, "old"))?;
        exchange(&mut nodes)?;
        nodes[0].write(&remove(1))?;
        exchange(&mut nodes[..2])?;
        nodes[1].drop_tombstones()?;
        exchange(&mut nodes[1..])?;
        assert_eq!(nodes[2].notes(), [], "{remover}, {creator}");
        nodes[2].write(&put(1, "again"))?;
        exchange(&mut nodes)?;
        for node in &nodes {
            assert_eq!(node.notes(), [note(1, "again")], "{remover}, {creator}");
        }
    }
    Ok(())
}

#[test]
fn a_write_fails_if_there_is_no_later_time() -> Result<()> {
    let row = Node::new(0).write(&put(1, "last"))?.remove(0);
    let last = Row { timestamp: Timestamp { time: HybridTime::MAX, ..row.timestamp }, ..row };
    let mut node = Node::new(0);
    assert_eq!(node.receive(&[last])?, PushOutcome::Stored);
    for write in [put(1, "lost"), remove(1)] {
        assert!(node.apply(|batch| batch.write(&Basis::Nothing, &write))?.0.is_err());
    }
    assert_eq!(node.notes(), [note(1, "last")]);
    Ok(())
}

#[test]
fn no_peer_uses_up_the_times_of_all_records() -> Result<()> {
    let mut node = Node::new(0);
    let dropped = DroppedTombstones { until: HybridTime::MAX, ..DroppedTombstones::default() };
    let page = Page { start: Some(SessionStart { dropped, ..SessionStart::default() }), ..Page::default() };
    node.apply(|batch| Ok(batch.begin_fetch()))?;
    node.apply(|batch| batch.receive(&page))?;
    let (first, second) = (node.write(&put(1, "first"))?, node.write(&put(1, "second"))?);
    assert!(first[0].timestamp < second[0].timestamp);
    Ok(())
}
