//! The editors of a database, whose last edits its shutdown waits for.

use std::sync::{Arc, Mutex, Weak};

use super::saver::{Shared, State};
use crate::error::Result;
use crate::sync::lock;

/// Also has the dropped editors that still save. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::handle) struct OpenEditors(Arc<Mutex<Vec<Weak<Shared>>>>);

impl OpenEditors {
    pub(super) fn add(&self, editor: &Arc<Shared>) {
        let mut editors = lock(&self.0);
        editors.retain(|editor| editor.strong_count() > 0);
        editors.push(Arc::downgrade(editor));
    }

    /// Waits until each editor has saved its edits, or has failed to. Returns the first error.
    pub(in crate::handle) async fn saved(&self) -> Result<()> {
        let mut editors = Vec::from_iter(lock(&self.0).iter().filter_map(Weak::upgrade));
        editors.retain(|editor| lock(&editor.state).draft.has_unsaved_edits());

        let mut outcome = Ok(());
        for editor in editors {
            outcome = outcome.and(editor.wait_for(State::take_outcome_for_shutdown).await);
        }
        outcome
    }
}
