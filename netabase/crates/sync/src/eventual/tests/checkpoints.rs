//! Fetches that are interrupted, and continue at a checkpoint.

use libp2p::PeerId;

use super::*;
use crate::eventual::checkpoint::{Checkpoints, META_CHECKPOINTS, Reached, skipped};
use crate::eventual::local_copy::{load_vector, load_vector_and_rest};
use crate::storage::Rows as _;

fn peer(number: usize) -> PeerId {
    PeerId::from_bytes(&[0, 1, u8::try_from(number).expect("a small number")]).expect("an identity hash")
}

/// Fetches at most this many rows from the node with this number, one per page. Returns how many were sent.
fn resume(node: &mut Node, from: (usize, &Node), rows_max: usize) -> Result<usize> {
    resume_while(node, from, 1, |rows, _| rows <= rows_max)
}

/// Fetches pages of this size, as the exchange does. The link is cut when `has_arrived` is false for the number and the size of
/// all rows so far.
pub(super) fn resume_while(
    node: &mut Node,
    (number, from): (usize, &Node),
    page_bytes: usize,
    has_arrived: impl Fn(usize, usize) -> bool,
) -> Result<usize> {
    node.finish()?;
    let view = from.copy.durable_view();
    let (above, dropped) = node.apply(|batch| Ok(batch.begin_fetch()))?.0.expect("the last session is finished");
    let mut stored = Checkpoints::load(&node.copy.durable_view(), &above)?;
    let (vector, has_rest) = load_vector_and_rest(&view)?;
    let skipped = skipped(&above, &stored.for_peer(peer(number)), &vector);
    let (mut start, mut position, mut rows) = (start_session(&view, &above, &dropped)?, (WriterId(0), 0), 0);
    let is_complete = start.as_ref().map(|start| start.is_complete);
    let mut bytes = 0;
    while let Some(is_complete) = is_complete {
        let page = Page { start: start.take(), ..page(&view, &skipped, is_complete, position, page_bytes)? };
        bytes += page.rows.iter().map(Row::bytes).sum::<usize>();
        if !has_arrived(rows + page.rows.len(), bytes) {
            break;
        }
        rows += page.rows.len();
        assert_eq!(node.apply(|batch| batch.receive(&page))?.0.refused, None);
        let Then::Continue(next) = page.then else { break };
        position = next;
        let row = stored.add(&Reached::new(peer(number), vector.clone(), has_rest, next)).expect("it is small");
        node.apply(|batch| {
            batch.put_meta(META_CHECKPOINTS, row);
            Ok(())
        })?;
    }
    node.apply(|batch| {
        batch.end_fetch();
        Ok(())
    })?;
    node.finish()?;
    Ok(rows)
}

#[test]
fn an_interrupted_fetch_continues_at_another_node_after_a_restart() -> Result<()> {
    let [mut first, mut second, mut new] = [0; 3].map(Node::new);
    (0..10).try_for_each(|id| first.write(&put(id, "a")).map(drop))?;
    second.fetch(&first, usize::MAX)?;
    assert_eq!(resume(&mut new, (0, &first), 4)?, 4);
    new.restart();
    assert_eq!(resume(&mut new, (1, &second), usize::MAX)?, 6);
    assert_eq!(new.notes(), first.notes());
    Ok(())
}

/// A new device always has complete sessions if the others have dropped a tombstone.
#[test]
fn a_complete_session_continues_and_removes_what_was_removed_meanwhile() -> Result<()> {
    let [mut old, mut new] = [0; 2].map(Node::new);
    let remove_and_drop = |node: &mut Node, id| {
        node.skew_s = 0;
        node.write(&remove(id))?;
        node.skew_s = 40 * 24 * 60 * 60;
        node.apply(|batch| batch.drop_old(None)).map(drop)
    };
    (0..10).try_for_each(|id| old.write(&put(id, "a")).map(drop))?;
    remove_and_drop(&mut old, 9)?;
    assert_eq!(resume(&mut new, (0, &old), 4)?, 4);
    remove_and_drop(&mut old, 1)?;
    assert_eq!(resume(&mut new, (0, &old), usize::MAX)?, 5);
    assert_eq!((new.notes().len(), new.notes()), (8, old.notes()));
    Ok(())
}

/// The rule of vectors: a node has each write that its vector covers, or a later one to the same key.
#[test]
fn vectors_stay_true_after_any_interruptions() -> Result<()> {
    for seed in 0..150 {
        let mut random = Random::new(seed);
        let (mut nodes, mut written) = (Vec::from([0; 4].map(Node::new)), Vec::<Row>::new());
        for _ in 0..60 {
            let (at, other) = (random.index(4), random.index(3));
            let mut node = nodes.remove(at);
            match random.index(10) {
                0 => node.restart(),
                1..4 => written.extend(node.write(&put(random.index(4) as u64, "a"))?),
                kind => {
                    let pages = if kind < 8 { 1 + random.index(2) } else { usize::MAX };
                    resume(&mut node, (other + usize::from(other >= at), &nodes[other]), pages)?;
                }
            }
            let view = node.copy.durable_view();
            let vector = load_vector(&view)?;
            for row in written.iter().filter(|row| vector.covers(row.timestamp.writer, row.sequence)) {
                let stored = view.get(&crate::eventual::layout::timestamp_key(row.record, &row.key))?;
                let stored = stored.and_then(|stored| crate::eventual::layout::split_timestamp_value(&stored));
                assert!(stored.is_some_and(|stored| stored.timestamp >= row.timestamp), "seed {seed}: {row:?} is lost");
            }
            nodes.insert(at, node);
        }
    }
    Ok(())
}

#[test]
fn the_stored_form_does_not_change() {
    let mut vector = Vector::default();
    vector.raise(WriterId(5), 9);
    let row = Checkpoints::default().add(&Reached::new(peer(7), vector, true, (WriterId(5), 4)));
    assert_eq!(row.expect("it is small")[..], [1, 3, 0, 1, 7, 1, 1, 5, 9, 5, 4]);
}
