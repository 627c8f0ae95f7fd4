//! Changed bits, zeroed sectors, and shortened, missing or older files, together with power cuts.

use std::time::Duration;

use netabase::testing::{Cluster, Damage, Random, Simulation, Unsynced, note};
use netabase::{Error, Netabase, NetabaseSchema, Result, Role, Tuning};
use netabase_tests::{Note, draw_encryption, wait_until};
use redb::StorageBackend;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Memo {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Records {
    Note(Note),
    Memo(Memo),
}

/// The acknowledged writes.
#[derive(Default)]
struct History {
    /// Each with its round.
    notes: Vec<(u64, Note)>,
    memos: Vec<Memo>,
    last_id: u64,
}

impl History {
    /// Writes a few records. Half of the time, the last write is still in flight afterwards.
    async fn write(&mut self, db: &Netabase<Records>, random: &mut Random) {
        for remaining in (0..2 + random.below(8)).rev() {
            if random.happens(100) {
                // Long enough for a flush.
                sleep(Duration::from_millis(1_300)).await;
            }
            self.last_id += 1;
            let memo = Memo { id: self.last_id };
            if random.happens(200) && db.put_record(memo.clone()).await.is_ok() {
                self.memos.push(memo);
            }

            // The largest notes bypass the journal, and spill their changes.
            let bytes = if random.happens(10) { 600_000 } else { [10, 400, 5_000][random.index(3)] };
            let note = Note::sized(self.last_id, bytes);
            let patience_ms = if remaining == 0 && random.happens(500) { random.below(3) } else { 2_000 };
            let Ok(Ok(receipt)) = timeout(Duration::from_millis(patience_ms), db.put_record(note.clone())).await else {
                return;
            };
            self.notes.push((receipt.round().expect("a note has a round"), note));
        }
    }

    async fn check_notes(&self, db: &Netabase<Records>) -> Result<()> {
        for (round, note) in &self.notes {
            assert!(db.get_record::<Note>(note.id).await?.as_ref() == Some(note), "the write of round {round} is lost");
        }
        Ok(())
    }
}

fn tuning() -> Tuning {
    Tuning::default().scrub_interval(Duration::from_secs(2)).write_buffer_bytes(4 << 20).log_bytes_max(1 << 20)
}

/// Damages one or two files, more often those of the log. Returns their names.
fn damage(cluster: &mut Cluster<Records>, node: usize, random: &mut Random) -> Vec<&'static str> {
    let count = 1 + usize::from(random.happens(200));
    // Several older files can be a whole older directory, which no node can detect by itself.
    let kinds: Vec<Damage> = Damage::ALL.iter().copied().filter(|kind| count == 1 || *kind != Damage::Older).collect();
    let damage_one = |_| {
        let files = [cluster.files(node), vec!["log.journal", "log.journal", "log.journal", "log.redb"]].concat();
        let file = files[random.index(files.len())];
        cluster.damage(node, file, kinds[random.index(kinds.len())], random);
        file
    };
    (0..count).map(damage_one).collect()
}

async fn wait_until_all_vote(cluster: &Cluster<Records>) {
    for node in 0..cluster.len() {
        let db = cluster.node(node);
        wait_until(async || {
            assert!(db.failure().is_none(), "node {node} has stopped: {:?}", db.failure());
            db.caught_up().await.is_ok() && db.status().await.is_ok_and(|status| status.role == Role::Voter)
        })
        .await;
    }
}

/// The worst order: one minority misses some writes, another one is damaged, and both start before the intact copy does.
#[test]
fn damage_on_a_minority_loses_no_write() {
    Simulation::seeds(10).run(async |mut random| {
        draw_encryption(&random);
        let voters = if random.happens(200) { 5 } else { 3 };
        let mut cluster = Cluster::<Records>::start(voters).tuning(tuning()).await?;
        let mut history = History::default();
        for _ in 0..3 {
            let intact = random.index(voters);
            let others: Vec<usize> = (1..voters).map(|offset| (intact + offset) % voters).collect();
            let (damaged, absent) = others.split_at(voters / 2);
            history.write(&cluster.node(intact), &mut random).await;
            for node in absent {
                cluster.crash(*node).await;
            }
            history.write(&cluster.node(intact), &mut random).await;
            if random.happens(150) {
                cluster.stop(damaged[0]).await?;
            }
            cluster.crash_all(Unsynced::Torn { seed: random.next_number() }).await;
            for node in damaged {
                damage(&mut cluster, *node, &mut random);
            }

            if let Err(error) = cluster.restart_together(&others).await {
                note(error);
            }
            history.write(&cluster.node(absent[0]), &mut random).await;
            cluster.repair().await?;
            wait_until_all_vote(&cluster).await;

            cluster.converged().await?;
            cluster.agreed()?;
            history.check_notes(&cluster.node(damaged[0])).await?;
            for node in absent.iter().chain([&intact]) {
                assert_eq!(cluster.node(*node).status().await?.damage, [""; 0], "node {node} is intact");
            }
        }
        cluster.verified()?;
        cluster.shutdown().await
    });
}

#[test]
fn a_single_node_has_every_write_or_reports_the_damage() {
    Simulation::seeds(60).run(async |mut random| {
        draw_encryption(&random);
        let mut cluster = Cluster::<Records>::start(1).tuning(tuning()).await?;
        let mut history = History::default();
        for _ in 0..3 {
            history.write(&cluster.node(0), &mut random).await;
            if random.happens(150) {
                cluster.stop(0).await?;
            }
            cluster.crash_all(Unsynced::Torn { seed: random.next_number() }).await;
            let mut files = damage(&mut cluster, 0, &mut random);

            let mut is_recovered = false;
            let mut started = cluster.restart(0).await;
            while let Err(error) = started {
                note(&error);
                assert!(matches!(error, Error::DataDirectory { .. }), "{error}");
                let advice = error.to_string();
                if advice.contains("move `eventual.redb` away") {
                    assert!(files.iter().any(|file| file.starts_with("eventual.")), "{error}");
                    cluster.damage(0, "eventual.redb", Damage::Missing, &mut random);
                    files.push("eventual.redb");
                    started = cluster.restart(0).await;
                } else if advice.contains("start it once with `recover_alone") {
                    assert!(!is_recovered, "the advice is a circle");
                    is_recovered = true;
                    started = cluster.recover_alone(0).await;
                } else {
                    let has_lost_metadata = files.contains(&"node") && files.contains(&"node.copy");
                    assert!(
                        advice.contains("backup") && (files.contains(&"store.redb") || has_lost_metadata),
                        "{error}"
                    );
                    return Ok(());
                }
            }

            let db = cluster.node(0);
            if is_recovered {
                let recovery = db.status().await?.recovery.expect("the node was recovered");
                assert!(recovery.without_log);
                history.notes.retain(|(round, _)| *round < recovery.first_missing_round());
            }
            history.check_notes(&db).await?;
            let has_reported = !db.status().await?.damage.is_empty();
            for memo in std::mem::take(&mut history.memos) {
                let is_excused = has_reported && files.contains(&"eventual.redb");
                assert!(is_excused || db.get_record::<Memo>(memo.id).await?.is_some(), "{memo:?} is lost");
            }
        }
        cluster.shutdown().await
    });
}

#[test]
fn random_damage_and_random_faults_lose_no_write() {
    Simulation::seeds(10).run(async |mut random| {
        draw_encryption(&random);
        let mut cluster = Cluster::<Records>::start(3).tuning(tuning()).await?;
        let client = cluster.client().await?;
        let mut history = History::default();
        for _ in 0..3 {
            history.write(&client, &mut random).await;
            cluster.inject_random_damage(&mut random).await;
            cluster.inject_random_fault(&mut random).await;
            history.write(&client, &mut random).await;
            cluster.repair().await?;
            wait_until_all_vote(&cluster).await;
        }
        cluster.converged().await?;
        history.check_notes(&cluster.node(0)).await?;
        cluster.shutdown().await
    });
}

/// Returns three voters, of which node 0 has a changed record in its file. No call reads or writes that record.
async fn cluster_with_a_changed_record() -> Result<Cluster<Records>> {
    const TEXT: &str = "a record that nobody reads";
    let cluster = Cluster::<Records>::start(3).tuning(tuning()).await?;
    let db = cluster.node(0);
    // Large neighbours keep other rows off its page, which a flush would otherwise write again from the cache.
    db.put_records([Note::sized(0, 10_000), Note::sized(2, 10_000)]).await?;
    let receipt = db.put_record(Note { text: TEXT.into(), ..Note::of(1) }).await?;
    wait_until(async || {
        db.status().await.is_ok_and(|status| status.durable_round >= receipt.round().expect("a note has a round"))
    })
    .await;

    let disk = cluster.store_disk(0);
    let mut file = vec![0; disk.len().expect("the disk works") as usize];
    disk.read(0, &mut file).expect("the disk works");
    for (at, _) in file.windows(TEXT.len()).enumerate().filter(|(_, bytes)| *bytes == TEXT.as_bytes()) {
        disk.write(at as u64, b"A").expect("the disk works");
    }
    Ok(cluster)
}

#[test]
fn a_running_node_finds_a_changed_record_and_stops_once_the_cluster_can_spare_it() {
    Simulation::seeds(2).run(async |_| {
        let mut cluster = cluster_with_a_changed_record().await?;
        cluster.crash(2).await;
        let db = cluster.node(0);
        wait_until(async || db.status().await.is_ok_and(|status| !status.damage.is_empty())).await;
        sleep(Duration::from_secs(1)).await;
        assert!(db.failure().is_none());

        cluster.restart(2).await?;
        wait_until(async || matches!(db.failure(), Some(Error::Quarantined { .. }))).await;
        assert!(cluster.stop(0).await.is_err());
        cluster.rebuild(0).await?;
        cluster.converged().await?;
        cluster.verified()?;
        cluster.shutdown().await
    });
}

/// The start sets the damaged log aside, and only then it turns out that the majority is lost.
#[test]
fn a_recovery_also_reads_the_log_that_was_set_aside() {
    Simulation::seeds(2).run(async |mut random| {
        let mut cluster = Cluster::<Records>::start(2).await?;
        let note = Note::sized(1, 600_000);
        cluster.node(0).put_record(note.clone()).await?;
        cluster.crash_all(Unsynced::Lost).await;
        cluster.damage(0, "log.journal", Damage::Missing, &mut random);
        cluster.restart(0).await?;
        cluster.stop(0).await?;

        cluster.recover_alone(0).await?;
        assert!(cluster.node(0).get_record::<Note>(1).await? == Some(note));
        cluster.shutdown().await
    });
}
