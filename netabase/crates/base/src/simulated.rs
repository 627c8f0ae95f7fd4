//! What replaces threads, the clock and the random numbers of the system while a test runs a simulation on this thread.
//!
//! ```text
//! tasks ───────▶ spawn, disk_delay ─▶ scheduler: one thread, tokio's paused clock
//! clock ───────▶ now, Host::skew_s
//! entropy ─────▶ fill
//! collections ─▶ HashKeys
//! ```
//! `testing::Simulation` is the interface for tests, and `testing` also has the network and the disks.
//!
//! Invariant: the seed alone decides what happens. So code that can run in a simulation takes tasks, time, random numbers and hash
//! maps from the four modules above, and each of its `select!` is `biased`.

mod host;
mod random;
mod scheduler;

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use siphasher::sip::SipHasher13;
use tokio::time::Instant;

pub use self::host::Host;
pub use self::random::Random;
use self::scheduler::Scheduler;
pub(crate) use self::scheduler::ThreadId;

/// The time of the system clock at the start of each simulation: the beginning of 2030.
const START: Duration = Duration::from_secs(1_893_456_000);

thread_local! {
    static WORLD: RefCell<Option<Rc<World>>> = const { RefCell::new(None) };
}

/// The state of one simulation.
pub struct World {
    seed: u64,
    started: Instant,
    random: RefCell<Random>,
    pub scheduler: Scheduler,
    pub batch_size_max: Cell<usize>,
    /// The protocol number of the programs that start from now on, if the test has chosen one.
    pub protocol_number: Cell<Option<u8>>,
    /// Whether the disks that are created from now on are encrypted.
    pub encrypts_disks: Cell<bool>,
    /// A hash of everything that has happened.
    trace: RefCell<SipHasher13>,
    timeline: RefCell<Vec<(Duration, String)>>,
}

impl World {
    /// Runs `main` in a new simulation, and drops all tasks when it ends.
    pub fn run<T>(seed: u64, main: impl AsyncFnOnce(Rc<World>) -> T) -> T {
        assert!(World::current().is_none(), "a simulation cannot run in another one");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime without threads and sockets needs nothing from the system").block_on(async {
            let mut random = Random::new(seed);
            let world = Rc::new(World {
                seed,
                started: Instant::now(),
                scheduler: Scheduler::new(Random::new(random.next_number())),
                random: RefCell::new(random),
                batch_size_max: Cell::new(usize::MAX),
                protocol_number: Cell::default(),
                encrypts_disks: Cell::default(),
                trace: RefCell::default(),
                timeline: RefCell::default(),
            });
            WORLD.set(Some(Rc::clone(&world)));
            let _end = End(Rc::clone(&world));
            main(world).await
        })
    }

    /// Returns the simulation that runs on this thread.
    pub fn current() -> Option<Rc<World>> {
        WORLD.try_with(|world| world.borrow().clone()).ok().flatten()
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the time of a right system clock.
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + START + self.elapsed()
    }

    pub fn fill(&self, bytes: &mut [u8]) {
        let mut random = self.random.borrow_mut();
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&random.next_number().to_le_bytes()[..chunk.len()]);
        }
    }

    /// Returns how long the disk of the current node takes for its next operation.
    pub(crate) fn disk_delay(&self) -> Duration {
        self.random.borrow_mut().duration(Host::current().disk_delay())
    }

    /// Adds an event to the hash of this simulation.
    pub fn record(&self, event: impl Hash) {
        (self.elapsed(), event).hash(&mut *self.trace.borrow_mut());
    }

    /// Adds a line to the timeline.
    pub fn note(&self, line: String) {
        self.record(&line);
        self.timeline.borrow_mut().push((self.elapsed(), line));
    }

    pub fn trace(&self) -> u64 {
        self.trace.borrow().finish() ^ self.scheduler.trace()
    }

    pub fn timeline(&self) -> Vec<(Duration, String)> {
        self.timeline.borrow().clone()
    }
}

/// Ends a simulation, also after a panic.
struct End(Rc<World>);

impl Drop for End {
    fn drop(&mut self) {
        self.0.scheduler.drop_tasks(|_| true);
        WORLD.set(None);
    }
}

/// The keys of a hash map. They decide the order of its entries, so a simulation takes them from its seed.
#[derive(Clone, Debug)]
pub struct HashKeys(u64);

impl Default for HashKeys {
    fn default() -> Self {
        HashKeys(World::current().map_or_else(|| RandomState::new().hash_one(()), |world| world.seed))
    }
}

impl BuildHasher for HashKeys {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_keys(self.0, 0)
    }
}
