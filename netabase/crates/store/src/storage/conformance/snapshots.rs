//! Snapshots during later writes.

use std::sync::atomic::{AtomicBool, Ordering};

use super::fixture::{Row, key, mixed, rows, write};
use super::*;

pub(super) fn of_every_age_stay_as_they_were(engine: &dyn Engine) {
    let mut snapshots = Vec::new();
    for step in 0..12 {
        write(engine, mixed(step), true);
        let snapshot = engine.snapshot().expect("a snapshot");
        let now = rows(&*snapshot, false);
        snapshots.push((snapshot, now));
        // Removed from the middle and both ends, so that the engine frees their rows in every order.
        if step % 3 == 2 {
            snapshots.remove(snapshots.len() / 2);
        }
        for (snapshot, expected) in &snapshots {
            assert_eq!(rows(&**snapshot, false), *expected);
            let mut backwards = rows(&**snapshot, true);
            backwards.reverse();
            assert_eq!(backwards, *expected);
            for number in 0..600 {
                let expected = expected.binary_search_by(|row| row.0.cmp(&key(number))).ok().map(|at| &expected[at].1);
                assert_eq!(snapshot.get(&key(number)).expect("a get").as_ref(), expected);
            }
        }
    }
}

/// Several writes at every position of the scan. sled's own iterator sees all or some of them.
pub(super) fn do_not_change_while_they_are_scanned(engine: &dyn Engine) {
    for reverse in [false, true] {
        for pause in [0, 1, 2, 50, 199, 200] {
            write(engine, (0..400).step_by(2).map(|number| (number, Some(1))), true);
            let snapshot = engine.snapshot().expect("a snapshot");
            let expected = rows(&*snapshot, reverse);
            let mut scan = snapshot.scan(Bound::Unbounded, Bound::Unbounded, reverse).expect("a scan");
            let mut found: Vec<Row> = scan.by_ref().take(pause).map(|row| row.expect("a row")).collect();
            for step in 0..4 {
                write(engine, mixed(step), true);
            }
            found.extend(scan.by_ref().take(20).map(|row| row.expect("a row")));
            write(engine, (0..600).map(|number| (number, None)), true);
            found.extend(scan.map(|row| row.expect("a row")));
            assert_eq!(found, expected, "reverse {reverse}, paused at {pause}");
        }
    }
}

/// Readers on other threads while a writer moves a single one from row to row: its number never changes.
pub(super) fn never_show_part_of_a_write(engine: &dyn Engine) {
    write(engine, (0..64).map(|number| (number, Some(u8::from(number == 0)))), true);
    let done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for turn in 0..300_u16 {
                write(engine, [(turn % 64, Some(0)), ((turn + 1) % 64, Some(1))], false);
            }
            done.store(true, Ordering::Relaxed);
        });
        for reverse in [false, true] {
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let snapshot = engine.snapshot().expect("a snapshot");
                    let ones = rows(&*snapshot, reverse).iter().filter(|row| row.1[0] == 1).count();
                    assert_eq!(ones, 1);
                    let got =
                        (0..64).filter(|number| snapshot.get(&key(*number)).expect("a get").expect("a row")[0] == 1);
                    assert_eq!(got.count(), 1);
                }
            });
        }
    });
}
