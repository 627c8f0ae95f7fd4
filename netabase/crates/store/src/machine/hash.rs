//! A hash over all replicated state, to compare nodes that applied the same rounds.
//!
//! It covers record rows, index rows, sessions, request outcomes, record versions, the roster and the expiry clock,
//! each row with its length. It excludes the meta rows, which depend on when a node flushed, and the reasons why values
//! cannot be decoded or converted, whose text depends on the program. Rows are read through a view, so it does not
//! matter which of them are still in memory.

use std::ops::Bound;

use super::sessions::{self, CapturedSession};
use super::{requests, versions};
use crate::Error;
use crate::storage::archive::ArchiveSource;
use crate::storage::{Rows, View, layout};

/// The blake3 hash of all replicated state.
pub type StateHash = blake3::Hash;

/// The state as of one applied round. Hashing reads all rows, so do it on a separate thread.
#[derive(Debug)]
pub struct HashableState {
    view: View,
    sessions: Vec<CapturedSession>,
}

impl HashableState {
    pub(super) fn new(view: View, sessions: Vec<CapturedSession>) -> Self {
        HashableState { view, sessions }
    }

    /// Returns the last round that this state contains.
    pub fn applied(&self) -> u64 {
        self.view.applied()
    }

    /// Returns the rows that a flush of this round would leave. The view has the sessions of an earlier flush.
    pub fn into_archive_source(self) -> Result<ArchiveSource, Error> {
        let sessions = self.sessions.iter().map(sessions::row).collect::<Result<_, _>>()?;
        Ok(self.view.with_space(layout::SPACE_SESSION, sessions)?.archive_source())
    }

    pub fn hash(&self) -> Result<StateHash, Error> {
        let mut hasher = blake3::Hasher::new();
        let (lower, upper) = ([layout::SPACE_RECORD], [layout::SPACE_SESSION]);
        for row in self.view.scan(Bound::Included(&lower), Bound::Excluded(&upper), false)? {
            let (key, value) = row?;
            update(&mut hasher, &key);
            update(&mut hasher, &value);
        }
        for session in &self.sessions {
            let (key, value) = sessions::row(&sessions::without_reasons(session))?;
            update(&mut hasher, &key);
            update(&mut hasher, &value.unwrap_or_default());
        }
        for row in self.view.scan_prefix(&[layout::SPACE_REQUEST])? {
            let (key, value) = row?;
            update(&mut hasher, &key);
            update(&mut hasher, &requests::without_reason(value)?);
        }
        for row in self.view.scan_prefix(&layout::version_prefix())? {
            let (key, value) = row?;
            update(&mut hasher, &key);
            update(&mut hasher, &versions::without_reason(value)?);
        }
        for row in self.view.scan_prefix(&[layout::SPACE_ROSTER])?.chain(self.view.scan_prefix(&[layout::SPACE_CLOCK])?)
        {
            let (key, value) = row?;
            update(&mut hasher, &key);
            update(&mut hasher, &value);
        }
        Ok(hasher.finalize())
    }
}

/// Adds the length first, so that different lists of rows never have the same bytes.
fn update(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_be_bytes()).update(bytes);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::command::{Refusal, RequestId};
    use crate::level::Level;
    use crate::machine::requests::Requests;
    use crate::machine::sessions::{LogPosition, SessionLimits, Sessions};
    use crate::machine::versions::StoredVersions;
    use crate::schema::RecordId;
    use crate::storage::{ConversionPass, MemoryEngine, Store, WriteSet};

    const RECORD: RecordId = RecordId(1);

    /// A write, a request and a conversion that failed for this reason.
    fn state(reason: &str) -> HashableState {
        let mut store = Store::open(Arc::new(MemoryEngine::default())).expect("the store opens");
        let refused = || Err(Refusal::undecodable(RECORD, reason.to_owned()));
        let log_position = LogPosition { round: 1, position: 0 };
        let mut sessions = Sessions::default();
        let session = sessions.open(log_position);
        sessions.record(session, 1, refused());
        let pass = ConversionPass { stuck: 1, reason: Some(reason.to_owned()), ..ConversionPass::default() };
        let (key, row) =
            StoredVersions { active: 2, floor: 1, pass: Some(pass), claimed: None }.row(RECORD).expect("it encodes");
        let mut versions = WriteSet::default();
        versions.put(key, row);
        let mut draft = store.draft();
        let mut requests = Requests::load(&draft, SessionLimits::default()).expect("in-memory read");
        for (id, level) in [(6, Level::FIRST), (7, Level::SEVENTH)] {
            let request = RequestId([id; 16]).returning(vec![1]);
            requests.record(&mut draft, level, &request, log_position, refused()).expect("it encodes");
        }
        draft.write(versions);
        draft.install(1).expect("in-memory read");
        HashableState::new(store.view(), sessions.capture())
    }

    /// Regression: equal nodes reported different hashes while the program was replaced on one after the other.
    #[test]
    fn the_hash_does_not_depend_on_the_text_of_errors() {
        let hash = |reason| state(reason).hash().expect("in-memory read");
        assert_eq!(hash("invalid value"), hash("expected a string, found a number"));
    }
}
