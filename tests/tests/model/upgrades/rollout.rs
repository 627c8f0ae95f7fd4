//! The operator: rolls each release out and back, corrects violations and ends trials, between random calls and crashes.

use std::time::Duration;

use netabase::testing::{Cluster, Unsynced, limit_batches, note};
use netabase::{Error, RecordStatus, Tuning};
use netabase_tests::chain::{By, Call, LAST_RELEASE, MistakenRelease3, Table, User};
use netabase_tests::{Random, with_release};
use tokio::time::{Instant, sleep, timeout};

use super::generate::{self, TEAMS, USERS};
use super::world::World;
use crate::Checked;

/// Longer than the interval in which a leader checks the records again.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) async fn run(mut random: Random) -> Checked {
    let batch_size = [2, 3, 7, usize::MAX][random.index(4)];
    let nodes = [1, 3, 3][random.index(3)];
    let is_trial = random.happens(500);
    note(format!("{nodes} nodes, batches of {batch_size}, trial: {is_trial}"));
    limit_batches(batch_size);

    // Most of the virtual time is spent in waits, which cost less with few heartbeats.
    let tuning = Tuning::default().heartbeat(Duration::from_millis(250), Duration::from_secs(1));
    let cluster = Cluster::start(nodes).tuning(tuning.upgrade_trial(is_trial)).await?;
    let mut world = World::new(cluster, if is_trial { 1 } else { LAST_RELEASE });
    world.connect(1, generate::query(&mut random, 1)).await?;
    world.call(0, Call::PutKey(Table::Fax, 0)).await?;

    for release in 2..=LAST_RELEASE {
        Rollout { world: &mut world, random: &mut random, release, is_trial }.run().await?;
    }
    world.disconnect_all().await?;
    Ok(world.cluster.shutdown().await?)
}

struct Rollout<'r> {
    world: &'r mut World,
    random: &'r mut Random,
    /// The new release.
    release: u8,
    is_trial: bool,
}

impl Rollout<'_> {
    async fn run(mut self) -> Checked {
        self.fill().await?;
        let may_err = self.release == 3 && !self.switches_at_start();
        if may_err && self.random.happens(500) && self.world.model().select(2, &By::ALL).len() > 1 {
            self.correct_a_mistake().await?;
        }
        self.world.connect(self.release, generate::query(self.random, self.release)).await?;
        self.work(3).await?;
        self.replace_programs().await?;
        self.switch().await?;
        self.work(10).await?;

        // Otherwise the next release arrives during the conversion.
        if self.release == LAST_RELEASE || self.random.happens(700) {
            self.convert().await?;
        }
        self.world.disconnect_ended(self.release).await
    }

    /// Rolls out a program whose check fails, and replaces it with the right one, one node at a time.
    async fn correct_a_mistake(&mut self) -> Checked {
        for host in 0..self.world.cluster.len() {
            self.world.mistaken.push(host);
            self.install(host, self.release).await?;
            self.work(2).await?;
        }
        let checked = self.world.cluster.node(0).check_upgrade().await;
        assert!(matches!(checked, Err(Error::ConversionStuck { .. })), "{checked:?}");

        while let Some(host) = self.world.mistaken.pop() {
            self.install(host, self.release).await?;
            self.work(4).await?;
        }
        Ok(())
    }

    /// Replaces records that the last rollout has removed.
    async fn fill(&mut self) -> Checked {
        for team in 0..TEAMS {
            self.world.call(0, Call::PutKey(Table::Team, team)).await?;
        }
        for id in 0..USERS {
            if !self.world.model().has_user(id) {
                self.world.call(0, Call::Put(generate::user(self.random, self.release - 1, id))).await?;
            }
        }
        Ok(())
    }

    /// Makes random calls, with some crashes and pauses between them.
    async fn work(&mut self, calls: usize) -> Checked {
        for _ in 0..calls {
            match self.random.below(50) {
                0 => self.crash().await?,
                1..6 => sleep(self.random.duration(Duration::ZERO..Duration::from_millis(50))).await,
                _ => {}
            }
            let caller = self.random.index(self.world.callers());
            let call = generate::call(self.random, &*self.world.app(caller));
            // The mistaken check would pass with one user.
            if self.world.mistaken.is_empty()
                || !matches!(call, Call::Remove(_) | Call::RemoveAll(_) | Call::RemoveTeam(_))
            {
                self.world.call(caller, call).await?;
            }
        }
        self.world.check_live_queries().await
    }

    async fn crash(&mut self) -> Checked {
        if self.random.happens(250) {
            self.world.cluster.crash_all(Unsynced::Lost).await;
        } else {
            let leader = self.world.cluster.leader().await?;
            self.world.cluster.crash(leader).await;
        }
        self.start_nodes().await
    }

    async fn start_nodes(&mut self) -> Checked {
        let World { cluster, releases, mistaken, .. } = &mut *self.world;
        for (host, release) in releases.iter().enumerate() {
            if !cluster.is_running(host) {
                note(format!("node {host} starts with release {release}"));
                with_release!(*release, S => cluster.change_schema::<S>())?;
                if mistaken.contains(&host) {
                    cluster.change_schema::<MistakenRelease3>()?;
                }
                cluster.restart(host).await?;
            }
        }
        cluster.leader().await?;
        Ok(())
    }

    async fn install(&mut self, host: usize, release: u8) -> Checked {
        if self.random.happens(300) {
            self.world.cluster.crash(host).await;
        } else {
            self.world.cluster.stop(host).await?;
        }
        self.world.releases[host] = release;
        self.start_nodes().await
    }

    /// Returns a random node that runs this release.
    fn node_with(&mut self, release: u8) -> Option<usize> {
        let releases = &self.world.releases;
        let first = self.random.index(releases.len());
        (first..releases.len()).chain(0..first).find(|host| releases[*host] == release)
    }

    async fn replace_programs(&mut self) -> Checked {
        let old = self.release - 1;
        if self.switches_at_start() && self.obstacle().is_some() {
            let refused = self.install(0, self.release).await.err();
            let error = refused.as_ref().and_then(|error| error.downcast_ref());
            assert!(matches!(error, Some(Error::ConversionStuck { .. })), "{refused:?}");
            self.install(0, old).await?;
            self.correct_violations().await?;
        }

        while let Some(host) = self.node_with(old) {
            self.install(host, self.release).await?;
            self.work(4).await?;
            let is_last = self.node_with(old).is_none();
            if is_last && self.random.happens(600) {
                self.check().await?;
                self.work(4).await?;
            }

            while self.can_roll_back() && self.random.happens(if is_last { 350 } else { 100 }) {
                let Some(host) = self.node_with(self.release) else { break };
                self.install(host, old).await?;
                // Until the node has announced its program, it counts as a new one.
                if let Some(other) = self.node_with(self.release) {
                    let peer = self.world.cluster.peer_id(host);
                    self.wait_for(other, "user", |status| status.missing.contains(&peer)).await?;
                }
                self.work(3).await?;
            }
        }
        Ok(())
    }

    /// A single node switches in its start, or refuses it.
    fn switches_at_start(&self) -> bool {
        self.world.cluster.len() == 1 && !self.is_trial
    }

    fn has_switched(&self) -> bool {
        self.world.model().active == self.release
    }

    fn obstacle(&self) -> Option<User> {
        self.world.model().obstacle().filter(|_| !self.has_switched()).cloned()
    }

    fn can_roll_back(&self) -> bool {
        !self.has_switched() && (!self.world.may_switch() || self.obstacle().is_some())
    }

    /// The check must fail exactly if the model has a violation. So must an attempt to finish, which then approves nothing.
    async fn check(&mut self) -> Checked {
        let db = self.world.cluster.node(self.random.index(self.world.cluster.len()));
        let obstacle = self.obstacle();
        let violating: u64 = db.upgrade_plan().await?.iter().map(|change| change.violating_records).sum();
        assert_eq!(violating > 0, obstacle.is_some(), "the plan must name {obstacle:?}");

        let finishes = obstacle.is_some() && self.random.happens(500);
        let result = if finishes { db.finish_upgrade().await } else { db.check_upgrade().await };
        note(format!("check (finishes: {finishes}) -> {result:?}"));
        match (&result, &obstacle) {
            (Ok(()), None) | (Err(Error::ConversionStuck { .. }), Some(_)) => Ok(()),
            _ => Err(format!("the check returned {result:?}, and the violation is {obstacle:?}").into()),
        }
    }

    async fn correct_violations(&mut self) -> Checked {
        while let Some(user) = self.obstacle() {
            let User { phone, email, .. } = User::of(2 * USERS + user.id);
            let correction = match self.random.below(4) {
                0 => Call::Remove(user.id),
                1 => Call::PutKey(Table::Team, user.team),
                _ => Call::Put(User { phone, email, ..user }),
            };
            self.world.call(self.random.index(self.world.callers()), correction).await?;
        }
        Ok(())
    }

    /// Lets the switch race with random calls, which may cause new violations. The last attempt has no such calls.
    async fn switch(&mut self) -> Checked {
        for _ in 0..3 {
            self.correct_violations().await?;
            if self.has_switched() {
                return Ok(());
            }
            if self.is_trial {
                note("the operator ends the trial");
                self.world.approved = self.release;
                let patience = self.random.duration(Duration::ZERO..Duration::from_millis(40));
                timeout(patience, self.world.cluster.node(0).finish_upgrade()).await.unwrap_or(Ok(()))?;
            }
            self.work(4).await?;
        }

        self.correct_violations().await?;
        if self.is_trial {
            self.world.cluster.node(0).finish_upgrade().await?;
        }
        self.wait_for(0, "user", |status| status.active == Some(self.release)).await?;
        self.world.call(0, Call::CountKeys(Table::Team)).await
    }

    async fn convert(&mut self) -> Checked {
        // The conversion begins after a pause, and takes only a few rounds. The calls should run between those.
        let db = self.world.cluster.node(0);
        if self.world.status_of(0, "user").await?.oldest < Some(self.release) {
            let round = db.status().await?.applied_round;
            let deadline = Instant::now() + PATIENCE;
            while db.status().await?.applied_round == round && Instant::now() < deadline {
                sleep(Duration::from_millis(15)).await;
            }
        }
        self.work(8).await?;

        for host in 0..self.world.cluster.len() {
            self.wait_for(host, "user", |status| status.oldest == Some(self.release)).await?;
            self.wait_for(host, "fax", |status| status.active.is_some() == (self.release < 4)).await?;
        }
        self.work(3).await?;
        self.world.cluster.converged().await?;
        self.world.cluster.verified()?;
        Ok(())
    }

    async fn wait_for(&self, host: usize, record: &str, is_reached: impl Fn(&RecordStatus) -> bool) -> Checked {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let status = self.world.status_of(host, record).await?;
            if is_reached(&status) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("node {host} stays at {status:?}").into());
            }
            sleep(Duration::from_millis(250)).await;
        }
    }
}
