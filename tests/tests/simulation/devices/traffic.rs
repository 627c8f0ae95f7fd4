//! What a sync costs in round trips and bytes, on virtual time.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Record as _, Result, ScopeState};
use netabase_tests::boards::{Boards, Card, Note};
use netabase_tests::wait_until;
use tokio::time::{Instant, sleep};

use super::{TEAM, card, letters, simulate, start, states, stored, synced};

const ROUND_TRIP: Duration = Duration::from_millis(50);

fn set_round_trip(cluster: &Cluster<Boards>, time: Duration) {
    cluster.delay_messages(time..time + Duration::from_millis(1));
}

/// Returns the bytes of all messages for each of 40 writes, without those of an idle cluster.
async fn bytes_per_write(cluster: &Cluster<Boards>, write: impl AsyncFn(u64) -> Result<()>) -> Result<u64> {
    const WRITES: u32 = 40;
    const PAUSE: Duration = Duration::from_millis(250);
    let bytes = || cluster.traffic().expect("a simulation counts the messages").bytes;

    let (began, before) = (Instant::now(), bytes());
    for number in 0..WRITES {
        write(number.into()).await?;
        sleep(PAUSE).await;
    }
    let (took, after) = (began.elapsed(), bytes());
    sleep(took).await;
    Ok((after - before).saturating_sub(bytes() - after) / u64::from(WRITES))
}

#[test]
fn many_scopes_share_their_requests() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let boards: Vec<String> = (0..200).map(|board| format!("{board:036}")).collect();
        cluster.node(0).put_records(Vec::from_iter(boards.iter().map(|board| Note::of(board, 0, "hello")))).await?;
        let db = cluster.start_device(&Device::default(), "").await?;
        set_round_trip(&cluster, ROUND_TRIP);
        let round_trips_until_synced = async || -> Result<u128> {
            let began = Instant::now();
            while states(&db).await?.iter().any(|state| *state != ScopeState::Synced) {
                sleep(ROUND_TRIP).await;
            }
            Ok(began.elapsed().as_millis() / ROUND_TRIP.as_millis())
        };

        futures::future::try_join_all(boards.iter().map(|board| db.subscribe(board.as_str()))).await?;
        let download = round_trips_until_synced().await?;
        db.put_records(Vec::from_iter(boards.iter().map(|board| Note::of(board, 1, "hello")))).await?;
        let upload = round_trips_until_synced().await?;
        assert_eq!([db.count(Note::all()).await?, cluster.node(0).count(Note::all()).await?], [400; 2]);
        assert!(download <= 20 && upload <= 20, "{download} and {upload} round trips");

        let write = async |id| db.put_record(Note::of(&boards[0], id, "changed")).await.map(drop);
        let bytes = bytes_per_write(&cluster, write).await?;
        assert!(bytes < 500, "{bytes} bytes for each write");
        Ok(())
    });
}

#[test]
fn keystrokes_are_sent_as_patches_between_devices_and_members() {
    simulate(async |mut random| {
        let cluster = Cluster::<Boards>::start(2).await?;
        let dbs = [start(&cluster, &Device::default()).await?, start(&cluster, &Device::default()).await?];
        dbs[0].put_record(card(1, &letters(10_000, &mut random))).await?;
        synced(&dbs[0], &cluster.node(0), 10).await?;
        synced(&dbs[1], &cluster.node(0), 10).await?;
        let more = letters(10_000, &mut random);
        dbs[1].update_record::<Card>((TEAM, 1), move |card| card.text.push_str(&more)).await?;
        sleep(Duration::from_secs(3)).await;
        set_round_trip(&cluster, ROUND_TRIP);

        let type_key = async |number: u64| {
            dbs[number as usize % 2].update_record::<Card>((TEAM, 1), |card| card.text.push_str("x")).await.map(drop)
        };
        let bytes = bytes_per_write(&cluster, type_key).await?;
        assert!(bytes < 1_500, "{bytes} bytes for each keystroke");
        for db in &dbs {
            synced(db, &cluster.node(0), 10).await?;
            assert_eq!(stored(db, 1).await?.text.len(), 20_040);
        }
        Ok(())
    });
}

/// Regression test: a member dropped each push whose scope differed from that of the last one, and fetched with its whole vector.
#[test]
fn members_store_the_pushes_of_many_scopes() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(2).await?;
        let notes = (0..200).map(|board| Note::of(&board.to_string(), 0, "hello"));
        cluster.node(0).put_records(notes.collect::<Vec<_>>()).await?;
        cluster.converged().await?;
        set_round_trip(&cluster, ROUND_TRIP);

        let write =
            async |board: u64| cluster.node(0).put_record(Note::of(&board.to_string(), 0, "new")).await.map(drop);
        // The seed decides whether the regular comparisons meet pushes on their way. Then each one causes a small fetch.
        // With the whole vector in a fetch for each write, one direction alone would have twice the limit.
        let vector_bytes = 200 * 10;
        let bytes = bytes_per_write(&cluster, write).await?;
        assert!(bytes < vector_bytes / 2, "{bytes} bytes for each write");
        Ok(())
    });
}

/// Regression test: the first fetch on a connection, and each one with several pages, had the whole vector in both directions.
#[test]
fn a_member_that_returns_fetches_without_its_whole_vector() {
    simulate(async |mut random| {
        const SCOPES: u64 = 4_000;
        let mut cluster = Cluster::<Boards>::start(3).await?;
        cluster
            .node(0)
            .put_records(Vec::from_iter((0..SCOPES).map(|board| Note::of(&board.to_string(), 0, ""))))
            .await?;
        cluster.converged().await?;
        cluster.stop(2).await?;
        let missed: Vec<Note> = (1..=6).map(|id| Note::of("0", id, &letters(1_000, &mut random))).collect();
        cluster.node(0).put_records(missed).await?;
        sleep(Duration::from_secs(3)).await;

        let bytes = |cluster: &Cluster<Boards>| cluster.traffic().expect("a simulation counts the messages").bytes;
        let before = bytes(&cluster);
        cluster.restart(2).await?;
        wait_until(async || cluster.node(2).count(Note::all()).await.is_ok_and(|count| count == SCOPES + 6)).await;
        let sent = bytes(&cluster) - before;
        assert!(sent < SCOPES * 10, "{sent} bytes are more than one vector");
        cluster.converged().await.map(drop)
    });
}

/// Regression test: each greeting timed out after one second.
#[test]
fn a_device_syncs_with_a_round_trip_of_three_seconds() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let db = start(&cluster, &Device::default()).await?;
        set_round_trip(&cluster, Duration::from_secs(3));
        db.put_record(card(1, "from orbit")).await?;
        cluster.node(0).put_record(card(2, "from the ground")).await?;
        synced(&db, &cluster.node(0), 60).await?;
        assert_eq!(db.count(Card::all()).await?, 2);
        Ok(())
    });
}

#[test]
fn a_device_reports_the_progress_of_a_large_scope() {
    simulate(async |mut random| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let notes: Vec<Note> = (0..100).map(|id| Note::of(TEAM, id, &letters(500, &mut random))).collect();
        cluster.node(0).put_records(notes).await?;
        set_round_trip(&cluster, ROUND_TRIP);
        let db = start(&cluster, &Device::default()).await?;

        wait_until(async || db.sync_progress().is_some()).await;
        let first = db.sync_progress().expect("it has begun");
        assert!(0 < first.done && first.done < first.total, "{first:?}");

        synced(&db, &cluster.node(0), 30).await?;
        let last = db.sync_progress().expect("it is kept");
        assert_eq!((last.done, last.peer), (first.total, cluster.peer_id(0)));
        assert!(last.bytes > 50_000, "{last:?}");
        Ok(())
    });
}

/// Regression test: each comparison between two nodes timed out after two seconds, so they never fetched.
#[test]
fn members_and_copies_catch_up_with_a_round_trip_of_three_seconds() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(2).await?;
        let device = Device::default();
        let copy = cluster.start_copy(&device).await?;
        cluster.take_offline(&device);
        cluster.partition([&[0], &[1]]);
        copy.put_record(card(1, "from orbit")).await?;
        cluster.node(0).put_record(card(2, "from the ground")).await?;
        sleep(Duration::from_secs(15)).await;

        set_round_trip(&cluster, Duration::from_secs(3));
        cluster.heal();
        sleep(Duration::from_secs(60)).await;
        for db in [cluster.node(0), cluster.node(1), copy] {
            assert_eq!(db.count(Card::all()).await?, 2);
        }
        Ok(())
    });
}
