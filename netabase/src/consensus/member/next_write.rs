//! Lets an idle leader stay awake for the next write of a caller that it has just answered.

use crate::consensus::submit::Submitter;
use crate::tasks::Linger;

#[derive(Default)]
pub(super) struct NextWrite {
    linger: Linger,
    /// The number of this node's commands at the last wait.
    submitted: u64,
}

impl NextWrite {
    /// Blocks for some microseconds, once after all commands have got their outcomes.
    pub(super) fn wait_briefly(&mut self, submitter: &Submitter) {
        let submitted = submitter.submitted();
        if submitted != self.submitted && submitter.waiting() == 0 {
            self.submitted = submitted;
            self.linger.until(|| submitter.submitted() != submitted);
        }
    }
}
