//! The members lose writes that devices have got.

use std::time::Duration;

use netabase::testing::{Cluster, Device, DirectoryCopy};
use netabase::{Record as _, Result, ScopeState, WriteRefusal};
use netabase_tests::boards::{Boards, Card, Grant, Note, rules};
use netabase_tests::wait_until;
use tokio::time::sleep;

use super::{TEAM, card, simulate, start, states, stored, synced};

#[test]
fn a_device_uploads_again_what_a_member_has_lost_with_its_disk() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(3).await?;
        let db = start(&cluster, &Device::default()).await?;
        db.put_record(Note::of(TEAM, 1, "to be removed")).await?;
        synced(&db, &cluster.node(0), 30).await?;
        cluster.converged().await?;

        for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            cluster.cut(from, to);
        }
        db.put_record(card(1, "minutes")).await?;
        db.remove_record::<Note>((TEAM, 1)).await?;
        wait_until(async || states(&db).await.is_ok_and(|states| states == [ScopeState::Synced])).await;
        for host in 0..3 {
            if cluster.node(host).count(Card::all()).await? == 1 {
                cluster.crash(host).await;
                cluster.lose_directory(host);
                cluster.heal();
                cluster.restart(host).await?;
                break;
            }
        }

        // This change builds on the lost ones.
        db.update_record::<Card>((TEAM, 1), |card| card.text.push_str(" of today")).await?;
        synced(&db, &cluster.node(0), 30).await?;
        assert_eq!(stored(&db, 1).await?, card(1, "minutes of today"));
        assert_eq!(db.count(Note::all()).await?, 0);
        assert_eq!(db.refused_writes::<Card>().await?, []);
        Ok(())
    });
}

#[test]
fn a_device_hands_the_lost_writes_of_others_to_its_app_and_then_returns_to_the_records_of_the_member() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(2).await?;
        let device = Device::default();
        cluster.node(0).put_record(Note::of(TEAM, 0, "in the backup")).await?;
        let db = start(&cluster, &device).await?;
        cluster.converged().await?;
        cluster.stop(1).await?;
        cluster.stop(0).await?;
        let backup = cluster.copy_directory(0);
        cluster.restart(0).await?;

        // More than one step removes.
        cluster.node(0).put_records((0..1_100).map(|id| Note::of(TEAM, id, "lost")).collect::<Vec<_>>()).await?;
        cluster.node(0).put_record(card(1, "lost")).await?;
        synced(&db, &cluster.node(0), 30).await?;
        cluster.stop(0).await?;
        db.update_record::<Card>((TEAM, 1), |card| card.text.push_str(" with a change")).await?;
        db.put_record(Note::of(TEAM, 2_000, "unsent")).await?;
        db.shutdown().await?;

        cluster.put_back(0, backup);
        cluster.recover_alone(0).await?;
        let db = start(&cluster, &device).await?;
        sleep(Duration::from_secs(60)).await;
        assert!(matches!(&states(&db).await?[0], ScopeState::Blocked { reason } if reason.contains("lacks writes")));
        assert_eq!((db.count(Note::all()).await?, cluster.node(0).count(Note::all()).await?), (1_101, 2));

        // A restart does not prolong the wait.
        sleep(Duration::from_secs(200)).await;
        db.shutdown().await?;
        let db = start(&cluster, &device).await?;
        sleep(Duration::from_secs(40)).await;
        synced(&db, &cluster.node(0), 60).await?;
        assert_eq!(db.query(Note::all()).await?, [Note::of(TEAM, 0, "in the backup"), Note::of(TEAM, 2_000, "unsent")]);
        let refused = db.refused_writes::<Card>().await?.into_iter().map(|write| write.record);
        assert_eq!(refused.collect::<Vec<_>>(), [Some(card(1, "lost with a change")), Some(card(1, "lost"))]);
        let last_copies = db.refused_writes::<Note>().await?;
        assert_eq!(last_copies.len(), 1_100);
        assert!(last_copies.iter().all(|write| write.record == Some(Note::of(TEAM, write.key.id, "lost"))));
        Ok(())
    });
}

#[test]
fn changes_that_build_on_each_other_return_together() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        cluster.node(0).put_records([card(1, "hello"), card(2, "")]).await?;
        let mut dbs = Vec::new();
        for _ in 0..3 {
            dbs.push(start(&cluster, &Device::default()).await?);
        }
        cluster.stop(0).await?;
        let backup = cluster.copy_directory(0);
        cluster.restart(0).await?;

        // Card 3 is not in the backup.
        dbs[0].put_record(card(3, "hello")).await?;
        for (db, word) in [&dbs[0], &dbs[1], &dbs[0]].into_iter().zip([" one", " two", " three"]) {
            synced(db, &cluster.node(0), 30).await?;
            for id in [1, 3] {
                db.update_record::<Card>((TEAM, id), move |card| card.text.push_str(word)).await?;
            }
            synced(db, &cluster.node(0), 30).await?;
        }
        // The write of the node replaces the row with the title.
        dbs[0].update_record::<Card>((TEAM, 2), |card| card.title = "of a device".into()).await?;
        synced(&dbs[0], &cluster.node(0), 30).await?;
        cluster.node(0).update_record::<Card>((TEAM, 2), |card| card.rank = 7).await?;
        for db in &dbs {
            synced(db, &cluster.node(0), 30).await?;
        }
        let before = cluster.node(0).query(Card::all()).await?;

        cluster.stop(0).await?;
        cluster.put_back(0, backup);
        cluster.restart(0).await?;
        for db in &dbs {
            synced(db, &cluster.node(0), 60).await?;
            assert_eq!(db.query(Card::all()).await?, before);
            assert_eq!(db.refused_writes::<Card>().await?, []);
        }
        Ok(())
    });
}

/// Regression: the device removed the denied scope, and with it the last copy of its write.
#[test]
fn the_app_gets_its_writes_back_if_the_cluster_has_also_lost_its_right() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(2).client_rules(rules()).await?;
        cluster.stop(1).await?;
        cluster.stop(0).await?;
        let backup = cluster.copy_directory(0);
        cluster.restart_together(&[0, 1]).await?;

        let device = Device::default();
        cluster.node(0).put_record(Grant::of("ada", TEAM, true)).await?;
        cluster.node(0).put_record(Note::of(TEAM, 1, "of the node")).await?;
        let db = start(&cluster, &device).await?;
        db.put_record(card(1, "mine")).await?;
        synced(&db, &cluster.node(0), 30).await?;
        db.shutdown().await?;

        cluster.stop(1).await?;
        cluster.stop(0).await?;
        cluster.put_back(0, backup);
        cluster.recover_alone(0).await?;
        let db = start(&cluster, &device).await?;
        wait_until(async || db.count(Note::all()).await.is_ok_and(|count| count == 0)).await;
        let refused = db.refused_writes::<Card>().await?;
        let [write] = &refused[..] else { panic!("{refused:?}") };
        assert_eq!((&write.record, &write.reason), (&Some(card(1, "mine")), &WriteRefusal::Denied));
        assert_eq!(db.refused_writes::<Note>().await?, []);

        cluster.node(0).put_record(Grant::of("ada", TEAM, true)).await?;
        synced(&db, &cluster.node(0), 30).await?;
        db.retry_refused_write(write.id).await?;
        synced(&db, &cluster.node(0), 30).await?;
        assert_eq!(stored(&cluster.node(0), 1).await?, card(1, "mine"));

        // The cluster has all writes again, so a later denial hands none back.
        cluster.node(0).remove_record::<Grant>(("ada", TEAM)).await?;
        wait_until(async || db.count(Card::all()).await.is_ok_and(|count| count == 0)).await;
        assert_eq!(db.refused_writes::<Card>().await?, []);
        Ok(())
    });
}

async fn back_up(cluster: &mut Cluster<Boards>) -> Result<DirectoryCopy> {
    cluster.stop(0).await?;
    let backup = cluster.copy_directory(0);
    cluster.restart(0).await.map(|()| backup)
}

async fn restore(cluster: &mut Cluster<Boards>, backup: DirectoryCopy) -> Result<()> {
    cluster.stop(0).await?;
    cluster.put_back(0, backup);
    cluster.restart(0).await
}

#[test]
fn a_retried_change_counts_once_however_late_its_author_returns() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        cluster.node(0).put_record(card(1, "")).await?;
        let away = Device::default();
        let late = start(&cluster, &away).await?;
        let early = start(&cluster, &Device::default()).await?;
        let backup = back_up(&mut cluster).await?;
        for (db, mark) in [(&late, 3), (&early, 4)] {
            synced(db, &cluster.node(0), 30).await?;
            db.update_record::<Card>((TEAM, 1), move |card| card.mark(mark)).await?;
            synced(db, &cluster.node(0), 30).await?;
        }
        let before = stored(&early, 1).await?;

        late.shutdown().await?;
        restore(&mut cluster, backup).await?;
        sleep(Duration::from_secs(400)).await;
        for write in early.refused_writes::<Card>().await? {
            early.retry_refused_write(write.id).await?;
        }
        synced(&early, &cluster.node(0), 30).await?;
        assert_eq!(stored(&early, 1).await?, before);

        let late = start(&cluster, &away).await?;
        synced(&late, &cluster.node(0), 60).await?;
        assert_eq!(stored(&late, 1).await?, before);
        Ok(())
    });
}

#[test]
fn a_device_does_not_repeat_the_removal_of_a_node() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        cluster.node(0).put_record(card(1, "kept")).await?;
        let db = start(&cluster, &Device::default()).await?;
        let backup = back_up(&mut cluster).await?;
        synced(&db, &cluster.node(0), 30).await?;
        db.update_record::<Card>((TEAM, 1), |card| card.rank = 1).await?;
        synced(&db, &cluster.node(0), 30).await?;
        cluster.node(0).remove_records(Card::all()).await?;
        synced(&db, &cluster.node(0), 30).await?;

        restore(&mut cluster, backup).await?;
        synced(&db, &cluster.node(0), 400).await?;
        assert_eq!(db.query(Card::all()).await?, [Card { rank: 1, ..card(1, "kept") }]);
        Ok(())
    });
}

#[test]
fn a_lost_change_is_handed_back_if_the_restored_node_removes_its_record() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        cluster.node(0).put_record(card(1, "old")).await?;
        let phone = Device::default();
        let db = start(&cluster, &phone).await?;
        let backup = back_up(&mut cluster).await?;
        synced(&db, &cluster.node(0), 30).await?;
        db.update_record::<Card>((TEAM, 1), |card| card.text.push_str(" new")).await?;
        synced(&db, &cluster.node(0), 30).await?;

        cluster.take_offline(&phone);
        restore(&mut cluster, backup).await?;
        cluster.node(0).remove_record::<Card>((TEAM, 1)).await?;
        cluster.heal();
        synced(&db, &cluster.node(0), 400).await?;
        let refused = db.refused_writes::<Card>().await?.into_iter().map(|write| write.record);
        assert_eq!(refused.collect::<Vec<_>>(), [Some(card(1, "old new"))]);
        Ok(())
    });
}

#[test]
fn an_undo_after_a_restore_brings_back_what_only_its_device_has_had() {
    simulate(async |_| {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let db = start(&cluster, &Device::default()).await?;
        let other = start(&cluster, &Device::default()).await?;
        let backup = back_up(&mut cluster).await?;
        cluster.node(0).put_record(card(1, "lost")).await?;
        synced(&db, &cluster.node(0), 30).await?;
        synced(&other, &cluster.node(0), 30).await?;

        restore(&mut cluster, backup).await?;
        let removed = db.take_record::<Card>((TEAM, 1)).await?.expect("the device has it");
        sleep(Duration::from_secs(400)).await;
        db.restore_record(&removed).await?;
        synced(&db, &cluster.node(0), 60).await?;
        synced(&other, &cluster.node(0), 60).await?;
        for write in other.refused_writes::<Card>().await? {
            other.retry_refused_write(write.id).await?;
        }
        synced(&other, &cluster.node(0), 60).await?;
        assert_eq!(stored(&other, 1).await?, *removed.record());
        Ok(())
    });
}
