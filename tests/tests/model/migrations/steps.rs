//! The five kinds of step. Each one adds or inserts, so a record that counts twice or not at all changes the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netabase::{Error, Result};

pub(super) const NAMES: [&str; 5] = ["backfill", "move_field", "split", "change_key", "merge"];

/// The last call of all steps.
const LAST_CALL: Bug = Bug { step: "merge", key: 6 };

/// Makes a step fail for one record, after its writes. It spares the first whole rehearsal, as a later write in a cluster would.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bug {
    pub(super) step: &'static str,
    pub(super) key: u64,
}

/// Observes the closures of all nodes.
#[derive(Clone, Default)]
pub(super) struct Probe {
    pub(super) bug: Option<Bug>,
    calls: Arc<AtomicU64>,
    has_rehearsed: Arc<AtomicBool>,
}

impl Probe {
    pub(super) fn on_call(&self, step: &'static str, key: u64) -> Result<()> {
        let call = Bug { step, key };
        let has_rehearsed = self.has_rehearsed.fetch_or(call == LAST_CALL, Ordering::Relaxed);
        self.calls.fetch_add(has_rehearsed.into(), Ordering::Relaxed);
        if has_rehearsed && self.bug == Some(call) { Err(Error::abort("a bug")) } else { Ok(()) }
    }

    /// Returns the number of calls since the first whole rehearsal.
    pub(super) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }
}

/// Appends a step. It is a macro, since each release compiles the same text with its own structs, as an application does.
macro_rules! with_step {
    (backfill, $steps:ident, $probe:ident) => {
        $steps.for_each("backfill", move |tx, note: Note| {
            tx.update_record::<User>(note.user, |user| user.words += note.words)?;
            $probe.on_call("backfill", note.id)
        })
    };
    (move_field, $steps:ident, $probe:ident) => {
        $steps.for_each("move_field", move |tx, user: User| {
            for device in tx.query(Device::by_user(user.id))? {
                tx.put_record(Device { quota: device.quota + user.quota, ..device })?;
            }
            $probe.on_call("move_field", user.id)
        })
    };
    (split, $steps:ident, $probe:ident) => {
        $steps.for_each("split", move |tx, user: User| {
            tx.insert_record(Profile { user: user.id, motto: user.motto, words: user.words })?;
            $probe.on_call("split", user.id)
        })
    };
    (change_key, $steps:ident, $probe:ident) => {
        $steps.for_each("change_key", move |tx, Device { id, user, logins, quota }| {
            tx.insert_record(UserDevice { user, id, logins, quota })?;
            $probe.on_call("change_key", id)
        })
    };
    (merge, $steps:ident, $probe:ident) => {
        $steps.for_each("merge", move |tx, Profile { user, motto, words }| {
            let account = tx.get_record::<Account>(user)?.unwrap_or_default();
            tx.put_record(Account { user, motto, words: account.words + words, ..account })?;
            $probe.on_call("merge", user)
        })
    };
}
pub(super) use with_step;
