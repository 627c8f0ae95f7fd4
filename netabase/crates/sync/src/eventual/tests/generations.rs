//! The contributions to removed records.

use super::merged::{self, Post, all_rows, exchange, new_post, shown};
use super::{Node, fetch};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::audit::Repaired;
use crate::eventual::local_copy::{refused_after, returned_records, tombstones_kept};
use crate::eventual::row::HybridTime;
use crate::eventual::{Basis, RecordIdentity, Refused};
use crate::schema::{Record as _, RecordId};

/// Makes the audits that the nodes would make after a return, if all were connected. Returns their number.
pub(super) fn audit_returns(nodes: &mut [Node]) -> Result<usize> {
    let (mut audited, mut audits) = (vec![None; nodes.len()], 0);
    loop {
        let returned =
            nodes.iter().map(|node| returned_records(&node.copy.durable_view())).collect::<Result<Vec<_>>>()?;
        let Some(index) = (0..nodes.len()).find(|index| audited[*index] < returned[*index].1) else {
            return Ok(audits);
        };
        for other in (0..nodes.len()).filter(|other| *other != index) {
            let [auditor, other] = nodes.get_disjoint_mut([index, other]).expect("two nodes");
            assert!(auditor.audit_ranges(other, &returned[index].0)?.is_some(), "both have all removals");
        }
        (audited[index], audits) = (returned[index].1, audits + 1);
    }
}

/// Removes the post, restores it, and gives it another text.
fn remove_and_undo(node: &mut Node) -> Result<()> {
    let post = node.post().expect("the node has missed the removal");
    let generation = all_rows(node)?.iter().find_map(|row| row.content.value().and(row.content.generation()));
    node.write(&merged::remove())?;

    let insert = Write::Insert { record: RecordId::named(Post::NAME), value: post.__encode()?.into() };
    let identity = RecordIdentity { version: 1, generation, changed_at: HybridTime::default() };
    node.commit(|batch| batch.write(&Basis::Restore(identity), &insert))?;
    node.update(|post| post.text = "kept".to_owned()).map(drop)
}

/// Fates do not count.
fn contributions(node: &Node) -> Result<usize> {
    Ok(all_rows(node)?
        .iter()
        .filter(|row| row.content.contribution().is_some_and(|it| it.generation.time < HybridTime::MAX))
        .count())
}

/// Returns nodes that have all liked a post. The first one has removed it, and only the second one has received that.
fn after_removal() -> Result<[Node; 3]> {
    let mut nodes = [0, 0, 30].map(Node::new);
    nodes.iter_mut().try_for_each(|node| node.put(&new_post("first", 1)).map(drop))?;
    exchange(&mut nodes)?;
    nodes[0].write(&merged::remove())?;
    exchange(&mut nodes[..2])?;
    Ok(nodes)
}

#[test]
fn contributions_are_dropped_a_month_after_the_removal_and_stay_away() -> Result<()> {
    let mut nodes = after_removal()?;
    exchange(&mut nodes)?;
    nodes[1].restart();
    nodes[1].put(&new_post("again", 5))?;
    exchange(&mut nodes)?;
    for (days, expected) in [(29, 4), (31, 1)] {
        nodes[0].skew_s = days * 86_400;
        nodes[0].apply(|batch| batch.drop_tombstones(None, tombstones_kept()))?;
        assert_eq!(contributions(&nodes[0])?, expected, "after {days} days");
    }
    let [cleaned, other, _] = &mut nodes;
    assert_eq!(cleaned.audit(other)?.map(|(repaired, _)| repaired), Some(Repaired::default()));
    let mut new = Node::new(0);
    new.fetch(cleaned, usize::MAX)?;
    assert_eq!(other.audit(&mut new)?.map(|(repaired, _)| repaired), Some(Repaired::default()));
    assert_eq!((contributions(&new)?, new.shown()), (1, shown("again", 5)));
    audit_returns(&mut nodes)?;
    assert_eq!(contributions(&nodes[0])?, 1);
    Ok(())
}

/// Regression: the third node kept a contribution that the others had replaced by one to a dropped generation.
#[test]
fn nodes_agree_although_a_dropped_contribution_has_replaced_another_one() -> Result<()> {
    for all_drop in [false, true] {
        let mut nodes = [0, 30, 0, 0].map(Node::new);
        nodes[1].put(&new_post("first", 1))?;
        exchange(&mut nodes)?;
        nodes[0].write(&merged::remove())?;
        nodes[0].put(&new_post("again", 5))?;
        fetch(&mut nodes, 0, 2, usize::MAX)?;
        nodes[1].update(|post| post.text = "kept".to_owned())?;
        fetch(&mut nodes, 1, 0, usize::MAX)?;
        nodes[0].update(|post| post.likes.add(10))?;
        nodes[2].skew_s = 60;
        nodes[2].update(|post| post.text = "last".to_owned())?;
        [0, 2].into_iter().try_for_each(|from| fetch(&mut nodes, from, 3, usize::MAX))?;
        nodes[3].drop_tombstones()?;
        fetch(&mut nodes, 3, 2, usize::MAX)?;
        exchange(&mut nodes)?;
        if all_drop {
            nodes.iter_mut().try_for_each(Node::drop_tombstones)?;
        }
        audit_returns(&mut nodes)?;
        let shown = nodes.each_ref().map(Node::shown);
        assert!(shown.iter().all(|post| *post == shown[0]), "{shown:?}");
    }
    Ok(())
}

#[test]
fn a_late_contribution_does_not_count_for_the_next_record() -> Result<()> {
    let mut nodes = after_removal()?;
    nodes[2].update(|post| post.likes.add(100))?;
    nodes[0].drop_tombstones()?;
    nodes[0].put(&new_post("again", 5))?;
    exchange(&mut nodes)?;
    assert!(nodes.iter().all(|node| node.shown() == shown("again", 5)));
    Ok(())
}

#[test]
fn an_undo_of_a_device_that_was_away_brings_the_whole_record_back() -> Result<()> {
    for (from, to) in [(2, 0), (0, 2)] {
        let mut nodes = after_removal()?;
        nodes[..2].iter_mut().try_for_each(Node::drop_tombstones)?;
        assert_eq!(contributions(&nodes[0])?, 0);
        remove_and_undo(&mut nodes[2])?;
        fetch(&mut nodes, from, to, usize::MAX)?;
        exchange(&mut nodes)?;
        nodes.iter_mut().for_each(Node::restart);
        assert!(audit_returns(&mut nodes)? > 0);
        assert!(nodes.iter().all(|node| node.shown() == shown("kept", 3)));
        for node in &mut nodes {
            node.skew_s = 31 * 86_400;
            node.apply(|batch| batch.drop_old(None))?;
        }
        assert_eq!((audit_returns(&mut nodes)?, nodes[0].shown()), (0, shown("kept", 3)));
    }
    Ok(())
}

#[test]
fn a_node_gets_its_record_back_if_the_key_has_had_another_one_since() -> Result<()> {
    let mut nodes = after_removal()?;
    nodes[..2].iter_mut().try_for_each(Node::drop_tombstones)?;
    nodes[0].put(&new_post("again", 5))?;
    nodes[0].write(&merged::remove())?;
    exchange(&mut nodes[..2])?;
    remove_and_undo(&mut nodes[2])?;

    // All rows arrive in one page.
    let [_, sender, away] = &mut nodes;
    assert!(away.overtake(sender)?);
    exchange(&mut nodes)?;
    assert!(nodes.iter().all(|node| node.shown().is_none()));

    let refused = refused_after(&nodes[2].copy.durable_view(), 0)?.collect::<Result<Vec<_>>>()?;
    let [Refused { value: Some(value), .. }] = &refused[..] else { panic!("{refused:?}") };
    let post = Post::__decode(value)?;
    assert_eq!((post.text.as_str(), post.likes.value()), ("kept", 3));
    Ok(())
}
