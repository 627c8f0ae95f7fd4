//! A bucket that is down while the node keeps writing.

use netabase::testing::Bucket;

use super::*;

const NOTE_BYTES: usize = 500_000;

fn full_backups(bucket: &Bucket) -> usize {
    bucket.names().iter().filter(|name| name.ends_with(".backup")).count()
}

#[tokio::test]
async fn the_writes_of_an_outage_wait_in_a_file_and_the_doctor_names_the_lag() -> Result {
    let site = Site::new()?;
    let bucket = Bucket::new(0);
    let db = site.start::<Note>("node").backups(bucket.place(), HOUR, 1).encryption_key([7; 32]);
    let db = db.backup_encryption(BackupEncryption::none()).await?;
    saved(&db).await;

    bucket.fail(1_000);
    let written = Vec::from_iter((0..8).map(|id| Note::sized(id, NOTE_BYTES)));
    for note in &written {
        let requests = bucket.requests();
        db.put_record(note.clone()).await?;
        wait_until(async || bucket.requests() > requests || backups(&db).await.failure.is_some()).await;
        // The next note gets an increment of its own.
        let lag = backups(&db).await.continuous.ok_or("no lag")?.lag;
        wait_until(async || backups(&db).await.continuous.is_some_and(|continuous| continuous.lag > lag + 2 * DELAY))
            .await;
    }
    let findings = db.inspector()?.overview().await?.findings;
    assert!(findings[0].problem.contains("would lack the writes of the last"), "{findings:?}");
    let mut registry = prometheus_client::registry::Registry::default();
    db.metrics(&mut registry)?;
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &registry)?;
    assert!(metrics.contains("netabase_backup_lag_seconds ") && metrics.contains("netabase_backup_failed 1"));

    bucket.fail(0);
    saved(&db).await;
    assert_eq!(full_backups(&bucket), 1, "the chain has continued");
    assert!(site.restored_notes(Restore::scheduled(bucket.place())).await?.0 == written);
    Ok(())
}

#[tokio::test]
async fn a_shutdown_saves_a_write_that_no_increment_can_hold() -> Result {
    let site = Site::new()?;
    let bucket = Bucket::new(0);
    bucket.fail(1_000);
    let db = site.start::<Note>("node").backups(bucket.place(), HOUR, 1).memory_bytes(64 << 20).await?;
    db.put_records((0..20).map(|id| Note::sized(id, NOTE_BYTES))).await?;
    assert_eq!(backups(&db).await.continuous.map(|continuous| continuous.round), Some(None));

    bucket.fail(0);
    db.shutdown().await?;
    let restored = tools::restore_with(Restore::scheduled(bucket.place()), site.path("restored")).await?;
    assert_eq!(restored.records["note"], 20);
    Ok(())
}

#[tokio::test]
async fn a_node_without_a_volume_fails_a_shutdown_that_cannot_upload() -> Result {
    let site = Site::new()?;
    let bucket = Bucket::new(0);
    let start = || site.start::<Note>("node").backups(bucket.place(), HOUR, 1).restore_if_empty();
    let db = start().await?;
    saved(&db).await;
    bucket.fail(1_000);
    db.put_record(Note::of(0)).await?;
    assert!(matches!(db.shutdown().await, Err(Error::Storage { .. })));

    // The advice.
    bucket.fail(0);
    start().await?.shutdown().await?;
    assert_eq!(site.restored_notes(Restore::scheduled(bucket.place())).await?.0, notes(1));
    Ok(())
}
