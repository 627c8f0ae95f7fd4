//! Undoes the writes of this copy. `record.rs` notes what that needs, and `withdraw.rs` does it.
//!
//! | The write has | Its undo | Owner |
//! | --- | --- | --- |
//! | set plain fields | gives them their earlier values and times | `field_times/undos.rs` |
//! | changed merged fields | withdraws those changes in the next contribution | `schema/merge/joined.rs` |
//! | removed a record | withdraws that removal, and no other one | `merged/trash.rs`, `field_times/undos.rs` |
//! | created or restored a record | removes it, unless it was changed | `withdraw.rs` |
//!
//! Invariant: an undo is an ordinary write for all other copies. They need nothing that only this one has.

mod record;
mod withdraw;

use bytes::Bytes;

pub(super) use self::record::{Recorder, recording};
pub(super) use self::withdraw::undo;
use crate::command::Write;
use crate::eventual::RecordFacts;
use crate::eventual::field_times::{FieldTimes, UndoId};
use crate::eventual::row::{Generation, WritePosition};
use crate::schema::RecordId;
use crate::schema::merge::Inverse;

/// One write of this copy.
pub(in crate::eventual) struct Undoable {
    record: RecordId,
    key: Bytes,
    id: UndoId,
    kind: Kind,
}

enum Kind {
    Creation(Creation),
    Edit(Edit),
    Removal(Removed),
}

struct Creation {
    value: Bytes,
    /// `None` for an insert.
    restored: Option<Restored>,
    /// The removal under the old key, which is only undone together with this.
    moved_from: Option<Box<Undoable>>,
}

struct Restored {
    generation: Option<Generation>,
    /// The removal that undoes a restore takes the place of the earlier one, and has its id.
    removal_id: UndoId,
}

struct Edit {
    /// The plain fields before the write.
    plain: Bytes,
    contribution: Option<Contributed>,
}

struct Contributed {
    author: WritePosition,
    inverse: Inverse,
}

/// A record as it was before its removal.
struct Removed {
    value: Bytes,
    times: FieldTimes,
    facts: RecordFacts,
}

impl Undoable {
    /// Returns a removal for each key that the undo writes to.
    pub(super) fn removals(&self) -> impl Iterator<Item = Write> {
        let moved_from = if let Kind::Creation(creation) = &self.kind { creation.moved_from.as_deref() } else { None };
        moved_from.into_iter().chain([self]).map(|it| Write::Remove { record: it.record, key: it.key.clone() })
    }
}
