//! Whether a cluster has rules for clients. The rules are code, so only this fact is replicated.
//!
//! Invariants:
//! - No command removes the row.
//! - It is not part of the roster, which a restore replaces.

use bytes::Bytes;

use crate::Error;
use crate::storage::layout::RULES_KEY;
use crate::storage::{Draft, Rows, WriteSet};

const ROW: &[u8] = &[1];

pub(super) fn are_required(rows: &dyn Rows) -> Result<bool, Error> {
    Ok(rows.get(RULES_KEY)?.is_some())
}

pub(super) fn require(draft: &mut Draft<'_>) -> Result<(), Error> {
    draft.write(WriteSet::of_row(draft, Bytes::from_static(RULES_KEY), Some(Bytes::from_static(ROW)))?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::command::{Action, Command, SessionId};
    use crate::storage::{MemoryEngine, Store};

    /// The fixture of the command and of the row.
    #[test]
    fn the_stored_forms_stay_valid() {
        let session = SessionId { round: 0, position: 0 };
        let command = Command::Execute { session, number: 0, floor: 0, action: Action::RequireRules };
        let bytes = Bytes::from([&[23][..], &[0; 28]].concat());
        assert_eq!(command.encode().as_bytes(), &bytes);
        assert_eq!(Command::decode(bytes), Ok(command));

        let mut store = Store::open(Arc::new(MemoryEngine::default())).unwrap();
        assert!(!are_required(&store.view()).unwrap());
        let mut draft = store.draft();
        require(&mut draft).unwrap();
        draft.install(1).unwrap();
        assert!(are_required(&store.view()).unwrap());
        assert_eq!(store.view().get(&[8, 2]).unwrap(), Some(Bytes::from_static(&[1])));
    }
}
