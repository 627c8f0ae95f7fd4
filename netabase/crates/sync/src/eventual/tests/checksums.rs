//! Regression tests: a node sent damaged writes to others until the check in the background had found them.

use bytes::Bytes;

use super::merged::new_post;
use super::*;
use crate::storage::Rows;

const RECORDS: u8 = 0x01;
const TIMESTAMPS: u8 = 0x09;
const CONTRIBUTIONS: u8 = 0x0c;
const CHECKSUMS: u8 = 0x1b;

fn rows(node: &Node, space: u8) -> Result<Vec<(Bytes, Bytes)>> {
    node.copy.durable_view().scan_prefix(&[space])?.collect()
}

/// Changes a bit of the first row in a space.
fn flip(node: &mut Node, space: u8, at: fn(&[u8]) -> usize) -> Result<()> {
    let (key, value) = rows(node, space)?.remove(0);
    let mut changed = value.to_vec();
    changed[at(&value)] ^= 1;
    node.damage(key, Some(changed.into()));
    Ok(())
}

fn is_refused(node: &Node) -> bool {
    Node::new(0).fetch(node, usize::MAX).is_err()
}

#[test]
fn a_changed_time_or_contribution_is_not_sent() -> Result<()> {
    let [mut time, mut contribution] = [0, 0].map(Node::new);
    time.write(&put(1, "text"))?;
    flip(&mut time, TIMESTAMPS, |_| 7)?;
    contribution.put(&new_post("text", 1))?;
    flip(&mut contribution, CONTRIBUTIONS, |value| value.len() - 1)?;
    assert!(is_refused(&time) && is_refused(&contribution));
    Ok(())
}

#[test]
fn a_lost_record_is_not_sent_as_a_removal() -> Result<()> {
    let mut node = Node::new(0);
    node.write(&put(1, "text"))?;
    node.damage(rows(&node, RECORDS)?.remove(0).0, None);
    assert!(is_refused(&node));
    Ok(())
}

#[test]
fn a_join_does_not_hide_damaged_plain_fields() -> Result<()> {
    let [mut node, mut other] = [0, 0].map(Node::new);
    other.receive_valid(&node.put(&new_post("text", 1))?)?;
    flip(&mut node, RECORDS, |value| value.windows(4).position(|bytes| bytes == b"text").expect("the text"))?;
    node.receive_valid(&other.update(|post| post.likes.add(1))?)?;
    assert!(is_refused(&node));
    Ok(())
}

#[test]
fn a_write_of_an_earlier_release_is_sent_without_a_checksum() -> Result<()> {
    let [mut node, mut other] = [0, 0].map(Node::new);
    node.write(&put(1, "text"))?;
    node.damage(rows(&node, CHECKSUMS)?.remove(0).0, None);
    other.fetch(&node, usize::MAX)?;
    assert_eq!(other.notes().len(), 1);
    Ok(())
}

#[test]
fn checksums_are_removed_with_their_writes() -> Result<()> {
    let mut node = Node::new(0);
    for write in [put(1, "first"), put(1, "second"), remove(1)] {
        node.write(&write)?;
        assert_eq!(rows(&node, CHECKSUMS)?.len(), 1);
    }
    node.drop_tombstones()?;
    assert_eq!(rows(&node, CHECKSUMS)?, []);
    Ok(())
}
