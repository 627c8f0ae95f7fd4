use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range, RangeBounds};

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;

const KEYS: u16 = 4_000;

type Model = BTreeMap<InlineKey, Option<Bytes>>;

#[derive(Clone, Debug)]
enum Change {
    Add(BTreeSet<u16>),
    Remove(Range<u16>),
}

/// Every tenth key is too long for a node.
fn key(number: u16) -> InlineKey {
    let padding: &[u8] = if number.is_multiple_of(10) { &[7; 40] } else { &[] };
    InlineKey::joined([&number.to_be_bytes(), padding])
}

fn span() -> impl Strategy<Value = Range<u16>> {
    (0..KEYS, 0..900_u16).prop_map(|(start, length)| start..start + length)
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        btree_set(0..KEYS, 0..300).prop_map(Change::Add),
        span().prop_map(|span| Change::Add(span.collect())),
        span().prop_map(Change::Remove),
    ]
}

fn bound() -> impl Strategy<Value = Bound<InlineKey>> {
    let keys = || (0..KEYS).prop_map(key);
    prop_oneof![keys().prop_map(Bound::Included), keys().prop_map(Bound::Excluded), Just(Bound::Unbounded)]
}

fn apply(overlay: &mut Overlay, model: &mut Model, change: Change, value: &Option<Bytes>) {
    match change {
        Change::Add(numbers) => {
            let rows = || numbers.iter().map(|number| (key(*number), value.clone()));
            let expected =
                Vec::from_iter(rows().filter_map(|(key, value)| Some((key.clone(), model.insert(key, value)?))));

            let mut replaced = Vec::new();
            overlay.extend(rows(), |row| replaced.push(row));
            assert_eq!(replaced, expected);
        }
        Change::Remove(numbers) => {
            for key in numbers.map(key) {
                overlay.remove(&key);
                model.remove(&key);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_clone_keeps_the_rows_of_its_moment(
        changes in vec((change(), any::<bool>()), 1..12),
        ranges in vec((bound(), bound()), 4),
    ) {
        let mut overlay = Overlay::default();
        let mut model = Model::new();
        let mut clones = Vec::new();
        for (number, (change, is_kept)) in (0_u8..).zip(changes) {
            let value = (number % 4 != 3).then(|| Bytes::from(vec![number]));
            apply(&mut overlay, &mut model, change, &value);
            if is_kept {
                clones.push((overlay.clone(), model.clone()));
            }
        }
        clones.push((overlay, model));

        for (overlay, model) in &clones {
            assert_eq!(overlay.len(), model.len());
            assert!((0..KEYS).map(key).all(|key| overlay.get(&key) == model.get(&key)));

            for range @ (lower, upper) in &ranges {
                let within = model.iter().filter(|(key, _)| range.contains(*key)).map(|(key, value)| (key.clone(), value.clone()));
                let rows = |reverse| overlay.range(lower.as_ref().map(|key| &key[..]), upper.as_ref().map(|key| &key[..]), reverse);
                assert!(rows(false).cloned().eq(within.clone()), "{range:?}");
                assert!(rows(true).cloned().eq(within.rev()), "{range:?} in reverse");
            }
        }
    }
}

/// Returns how many rows a leaf has on average, if these keys come one by one between those of two other families.
fn rows_per_leaf(rows_before: u16, numbers: impl Iterator<Item = u16>) -> usize {
    fn leaves(node: &Node) -> usize {
        match node {
            Node::Leaf(_) => 1,
            Node::Branch(children) => children.iter().map(|child| leaves(&child.node)).sum(),
        }
    }

    let mut overlay = Overlay::default();
    for number in (0..rows_before).chain([u16::MAX]).chain(numbers) {
        overlay.extend([(key(number), None)], drop);
    }
    overlay.len() / overlay.root.as_deref().map_or(1, leaves)
}

#[test]
fn keys_in_order_leave_no_sparse_leaves() {
    for rows_before in 0..40 {
        assert!(rows_per_leaf(rows_before, 100..KEYS) >= LEAF_MAX - 2, "rising, after {rows_before} rows");
        assert!(rows_per_leaf(rows_before, (100..KEYS).rev()) >= LEAF_MAX / 2, "falling, after {rows_before} rows");
    }
}
