//! When a node sends its mDNS questions and answers (RFC 6762). It has no I/O, and time is an argument.
//!
//! Invariants:
//! - Two answers are at least a second apart (section 6).
//! - A node answers without a question only after a change, and then twice (section 8.3).
//! - The pause between questions doubles, until they only renew the answers before these expire (section 5.2). The question of
//!   another node then replaces the own one (section 7.3).
//!
//! A node receives its own questions, too, so it also answers if it is the only one that asks.

use std::time::Duration;

use tokio::time::Instant;

use super::packet::TIME_TO_LIVE_S;

const QUESTION_PAUSE_MIN: Duration = Duration::from_secs(1);
/// 80% of the time to live.
const QUESTION_PAUSE_MAX: Duration = Duration::from_secs(TIME_TO_LIVE_S as u64 * 4 / 5);
/// One answer serves all nodes that have asked since the previous one.
const ANSWER_PAUSE: Duration = Duration::from_secs(1);
/// The answers after a change. A packet can get lost.
const ANNOUNCEMENTS: u32 = 2;

#[derive(Debug)]
pub(super) struct Schedule {
    next_question: Instant,
    /// The pause before `next_question`.
    question_pause: Duration,
    answers_due: u32,
    no_answer_before: Instant,
}

impl Schedule {
    pub(super) fn new(now: Instant) -> Self {
        Schedule {
            next_question: now,
            question_pause: Duration::ZERO,
            answers_due: ANNOUNCEMENTS,
            no_answer_before: now,
        }
    }

    pub(super) fn next_question(&self) -> Instant {
        self.next_question
    }

    pub(super) fn next_answer(&self) -> Option<Instant> {
        (self.answers_due > 0).then_some(self.no_answer_before)
    }

    pub(super) fn on_new_network(&mut self, now: Instant) {
        *self = Schedule { no_answer_before: self.no_answer_before, ..Schedule::new(now) };
    }

    pub(super) fn on_new_addresses(&mut self) {
        self.answers_due = ANNOUNCEMENTS;
    }

    pub(super) fn on_question_received(&mut self, now: Instant) {
        self.answers_due = self.answers_due.max(1);
        if self.question_pause == QUESTION_PAUSE_MAX {
            self.next_question = now + QUESTION_PAUSE_MAX;
        }
    }

    pub(super) fn on_question_sent(&mut self, now: Instant) {
        self.question_pause = (2 * self.question_pause).clamp(QUESTION_PAUSE_MIN, QUESTION_PAUSE_MAX);
        self.next_question = now + self.question_pause;
    }

    pub(super) fn on_answer_sent(&mut self, now: Instant) {
        self.answers_due = self.answers_due.saturating_sub(1);
        self.no_answer_before = now + ANSWER_PAUSE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a node for 200 s, in steps of 250 ms. Returns the seconds at which it asks, and those at which it answers.
    fn run(mut receives_question: impl FnMut(f64, bool) -> bool) -> (Vec<f64>, Vec<f64>) {
        let start = Instant::now();
        let mut schedule = Schedule::new(start);
        let (mut questions, mut answers) = (Vec::new(), Vec::new());
        for second in (0..800).map(|step| f64::from(step) / 4.0) {
            let now = start + Duration::from_secs_f64(second);
            let asks = schedule.next_question() <= now;
            if asks {
                schedule.on_question_sent(now);
                questions.push(second);
            }
            if receives_question(second, asks) {
                schedule.on_question_received(now);
            }
            if schedule.next_answer().is_some_and(|due| due <= now) {
                schedule.on_answer_sent(now);
                answers.push(second);
            }
        }
        (questions, answers)
    }

    #[test]
    fn a_node_announces_itself_twice_and_asks_less_and_less_often() {
        let (questions, answers) = run(|_, _| false);
        assert_eq!(questions, [0.0, 1.0, 3.0, 7.0, 15.0, 31.0, 63.0, 111.0, 159.0]);
        assert_eq!(answers, [0.0, 1.0]);
    }

    #[test]
    fn a_flood_of_questions_gets_one_answer_per_second() {
        let (questions, answers) = run(|_, _| true);
        assert_eq!(answers, (0..200).map(f64::from).collect::<Vec<_>>());
        assert_eq!(questions.last(), Some(&63.0), "later, the questions of others are enough");
    }

    #[test]
    fn a_node_keeps_a_peer_although_an_answer_is_lost() {
        let (_, answers) = run(|_, asks| asks);
        assert!(answers.last() > Some(&150.0), "{answers:?}");
        assert!(answers.windows(3).all(|times| times[2] - times[0] < 100.0), "{answers:?}");
    }
}
