//! A cluster of three processes. Honest writers use it through nodes and through a client while a hostile peer attacks
//! it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use netabase::testing::hostile::{Hostile, VoterCredentials};
use netabase::{Identity, Netabase};
use netabase_tests::{Note, Processes, TestError, failed};
use tokio::runtime::Runtime;

/// How much more memory a node may use during an attack.
const MEMORY_INCREASE_MAX: u64 = 50 << 20;
const MEASURED_TIME: Duration = Duration::from_secs(2);
/// How long an attack may last until it is refused and the honest writers have made progress.
const DEADLINE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CALLERS: u64 = 16;
const FILL_BYTES: u64 = 4_096;

pub(crate) struct AttackedCluster {
    cluster: Processes,
    _dir: tempfile::TempDir,
    /// The runtime of the honest client.
    honest: Runtime,
    client: Netabase<Note>,
    written: Arc<AtomicU64>,
    /// The attacked node, which is the leader.
    node: usize,
    duration: Duration,
}

/// Waits between two attempts, so that the attack loads the node and not the test machine.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(5)).await;
}

fn runtime() -> Result<Runtime, TestError> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(failed)
}

impl AttackedCluster {
    pub(crate) fn start() -> Result<AttackedCluster, TestError> {
        let dir = tempfile::tempdir().map_err(failed)?;
        let mut cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), 3)?;
        let node = cluster.leader()?;
        let (honest, invite) = (runtime()?, cluster.invite_client(node)?);
        let client = honest.block_on(async { Netabase::<Note>::connect(invite).await }).map_err(failed)?;
        Ok(AttackedCluster {
            cluster,
            _dir: dir,
            honest,
            client,
            written: Arc::default(),
            node,
            duration: Duration::from_secs(3),
        })
    }

    /// Sets the shortest duration of the next attack.
    pub(crate) fn last(&mut self, duration: Duration) {
        self.duration = duration;
    }

    /// Fills the store with this many bytes.
    pub(crate) fn fill(&mut self, bytes: u64) -> Result<(), TestError> {
        let filled =
            self.cluster.ask(self.node, &format!("fill {} {} {FILL_BYTES}", 1_u64 << 40, bytes / FILL_BYTES))?;
        // A busy node postpones its flush, whose memory would then count as that of the attack.
        self.cluster.ask(self.node, "flushed")?;
        // Read everything once, so that the caches of the node are full before the attack.
        self.cluster.ask(self.node, "hash")?;
        if filled == "ok" { Ok(()) } else { Err(failed(filled)) }
    }

    /// Returns the key of a new client of the cluster.
    pub(crate) fn client(&mut self) -> Result<Identity, TestError> {
        let (identity, invite) = (Identity::generate(), self.cluster.invite_client(self.node)?);
        let connect = Netabase::<Note>::connect(invite).identity(identity.clone());
        self.honest.block_on(async { connect.await.map(drop) }).map_err(failed)?;
        Ok(identity)
    }

    /// Stops a voter, and returns its peer id and its key.
    pub(crate) fn stop_voter(&mut self) -> Result<(String, Identity), TestError> {
        let spare =
            (0..3).rev().find(|other| *other != self.node).ok_or_else(|| failed("the cluster has three nodes"))?;
        self.cluster.kill(spare)?;
        let identity = Identity::load_or_create(self.cluster.dir(spare)).map_err(failed)?;
        Ok((self.cluster.peer(spare).to_owned(), identity))
    }

    /// Connects with the key of a voter, and returns what the node's greeting contains.
    pub(crate) fn credentials(&self, voter: &Identity) -> Result<VoterCredentials, TestError> {
        self.honest.block_on(async {
            let peer = Hostile::connect(voter, self.cluster.address(self.node)).await.map_err(failed)?;
            let deadline = Instant::now() + Duration::from_secs(20);
            while Instant::now() < deadline {
                if let Some(credentials) = VoterCredentials::find(&peer.heard()) {
                    return Ok(credentials);
                }
                pause().await;
            }
            Err(failed("the node sent no greeting"))
        })
    }

    pub(crate) fn remove(&mut self, peer: &str) -> Result<(), TestError> {
        match self.cluster.ask(self.node, &format!("remove {peer}"))? {
            ok if ok == "ok" => Ok(()),
            why => Err(failed(why)),
        }
    }

    /// Measures the honest writers first without and then during the attack. Checks the memory of the node, and that it counts a
    /// refusal for each of these reasons.
    pub(crate) fn attack<F: Future<Output = ()> + Send>(
        &mut self,
        who: &str,
        reasons: &[&str],
        hostile: impl FnOnce(String) -> F,
    ) -> Result<(), TestError> {
        self.cluster.send((self.node + 1) % 3, &format!("write 1 {CALLERS}")).ok();
        self.cluster.send(self.node, &format!("write {} {CALLERS}", 1 << 30))?;
        let writers: Vec<_> = (0..CALLERS)
            .map(|caller| {
                let (client, written) = (self.client.clone(), Arc::clone(&self.written));
                self.honest.spawn(async move {
                    for id in ((2 << 30) + caller..).step_by(CALLERS as usize) {
                        if client.put_record(Note::of(id)).await.is_ok() {
                            written.fetch_add(1, Ordering::Relaxed);
                        }
                    }
                })
            })
            .collect();
        self.rates(Duration::from_millis(500), &[], std::future::pending())?;
        self.cluster.memory_peak(self.node)?;
        let (nodes, clients) = self.rates(MEASURED_TIME, &[], std::future::pending())?;
        let before = self.cluster.memory_peak(self.node)?;
        let peer = hostile(self.cluster.address(self.node).to_owned());
        let (nodes_then, clients_then) = self.rates(self.duration, reasons, peer)?;
        let during = self.cluster.memory_peak(self.node)?;
        writers.iter().for_each(tokio::task::JoinHandle::abort);
        println!(
            "{who}: memory {} -> {} MiB; writes/s of nodes {nodes:.0} -> {nodes_then:.0}, \
             of a client {clients:.0} -> {clients_then:.0}; {}",
            before >> 20,
            during >> 20,
            self.cluster.ask(self.node, "refused")?,
        );
        assert!(during < before + MEMORY_INCREASE_MAX, "{who}: from {before} to {during} bytes");
        assert_eq!(self.cluster.panics(), [""; 0]);
        Ok(())
    }

    /// Runs the peer for `duration`, and then until the node has counted a refusal for each reason and all honest writers
    /// have made progress. Returns the acknowledged writes per second of the nodes and of the client.
    fn rates(
        &mut self,
        duration: Duration,
        reasons: &[&str],
        peer: impl Future<Output = ()> + Send,
    ) -> Result<(f64, f64), TestError> {
        let (before, since) = (self.writes(), Instant::now());
        let (attack, mut peer, mut turn) = (runtime()?, Box::pin(peer), duration);
        loop {
            let ended = attack.block_on(async { tokio::time::timeout(turn, &mut peer).await });
            assert!(ended.is_err(), "the hostile peer ended early");
            let (nodes, client) = (self.writes().0 - before.0, self.writes().1 - before.1);
            let refused = reasons.iter().map(|reason| self.cluster.refused(self.node, reason));
            let refused = refused.collect::<Result<Vec<_>, _>>()?;
            if nodes > 0 && client > 0 && !refused.contains(&0) {
                drop(peer);
                attack.shutdown_background();
                let seconds = since.elapsed().as_secs_f64();
                return Ok((nodes as f64 / seconds, client as f64 / seconds));
            }
            assert!(
                since.elapsed() < DEADLINE,
                "{refused:?} refusals for {reasons:?}, {nodes} writes of nodes, {client} of the client"
            );
            turn = POLL_INTERVAL;
        }
    }

    /// Returns the acknowledged writes of the nodes and of the client.
    fn writes(&self) -> (u64, u64) {
        (self.cluster.acknowledged_count() as u64, self.written.load(Ordering::Relaxed))
    }
}
