//! Passes over a store that is written between their steps.

use redb::StorageBackend;

use super::*;
use crate::sealing::Encryption;
use crate::storage::{RedbEngine, Rows, Store, WriteSet, layout};
use crate::testing::{ForgetfulDisk, Random};

const STEP_BYTES: u64 = 500;

fn write(store: &mut Store, key: u8, value: Option<Vec<u8>>) {
    let key = Bytes::from(vec![layout::SPACE_RECORD, key]);
    let mut rows = WriteSet::default();
    rows.replace(key.clone(), store.view().get(&key).unwrap().as_deref(), value.map(Bytes::from));

    let round = store.applied() + 1;
    let mut draft = store.draft();
    draft.write(rows);
    draft.install(round).unwrap();
    let done = store.begin_flush().unwrap().run([]).unwrap();
    drop(store.end_flush(done).unwrap());
}

fn filled(disk: &ForgetfulDisk) -> Store {
    let mut store = Store::open(Arc::new(RedbEngine::open_backend(disk.clone(), &Encryption::OFF).unwrap())).unwrap();
    for key in 0..30 {
        write(&mut store, key, Some(vec![key; 100]));
    }
    store
}

#[test]
fn writes_during_a_pass_are_no_damage() {
    let (_, mut random) = Random::from_environment();
    let mut store = filled(&ForgetfulDisk::new());
    let engine = store.scrubbed().upgrade().unwrap();
    let mut steps = Vec::new();
    for step in 0..100 {
        steps.push(engine.step(STEP_BYTES).unwrap());
        write(&mut store, random.below(40) as u8, random.happens(800).then(|| vec![step; 100]));
    }
    assert!(steps.contains(&Scrubbed::Partly) && steps.contains(&Scrubbed::Completely));
}

#[test]
fn a_changed_bit_is_found_although_the_cache_has_the_intact_row() {
    let disk = ForgetfulDisk::new();
    let mut store = filled(&disk);
    write(&mut store, 7, Some(b"the last row".to_vec()));
    let engine = store.scrubbed().upgrade().unwrap();
    assert_eq!(engine.step(u64::MAX).unwrap(), Scrubbed::Completely);

    let mut file = vec![0; disk.len().unwrap() as usize];
    disk.read(0, &mut file).unwrap();
    let at = file.windows(12).position(|bytes| bytes == b"the last row").unwrap();
    disk.write(at as u64, b"T").unwrap();
    assert!(matches!(engine.step(u64::MAX), Err(StoreError::Damaged(_))));
}
