//! A running system: its processes, and what they use while the callers run.

use std::fmt;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::Result;
use crate::load::{Calls, Operation};
use crate::process::{Process, Worker};
use crate::usage;
use crate::worker::{Reply, Request};

/// A system has settled if its processes use less than a tenth of a core for this time.
const SETTLED_FOR: Duration = Duration::from_millis(500);
/// A system that never settles is measured after this time.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(5);
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Running {
    /// Processes that only serve.
    pub(crate) servers: Vec<Process>,
    pub(crate) workers: Vec<Worker>,
    /// The index of the worker that runs the callers.
    pub(crate) callers: usize,
}

/// One measurement. The memory is that of the largest process, and the CPU time that of all processes. A server and
/// its children count as one process.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Measurement {
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) cpu_us_per_call: Option<f64>,
    pub(crate) memory_bytes: Option<u64>,
}

impl Running {
    /// Waits until all workers have started. The callers run in the last one.
    pub(crate) async fn new(servers: Vec<Process>, mut workers: Vec<Worker>) -> Result<Self> {
        for worker in &mut workers {
            worker.wait_until_started().await?;
        }
        Ok(Running { servers, callers: workers.len() - 1, workers })
    }

    /// Lets the callers run in the process of the leader.
    pub(crate) async fn call_at_leader(&mut self) -> Result<()> {
        let started = Instant::now();
        while started.elapsed() < LEADER_TIMEOUT {
            for (index, worker) in self.workers.iter_mut().enumerate() {
                if worker.has_expected_leader().await? {
                    self.callers = index;
                    return Ok(());
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Err("the nodes elected no leader in time".into())
    }

    /// Stores all keys.
    pub(crate) async fn fill(&mut self) -> Result<()> {
        self.workers[self.callers].ask(&Request::Fill).await.map(|_| ())
    }

    /// Prepares the callers of the next measurement, so that it does not count the cost of new connections.
    pub(crate) async fn connect(&mut self, callers: usize) -> Result<()> {
        self.workers[self.callers].ask(&Request::Connect { callers }).await.map(|_| ())
    }

    /// Waits until the system has finished its work in the background.
    pub(crate) async fn settle(&self) {
        let started = Instant::now();
        while started.elapsed() < SETTLE_TIMEOUT {
            let before = self.cpu_time();
            tokio::time::sleep(SETTLED_FOR).await;
            match (before, self.cpu_time()) {
                (Some(before), Some(after)) if after.saturating_sub(before) > SETTLED_FOR / 10 => {}
                _ => return,
            }
        }
    }

    /// Returns how many cores all processes use while there are no calls.
    pub(crate) async fn measure_idle(&self) -> Option<f64> {
        // A system writes its last records to its files some time after the last call.
        tokio::time::sleep(IDLE_TIME / 2).await;
        self.settle().await;
        let before = self.cpu_time()?;
        tokio::time::sleep(IDLE_TIME).await;
        Some(self.cpu_time()?.saturating_sub(before).div_duration_f64(IDLE_TIME))
    }

    pub(crate) async fn measure(&mut self, operation: Operation, time: Duration) -> Result<Measurement> {
        self.server_ids().chain(self.worker_ids()).for_each(usage::reset_memory_peak);
        let before = self.cpu_time();
        let reply = self.workers[self.callers].ask(&Request::Run { operation, time }).await?;
        let Reply::Ran(Calls { all, per_second, p50_us, p99_us }) = reply else {
            return Err("the callers have answered another request".into());
        };
        let cpu_time = before.zip(self.cpu_time()).map(|(before, after)| after.saturating_sub(before));
        if !self.workers[self.callers].has_expected_leader().await? {
            return Err("another node became the leader".into());
        }
        Ok(Measurement {
            per_second,
            p50_us,
            p99_us,
            cpu_us_per_call: cpu_time.map(|time| time.as_secs_f64() * 1e6 / all.max(1) as f64),
            memory_bytes: self.memory_bytes(),
        })
    }

    fn server_ids(&self) -> impl Iterator<Item = u32> {
        self.servers.iter().map(Process::id)
    }

    fn worker_ids(&self) -> impl Iterator<Item = u32> {
        self.workers.iter().map(|worker| worker.process.id())
    }

    fn cpu_time(&self) -> Option<Duration> {
        self.server_ids().map(usage::server_cpu_time).chain(self.worker_ids().map(usage::cpu_time)).sum()
    }

    /// Returns `None` if the memory of any process is unknown, since that could be the largest.
    fn memory_bytes(&self) -> Option<u64> {
        let sizes = self.server_ids().map(usage::server_memory).chain(self.worker_ids().map(usage::memory_peak));
        sizes.collect::<Option<Vec<_>>>()?.into_iter().max()
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Measurement { per_second, p50_us, p99_us, cpu_us_per_call, memory_bytes } = *self;
        write!(f, "{per_second:>9.0}/s  p50 {:>7.3} ms  p99 {:>7.3} ms", p50_us / 1e3, p99_us / 1e3)?;
        if let (Some(cpu), Some(memory)) = (cpu_us_per_call, memory_bytes) {
            write!(f, "  CPU {cpu:>7.1} µs per call  memory {:>5} MiB", memory >> 20)?;
        }
        Ok(())
    }
}
