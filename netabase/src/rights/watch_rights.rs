//! Detects that the user of a watch may read other records than before. The watch then reports a lag, and its reader reads again.
//!
//! | The rule | Kept from before | Compared with the current rights |
//! | --- | --- | --- |
//! | for scopes | its result for each scope of the selection | by asking it for these scopes again |
//! | for reads | the user | by asking it for both users, for the selected records |
//!
//! Invariants:
//! - The current rights alone decide what a watch delivers. The limits here can delay a notice, but never reveal a record.
//! - Each change is compared, too. Otherwise a reader would keep a record whose removal it may no longer see.
//! - So is each query of the client. Otherwise a live query would keep what it read under a right that lasted only a moment.
//! - A login that returns another user counts as a new token. Each such user is compared, also one that is replaced already.
//! - A renewed token with the same rights is no change, unless the selection is too large to compare.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::access::Access;
use super::reader::Reader;
use crate::batch_size::batch_size;
use crate::eventual::ScopeAccess;
use crate::schema::{Plan, RecordVtable, successor};
use crate::storage::{Change, PAGE_ROWS, Pages, View};
use crate::tasks::time::Instant;

/// The most records that are read at the start of a watch, and for a new token.
const ROWS_MAX: usize = 100_000;
/// The most records that a routine comparison reads.
const ROUTINE_ROWS_MAX: usize = 1_000;
/// The most memory for the scopes of a watch. Denied scopes may fill half of it.
const SCOPES_BYTES_MAX: usize = 2 << 20;
/// The memory for a scope, in addition to its value.
const SCOPE_BYTES: usize = 64;
/// Rights also change without a write or a new token: a record expires, or the login function returns another role. So there is
/// a routine comparison after this time, plus [`ROUTINE_PAUSE`] for each scope or record.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(1);
const ROUTINE_PAUSE: Duration = Duration::from_millis(20);
/// The time between two comparisons while agreed records change, for each scope.
const BUSY_PAUSE: Duration = Duration::from_millis(1);

/// The rights under which a watch has delivered its records so far.
#[derive(Clone)]
pub(crate) struct WatchRights {
    earlier: Access,
    /// Whether each scope was readable. Empty unless the rule for scopes decides.
    scopes: Arc<BTreeMap<Vec<u8>, bool>>,
    scopes_bytes: usize,
    /// Whether a query of the client had other rights in one of the scopes. All clones share it.
    has_differing_read: Arc<AtomicBool>,
    compared_access: Access,
    compared_at: Instant,
    compared_round: Option<u64>,
    /// The number of scopes or records in the last comparison.
    compared: usize,
}

/// The records of a watch.
pub(crate) struct Selection {
    pub(crate) plan: Plan,
    pub(crate) vtable: &'static RecordVtable,
}

impl WatchRights {
    /// How often a waiting watch calls [`have_changed`](Self::have_changed).
    pub(crate) const INTERVAL: Duration = Duration::from_millis(250);

    pub(crate) async fn new(Reader { view, access }: Reader, selection: &Selection) -> WatchRights {
        let mut rights = WatchRights {
            earlier: access.clone(),
            scopes: Arc::default(),
            scopes_bytes: 0,
            has_differing_read: Arc::default(),
            compared_access: access.clone(),
            compared_at: Instant::now(),
            compared_round: access.agreed_round(),
            compared: 0,
        };
        if access.scoped_type(selection.plan.record).is_some() {
            rights.add_selected_scopes(selection, view).await;
        }
        rights
    }

    /// Returns the approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.scopes_bytes
    }

    /// Returns whether the earlier rights would show another part of a change than the current ones.
    pub(super) fn differ_for(&mut self, access: &Access, change: &Change) -> bool {
        let record = change.record;
        let Some(vtable) = access.scoped_type(record) else {
            return change.values().any(|it| self.earlier.may_read(record, it) != access.may_read(record, it));
        };
        let Some(scope) = vtable.scope_of(&change.key) else { return false };
        let is_readable = may_read_scope(access, scope);
        if let Some(was_readable) = self.scopes.get(scope) {
            return *was_readable != is_readable;
        }
        self.add_scope(scope, is_readable);
        false
    }

    /// Compares the right that a query of the client had in a scope.
    pub(super) fn note_read(&self, scope: &[u8], is_readable: bool) {
        if self.scopes.get(scope).is_some_and(|was_readable| *was_readable != is_readable) {
            self.has_differing_read.store(true, Ordering::Relaxed);
        }
    }

    /// Compares the rights for the whole selection, if that is due. Cancel safe.
    pub(crate) async fn have_changed(&mut self, reader: Reader, selection: &Selection, has_new_token: bool) -> bool {
        let Reader { view, ref access } = reader;
        if self.has_differing_read.load(Ordering::Relaxed) {
            return true;
        }

        let Some(mut others) = access.changes_since(&self.compared_access) else { return true };
        let is_new = has_new_token || !others.is_empty();
        if others.is_empty() {
            others.push(access.clone());
        }

        let is_scoped = access.scoped_type(selection.plan.record).is_some();
        let round = access.agreed_round();
        let compared = u32::try_from(self.compared).unwrap_or(u32::MAX);
        let is_busy = is_scoped && round != self.compared_round;
        let pause = if is_busy { BUSY_PAUSE * compared } else { ROUTINE_INTERVAL + ROUTINE_PAUSE * compared };
        if !is_new && self.compared_at.elapsed() < pause {
            return false;
        }

        let have_changed = if is_scoped {
            self.compared = self.scopes.len();
            self.scopes.iter().any(|(scope, was_readable)| may_read_scope(access, scope) != *was_readable)
        } else {
            self.differ_for_records(&others, selection, view, is_new).await
        };
        self.compared_access = access.clone();
        self.compared_at = Instant::now();
        self.compared_round = round;
        have_changed
    }

    /// If not all records can be compared, a new token counts as a difference.
    async fn differ_for_records(
        &mut self,
        others: &[Access],
        selection: &Selection,
        view: View,
        has_new_token: bool,
    ) -> bool {
        let record = selection.plan.record;
        let rows_max = if has_new_token { ROWS_MAX } else { ROUTINE_ROWS_MAX };
        let mut pages = Pages::of(selection.plan.whole());
        let mut compared = 0;
        for _ in 0..rows_max.div_ceil(batch_size(PAGE_ROWS)) {
            for row in pages.read(&view, selection.vtable) {
                let Ok(row) = row else { return has_new_token };
                let was_readable = self.earlier.may_read(record, &row.value);
                if others.iter().any(|access| access.may_read(record, &row.value) != was_readable) {
                    return true;
                }
                compared += 1;
            }
            if pages.next().is_none() {
                self.compared = ROUTINE_ROWS_MAX.min(compared);
                return false;
            }
            tokio::task::yield_now().await;
        }
        self.compared = ROUTINE_ROWS_MAX;
        has_new_token
    }

    async fn add_selected_scopes(&mut self, selection: &Selection, view: View) {
        let mut plan = selection.plan.whole();
        for _ in 0..ROWS_MAX.div_ceil(batch_size(PAGE_ROWS)) {
            let mut pages = Pages::of(plan.clone());
            // A watch also works while a query would fail, as on an index that is being built.
            let keys: Vec<_> = pages.read(&view, selection.vtable).into_iter().flatten().map(|row| row.key).collect();
            for scope in keys.iter().filter_map(|key| selection.vtable.scope_of(key)) {
                if !self.scopes.contains_key(scope) {
                    self.add_scope(scope, may_read_scope(&self.earlier, scope));
                }
            }

            let Some(next) = pages.next() else { break };
            plan.after = Some(next.clone());
            // In the order of the keys, the rest of a known scope can be skipped.
            if let (None, Some(scope)) = (plan.index, selection.vtable.scope_of(next.key()))
                && self.scopes.contains_key(scope)
                && let Bound::Excluded(next_scope) = successor(scope.to_vec())
            {
                if !plan.bounds().contains(&next_scope) {
                    break;
                }
                plan = Plan { lower: Bound::Included(next_scope), after: None, ..plan };
            }
            tokio::task::yield_now().await;
        }
    }

    fn add_scope(&mut self, scope: &[u8], is_readable: bool) {
        let bytes = self.scopes_bytes + SCOPE_BYTES + scope.len();
        let bytes_max = if is_readable { SCOPES_BYTES_MAX } else { SCOPES_BYTES_MAX / 2 };
        if bytes <= bytes_max {
            Arc::make_mut(&mut self.scopes).insert(scope.to_vec(), is_readable);
            self.scopes_bytes = bytes;
        }
    }
}

fn may_read_scope(access: &Access, scope: &[u8]) -> bool {
    access.in_scope(scope).is_ok_and(|access| access >= ScopeAccess::Read)
}
