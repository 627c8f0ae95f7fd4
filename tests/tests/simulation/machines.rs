//! Random actions of operators on machines, over TCP and with real directories. This covers the cases of
//! `netabase/docs/internals/consensus.md`, "The life of a cluster", that are not about disks; `operators.rs` covers the
//! others.
//!
//! Each seed creates a cluster and applies a few events. After each one, there must be exactly one cluster, it must
//! accept writes, and every node must hold all acknowledged writes. `NETABASE_MACHINE_SEEDS=1000` sets the number of
//! seeds, and `NETABASE_SEED` the first one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use netabase::testing::Random;
use netabase::{Netabase, Role};
use netabase_tests::machine::{Machine, addresses_of, shut_down, start_all};
use netabase_tests::{Note, wait_until};
use tokio::task::JoinSet;

const SEEDS: u64 = 4;
/// The number of clusters that run in parallel.
const PARALLEL_CLUSTERS: usize = 2;
const DEADLINE: Duration = Duration::from_secs(40);
const VOTERS_MAX: usize = 7;

/// An event that happens to the machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MachineEvent {
    /// All machines get new addresses at the same time.
    Moved,
    /// A machine is copied with its key, and both copies run.
    Cloned,
    /// Two new machines are added to the list of founders on all machines.
    Scaled,
    /// A backup is restored as a separate cluster.
    Restored,
}

const EVENTS: [MachineEvent; 4] =
    [MachineEvent::Moved, MachineEvent::Cloned, MachineEvent::Scaled, MachineEvent::Restored];

struct MachineRun {
    random: Random,
    machines: Vec<Machine>,
    nodes: Vec<Netabase<Note>>,
    written: BTreeSet<u64>,
    next: u64,
}

impl MachineRun {
    async fn new(seed: u64) -> netabase::Result<MachineRun> {
        let mut random = Random::new(seed);
        let machines = Machine::several([1, 3, 5, VOTERS_MAX][random.index(4)]);
        let nodes = start_all(&machines, &addresses_of(&machines)).await?;
        Ok(MachineRun { random, machines, nodes, written: BTreeSet::new(), next: 1 })
    }

    /// Writes a note at random nodes until one of them accepts it.
    async fn write(&mut self) {
        let (id, deadline) = (self.next, Instant::now() + DEADLINE);
        self.next += 1;
        while let Err(error) = self.nodes[self.random.index(self.nodes.len())].put_record(Note::of(id)).await {
            assert!(Instant::now() < deadline, "no node accepts note {id}: {error}");
        }
        self.written.insert(id);
    }

    async fn check(&mut self) -> netabase::Result<()> {
        self.write().await;
        self.write().await;
        let mut clusters = BTreeSet::new();
        for db in &self.nodes {
            wait_until(async || db.status().await.is_ok_and(|status| status.role == Role::Voter)).await;
            clusters.insert(db.status().await?.cluster);
            for &id in &self.written {
                wait_until_stored(db, id).await;
            }
        }
        assert_eq!(clusters.len(), 1, "{clusters:?}");
        Ok(())
    }

    /// Restarts a node with the current list of founders.
    async fn restart(&mut self, index: usize) -> netabase::Result<()> {
        self.nodes.remove(index).shutdown().await?;
        self.start(index).await
    }

    async fn start(&mut self, index: usize) -> netabase::Result<()> {
        let db = self.machines[index].start().founders(addresses_of(&self.machines)).await?;
        self.nodes.insert(index, db);
        Ok(())
    }

    async fn apply(&mut self, event: MachineEvent) -> netabase::Result<()> {
        match event {
            MachineEvent::Moved => {
                shut_down(self.nodes.drain(..)).await?;
                self.machines.iter_mut().for_each(Machine::change_address);
                self.nodes = start_all(&self.machines, &addresses_of(&self.machines)).await?;
                Ok(())
            }
            MachineEvent::Cloned if self.nodes.len() > 1 => self.clone_one().await,
            MachineEvent::Scaled if self.nodes.len() < VOTERS_MAX => {
                let old = self.machines.len();
                self.machines.extend(Machine::several(2));
                let line = addresses_of(&self.machines);
                let new: Vec<_> = self.machines[old..]
                    .iter()
                    .map(|machine| tokio::spawn(machine.start().founders(line.clone()).into_future()))
                    .collect();
                for index in 0..old {
                    self.restart(index).await?;
                }
                for started in new {
                    self.nodes.push(started.await.expect("the start does not panic")?);
                }
                Ok(())
            }
            MachineEvent::Restored => self.restore_one().await,
            MachineEvent::Cloned | MachineEvent::Scaled => Ok(()),
        }
    }

    /// Runs a node and its copy for a while, and then restarts the original.
    async fn clone_one(&mut self) -> netabase::Result<()> {
        let index = self.random.index(self.nodes.len());
        self.nodes.remove(index).shutdown().await?;
        let clone = self.machines[index].copied();
        self.start(index).await?;
        self.write().await;
        // One of the two stops when it detects the other, possibly during its start. Until then both may run.
        if let Ok(copied) = clone.start().founders(addresses_of(&self.machines)).await {
            self.write().await;
            self.write().await;
            let _ = copied.shutdown().await;
        }
        // Returns an error if the original has stopped.
        let _ = self.nodes.remove(index).shutdown().await;
        self.start(index).await
    }

    async fn restore_one(&mut self) -> netabase::Result<()> {
        let db = &self.nodes[self.random.index(self.nodes.len())];
        for &id in &self.written {
            wait_until_stored(db, id).await;
        }
        let room = Machine::new();
        let (backup, restored) = (room.disk().join("backup"), room.disk().join("restored"));
        db.backup(&backup).await?;
        Netabase::<Note>::restore(&backup, &restored).await?;
        let other = Netabase::<Note>::start().data_dir(&restored).await?;
        assert_ne!(other.status().await?.cluster, db.status().await?.cluster);
        for &id in &self.written {
            assert_eq!(other.get_record::<Note>(id).await?, Some(Note::of(id)), "note {id} in the backup");
        }
        other.put_record(Note::of(0)).await?;
        assert_eq!(db.get_record::<Note>(0).await?, None, "a write to the restored cluster must not reach this one");
        other.shutdown().await
    }
}

async fn wait_until_stored(db: &Netabase<Note>, id: u64) {
    wait_until(async || matches!(db.get_record::<Note>(id).await, Ok(Some(note)) if note == Note::of(id))).await;
}

async fn run_seed(seed: u64) -> netabase::Result<()> {
    let mut run = MachineRun::new(seed).await?;
    run.check().await?;
    for _ in 0..2 {
        let event = EVENTS[run.random.index(EVENTS.len())];
        println!("seed {seed}: {event:?} of {} machines", run.machines.len());
        run.apply(event).await?;
        run.check().await?;
    }
    shut_down(run.nodes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn random_machine_changes_keep_one_cluster_and_all_writes() {
    let _cores = crate::CORES.lock().await;
    let count = std::env::var("NETABASE_MACHINE_SEEDS").ok().and_then(|text| text.parse().ok()).unwrap_or(SEEDS);
    let (first, _) = Random::from_environment();
    let mut runs = JoinSet::new();
    for seed in first..first + count {
        if runs.len() >= PARALLEL_CLUSTERS {
            runs.join_next().await.expect("there are running walks").expect("a walk failed");
        }
        runs.spawn(async move {
            let result = tokio::spawn(run_seed(seed)).await;
            assert!(matches!(result, Ok(Ok(()))), "seed {seed}: {result:?}");
        });
    }
    while let Some(result) = runs.join_next().await {
        result.expect("a walk failed");
    }
}
