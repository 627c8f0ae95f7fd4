//! Passes the durable writes of this copy to the exchange.

use tokio::sync::mpsc;

use crate::eventual::row::Row;

/// How many batches wait for the exchange.
const UNSENT_MAX: usize = 256;

pub(in crate::eventual) struct Unsent {
    batches: mpsc::Sender<Vec<Row>>,
    /// Returns whether no peer could get a push. The exchange then need not wake.
    is_alone: Box<dyn Fn() -> bool + Send>,
}

impl Unsent {
    pub(in crate::eventual) fn channel(
        is_alone: impl Fn() -> bool + Send + 'static,
    ) -> (Self, mpsc::Receiver<Vec<Row>>) {
        let (batches, own_rows) = mpsc::channel(UNSENT_MAX);
        (Unsent { batches, is_alone: Box::new(is_alone) }, own_rows)
    }

    /// Peers must be able to read these rows already: they fetch the ones that are dropped here.
    pub(super) fn add(&self, rows: Vec<Row>) {
        if !rows.is_empty() && !(self.is_alone)() {
            let _ = self.batches.try_send(rows);
        }
    }
}
