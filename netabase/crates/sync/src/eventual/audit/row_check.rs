//! Decides whether this node may give rows to another one in an audit.
//!
//! If two nodes have different values for one write, the receiver cannot tell which is right. But the checksum of each store can.

use std::sync::Mutex;

use super::AuditError;
use crate::sync::lock;
use crate::tasks::time::Instant;

/// A check reads all rows. Its result counts for this many times its duration, which bounds the cost of an audit.
const VALID_FACTOR: u32 = 50;

#[derive(Default)]
pub(in crate::eventual) struct RowCheck(Mutex<Option<Checked>>);

#[derive(Clone, Copy)]
struct Checked {
    is_intact: bool,
    valid_until: Instant,
}

impl RowCheck {
    /// Runs the check, unless the last result still counts.
    pub(super) async fn is_intact(
        &self,
        check: impl Future<Output = Result<bool, AuditError>>,
    ) -> Result<bool, AuditError> {
        let began = Instant::now();
        if let Some(last) = lock(&self.0).filter(|last| began < last.valid_until) {
            return Ok(last.is_intact);
        }

        let is_intact = check.await?;
        *lock(&self.0) = Some(Checked { is_intact, valid_until: began + began.elapsed() * VALID_FACTOR });
        Ok(is_intact)
    }
}
