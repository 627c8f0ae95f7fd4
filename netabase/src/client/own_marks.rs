//! Which member has made the last changes of this client to merged fields.
//!
//! A member stores a record that it has never seen as a copy, since it may come from another database. After a failover, the
//! original may still arrive, and the record would have its text twice. Only the client can tell these two cases apart.

use std::collections::VecDeque;

use libp2p::PeerId;

use crate::schema::merge::{Mark, Stamp};

/// A member is the same author in most records of a scope.
const MARKS_MAX: usize = 64;

/// The newest one first.
#[derive(Default)]
pub(super) struct OwnMarks(VecDeque<(Mark, PeerId)>);

impl OwnMarks {
    pub(super) fn add(&mut self, mark: Mark, member: PeerId) {
        self.0.retain(|(known, _)| !known.has_source_of(mark));
        self.0.push_front((mark, member));
        self.0.truncate(MARKS_MAX);
    }

    pub(super) fn has_other_member(&self, stamp: &Stamp, member: PeerId) -> bool {
        self.0.iter().any(|(mark, maker)| *maker != member && stamp.names(*mark))
    }
}
