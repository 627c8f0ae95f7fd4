//! The writers whose pushes are flowing. Comparisons leave them out: otherwise a fetch would often overtake the push of a
//! keystroke, and bring the whole text.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::row::{Row, Vector, WriterId};
use crate::tasks::time::Instant;

/// For how long after its last push a writer is left out.
const PUSHING_TIME: Duration = Duration::from_millis(500);
/// The maximum number of writers that are left out.
const WRITERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Pushing(Mutex<BTreeMap<WriterId, Instant>>);

impl Pushing {
    /// Records that this node has sent or received a push.
    pub(super) fn note(&self, rows: &[Row], now: Instant) {
        let (mut writers, writer) = (self.current(now), rows.first().map(|row| row.timestamp.writer));
        if let Some(writer) = writer.filter(|writer| writers.len() < WRITERS_MAX || writers.contains_key(writer)) {
            writers.insert(writer, now);
        }
    }

    pub(super) fn is_empty(&self, now: Instant) -> bool {
        self.current(now).is_empty()
    }

    /// Returns the part of a vector with the writers that are left out.
    pub(super) fn part_of(&self, vector: &Vector, now: Instant) -> Vector {
        let mut part = Vector::default();
        self.current(now).keys().for_each(|writer| _ = part.raise(*writer, vector.get(*writer)));
        part
    }

    fn current(&self, now: Instant) -> MutexGuard<'_, BTreeMap<WriterId, Instant>> {
        let mut writers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        writers.retain(|_, pushed_at| now - *pushed_at < PUSHING_TIME);
        writers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::{Content, Timestamp};
    use crate::schema::RecordId;

    #[test]
    fn a_writer_is_left_out_only_while_it_pushes() {
        let (pushing, now, mut vector) = (Pushing::default(), Instant::now(), Vector::default());
        (1..=2).for_each(|writer| _ = vector.raise(WriterId(writer), 7));
        let timestamp = Timestamp { writer: WriterId(2), ..Timestamp::default() };
        pushing.note(&[Row::new(RecordId(1), "key".into(), timestamp, 8, Content::Removal)], now);
        let compared = vector.without(&pushing.part_of(&vector, now + PUSHING_TIME / 2));
        assert!(compared.iter().eq([(WriterId(1), 7)]));
        assert_eq!(pushing.part_of(&vector, now + PUSHING_TIME), Vector::default());
    }
}
