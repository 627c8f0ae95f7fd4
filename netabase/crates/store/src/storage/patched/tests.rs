//! Patched rows, next to an ordered map.

use super::*;
use crate::storage::{ChangePosition, MemoryEngine, Store};
use crate::testing::Random;

fn open(disk: &Arc<dyn Engine>) -> Result<Arc<dyn Engine>, StoreError> {
    PatchedEngine::open(Arc::clone(disk), vec![Bytes::from_static(&[1])])
}

fn rows(engine: &dyn Engine) -> Result<BTreeMap<Bytes, Bytes>, StoreError> {
    let mut rows: BTreeMap<_, _> =
        engine.snapshot()?.scan(Bound::Unbounded, Bound::Unbounded, false)?.collect::<Result<_, _>>()?;
    rows.remove(&layout::meta_key(layout::META_FORMAT));
    Ok(rows)
}

#[test]
fn rows_are_read_as_they_were_written_and_leave_nothing_behind() -> Result<(), StoreError> {
    for seed in 0..20 {
        let (mut random, disk) = (Random::new(seed), Arc::new(MemoryEngine::default()) as Arc<dyn Engine>);
        let (mut engine, mut expected) = (open(&disk)?, BTreeMap::<Bytes, Bytes>::new());
        for round in 0..80 {
            let mut written = BTreeMap::new();
            for _ in 0..=random.index(3) {
                let key = Bytes::from(vec![1 + random.below(2) as u8, random.below(3) as u8]);
                let mut value = expected.get(&key).map_or_else(Vec::new, |value| value.to_vec());
                let (at, count) = (random.index(value.len() + 1), [1, 1, 1, 3_000][random.index(4)]);
                value.splice(at..value.len().min(at + random.index(900)), (0..count).map(|_| random.below(256) as u8));
                let value = [Some(value.into()), Some(MARK.into()), None][random.index(12).saturating_sub(9)].clone();
                let change = value.as_ref().map(|value: &Bytes| value.repeat(2).into());
                written.insert(layout::change_key(ChangePosition::start_of(round % 7)), change);
                written.insert(key, value);
            }
            engine.write(&mut written.clone().into_iter(), true)?;
            expected.retain(|key, _| !written.contains_key(key));
            expected.extend(written.into_iter().filter_map(|(key, value)| Some((key, value?))));
            if random.index(8) == 0 {
                engine = open(&disk)?;
            }
            assert!(rows(&*engine)? == expected, "seed {seed}, round {round}");
        }
        engine.write(&mut expected.into_keys().map(|key| (key, None)), true)?;
        assert_eq!(rows(&*disk)?.len(), 0, "seed {seed}");
    }
    Ok(())
}

/// Version 1 of the format.
#[test]
fn stored_patches_stay_readable() -> Result<(), StoreError> {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let stored: [(&[u8], &[u8]); 3] = [
        (b"\x01key", b"\xffnetabase-patch\x01\x01\x07\x02\x00\x00\x04\x04oat \x04\x04"),
        (b"\xfd\x01key", b"\0\0\0\0\0\0\0\x07"),
        (b"\xfe\0\0\0\0\0\0\0\x07", b"Buy milk"),
    ];
    disk.write(&mut stored.into_iter().map(|(key, row)| (key.into(), Some(row.into()))), true)?;
    assert_eq!(rows(&*open(&disk)?)?, BTreeMap::from([("\x01key".into(), "Buy oat milk".into())]));
    disk.write(&mut [(base_key(7), None)].into_iter(), true)?;
    assert!(matches!(rows(&*open(&disk)?), Err(StoreError::Damaged(_))));
    Ok(())
}

#[test]
fn the_format_row_changes_with_the_first_patched_row() -> crate::error::Result<()> {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let mut store = Store::open(open(&disk).map_err(StoreError::into_error)?)?;
    for (bytes, is_released) in [(PATCHED_BYTES_MIN - 1, true), (PATCHED_BYTES_MIN, false)] {
        store.write_rows_at_open(vec![("\x01key".into(), Some(vec![7; bytes].into()))])?;
        let format = disk.snapshot().and_then(|rows| rows.get(&layout::meta_key(layout::META_FORMAT)));
        assert_eq!(format.ok().flatten().as_deref() == Some(&[0, 0, 0, 3]), is_released);
        let row = crate::storage::Rows::get(&Store::open(Arc::clone(&disk))?.view(), b"\x01key")?;
        assert_eq!(row, Some(vec![7; bytes].into()));
    }
    Ok(())
}
