//! The argument of the operations that make new writes.

use super::draft::CopyDraft;
use super::merged::Merges;
use super::own_writers::OwnWriters;
use super::undo::Recorder;
use super::writes::Writes;

/// The draft, and the parts that a new write can change. A function that needs fewer of them takes only those.
pub(super) struct Parts<'c> {
    pub(super) draft: CopyDraft<'c>,
    pub(super) writes: &'c mut Writes,
    pub(super) merges: &'c mut Merges,
    pub(super) own: &'c mut OwnWriters,
    /// Only while the app makes a write that it may undo.
    pub(super) recorder: Option<Recorder>,
}
