//! What a member of a cluster does about damage to its replicated records.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc;

use super::{DamageReports, scrub};
use crate::consensus::{Control, Replica};
use crate::error::store_advice;

pub(in crate::node) struct DamageHandler {
    pub(in crate::node) reports: Arc<DamageReports>,
    /// Weak, since the node stops when its last owner has dropped the sender.
    pub(in crate::node) control: mpsc::WeakSender<Control>,
}

impl DamageHandler {
    /// Checks the rows of the store again and again.
    pub(in crate::node) async fn scrub_replicated(self, replica: Weak<Replica>, interval: Duration) {
        let on_damage = |what| {
            self.reports.report(format!("the store is damaged ({what}). {}", store_advice()));
            if let Some(control) = self.control.upgrade() {
                // If the queue is full, the next pass tries again.
                let _ = control.try_send(Control::StoreDamaged);
            }
        };
        scrub(|| replica.upgrade()?.machine().store().scrubbed().upgrade(), interval, on_damage).await;
    }
}
