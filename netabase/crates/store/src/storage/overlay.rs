//! The rows that are not in the engine yet: a B+ tree whose clones share their nodes.
//!
//! A round adds its rows as one sorted run. So it visits each node once, however many of its rows belong there.
//!
//! Invariants:
//! - No node but the root is empty, and all leaves have the same depth.
//! - Only a node that no clone shares is changed in place.

mod range;
#[cfg(test)]
mod tests;

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;

pub(super) use self::range::Range;
use super::inline_key::InlineKey;

/// A change copies its leaf if a view shares that, so leaves are small.
const LEAF_MAX: usize = 16;
const BRANCH_MAX: usize = 24;

/// A value of `None` removes the row.
type Row = (InlineKey, Option<Bytes>);

#[derive(Clone, Default)]
pub(super) struct Overlay {
    root: Option<Arc<Node>>,
    rows: usize,
}

enum Node {
    Leaf(Vec<Row>),
    Branch(Vec<Child>),
}

#[derive(Clone)]
struct Child {
    /// It has the keys above this one. The first child of a branch also has all lower ones.
    after: InlineKey,
    node: Arc<Node>,
}

/// The rows that are being added, and the function that gets those which they replace.
struct Run<I: Iterator, F> {
    rows: Peekable<I>,
    on_replaced: F,
    added: usize,
}

impl Overlay {
    pub(super) fn len(&self) -> usize {
        self.rows
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn get(&self, key: &InlineKey) -> Option<&Option<Bytes>> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_of(children, key)].node,
                Node::Leaf(rows) => return position_of(rows, key).ok().map(|position| &rows[position].1),
            }
        }
    }

    /// The keys must rise.
    pub(super) fn extend(&mut self, rows: impl IntoIterator<Item = Row>, on_replaced: impl FnMut(Row)) {
        let mut run = Run { rows: rows.into_iter().peekable(), on_replaced, added: 0 };
        while let Some((first, _)) = run.rows.peek() {
            let after = first.clone();
            let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(with_room(LEAF_MAX, []))));
            if let Some(sibling) = run.add_to(root, None) {
                let children = [Child { after, node: Arc::clone(root) }, sibling];
                *root = Arc::new(Node::Branch(with_room(BRANCH_MAX, children)));
            }
        }
        self.rows += run.added;
    }

    /// Forgets a row, so that the layers below decide again. Nodes are not merged, since the next flush drops them all.
    pub(super) fn remove(&mut self, key: &InlineKey) {
        if self.get(key).is_none() {
            return;
        }
        self.root.take_if(|root| Arc::make_mut(root).remove(key));
        self.rows -= 1;
    }
}

impl Node {
    /// Returns whether the node is empty afterwards.
    fn remove(&mut self, key: &InlineKey) -> bool {
        match self {
            Node::Leaf(rows) => {
                rows.retain(|(own, _)| own != key);
                rows.is_empty()
            }
            Node::Branch(children) => {
                let position = child_of(children, key);
                if Arc::make_mut(&mut children[position].node).remove(key) {
                    children.remove(position);
                }
                children.is_empty()
            }
        }
    }
}

/// A copy is made in order to be changed, so it gets room to grow.
impl Clone for Node {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(rows) => Node::Leaf(with_room(LEAF_MAX, rows.iter().cloned())),
            Node::Branch(children) => Node::Branch(with_room(BRANCH_MAX, children.iter().cloned())),
        }
    }
}

impl<I: Iterator<Item = Row>, F: FnMut(Row)> Run<I, F> {
    /// Adds the next rows up to `end`, until the node must be split. Returns its second part then.
    fn add_to(&mut self, node: &mut Arc<Node>, end: Option<&InlineKey>) -> Option<Child> {
        match Arc::make_mut(node) {
            Node::Leaf(rows) => self.add_to_leaf(rows, end),
            Node::Branch(children) => self.add_to_branch(children, end),
        }
    }

    fn add_to_branch(&mut self, children: &mut Vec<Child>, end: Option<&InlineKey>) -> Option<Child> {
        let mut position = 0;
        while let Some((key, _)) = self.rows.peek().filter(|(key, _)| is_within(key, end)) {
            position += child_of(&children[position..], key);

            let (through_child, later) = children.split_at_mut(position + 1);
            let child_end = later.first().map(|next| &next.after).or(end);
            if let Some(sibling) = self.add_to(&mut through_child[position].node, child_end)
                && let Some(second) = insert(children, BRANCH_MAX, position + 1, sibling)
            {
                return Some(Child { after: second[0].after.clone(), node: Arc::new(Node::Branch(second)) });
            }
        }
        None
    }

    fn add_to_leaf(&mut self, rows: &mut Vec<Row>, end: Option<&InlineKey>) -> Option<Child> {
        let mut position = 0;
        while let Some(row) = self.rows.next_if(|(key, _)| is_within(key, end)) {
            match position_of(&rows[position..], &row.0) {
                Ok(distance) => {
                    position += distance;
                    (self.on_replaced)(std::mem::replace(&mut rows[position], row));
                }
                Err(distance) => {
                    position += distance;
                    self.added += 1;
                    if let Some(second) = insert(rows, LEAF_MAX, position, row) {
                        let (last, _) = &rows[rows.len() - 1];
                        return Some(Child { after: last.clone(), node: Arc::new(Node::Leaf(second)) });
                    }
                }
            }
        }
        None
    }
}

/// Splits a full list first, and returns its second part.
fn insert<T>(list: &mut Vec<T>, length_max: usize, position: usize, item: T) -> Option<Vec<T>> {
    if list.len() < length_max {
        list.insert(position, item);
        return None;
    }

    // Rising keys leave nearly full nodes, also in front of the few rows of another family.
    let middle = position.max(length_max / 2);
    let mut second = with_room(length_max, list.drain(middle..));
    if position == middle {
        second.insert(0, item);
    } else {
        list.insert(position, item);
    }
    Some(second)
}

fn with_room<T>(length_max: usize, items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut list = Vec::with_capacity(length_max);
    list.extend(items);
    list
}

fn is_within(key: &InlineKey, end: Option<&InlineKey>) -> bool {
    end.is_none_or(|end| key <= end)
}

/// Most nodes of a large tree are not in the processor's cache. A binary search would wait for one line of it after the other.
fn child_of(children: &[Child], key: &InlineKey) -> usize {
    children[1..].iter().take_while(|child| child.after < *key).count()
}

fn position_of(rows: &[Row], key: &InlineKey) -> Result<usize, usize> {
    let position = rows.iter().take_while(|(own, _)| own < key).count();
    if rows.get(position).is_some_and(|(own, _)| own == key) { Ok(position) } else { Err(position) }
}
