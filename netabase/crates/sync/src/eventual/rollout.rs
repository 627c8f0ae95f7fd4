//! Keeps the writes of a new program readable for the old one, until the cluster has switched.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::command::{Refusal, Write};
use crate::schema::{RecordId, RecordVtable};

/// What a copy has learned from its cluster about one record type.
#[derive(Clone, Copy, Debug)]
pub struct Rollout {
    /// The version that all nodes read. `None` if some lack the type.
    pub active: Option<u8>,
    /// Whether a write without a form in that version is refused. The old program would lack the whole record after its return.
    pub refuses_later: bool,
    /// Whether `active` is up to date. Only then may an `into` lose values: a copy can be offline long after the switch.
    pub is_current: bool,
    pub record_bytes_max: usize,
}

type Source = Box<dyn Fn(RecordId) -> Option<Rollout> + Send + Sync>;

/// The source of that state. A private network has none.
#[derive(Clone, Default)]
pub(super) struct Rollouts(Arc<OnceLock<Source>>);

impl Rollouts {
    pub(super) fn follow(&self, source: Source) {
        // A copy has one cluster.
        let _ = self.0.set(source);
    }

    /// Converts a put to the active version, if it has a form there. Returns the version that it had then.
    pub(super) fn convert(&self, vtable: &RecordVtable, write: &mut Write) -> Result<Option<u8>, Refusal> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return Ok(None) };
        let record = *record;
        let version = value.first().copied();
        let rollout = self.0.get().and_then(|source| source(record)).filter(|rollout| rollout.active < version);
        let Some(Rollout { active, refuses_later, is_current, record_bytes_max }) = rollout else { return Ok(None) };

        let earlier = active.and_then(|active| vtable.in_earlier_version(value, active));
        let fits = |earlier: &Bytes| {
            vtable.plain(earlier).len() <= record_bytes_max && (is_current || !vtable.has_lost_values(value, earlier))
        };
        match (earlier.filter(fits), active) {
            (Some(earlier), _) => {
                *value = earlier;
                Ok(version)
            }
            (None, _) if !refuses_later => Ok(None),
            (None, Some(active)) => Err(Refusal::NotActive { record, active }),
            (None, None) => Err(Refusal::UnknownRecord { record }),
        }
    }
}
