//! The snapshot of a transaction on a member.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::client::{EarlierRuns, RunResult, used_after_return};
use crate::command::{Transaction, Write};
use crate::error::{Error, Result};
use crate::handle::Answer;
use crate::handle::backend::Reads;
use crate::handle::transaction::{Sequel, Snapshot};
use crate::machine::{OpenTransaction, RefusedWrite};
use crate::node::Node;
use crate::read::StoredType;
use crate::schema::{Plan, RecordVtable};
use crate::sync::lock;

pub(super) struct LocalSnapshot {
    node: Arc<Node>,
    /// The last round in the view.
    round: u64,
    is_current: bool,
    state: Mutex<State>,
}

impl LocalSnapshot {
    pub(super) fn new(node: Arc<Node>, earlier_runs: Arc<Mutex<EarlierRuns>>) -> Result<Self> {
        let is_current = node.reads().freshness().is_alone();
        let view = node.view()?;
        Ok(LocalSnapshot {
            is_current,
            ..LocalSnapshot::of(node, view.applied(), OpenTransaction::new(view), earlier_runs)
        })
    }

    fn of(node: Arc<Node>, round: u64, transaction: OpenTransaction, earlier_runs: Arc<Mutex<EarlierRuns>>) -> Self {
        let state = State {
            open_transaction: Some(transaction),
            transaction: Transaction::default(),
            has_returned: false,
            again: false,
            earlier_runs,
        };
        LocalSnapshot { node, round, is_current: false, state: Mutex::new(state) }
    }

    fn read<T>(&self, read: impl FnOnce(&mut OpenTransaction) -> Result<T>) -> Answer<T> {
        Answer::ready(lock(&self.state).running().and_then(read))
    }
}

impl Reads for LocalSnapshot {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        self.read(|transaction| transaction.get(record.id, record.vtable, &key))
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        self.read(|transaction| keys.iter().map(|key| transaction.get(record.id, record.vtable, key)).collect())
    }

    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        self.read(|transaction| transaction.query(&plan, vtable))
    }
}

impl Snapshot for LocalSnapshot {
    fn write(&self, write: Write) -> Result<()> {
        let node = &self.node;
        let mut state = lock(&self.state);
        let written = state.running()?.write(&node.program().write_rules, &node.program().catalog, &write)?;
        if let Err(RefusedWrite { refusal, blocked_by_expired }) = written {
            let waits = blocked_by_expired && lock(&state.earlier_runs).refusals.awaits_expiry_removal();
            return Err(if waits { state.run_again() } else { refusal.into_error(&node.program().catalog) });
        }
        Ok(())
    }

    fn release(&self) {
        lock(&self.state).release();
    }

    fn abandon(&self) {
        lock(&self.state).end();
    }

    fn end(&self, _returned_ok: bool, _named: bool) -> BoxFuture<'_, Result<RunResult>> {
        let mut state = lock(&self.state);
        state.end();

        let result = RunResult { transaction: std::mem::take(&mut state.transaction), again: state.again };
        Box::pin(async { Ok(result) })
    }

    fn sequel(&self) -> Option<Sequel> {
        let mut state = lock(&self.state);
        let transaction = state.open_transaction.as_mut()?;
        let existed = transaction.read_existed(&self.node.program().write_rules).ok()??;
        let rows = transaction.sequel();
        // A task with a clone of the `Tx` must not add a write that these rows lack.
        state.end();

        let (node, round) = (Arc::clone(&self.node), self.round);
        let begin =
            move |predicted| Box::new(LocalSnapshot::of(Arc::clone(&node), round, rows.sequel(), predicted)) as _;
        Some(Sequel { existed, begin: Arc::new(begin) })
    }

    fn is_current(&self) -> bool {
        self.is_current
    }

    fn may_be_stale(&self) -> Result<bool> {
        Ok(self.node.view()?.applied() > self.round)
    }

    #[cfg(feature = "http")]
    fn forbidden(
        &self,
        access: &crate::rights::Access,
        vtable: &RecordVtable,
        write: &Write,
    ) -> Result<Option<crate::schema::RecordId>> {
        access.forbidden(lock(&self.state).running()?, &self.node.program().write_rules, vtable, write)
    }
}

struct State {
    /// `None` once the view has been released or the closure has returned.
    open_transaction: Option<OpenTransaction>,
    /// Its reads and writes, once the view is released.
    transaction: Transaction,
    /// Whether the closure has returned.
    has_returned: bool,
    /// Whether the closure must run again: it needed the view after its release, or an expired record that is removed
    /// soon prevented a write.
    again: bool,
    earlier_runs: Arc<Mutex<EarlierRuns>>,
}

impl State {
    /// Releases the view. The reads stay, because the commit must check them.
    fn release(&mut self) {
        if let Some(open_transaction) = self.open_transaction.take() {
            self.transaction = open_transaction.into_transaction();
        }
    }

    fn end(&mut self) {
        self.has_returned = true;
        self.release();
    }

    /// Returns the rows to read and write. Fails if the closure has returned or the view was released.
    fn running(&mut self) -> Result<&mut OpenTransaction> {
        if self.has_returned {
            return Err(used_after_return());
        }
        self.again |= self.open_transaction.is_none();
        // The caller never gets this error: the closure runs again, whatever it returns.
        self.open_transaction.as_mut().ok_or(Error::Conflict)
    }

    fn run_again(&mut self) -> Error {
        (self.open_transaction, self.again) = (None, true);
        Error::Conflict
    }
}
