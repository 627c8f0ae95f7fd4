//! The bound on the outcomes below protocol level 7, with which old logs replay: the last [`REQUESTS_MAX`] in log order are kept.
//! A user with more than a share loses one first.

use super::row::{Recorded, rows_after};
use crate::Error;
use crate::command::RequestId;
use crate::machine::fair_queue::FairQueue;
use crate::machine::sessions::LogPosition;
use crate::storage::{Rows, WriteSet, layout};

/// The most outcomes that are kept.
pub(in crate::machine) const REQUESTS_MAX: usize = 65_536;
/// How many outcomes of others one user can displace.
const REQUESTS_SHARE: usize = REQUESTS_MAX / 16;

/// The ids of the kept outcomes in log order, in which they are discarded.
pub(super) struct Displacement {
    /// The requests of a group have the same position.
    by_place: FairQueue<(LogPosition, RequestId), RequestId>,
    max: usize,
}

impl Displacement {
    pub(super) fn load(rows: &dyn Rows, max: usize) -> Result<Displacement, Error> {
        let mut displacement = Displacement { by_place: FairQueue::default(), max };
        for row in rows_after(rows, None)? {
            let (id, recorded) = row?;
            displacement.insert(id, &recorded);
        }
        Ok(displacement)
    }

    /// Adds a new outcome, and removes the rows of the oldest ones beyond the bound.
    pub(super) fn add(&mut self, id: RequestId, recorded: &Recorded, rows: &mut WriteSet) {
        self.insert(id, recorded);
        while self.by_place.len() > self.max {
            let Some(oldest) = self.by_place.pop(REQUESTS_SHARE) else { break };
            rows.remove(layout::request_key(oldest.0));
        }
    }

    fn insert(&mut self, id: RequestId, recorded: &Recorded) {
        let user = recorded.owner.login().map(|login| login.user.tag());
        self.by_place.insert((recorded.log_position, id), id, user);
    }
}
