//! `forget_history` erases the merged fields of removed records, also while other copies are away and change them.

use std::time::Duration;

use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Netabase, RemovedRecord, Result, WriteRefusal};
use netabase_tests::boards::{Boards, Card, content};
use tokio::time::sleep;

use super::{TEAM, card, start, stored, synced};

const SECRET: &str = "Mara Quill has asthma.";
const SYNC: Duration = Duration::from_secs(15);

/// The order in which rows arrive depends on the random ids of their writers.
fn in_several_orders(test: impl AsyncFn() -> Result<()>) {
    Simulation::seeds(2).run(async |_| test().await);
}

async fn has_secret(node: &Netabase<Boards>) -> Result<bool> {
    let (_, backup) = node.backup_to(Vec::new()).await?;
    Ok(String::from_utf8_lossy(&backup).contains(SECRET))
}

async fn assert_agreement(cluster: &Cluster<Boards>) -> Result<()> {
    for node in (0..cluster.len()).map(|host| cluster.node(host)) {
        assert_eq!(content(&node, TEAM).await?, content(&cluster.node(0), TEAM).await?);
        let audit = node.audit().await?;
        assert!(audit.repaired.is_empty() && audit.compared.len() >= cluster.len() - 1, "{audit:?}");
    }
    Ok(())
}

async fn assert_erased(cluster: &Cluster<Boards>) -> Result<()> {
    assert_agreement(cluster).await?;
    for host in 0..cluster.len() {
        assert!(!has_secret(&cluster.node(host)).await?, "node {host}");
    }
    Ok(())
}

/// Changes a merged and a plain field.
async fn save(db: &Netabase<Boards>, id: u64) -> Result<()> {
    let edit = |card: &mut Card| {
        card.text.push_str(" Call her.");
        card.rank += 1;
    };
    db.update_record((TEAM, id), edit).await?.expect("it exists");
    Ok(())
}

async fn take(db: &Netabase<Boards>, id: u64) -> Result<RemovedRecord<Card>> {
    Ok(db.take_record((TEAM, id)).await?.expect("it exists"))
}

#[test]
fn a_node_that_was_down_brings_nothing_back_and_live_records_stay() {
    in_several_orders(async || {
        let mut cluster = Cluster::<Boards>::start(3).await?;
        let db = cluster.node(0);
        cluster.node(2).put_records([card(1, SECRET), card(2, SECRET), card(3, "undone")]).await?;
        sleep(SYNC).await;
        cluster.stop(2).await?;

        let removed = stored(&db, 1).await?;
        for id in 1..=2 {
            db.remove_record::<Card>((TEAM, id)).await?;
        }
        db.put_record(card(2, "again")).await?;
        db.restore_record(&take(&db, 3).await?).await?;
        let live = content(&db, TEAM).await?;
        assert!(has_secret(&db).await?);

        let error = db.forget_history().await.expect_err("a node is down");
        assert!(error.to_string().contains(&cluster.peer_id(2).to_string()), "{error}");
        cluster.restart(2).await?;
        sleep(SYNC).await;
        assert_erased(&cluster).await?;
        assert_eq!(content(&db, TEAM).await?, live);

        // An app that still has the record can store a copy.
        db.put_record(removed.clone()).await?;
        assert_eq!(stored(&db, 1).await?, removed);
        Ok(())
    });
}

#[test]
fn a_device_gets_its_changes_to_an_erased_record_back() {
    in_several_orders(async || {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let device = Device::default();
        let db = start(&cluster, &device).await?;
        for id in 0..6 {
            [&db, &node][id as usize % 2].put_record(card(id, SECRET)).await?;
        }
        synced(&db, &node, 30).await?;

        cluster.take_offline(&device);
        for id in 0..6 {
            node.remove_record::<Card>((TEAM, id)).await?;
        }
        node.forget_history().await?;

        for id in 0..2 {
            save(&db, id).await?;
            db.update_record::<Card>((TEAM, 2 + id), |card| card.mark(7)).await?;
            db.restore_record(&take(&db, 4 + id).await?).await?;
        }
        let shown = content(&db, TEAM).await?;
        cluster.heal();
        synced(&db, &node, 60).await?;
        assert_erased(&cluster).await?;

        let refused = db.refused_writes::<Card>().await?;
        assert_eq!(refused.len(), 6, "{refused:?}");
        for write in refused {
            assert_eq!(write.reason, WriteRefusal::Removed);
            db.retry_refused_write(write.id).await?;
        }
        synced(&db, &node, 60).await?;
        assert_eq!(content(&node, TEAM).await?, shown);
        Ok(())
    });
}

#[test]
fn a_record_that_a_separated_node_has_stored_again_stays_whole() {
    in_several_orders(async || {
        let mut cluster = Cluster::<Boards>::start(3).await?;
        let db = cluster.node(0);
        let away = cluster.node(2);
        db.put_records([card(1, SECRET), card(2, SECRET)]).await?;
        away.put_record(card(3, SECRET)).await?;
        let removed = take(&db, 1).await?;
        sleep(SYNC).await;

        cluster.partition([&[0, 1], &[2]]);
        db.remove_record::<Card>((TEAM, 2)).await?;
        db.remove_record::<Card>((TEAM, 3)).await?;
        sleep(SYNC).await;
        away.restore_record(&removed).await?;
        save(&away, 2).await?;
        save(&away, 3).await?;
        let shown = content(&away, TEAM).await?;
        cluster.stop(2).await?;
        cluster.heal();
        db.forget_history().await.expect_err("a node is down");
        assert!(!has_secret(&db).await?);

        cluster.restart(2).await?;
        let away = cluster.node(2);
        sleep(2 * SYNC).await;
        assert_agreement(&cluster).await?;
        assert_eq!(content(&db, TEAM).await?, shown);

        for id in 1..=3 {
            save(&away, id).await?;
            away.remove_record::<Card>((TEAM, id)).await?;
        }
        db.forget_history().await?;
        assert_erased(&cluster).await
    });
}

#[test]
fn changes_to_a_replaced_record_are_erased_and_their_copy_gets_them_back() {
    in_several_orders(async || {
        let mut cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let laptop = Device::default();
        node.put_record(card(1, "")).await?;
        let copy = cluster.start_copy(&laptop).await?;
        copy.synced().await?;

        cluster.take_offline(&laptop);
        copy.update_record::<Card>((TEAM, 1), |card| card.text.push_str(SECRET)).await?;
        node.remove_record::<Card>((TEAM, 1)).await?;
        node.insert_record(card(1, "new")).await?;
        cluster.heal();
        sleep(SYNC).await;
        assert_eq!(stored(&copy, 1).await?, card(1, "new"));
        assert_eq!(copy.refused_writes::<Card>().await?[0].record, Some(card(1, SECRET)));
        assert!(has_secret(&node).await?);

        node.forget_history().await?;
        assert_erased(&cluster).await
    });
}
