//! Suspends node processes for a while, as on a suspended or swapping machine.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::{Processes, TestError, failed};

impl Processes {
    /// Suspends a process with SIGSTOP, and continues it after `lasts`. Returns immediately.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    #[expect(clippy::disallowed_methods, reason = "tests how long a process is suspended")]
    pub fn freeze(&mut self, node: usize, lasts: Duration) -> Result<(), TestError> {
        let Some(running) = &mut self.test_nodes[node].running else { return Ok(()) };
        running.frozen_until = Some(Instant::now() + lasts);
        let process = Pid::from_child(&running.child);
        kill_process(process, Signal::STOP).map_err(failed)?;
        std::thread::spawn(move || {
            std::thread::sleep(lasts);
            // Fails if the process was killed in the meantime. An additional SIGCONT is harmless.
            let _ = kill_process(process, Signal::CONT);
        });
        Ok(())
    }

    /// Continues all suspended processes immediately.
    pub fn thaw(&mut self) {
        for running in self.test_nodes.iter_mut().filter_map(|test_node| test_node.running.as_mut()) {
            if running.frozen_until.take().is_some() {
                let _ = kill_process(Pid::from_child(&running.child), Signal::CONT);
            }
        }
    }

    /// Returns whether a node is suspended.
    #[must_use]
    pub fn is_frozen(&self, node: usize) -> bool {
        let until = self.test_nodes[node].running.as_ref().and_then(|running| running.frozen_until);
        until.is_some_and(|until| until > Instant::now())
    }
}
