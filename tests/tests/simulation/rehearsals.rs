//! What the rehearsal of an upgrade needs and refuses, and the steps that run once. `model/migrations/atomic.rs` compares with SQLite.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, limit_batches};
use netabase::{MigrationState, Migrations, Result, Tuning};
use netabase_tests::{record, test_in_simulation, wait_until};

record!(Old(name = "note") { text: String });
record!(Note(name = "note") { text: String, #[netabase(since = 2)] length: u64 });

test_in_simulation!(
    a_disk_without_room_refuses_the_upgrade,
    a_trial_names_a_failing_step_and_passes_after_the_correction,
    a_leader_rehearses_again_by_itself,
    a_client_cannot_write_between_the_rehearsal_and_the_steps,
    a_step_that_writes_too_much_is_told_how_to_divide,
    founders_run_only_the_seeds,
);

fn measure() -> Migrations<Note> {
    Migrations::new().for_each("measure", |tx, note: Note| match note.text.len() as u64 {
        0 => Err(Error::abort("no text")),
        length => tx.put_record(Note { length, ..note }),
    })
}

async fn roll_out(cluster: &mut Cluster<Old>, steps: Migrations<Note>) -> Result<Netabase<Note>> {
    cluster.change_migrations(steps)?;
    for host in 0..cluster.len() {
        cluster.stop(host).await?;
        cluster.restart(host).await?;
    }
    Ok(cluster.node_with(0))
}

async fn a_disk_without_room_refuses_the_upgrade() -> Result<()> {
    let mut cluster = Cluster::<Old>::start(1).await?;
    cluster.node(0).put_records((0..30).map(|id| Old { id, text: "x".repeat(100_000) })).await?;
    cluster.stop(0).await?;

    // A node keeps 64 MiB free.
    cluster.set_disk_size(0, cluster.disk_bytes_used(0) + (66 << 20));
    let refused = roll_out(&mut cluster, measure()).await;
    assert!(matches!(&refused, Err(Error::Storage { reason, .. }) if reason.contains("no room")), "{refused:?}");
    cluster.change_schema::<Old>()?;
    cluster.restart(0).await?;
    assert_eq!(cluster.node(0).count(Old::all()).await?, 30);

    // Without the step, the upgrade copies nothing, and the node keeps only 16 MiB free.
    cluster.stop(0).await?;
    cluster.set_disk_size(0, cluster.disk_bytes_used(0) + (18 << 20));
    roll_out(&mut cluster, Migrations::new()).await?;
    cluster.set_disk_size(0, 1 << 30);
    assert_eq!(
        roll_out(&mut cluster, measure()).await?.get_record::<Note>(7).await?.map(|it| it.length),
        Some(100_000)
    );
    cluster.shutdown().await
}

async fn a_trial_names_a_failing_step_and_passes_after_the_correction() -> Result<()> {
    let mut cluster = Cluster::<Old>::start(3).tuning(Tuning::default().upgrade_trial(true)).await?;
    let db = roll_out(&mut cluster, measure()).await?;
    db.check_upgrade().await?;

    db.put_record(Note { id: 5, ..Note::default() }).await?;
    for refused in [db.check_upgrade().await, db.finish_upgrade().await] {
        let is_named = matches!(&refused, Err(Error::MigrationFailed { step, key: Some(key), .. }) if step == "measure" && key == "5");
        assert!(is_named, "{refused:?}");
    }
    let status = db.status().await?;
    assert_eq!((status.migrations[0].state, status.records[0].active), (MigrationState::Failed, Some(1)));

    db.put_record(Note { id: 5, text: "five".into(), length: 0 }).await?;
    db.check_upgrade().await?;
    assert_eq!(db.status().await?.migrations[0].state, MigrationState::Waiting);
    db.finish_upgrade().await?;
    assert_eq!(db.get_record::<Note>(5).await?.map(|note| note.length), Some(4));
    cluster.shutdown().await
}

async fn a_leader_rehearses_again_by_itself() -> Result<()> {
    let mut cluster = Cluster::<Old>::start(3).await?;
    cluster.node(0).put_record(Old::default()).await?;
    let db = roll_out(&mut cluster, measure()).await?;
    let has_state = async |state| db.status().await.is_ok_and(|status| status.migrations[0].state == state);
    wait_until(async || has_state(MigrationState::Failed).await).await;

    db.remove_record::<Note>(0).await?;
    tokio::time::sleep(Duration::from_secs(25)).await;
    wait_until(async || has_state(MigrationState::Done).await).await;
    cluster.shutdown().await
}

async fn a_client_cannot_write_between_the_rehearsal_and_the_steps() -> Result<()> {
    let mut cluster = Cluster::<Old>::start(1).await?;
    cluster.node(0).put_records((1..40).map(|id| Old { id, text: "x".into() })).await?;
    let client = cluster.client().await?;
    cluster.stop(0).await?;

    // The check then takes seconds, and the client is back before the switch.
    limit_batches(2);
    cluster.delay_disk(0, Some(Duration::from_millis(100)..Duration::from_millis(101)));
    let is_started = Arc::new(AtomicBool::new(false));
    let write =
        async { while client.put_record(Old::default()).await.is_err() && !is_started.load(Ordering::Relaxed) {} };
    let start = async {
        let started = roll_out(&mut cluster, measure()).await;
        is_started.store(true, Ordering::Relaxed);
        started
    };
    let (started, ()) = tokio::join!(start, write);
    assert_eq!(started?.status().await?.migrations[0].state, MigrationState::Done);
    client.shutdown().await?;
    cluster.shutdown().await
}

async fn a_step_that_writes_too_much_is_told_how_to_divide() -> Result<()> {
    let with_parts = |parts: u64| {
        (0..parts).fold(Migrations::<Note>::new(), |steps, part| {
            let notes = move || (0..30).filter(move |id| id % parts == part);
            let note = |id| Note { id, text: "x".repeat(50_000), length: 0 };
            steps.once(format!("part {part}"), move |tx| notes().try_for_each(|id| tx.put_record(note(id))))
        })
    };
    let mut cluster = Cluster::<Old>::start(1).await?;
    let refused = roll_out(&mut cluster, with_parts(1)).await.expect_err("a log entry has 1 MiB").to_string();
    assert!(refused.contains("divide it into 3 steps"), "{refused}");
    assert_eq!(roll_out(&mut cluster, with_parts(3)).await?.count(Note::all()).await?, 30);
    cluster.shutdown().await
}

fn with_seed() -> Migrations<Note> {
    Migrations::new()
        .once("before the seed", |tx| tx.insert_record(Note { id: 1, ..Note::default() }))
        .seed("seed", |tx| tx.insert_record(Note { id: 2, ..Note::default() }))
        .for_each("after the seed", |tx, note: Note| tx.put_record(Note { length: note.length + 1, ..note }))
}

fn seeded() -> [Note; 1] {
    [Note { id: 2, length: 1, ..Note::default() }]
}

/// Founders without directories agree on the genesis themselves.
async fn founders_run_only_the_seeds() -> Result<()> {
    for voters in [1, 3] {
        let mut cluster = Cluster::<Note>::start(voters).migrations(with_seed()).await?;
        cluster.crash_all(netabase::testing::Unsynced::Lost).await;
        (0..voters).for_each(|host| cluster.lose_directory(host));
        cluster.restart_together(&Vec::from_iter(0..voters)).await?;

        cluster.node(0).wait_for_migrations().await?;
        assert_eq!(cluster.node(0).query(Note::all()).await?, seeded());
        cluster.shutdown().await?;
    }
    Ok(())
}

#[test]
fn a_store_runs_its_seed_once() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    for _ in 0..2 {
        let store = Store::open_with_migrations(directory.path().join("store"), StoreKind::Redb, with_seed())?;
        assert_eq!(store.query(Note::all())?, seeded());
    }
    Ok(())
}
