//! Runs a test with real nodes on one thread and virtual time, once for each seed, and reduces a failure.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::panic::AssertUnwindSafe;
use std::time::{Duration, SystemTime};

use futures::FutureExt as _;
use netabase_base::testing::seed_count;

use super::Random;
use crate::simulated::World;
use crate::storage::panic_message;

const SKIPPED_FAULTS: &str = "NETABASE_SKIPPED_FAULTS";

thread_local! {
    static FAULTS: RefCell<Faults> = RefCell::default();
}

/// The calls of [`fault`] in the running simulation, numbered from 1.
#[derive(Default)]
struct Faults {
    count: u64,
    skipped: BTreeSet<u64>,
}

/// Runs a test on virtual time. Its seed decides everything: the order of all tasks, the delays of the network and the disks,
/// and all keys and ids. So a failure always repeats, and waiting takes no time.
///
/// Each [`Cluster`](super::Cluster) that the test starts in memory is a part of the simulation.
/// [Test under faults](crate::docs::testing) has the rules for the test's own code.
///
/// ```
/// use netabase::prelude::*;
/// use netabase::testing::{Cluster, Simulation};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
///
/// Simulation::seeds(3).run(async |mut random| {
///     let mut cluster = Cluster::<Account>::start(3).await?;
///     cluster.node(0).put_record(Account { id: 1, balance: 10 }).await?;
///     cluster.inject_random_fault(&mut random).await;
///     cluster.repair().await?;
///     cluster.converged().await?;
///     assert_eq!(cluster.node(1).get_record::<Account>(1).await?.map(|account| account.balance), Some(10));
///     cluster.shutdown().await
/// });
/// ```
#[derive(Clone, Debug)]
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation {
    first: u64,
    count: u64,
    skipped: BTreeSet<u64>,
    time_limit: Duration,
}

/// One run of a test in a [`Simulation`]. `Display` prints its timeline, and how to repeat it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The seed.
    pub seed: u64,
    /// The error or the panic. `None` if the test has passed.
    pub failure: Option<String>,
    /// The numbers of the [faults](fault) that happened.
    pub faults: Vec<u64>,
    /// The numbers of the faults that were left out.
    pub skipped_faults: Vec<u64>,
    /// The faults, the events of the nodes and the [notes](note), each with the virtual time since the start.
    pub timeline: Vec<(Duration, String)>,
    /// A hash of the order of all tasks, and of all messages with their times. It is equal in runs of one build with one seed.
    pub trace: u64,
}

impl Simulation {
    /// Chooses this many seeds, from a random one on, and prints the first one.
    ///
    /// The environment variable `NETABASE_SEED` chooses one seed instead, and `NETABASE_SEEDS` another number of them, or a share
    /// such as `25%` or `1000%`.
    /// `NETABASE_FIRST_SEED` replaces the random seed, and keeps their number.
    /// To give each run the same seeds, set `NETABASE_FIRST_SEED = "0"` under `[env]` in `.cargo/config.toml`.
    ///
    /// # Panics
    /// If `NETABASE_SEEDS` is neither a number nor a share.
    pub fn seeds(count: u64) -> Self {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let count = if variable("NETABASE_SEED").is_empty() { count } else { 1 };
        Simulation {
            count: seed_count(count),
            skipped: variable(SKIPPED_FAULTS).split(',').filter_map(|number| number.parse().ok()).collect(),
            ..Simulation::of_seed(Random::from_environment().0)
        }
    }

    /// Chooses this seed, whatever the environment says.
    pub fn of_seed(seed: u64) -> Self {
        Simulation { first: seed, count: 1, skipped: BTreeSet::new(), time_limit: Duration::from_secs(600) }
    }

    /// Sets the virtual time after which a run fails. The default is 10 minutes.
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Runs the test for each seed.
    ///
    /// # Panics
    /// With the timeline of [`find_failure`](Self::find_failure), if it finds one. Also if it is called in a tokio runtime: use
    /// `#[test]`, not `#[tokio::test]`.
    #[track_caller]
    pub fn run<E: Display>(&self, test: impl AsyncFn(Random) -> Result<(), E>) {
        if let Some(run) = self.find_failure(test) {
            panic!("{run}");
        }
    }

    /// Runs the test for each seed until it returns an error, or any task panics. Then leaves out one [`fault`] after the
    /// other, as long as it still fails, and returns that run.
    pub fn find_failure<E: Display>(&self, test: impl AsyncFn(Random) -> Result<(), E>) -> Option<Run> {
        let mut failed = self.runs(&test).find(|run| run.failure.is_some())?;
        let run_without = |failed: &Run, fault: u64| {
            let skipped = failed.skipped_faults.iter().copied().chain([fault]).collect();
            Some(self.run_once(failed.seed, skipped, &test)).filter(|run| run.failure.is_some())
        };
        while let Some(reduced) = failed.faults.iter().rev().find_map(|fault| run_without(&failed, *fault)) {
            failed = reduced;
        }
        Some(failed)
    }

    /// Returns the run of each seed, whether it fails or not.
    pub fn runs<E: Display>(&self, test: impl AsyncFn(Random) -> Result<(), E>) -> impl Iterator<Item = Run> {
        (0..self.count).map(move |n| self.run_once(self.first.wrapping_add(n), self.skipped.clone(), &test))
    }

    fn run_once<E: Display>(
        &self,
        seed: u64,
        skipped: BTreeSet<u64>,
        test: impl AsyncFn(Random) -> Result<(), E>,
    ) -> Run {
        FAULTS.set(Faults { count: 0, skipped });
        World::run(seed, async |world| {
            let test = AssertUnwindSafe(test(Random::new(seed))).catch_unwind();
            let describe = |panic: Box<dyn Any + Send>| panic_message(&*panic).to_owned();
            let failure = match tokio::time::timeout(self.time_limit, world.scheduler.run(test)).await {
                Ok(Ok(Ok(result))) => result.err().map(|error| error.to_string()),
                Ok(Ok(Err(panic)) | Err(panic)) => Some(describe(panic)),
                Err(_) => Some(format!("the test has not ended after {:?} of virtual time", self.time_limit)),
            };
            let Faults { count, skipped } = FAULTS.take();
            let (faults, timeline) = ((1..=count).filter(|it| !skipped.contains(it)).collect(), world.timeline());
            Run { seed, failure, faults, skipped_faults: skipped.into_iter().collect(), timeline, trace: world.trace() }
        })
    }
}

impl Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (time, line) in &self.timeline {
            writeln!(f, "{:>9.3} s  {line}", time.as_secs_f64())?;
        }
        match &self.failure {
            Some(failure) => writeln!(f, "seed {} fails: {failure}", self.seed)?,
            None => writeln!(f, "seed {} passes", self.seed)?,
        }
        write!(f, "Repeat it with NETABASE_SEED={}", self.seed)?;
        let skipped: Vec<String> = self.skipped_faults.iter().map(u64::to_string).collect();
        if skipped.is_empty() { Ok(()) } else { write!(f, " {SKIPPED_FAULTS}={}", skipped.join(",")) }
    }
}

/// Announces a fault, and returns whether the test may cause it. A [`Simulation`] that reduces a failure returns `false` for
/// some. Draw the random numbers of the fault before this call, so that later faults stay the same.
#[must_use]
pub fn fault(description: impl Display) -> bool {
    let Some(world) = World::current() else {
        println!("fault: {description}");
        return true;
    };
    let number = FAULTS.with_borrow_mut(|faults| {
        faults.count += 1;
        Some(faults.count).filter(|number| !faults.skipped.contains(number))
    });
    number.inspect(|number| world.note(format!("fault {number}: {description}"))).is_some()
}

/// Adds a line to the timeline of the running [`Simulation`]. Does nothing without one.
pub fn note(line: impl Display) {
    if let Some(world) = World::current() {
        world.note(line.to_string());
    }
}

/// Limits the pages, parts and steps of the running [`Simulation`] to this many records, but at least 2. That also limits the
/// cascades of a transaction. Call it before the first node starts.
#[doc(hidden)]
pub fn limit_batches(records: usize) {
    if let Some(world) = World::current() {
        world.batch_size_max.set(records.max(2));
    }
}

/// Gives this protocol number to the nodes and clients that start from now on in the running [`Simulation`], as another release
/// would have it. `None` gives them the number of this release again.
#[doc(hidden)]
pub fn set_protocol_number(number: Option<u8>) {
    if let Some(world) = World::current() {
        world.protocol_number.set(number);
        world.note(format!("programs start with the protocol number {number:?}"));
    }
}

/// Encrypts the disks of the nodes and the devices that are created from now on in the running [`Simulation`].
#[cfg(feature = "encryption")]
#[doc(hidden)]
pub fn encrypt_disks() {
    if let Some(world) = World::current() {
        world.encrypts_disks.set(true);
        world.note("new disks are encrypted".to_owned());
    }
}

/// Starts a task in the running [`Simulation`], or else with `tokio::spawn`. Resolves with `None` if that task has panicked.
pub fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Option<T>> + Send {
    crate::tasks::spawn(task)
}

/// Returns the time of the system clock, which is virtual in a [`Simulation`]. There, it starts at the beginning of 2030.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "gives tests the virtual time")]
pub fn now() -> SystemTime {
    crate::clock::now()
}

#[cfg(test)]
mod tests;
