//! A long read leaves the thread of its caller, and ends with its future.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use netabase::Result;
use netabase::prelude::*;
use serde::{Deserialize, Deserializer, Serialize};

const SAMPLES: u32 = 20_000;
const LAST_BEFORE_GATE: u32 = 19_000;

/// A scan stops at the sample after [`LAST_BEFORE_GATE`] while this is locked.
static GATE: Mutex<()> = Mutex::new(());
static LAST_DECODED: AtomicU32 = AtomicU32::new(0);

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Sample {
    #[netabase(key)]
    id: u32,
    #[serde(deserialize_with = "pass_gate")]
    number: u32,
    /// A condition on a list decodes the record.
    #[netabase(filter)]
    sensors: Vec<u16>,
}

fn pass_gate<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<u32, D::Error> {
    let number = u32::deserialize(deserializer)?;
    LAST_DECODED.store(number, Ordering::SeqCst);
    if number == LAST_BEFORE_GATE + 1 {
        assert!(GATE.try_lock().is_ok() || !is_test_thread(), "the scan would block the runtime");
        drop(GATE.lock().unwrap_or_else(PoisonError::into_inner));
    }
    Ok(number)
}

fn is_test_thread() -> bool {
    std::thread::current().name().is_some_and(|name| name.contains("long_reads"))
}

#[test]
fn timers_fire_during_a_scan_which_ends_when_it_is_dropped() -> Result<()> {
    let new_runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let directory = tempfile::tempdir().expect("a directory");
    let setup = new_runtime();
    let db = setup.block_on(Netabase::<Sample>::start().data_dir(directory.path()).into_future())?;
    setup.block_on(db.put_records((0..SAMPLES).map(|id| Sample { id, number: id, sensors: vec![1] })).into_future())?;

    let gate = GATE.lock().expect("no other test has it");
    LAST_DECODED.store(0, Ordering::SeqCst);
    let runtime = new_runtime();
    runtime.block_on(async {
        let timer = async {
            while LAST_DECODED.load(Ordering::SeqCst) <= LAST_BEFORE_GATE {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            count = db.count(Sample::by_sensors(2)) => panic!("the scan has passed the gate: {count:?}"),
            reached = tokio::time::timeout(Duration::from_secs(60), timer) => reached.expect("the scan reaches the gate"),
        }
    });

    // Dropping a runtime waits for its blocking threads.
    drop(gate);
    drop(runtime);
    assert_eq!(LAST_DECODED.load(Ordering::SeqCst), LAST_BEFORE_GATE + 1);

    assert_eq!(setup.block_on(db.count(Sample::by_sensors(1)).into_future())?, u64::from(SAMPLES));

    // The other thread continues this scan after its third record.
    let rare = [1, 2, 3, 17_000, 18_000, 18_500].map(|id| Sample { id, number: id, sensors: vec![2] });
    setup.block_on(db.put_records(rare).into_future())?;
    let found = setup.block_on(db.query(Sample::by_sensors(2).offset(1).limit(4)))?;
    assert_eq!(Vec::from_iter(found.iter().map(|sample| sample.id)), [2, 3, 17_000, 18_000]);
    setup.block_on(db.shutdown().into_future())
}
