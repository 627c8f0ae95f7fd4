//! Blocks compared with an ordered map, their stored form, and damage to them.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use redb::backends::InMemoryBackend;

use super::RedbEngine;
use super::block::{Packer, Reader, find};
use crate::sealing::Encryption;
use crate::storage::Engine;
use crate::testing::Random;

/// Few letters make keys that are prefixes of each other, in families of both block sizes.
fn random_key(random: &mut Random) -> Bytes {
    let mut key = vec![1 + random.index(3) as u8; [1, 5, 9, 9, 9, 300][random.index(6)]];
    key.extend((0..random.index(7)).map(|_| [0, 1, 0xff][random.index(3)]));
    key.into()
}

fn random_bound(random: &mut Random) -> Bound<Bytes> {
    [Bound::Included, Bound::Excluded, |_| Bound::Unbounded][random.index(3)](random_key(random))
}

#[test]
fn blocks_are_an_ordered_map() {
    for seed in 0..12 {
        let mut random = Random::new(seed);
        let engine = RedbEngine::open_backend(InMemoryBackend::new(), &Encryption::OFF).unwrap();
        let mut expected = BTreeMap::new();
        for write in 0..20 {
            let mut rows = Vec::from_iter((0..random.index(600)).map(|_| {
                let bytes = if random.happens(10) { 9_000 } else { [0, 4, 4, 130][random.index(4)] };
                (random_key(&mut random), random.happens(700).then(|| Bytes::from(vec![write; bytes])))
            }));
            if random.happens(700) {
                rows.sort();
            }
            expected.extend(rows.clone());
            engine.write(&mut rows.into_iter(), false).unwrap();

            let snapshot = engine.snapshot().unwrap();
            for (key, value) in expected.iter().chain(expected.iter().rev()) {
                assert_eq!(snapshot.get(key).unwrap(), *value, "seed {seed}");
            }
            for reverse in [false, true].repeat(8) {
                let key = random_key(&mut random);
                assert_eq!(snapshot.get(&key).unwrap(), expected.get(&key).cloned().flatten(), "seed {seed}");

                let range = (random_bound(&mut random), random_bound(&mut random));
                let scan =
                    snapshot.scan(range.0.as_ref().map(|it| &it[..]), range.1.as_ref().map(|it| &it[..]), reverse);
                let found = scan.unwrap().map(Result::unwrap);
                let wanted = expected.iter().filter(|(key, _)| range.contains(*key));
                let wanted = wanted.filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
                assert!(if reverse { found.eq(wanted.rev()) } else { found.eq(wanted) }, "seed {seed}: {range:?}");
            }
        }

        engine.write(&mut expected.into_keys().map(|key| (key, None)), false).unwrap();
        assert_eq!(engine.usage().unwrap().live_bytes, 0, "seed {seed}");
    }
}

/// After a large row, the writer takes the block out first, and only then sees whether it has other rows.
#[test]
fn removing_large_rows_leaves_the_neighbours_of_a_small_one() {
    let key = |number: u8| Bytes::from(vec![5, number]);
    let engine = RedbEngine::open_backend(InMemoryBackend::new(), &Encryption::OFF).unwrap();
    let row = |(number, bytes)| (key(number), Some(Bytes::from(vec![number; bytes])));
    engine.write(&mut (0..).zip([9_000, 9_000, 9_000, 10, 10]).map(row), false).unwrap();

    engine.write(&mut [0, 1, 2, 4].map(|number| (key(number), None)).into_iter(), false).unwrap();
    let snapshot = engine.snapshot().unwrap();
    let keys = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).unwrap().map(|row| row.unwrap().0);
    assert_eq!(Vec::from_iter(keys), [key(3)]);

    engine.write(&mut [(key(3), None)].into_iter(), false).unwrap();
    assert_eq!(engine.usage().unwrap().live_bytes, 0);
}

/// Such gets continue at the block of the last one. Only the even numbers below 40,000 have a row.
#[test]
fn gets_that_are_nearly_in_order_find_their_rows() {
    let key = |family: u8, number: u32| Bytes::from([&[family; 9][..], &number.to_be_bytes()].concat());
    let value =
        |number: u32| (number < 40_000 && number.is_multiple_of(2)).then(|| Bytes::from(format!("{number:40}")));

    let engine = RedbEngine::open_backend(InMemoryBackend::new(), &Encryption::OFF).unwrap();
    let rows = |family| (0..40_000).step_by(2).map(move |number| (key(family, number), value(number)));
    engine.write(&mut rows(1).chain(rows(2)), false).unwrap();
    let snapshot = engine.snapshot().unwrap();

    for seed in 0..24 {
        let mut random = Random::new(seed);
        let step_max = [3, 300, 3_000][random.index(3)];
        let mut number = 0_u32;
        for _ in 0..1_500 {
            let step = random.index(step_max) as u32;
            number = if random.happens(30) { number.saturating_sub(4 * step) } else { (number + step) % 60_000 };

            let family = 1 + random.index(2) as u8;
            assert_eq!(snapshot.get(&key(family, number)).unwrap(), value(number), "seed {seed}: {family}, {number}");
        }
    }
}

/// The fixture of version 1, under the key `acde`.
const STORED: &[u8] = b"\x0e\x00\x02\x02ab\x01\x02\x00cd\x03\x01\x03exyz";

#[test]
fn a_stored_block_stays_valid() {
    let mut packer = Packer::default();
    for (key, value) in [("ab", "x"), ("acd", "x"), ("acde", "yz")] {
        assert_eq!(find(STORED, key.as_bytes()).unwrap(), Some(value.as_bytes()));
        packer.push(key.as_bytes(), value.as_bytes());
    }
    assert_eq!(packer.finish()[0].bytes, STORED);
}

#[test]
fn a_damaged_block_is_an_error_or_has_other_rows() {
    let rows = |block: &[u8]| {
        let (mut reader, mut key, mut rows) = (Reader::new(block).ok()?, Vec::new(), Vec::new());
        find(block, b"b").ok()?;
        while reader.has_more() {
            reader.advance(block, &mut key).ok()?;
            rows.push((key.clone(), block[reader.value.clone()].to_vec()));
        }
        Some(rows)
    };
    for at in 0..STORED.len() {
        assert_eq!(rows(&STORED[..at]), None);
        for bits in 1..=u8::MAX {
            let mut block = STORED.to_vec();
            block[at] ^= bits;
            assert_ne!(rows(&block), rows(STORED), "byte {at}, bits {bits}");
        }
    }
}
