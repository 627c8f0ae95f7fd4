//! Rolls the last release out to a cluster with the first one. Faults follow the calls of the closures, so they hit running steps.

use std::time::Duration;

use netabase::testing::{Cluster, Random, Unsynced, limit_batches, note};
use netabase::{Error, MigrationState, Netabase, Tuning};
use tokio::time::{Instant, sleep};

use super::database::{Database, wait_for_erasure};
use super::releases::Release;
use super::releases::release_1::App as Old;
use super::releases::release_6::App as New;
use super::sqlite::{self, COMMON_KEYS};
use super::steps::{Bug, NAMES, Probe};
use super::writes::Writes;
use crate::Checked;

const NODES: usize = 3;
const TICK: Duration = Duration::from_millis(5);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than an election.
const PATIENCE: Duration = Duration::from_secs(3);
/// A wait for the conversion costs more than the rest of a seed.
const LONG_WAITS_PER_THOUSAND: u64 = 50;

pub(super) async fn run(mut random: Random) -> Checked {
    let batch_size = [2, 3, 5, usize::MAX][random.index(4)];
    let bug = Bug { step: NAMES[random.index(NAMES.len())], key: 1 + random.below(COMMON_KEYS) };
    note(format!("batches of {batch_size}, {bug:?}"));
    limit_batches(batch_size);

    // Most of the virtual time is spent in waits, which cost less with few heartbeats.
    let tuning = Tuning::default().heartbeat(Duration::from_millis(250), ELECTION_TIMEOUT);
    let cluster = Cluster::<Old>::start(NODES).tuning(tuning).await?;
    Old::load(&Database::Node(cluster.node(0)), &sqlite::tables(1, "")?).await?;
    let old_client = cluster.client().await?;
    let mut world =
        World { cluster, old_client, upgraded_nodes: 0, probe: Probe::default(), writes: Writes::default(), random };

    world.roll_out(Some(bug)).await?;
    world.interrupt_steps().await?;
    world.expect_failure(bug).await?;

    world.roll_out(None).await?;
    world.interrupt_steps().await?;
    world.check().await
}

struct World {
    cluster: Cluster<Old>,
    old_client: Netabase<Old>,
    /// The nodes below this number have the last release.
    upgraded_nodes: usize,
    probe: Probe,
    writes: Writes,
    random: Random,
}

impl World {
    async fn roll_out(&mut self, bug: Option<Bug>) -> Checked {
        note(format!("a rollout with {bug:?}"));
        self.probe.bug = bug;
        self.cluster.change_migrations(New::steps(&self.probe))?;
        self.cluster.delay_messages(Duration::ZERO..TICK);

        // After a failure, the first corrected leader would finish the steps before the next fault.
        if bug.is_none() && self.random.happens(700) {
            self.cluster.crash_all(Unsynced::Lost).await;
            return Ok(self.cluster.restart_together(&Vec::from_iter(0..NODES)).await?);
        }
        for host in 0..NODES {
            self.start_write();
            self.cluster.stop(host).await?;
            self.cluster.restart(host).await?;
            self.upgraded_nodes = self.upgraded_nodes.max(host + 1);
        }
        Ok(())
    }

    /// Causes faults until the closures are no longer called. The first one replaces the leader.
    async fn interrupt_steps(&mut self) -> Checked {
        for round in 0..2 {
            if !self.write_until_called().await? {
                break;
            }
            for _ in 0..self.random.below(4) {
                self.start_write();
                sleep(self.random.duration(Duration::ZERO..3 * TICK)).await;
            }

            if round == 0 {
                self.replace_leader().await?;
            } else {
                self.cluster.inject_random_fault(&mut self.random).await;
                sleep(self.random.duration(Duration::ZERO..PATIENCE / 8)).await;
            }
            self.cluster.repair().await?;
            self.cluster.delay_messages(Duration::ZERO..TICK);
        }
        Ok(())
    }

    async fn replace_leader(&mut self) -> Checked {
        let leader = self.cluster.leader().await?;
        if self.random.happens(750) {
            note(format!("the leader {leader} crashes"));
            self.cluster.crash(leader).await;
        } else {
            // It keeps its batch, and the next leader makes one for the same records.
            note(format!("the leader {leader} is isolated"));
            let others = Vec::from_iter((0..NODES).filter(|host| *host != leader));
            self.cluster.partition([&[leader], &others]);
            sleep(ELECTION_TIMEOUT).await;
        }
        self.write_until_called().await?;
        Ok(())
    }

    /// Returns `false` if the steps end first, or if no node calls a closure in time.
    async fn write_until_called(&mut self) -> Checked<bool> {
        let calls = self.probe.calls();
        let deadline = Instant::now() + PATIENCE;
        for tick in 0.. {
            if self.probe.calls() > calls || Instant::now() > deadline || (tick % 20 == 0 && self.has_ended().await?) {
                break;
            }
            // The race with the switch needs more writes than the wait for a leader.
            if self.random.happens(if calls == 0 { 70 } else { 5 }) {
                self.start_write();
            }
            sleep(TICK).await;
        }
        note(format!("{} calls of the closures", self.probe.calls()));
        Ok(self.probe.calls() > calls)
    }

    /// Returns whether the steps have come as far as this program can.
    async fn has_ended(&self) -> Checked<bool> {
        let host = (0..NODES).find(|host| self.cluster.is_running(*host)).ok_or("no node is running")?;
        let steps = self.cluster.node_with::<New>(host).status().await?.migrations;
        Ok(match self.probe.bug {
            Some(_) => steps.iter().any(|step| step.state == MigrationState::Failed),
            None => steps.iter().all(|step| step.state == MigrationState::Done),
        })
    }

    fn start_write(&mut self) {
        let host = self.random.index(NODES);
        if host < self.upgraded_nodes && self.cluster.is_running(host) && self.random.happens(500) {
            self.writes.start_new(self.cluster.node_with(host), &mut self.random);
        } else {
            self.writes.start_old(self.old_client.clone(), &mut self.random);
        }
    }

    async fn expect_failure(&mut self, bug: Bug) -> Checked {
        let db = self.cluster.node_with::<New>(self.random.index(NODES));
        let result = db.wait_for_migrations().await;
        let Err(Error::MigrationFailed { step, key, .. }) = result else {
            return Err(format!("the steps have returned {result:?} despite {bug:?}").into());
        };
        assert_eq!(step, bug.step);
        assert_eq!(key, Some(bug.key.to_string()));

        let status = db.status().await?;
        let failed =
            status.migrations.iter().find(|step| step.state == MigrationState::Failed).ok_or("no step has failed")?;
        assert_eq!(failed.name, bug.step);
        // A new leader before the switch meets the bug in its own rehearsal.
        let has_switched = status.records.iter().any(|record| record.active > Some(1));
        assert_eq!(failed.visited_records, if has_switched { bug.key - 1 } else { 0 });

        // A conversion begins within this time. If it ignored the failure, it would erase what the other steps need.
        self.start_write();
        if self.random.happens(LONG_WAITS_PER_THOUSAND) {
            sleep(4 * PATIENCE).await;
        }
        Ok(())
    }

    async fn check(mut self) -> Checked {
        let db = self.cluster.node_with::<New>(self.random.index(NODES));
        db.wait_for_migrations().await?;
        self.start_write();
        if self.random.happens(LONG_WAITS_PER_THOUSAND) {
            wait_for_erasure(&db).await;
        }
        let bounds = self.writes.finish().await?;

        self.cluster.converged().await?;
        self.cluster.verified()?;
        bounds.check(&New::dump(&Database::Node(db)).await?);

        self.old_client.shutdown().await?;
        Ok(self.cluster.shutdown().await?)
    }
}
