//! Nodes that were stopped during a schema upgrade finish it.

use std::path::{Path, PathBuf};

use netabase::{Error, Netabase, Result, Schema, Start, StoreKind, Tuning};

use super::for_each_release;
use super::staff::{DUPLICATE, Employee, FEW, MANY, Office, OldEmployee, OldStaff, Staff, old_employee};

/// Runs the test with the start line of both nodes of a fixture.
async fn for_each_node<S: Schema, F>(fixture: &'static str, test: fn(Start<S>) -> F)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let run = move |directory: &Path, kind| test(Netabase::start().data_dir(directory).store(kind));
    let both = |folder: PathBuf| {
        let redb = run(&folder.join("redb"), StoreKind::Redb);
        let memory = run(&folder.join("memory"), StoreKind::Memory);
        async { tokio::try_join!(redb, memory).map(drop) }
    };
    for_each_release(fixture, both).await;
}

fn employee(id: u64) -> Employee {
    old_employee(id).into()
}

/// With this option, a start does not wait for the conversion.
fn unconverted(start: Start<Staff>) -> Start<Staff> {
    start.tuning(Tuning::default().upgrade_trial(true))
}

async fn check_constraints(db: &Netabase<Staff>) {
    let duplicate = db.put_record(Employee { phone: 5, ..employee(4) }).await;
    assert!(matches!(duplicate, Err(Error::UniqueViolation { .. })), "{duplicate:?}");
    let orphans = db.remove_record::<Office>(1).await;
    assert!(matches!(orphans, Err(Error::StillReferenced { .. })), "{orphans:?}");
}

/// Compares the records before and after the rest of the conversion.
async fn finish(db: Netabase<Staff>, employees: u64) -> Result<()> {
    let expected = Vec::from_iter((0..employees).map(employee));
    assert_eq!(db.query(Employee::by_seen(3_000..)).await?, expected[3..]);

    netabase_tests::wait_until(|| async { db.wait_for_index(Employee::by_phone(0)).await.is_ok() }).await;
    assert!(db.status().await?.records.iter().all(|record| record.oldest == Some(record.newest)));
    assert_eq!(db.query(Employee::by_seen(3_000..)).await?, expected[3..]);
    assert_eq!(db.query(Employee::by_phone(..)).await?, expected);
    check_constraints(&db).await;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_conversion_finishes() {
    for_each_node("converting", |start| async { finish(unconverted(start).await?, MANY).await }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_conversion_finishes_after_its_correction() {
    for_each_node("stuck", |start: Start<Staff>| async {
        let db = start.await?;
        let stuck = db.wait_for_index(Employee::by_phone(0)).await;
        assert!(matches!(stuck, Err(Error::ConversionStuck { records: 1, .. })), "{stuck:?}");
        db.put_record(employee(DUPLICATE)).await?;
        finish(db, FEW).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trial_continues_and_finishes() {
    for_each_node("trial", |start: Start<Staff>| async {
        let db = start.tuning(Tuning::default().upgrade_trial(true)).await?;
        let stuck = db.finish_upgrade().await;
        assert!(matches!(stuck, Err(Error::ConversionStuck { records: 1, .. })), "{stuck:?}");
        db.put_record(employee(DUPLICATE)).await?;
        db.finish_upgrade().await?;
        finish(db, FEW).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_program_returns_after_a_trial() {
    for_each_node("trial", |start: Start<OldStaff>| async {
        let db = start.await?;
        db.remove_record::<Office>(1).await?;
        db.put_record(old_employee(DUPLICATE)).await?;
        assert_eq!(db.query(OldEmployee::by_seen(..)).await?, Vec::from_iter((0..FEW).map(old_employee)));
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_claims_hold_after_the_switch() {
    for_each_node("switched", |start| async {
        let db = unconverted(start).await?;
        check_constraints(&db).await;
        finish(db, FEW).await
    })
    .await;
}
