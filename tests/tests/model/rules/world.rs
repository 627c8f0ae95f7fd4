//! One node and the apps. An app with a copy pauses its sync, except in `sync`.

use std::time::Duration;

use netabase::testing::{Cluster, Device, DirectoryCopy, Unsynced};
use netabase::{Result, ScopeState, Tuning};
use tokio::time::{Instant, sleep};

use super::app::{App, Notes, TEAM};
use crate::Checked;

/// A device waits for five minutes for the lost writes of others.
const PATIENCE: Duration = Duration::from_secs(1_200);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Place {
    Node,
    Client,
    Copy,
    Device,
}

pub(super) struct World {
    cluster: Cluster<Notes>,
    /// The first one is the node.
    pub(super) places: Vec<Place>,
    pub(super) apps: Vec<App>,
    machines: Vec<Device>,
}

impl World {
    pub(super) async fn start(places: &[Place]) -> Checked<World> {
        // Most of the virtual time is spent in waits, which cost less with few heartbeats.
        let tuning = Tuning::default().heartbeat(Duration::from_secs(5), Duration::from_secs(20));
        let cluster = Cluster::start(1).tuning(tuning).await?;
        let machines = places.iter().map(|_| Device::default()).collect();
        let mut world = World { cluster, places: places.to_vec(), apps: Vec::new(), machines };
        for app in 0..places.len() {
            world.apps.push(world.open(app).await?);
        }
        for app in 0..places.len() {
            if world.has_copy(app) {
                world.sync(app).await?;
            }
        }
        Ok(world)
    }

    async fn open(&self, app: usize) -> Result<App> {
        let machine = &self.machines[app];
        Ok(App(match self.places[app] {
            Place::Node => self.cluster.node(0),
            Place::Client => self.cluster.client().await?,
            Place::Copy => self.cluster.start_copy(machine).await?,
            Place::Device => {
                let db = self.cluster.start_device(machine, "").await?;
                db.subscribe(TEAM).await.map(|()| db)?
            }
        }))
    }

    pub(super) fn has_copy(&self, app: usize) -> bool {
        matches!(self.places[app], Place::Copy | Place::Device)
    }

    /// Connects an app until it shows the same as the node.
    pub(super) async fn sync(&self, app: usize) -> Checked {
        let db = &self.apps[app].0;
        db.resume_sync()?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            let has_synced = db.synced().await.is_ok();
            sleep(Duration::from_millis(if has_synced { 300 } else { 10_000 })).await;

            let status = db.sync_status().await?;
            let is_settled = has_synced && status.state == ScopeState::Synced && status.unsent == Some(0);
            if is_settled && self.apps[app].all().await? == self.apps[0].all().await? {
                return Ok(db.pause_sync()?);
            }
            if Instant::now() > deadline {
                let records = [self.apps[app].all().await?, self.apps[0].all().await?];
                return Err(format!("app {app} reports {status:?}, and it and the node have {records:#?}").into());
            }
        }
    }

    pub(super) async fn cut_power(&mut self, app: usize) -> Result<()> {
        self.cluster.take_offline(&self.machines[app]);
        self.machines[app].cut_power(Unsynced::Lost);
        let _ = self.apps[app].0.clone().shutdown().await;
        self.apps[app] = self.open(app).await?;
        self.apps[app].0.pause_sync()?;
        self.cluster.heal();
        Ok(())
    }

    /// Restarts the node, with a backup or with its own directory. Returns a backup of the latter.
    pub(super) async fn restart_node(&mut self, backup: Option<DirectoryCopy>) -> Result<DirectoryCopy> {
        self.cluster.stop(0).await?;
        let own = self.cluster.copy_directory(0);
        backup.into_iter().for_each(|backup| self.cluster.put_back(0, backup));
        self.cluster.restart(0).await?;

        for app in (0..self.places.len()).rev() {
            if self.places[app] == Place::Client {
                self.apps[app].0.clone().shutdown().await?;
            }
            if !self.has_copy(app) {
                self.apps[app] = self.open(app).await?;
            }
        }
        Ok(own)
    }
}
