//! When the second page of a sorted result may use the values of the first one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::{Deserialize, Serialize};

use super::*;
use crate::schema::{Plan, QueryInternal as _, Record};
use crate::storage::{MemoryEngine, RowsExt, Store, WriteSet, layout};

#[derive(Clone, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
struct Sale {
    #[netabase(key)]
    id: u8,
    #[netabase(filter)]
    total: u64,
}

/// Stores ten sales, and reads the first one. Returns the plan for the others.
fn after_first_page() -> Result<(Store, Plan)> {
    let mut plan = Plan { reading: Some(7), ..Sale::all().order_by(Sale::by_total).plan::<Sale>() };
    let mut rows = WriteSet::default();
    for id in 0..10 {
        let value = Sale { id, total: 100 - u64::from(id) }.__encode()?;
        rows.put(layout::record_key(plan.record, &[id]), layout::record_value(1, &value));
    }
    let mut store = Store::open(Arc::new(MemoryEngine::default()))?;
    let mut draft = store.draft();
    draft.write(rows);
    draft.install(1)?;

    let first = store.view().select(&plan, &Sale::__VTABLE)?.at_most(1).next().transpose()?;
    plan.continue_after(first.as_ref().map(Row::place));
    Ok((store, plan))
}

#[test]
fn the_same_view_needs_no_search_but_checks_the_rights() -> Result<()> {
    let (store, plan) = after_first_page()?;
    let work = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&work);
    let mut view = store.view();
    view.set_pace(move |rows| {
        counted.fetch_add(rows, Ordering::Relaxed);
        true
    });

    let rows = view.select(&plan, &Sale::__VTABLE)?.readable(Some(&|_, key, _| key[0] < 3));
    assert_eq!(rows.map(|row| Ok(row?.key[0])).collect::<Result<Vec<_>>>()?, [2, 1, 0]);
    assert_eq!(work.load(Ordering::Relaxed), 9);
    Ok(())
}

#[test]
fn a_plan_for_another_record_type_gets_no_kept_value() -> Result<()> {
    let (store, plan) = after_first_page()?;
    let other = Plan { record: RecordId::named("other"), ..plan };
    assert!(store.view().select(&other, &Sale::__VTABLE)?.values()?.is_empty());
    Ok(())
}
