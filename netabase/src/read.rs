//! The parts of a read that do not depend on where the records are. The handle and the store without a node share them.

pub(crate) mod execute;
mod explain;
mod load;
#[cfg(feature = "handle")]
pub(crate) mod long;
mod page;
mod part;
pub(crate) mod typed;
mod update_progress;
mod update_steps;

pub(crate) use self::execute::{Found, Read, ReadKind, execute};
pub use self::explain::QueryPlan;
pub(crate) use self::load::{LoadPlan, LoadedValues};
pub use self::load::{Loaded, Referenced};
pub(crate) use self::page::PagePlan;
pub use self::page::{Page, PageToken};
pub(crate) use self::part::Part;
pub(crate) use self::update_progress::UpdateProgress;
#[cfg(feature = "handle")]
pub(crate) use self::update_steps::UpdateStep;
pub(crate) use self::update_steps::UpdateSteps;
use crate::schema::{RecordId, RecordOf, RecordVtable, Schema};

/// A record type without its Rust type: the id of its rows, and the functions for its stored values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredType {
    pub(crate) id: RecordId,
    pub(crate) vtable: &'static RecordVtable,
}

impl StoredType {
    pub(crate) fn of<S: Schema, R: RecordOf<S>>() -> Self {
        StoredType { id: RecordId::of_member::<S, R>(), vtable: &R::__VTABLE }
    }
}
