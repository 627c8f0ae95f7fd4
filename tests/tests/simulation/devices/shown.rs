//! A record that is stored again has what it shows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Error, Record as _, ScopeLimits, WriteRefusal};
use netabase_tests::boards::{Boards, Card, FORBIDDEN, Grant, Note, rules};
use netabase_tests::wait_until;
use tokio::time::sleep;

use super::{TEAM, card, letters, simulate, start, stored, synced};

#[test]
fn a_record_keeps_its_merged_fields_under_another_key_and_after_a_removal() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let device = start(&cluster, &Device::default()).await?;
        let copy = cluster.start_copy(&Device::default()).await?;

        for (id, db) in (0..).step_by(2).zip([node.clone(), cluster.client().await?, device.clone(), copy]) {
            db.put_record(card(id, "first")).await?;
            let mut read = stored(&db, id).await?;
            read.text.push_str(" and second");
            let moved = Card { id: id + 1, ..read.clone() };

            db.insert_record(moved.clone()).await?;
            db.remove_record::<Card>((TEAM, id)).await?;
            db.put_record(read.clone()).await?;
            assert_eq!([stored(&db, id).await?, stored(&db, id + 1).await?], [read.clone(), moved]);
            wait_until(async || node.get_record((TEAM, id)).await.is_ok_and(|card| card == Some(read.clone()))).await;
        }
        synced(&device, &node, 30).await
    });
}

#[test]
fn a_removal_that_two_devices_undo_doubles_nothing() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let devices = [Device::default(), Device::default()];
        let dbs = [start(&cluster, &devices[0]).await?, start(&cluster, &devices[1]).await?];
        node.put_record(card(1, "once")).await?;
        let read = stored(&node, 1).await?;
        node.remove_record::<Card>((TEAM, 1)).await?;

        for (device, db) in devices.iter().zip(&dbs) {
            synced(db, &node, 30).await?;
            cluster.take_offline(device);
            db.put_record(read.clone()).await?;
        }
        sleep(Duration::from_secs(3)).await;
        cluster.heal();
        for db in dbs.iter().chain(&dbs) {
            synced(db, &node, 30).await?;
        }
        assert_eq!(stored(&node, 1).await?, read);
        Ok(())
    });
}

#[test]
fn a_retry_stores_a_refused_write_as_it_is_shown() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let (node, device) = (cluster.node(0), Device::default());
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        node.put_records([card(1, "one"), card(2, "two"), card(3, "three")]).await?;
        let db = start(&cluster, &device).await?;
        synced(&db, &node, 30).await?;

        cluster.take_offline(&device);
        let edit = |card: &mut Card| {
            card.mark(3);
            card.marks.remove(&1);
        };
        db.update_record((TEAM, 1), edit).await?;
        db.update_record((TEAM, 2), edit).await?;
        db.remove_record::<Card>((TEAM, 3)).await?;
        db.put_record(card(4, "new")).await?;
        let shown = db.query(Card::all()).await?;
        node.remove_record::<Grant>(("ada", TEAM)).await?;
        cluster.heal();
        wait_until(async || db.refused_writes::<Card>().await.is_ok_and(|refused| refused.len() == 4)).await;
        let denied = db.retry_refused_write(db.refused_writes::<Card>().await?[0].id).await;
        assert!(matches!(denied, Err(Error::NotAuthorized { .. })), "{denied:?}");

        node.put_record(Grant::of("ada", TEAM, true)).await?;
        synced(&db, &node, 30).await?;
        for refused in db.refused_writes::<Card>().await? {
            tokio::try_join!(db.retry_refused_write(refused.id), db.retry_refused_write(refused.id))?;
            db.retry_refused_write(refused.id).await?;
        }
        synced(&db, &node, 30).await?;
        assert_eq!(node.query(Card::all()).await?, shown);
        assert_eq!(db.refused_writes::<Card>().await?, []);
        Ok(())
    });
}

/// Regression test: the later write to a plain field hid the new text, and brought the removed one back.
#[test]
fn a_late_write_to_a_plain_field_stays_out_of_the_next_record() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let (node, phone) = (cluster.node(0), Device::default());
        let laptop = start(&cluster, &Device::default()).await?;
        let offline = start(&cluster, &phone).await?;

        for (id, author) in (0..).zip([&laptop, &node]) {
            author.put_record(card(id, "first")).await?;
            synced(&laptop, &node, 30).await?;
            synced(&offline, &node, 30).await?;
            cluster.take_offline(&phone);
            for text in ["second", "third"] {
                author.remove_record::<Card>((TEAM, id)).await?;
                author.put_record(card(id, text)).await?;
                synced(&laptop, &node, 30).await?;
            }
            assert_eq!(stored(&node, id).await?, card(id, "third"));

            sleep(Duration::from_secs(1)).await;
            offline.update_record::<Card>((TEAM, id), |card| card.rank = 1).await?;
            cluster.heal();
            synced(&offline, &node, 30).await?;
            assert_eq!(stored(&node, id).await?, card(id, "third"));
            let refused = offline.refused_writes::<Card>().await?.pop().and_then(|write| write.record);
            assert_eq!(refused, Some(Card { rank: 1, ..card(id, "first") }));
        }
        synced(&laptop, &node, 30).await
    });
}

/// Regression test: a member dropped the removal of a record that was removed already.
#[test]
fn a_later_removal_does_not_end_a_put_that_it_has_not_seen() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(Note::of(TEAM, 1, "first")).await?;
        let [laptop, phone] = [Device::default(), Device::default()];
        let (remover, editor) = (start(&cluster, &laptop).await?, start(&cluster, &phone).await?);
        for (device, db) in [(&laptop, &remover), (&phone, &editor)] {
            synced(db, &node, 30).await?;
            cluster.take_offline(device);
        }

        let pause = || sleep(Duration::from_secs(1));
        node.remove_record::<Note>((TEAM, 1)).await?;
        pause().await;
        editor.put_record(Note::of(TEAM, 1, "edited")).await?;
        pause().await;
        remover.remove_record::<Note>((TEAM, 1)).await?;

        cluster.heal();
        cluster.take_offline(&phone);
        synced(&remover, &node, 30).await?;
        cluster.heal();
        synced(&editor, &node, 30).await?;
        assert_eq!(node.query(Note::all()).await?, [Note::of(TEAM, 1, "edited")]);
        Ok(())
    });
}

#[test]
fn removed_records_leave_room_up_to_a_limit_of_their_own() {
    simulate(async |mut random| {
        let limited = rules().scope_limits(ScopeLimits::default().scope_bytes_max(10_000));
        let cluster = Cluster::<Boards>::start(1).client_rules(limited).await?;
        let node = cluster.node(0);
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        let db = start(&cluster, &Device::default()).await?;

        for id in 0..40 {
            db.put_record(card(id, &letters(2_000, &mut random))).await?;
            synced(&db, &node, 30).await?;
            if let Some(refused) = db.refused_writes::<Card>().await?.pop() {
                let names_cause =
                    matches!(&refused.reason, WriteRefusal::Invalid { reason } if reason.contains("were removed"));
                assert!(id >= 16 && names_cause, "card {id}: {}", refused.reason);
                return Ok(());
            }
            db.remove_record::<Card>((TEAM, id)).await?;
            synced(&db, &node, 30).await?;
        }
        panic!("removed records have no limit");
    });
}

/// Regression test: all unsent changes to a record were sent in one message, which was then too large.
#[test]
fn the_changes_of_many_offline_starts_are_sent_in_parts_and_refused_once() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).client_rules(rules()).await?;
        let (node, device) = (cluster.node(0), Device::default());
        node.put_record(Grant::of("ada", TEAM, true)).await?;
        let mut db = start(&cluster, &device).await?;
        db.put_records([Card::of(TEAM, 1), Card::of(TEAM, 2)]).await?;
        synced(&db, &node, 30).await?;

        cluster.take_offline(&device);
        db.remove_record::<Card>((TEAM, 2)).await?;
        db.put_record(Card { title: FORBIDDEN.into(), ..Card::of(TEAM, 2) }).await?;
        for letter in ["a", "b", "c"] {
            for id in [1, 2] {
                db.update_record::<Card>((TEAM, id), move |card| card.text.push_str(&letter.repeat(1_500_000))).await?;
            }
            db.shutdown().await?;
            db = start(&cluster, &device).await?;
        }

        let largest = Arc::new(AtomicUsize::new(0));
        let observed = Arc::clone(&largest);
        cluster.observe_messages(move |_, _, bytes| _ = observed.fetch_max(bytes.len(), Ordering::Relaxed));
        cluster.heal();
        synced(&db, &node, 60).await?;
        assert!(largest.load(Ordering::Relaxed) < 4 << 20);
        assert_eq!(stored(&node, 1).await?.text.len(), 4_500_000);
        let refused = db.refused_writes::<Card>().await?.into_iter().filter_map(|write| write.record);
        assert_eq!(refused.map(|card| card.text.len()).collect::<Vec<_>>(), [4_500_000]);
        Ok(())
    });
}
