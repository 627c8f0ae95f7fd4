//! The files of a node that does not run. They are read-only.

use std::sync::Arc;

use super::local::LocalRecords;
use super::{Backend, RecordSource};
use crate::error::{HandleKind, Result};
use crate::event::Hub;
use crate::handle::Origin;
use crate::network::ClusterId;
use crate::node::StoppedNode;
use crate::schema::{RecordId, RecordVtable};
use crate::storage::View;

impl Backend for StoppedNode {
    fn records(&self, _: &RecordVtable) -> &dyn RecordSource {
        self
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.catalog.record(record).map(|vtable| vtable.version))
    }

    fn running(self: Arc<Self>, call: &'static str) -> Result<Origin> {
        Err(HandleKind::Running.needed_by(call))
    }
}

impl LocalRecords for StoppedNode {
    fn view_of(&self, vtable: &RecordVtable) -> Result<View> {
        self.view(vtable.eventual)
    }

    fn changes_of(&self, _: &RecordVtable) -> Result<(Arc<Hub>, ClusterId)> {
        Err(HandleKind::Running.needed_by("watch"))
    }
}
