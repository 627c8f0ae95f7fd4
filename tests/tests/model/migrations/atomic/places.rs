//! Runs the releases in a `Store`, on a single node or in a cluster, and kills them in a closure of a step.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netabase::store::Store;
use netabase::testing::{Cluster, Random, Unsynced, note};
use netabase::{Netabase, StoreKind, Tuning};
use netabase_tests::wait_until;
use tempfile::TempDir;
use tokio::sync::Notify;

use super::releases::{OnCall, Release, release_1};
use crate::Checked;
use crate::migrations::database::Database;
use crate::migrations::sqlite::Tables;

/// About as many as the rehearsal and the steps of several releases make.
const CALLS_MAX: u64 = 60;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Place {
    Store,
    SingleNode,
    Cluster,
}

pub(super) enum Site {
    Store(TempDir),
    Nodes(Box<Cluster<release_1::App>>),
}

/// Returns a function that runs `kill` in one random call. In half of the upgrades, it never does.
fn at_random_call(random: &mut Random, kill: impl Fn() + Send + Sync + 'static) -> OnCall {
    let fatal_call = if random.happens(500) { random.below(CALLS_MAX) / (1 + random.below(3)) } else { u64::MAX };
    let calls = AtomicU64::new(0);
    Arc::new(move || {
        if calls.fetch_add(1, Ordering::Relaxed) == fatal_call {
            note(format!("a kill in call {fatal_call}"));
            kill();
        }
    })
}

fn without_kill() -> OnCall {
    Arc::new(|| {})
}

impl Site {
    pub(super) async fn new(place: Place, random: &mut Random) -> Checked<Site> {
        // Most of the virtual time is spent in waits, which cost less with few heartbeats.
        let tuning = Tuning::default().heartbeat(Duration::from_millis(250), Duration::from_secs(1));
        let setup = match place {
            Place::Store => return Ok(Site::Store(tempfile::tempdir()?)),
            Place::SingleNode => Cluster::start(1).tuning(tuning),
            Place::Cluster => Cluster::start(3).tuning(tuning.upgrade_trial(random.happens(500))),
        };
        Ok(Site::Nodes(Box::new(setup.await?)))
    }

    /// Stores the records. A node then crashes, so that only its log has them.
    pub(super) async fn load<S: Release>(&mut self, tables: &Tables) -> Checked {
        S::load(&self.open::<S>().await?, tables).await?;
        if let Site::Nodes(cluster) = self {
            cluster.crash_all(Unsynced::Lost).await;
        }
        Ok(())
    }

    pub(super) async fn dump<S: Release>(&mut self) -> Checked<Tables> {
        S::dump(&self.open::<S>().await?).await
    }

    async fn open<S: Release>(&mut self) -> Checked<Database<S>> {
        match self {
            Site::Store(folder) => Ok(Database::Store(Box::new(open_store::<S>(file_in(folder), &without_kill())?))),
            Site::Nodes(cluster) => {
                restart::<S>(cluster, &without_kill()).await?;
                Ok(Database::Node(caught_up(cluster).await))
            }
        }
    }

    /// Returns the records after the upgrade, or its refusal.
    pub(super) async fn upgrade<S: Release>(&mut self, random: &mut Random) -> Checked<netabase::Result<Tables>> {
        let upgraded = match self {
            Site::Store(folder) => upgrade_store::<S>(folder, random)?,
            Site::Nodes(cluster) => upgrade_nodes::<S>(cluster, random).await?,
        };
        match upgraded {
            Ok(db) => Ok(Ok(S::dump(&db).await?)),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    pub(super) async fn close(self) -> Checked {
        let Site::Nodes(cluster) = self else { return Ok(()) };
        cluster.converged().await?;
        cluster.verified()?;
        Ok(cluster.shutdown().await?)
    }
}

fn file_in(folder: &TempDir) -> PathBuf {
    folder.path().join("store")
}

fn open_store<S: Release>(file: PathBuf, on_call: &OnCall) -> netabase::Result<Store<S>> {
    let store = Store::open_with_migrations(file, StoreKind::Redb, S::steps(on_call))?;
    store.verify()?;
    Ok(store)
}

/// A store has no other thread. So a copy of its file from within a closure is what a kill there would leave.
fn upgrade_store<S: Release>(folder: &TempDir, random: &mut Random) -> Checked<netabase::Result<Database<S>>> {
    let killed = folder.path().join("killed");
    let (from, to) = (file_in(folder), killed.clone());
    let on_call = at_random_call(random, move || _ = std::fs::copy(&from, &to).expect("the file can be copied"));

    let mut opened = open_store::<S>(file_in(folder), &on_call);
    if killed.exists() {
        drop(opened);
        std::fs::rename(killed, file_in(folder))?;
        opened = open_store(file_in(folder), &on_call);
    }
    Ok(opened.map(|store| Database::Store(Box::new(store))))
}

async fn upgrade_nodes<S: Release>(
    cluster: &mut Cluster<release_1::App>,
    random: &mut Random,
) -> Checked<netabase::Result<Database<S>>> {
    let killed = Arc::new(Notify::new());
    let killer = Arc::clone(&killed);
    let on_call = at_random_call(random, move || killer.notify_one());
    loop {
        let upgraded = async {
            restart::<S>(cluster, &on_call).await?;
            let db = caught_up::<S>(cluster).await;
            // The start of a single node must have done everything.
            if cluster.len() > 1 {
                db.finish_upgrade().await?;
            }
            Ok(Database::Node(db))
        };
        tokio::select! {
            biased;
            () = killed.notified() => {}
            upgraded = upgraded => return Ok(upgraded),
        }
        cluster.crash_all(Unsynced::Lost).await;
    }
}

async fn restart<S: Release>(cluster: &mut Cluster<release_1::App>, on_call: &OnCall) -> netabase::Result<()> {
    let hosts = Vec::from_iter(0..cluster.len());
    for host in &hosts {
        cluster.stop(*host).await?;
    }
    cluster.change_migrations(S::steps(on_call))?;
    cluster.restart_together(&hosts).await
}

async fn caught_up<S: Release>(cluster: &Cluster<release_1::App>) -> Netabase<S> {
    let db = cluster.node_with::<S>(0);
    wait_until(async || db.caught_up().await.is_ok()).await;
    db
}
