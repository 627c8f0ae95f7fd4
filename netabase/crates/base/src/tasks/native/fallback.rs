//! The runtime for callers that have no tokio runtime, or one with a paused clock.
//!
//! A paused clock jumps to the next timer as soon as its runtime is idle. A caller that waits for the thread of a node is idle,
//! so each of its timeouts would pass at once.
//!
//! The first such caller starts the runtime. Its one thread lasts as long as the process.

use std::future::pending;
use std::sync::LazyLock;

use tokio::runtime::{Builder, EnterGuard, Handle};

static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
    // A timer cannot return an error. tokio's own functions panic in these cases, too.
    let runtime = Builder::new_current_thread().enable_all().build().expect("the system allows another runtime");
    let handle = runtime.handle().clone();
    let thread = std::thread::Builder::new().name("netabase-timers".into());
    thread.spawn(move || runtime.block_on(pending::<()>())).expect("the system allows another thread");
    handle
});

/// Returns the runtime of the caller, or this one if it has none.
pub(super) fn runtime() -> Handle {
    Handle::try_current().unwrap_or_else(|_| RUNTIME.clone())
}

/// Whether tokio's clock counts although it may be paused: in a simulation, and in a unit test that asks for it.
pub(super) fn is_time_simulated() -> bool {
    #[cfg(feature = "testing")]
    if crate::simulated::World::current().is_some() || crate::testing::follows_paused_clock() {
        return true;
    }
    false
}

/// Makes this runtime the current one until the result is dropped, unless that of the caller runs on real time.
pub(super) fn enter_if_needed() -> Option<EnterGuard<'static>> {
    let is_usable = is_time_simulated() || (Handle::try_current().is_ok() && has_real_clock());
    (!is_usable).then(|| RUNTIME.enter())
}

/// tokio does not report whether its clock is paused. But a clock that was never paused equals that of the system.
fn has_real_clock() -> bool {
    let before = std::time::Instant::now();
    let of_tokio = tokio::time::Instant::now().into_std();
    (before..=std::time::Instant::now()).contains(&of_tokio)
}

/// Gives a future a runtime on real time for all that it does, including its sockets.
pub fn on_real_time<F: Future + ?Sized>(mut future: std::pin::Pin<Box<F>>) -> impl Future<Output = F::Output> {
    std::future::poll_fn(move |context| {
        let _runtime = enter_if_needed();
        future.as_mut().poll(context)
    })
}
