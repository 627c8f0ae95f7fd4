//! Expiry in a store with damaged rows.

use super::super::{RemovalLimits, STUCK_ROWS_MAX, expire, is_due};
use super::*;

/// A store with logins only, whose rows can be damaged.
struct Standalone {
    store: Store,
    write_rules: WriteRules,
    versions: crate::machine::Versions,
    catalog: Catalog,
}

impl Standalone {
    fn new() -> Standalone {
        let catalog = Catalog::of::<Login>().expect("a schema");
        let mut store = Store::open(Arc::new(MemoryEngine::default())).expect("it is new");
        let versions =
            bind_schema(&mut store, &catalog, RoundSource::Standalone, &catalog.newest()).expect("it is new");
        Standalone { store, write_rules: WriteRules::new(&catalog), versions, catalog }
    }

    fn write(&mut self, rows: impl FnOnce(&Standalone) -> Vec<WriteSet>) {
        let rows = rows(self);
        let round = self.store.applied() + 1;
        let mut draft = self.store.draft();
        rows.into_iter().for_each(|rows| draft.write(rows));
        draft.install(round).expect("in-memory read");
    }

    fn put(&mut self, login: &Login) {
        let put = Write::Put { record: record(), value: value(login) };
        self.write(|alone| {
            let view = alone.store.view();
            vec![alone.write_rules.apply(&view, &alone.versions, &put, view.applied() + 1).expect("in-memory read").0]
        });
    }

    /// Replaces the rows by ones that cannot be decoded.
    fn damage(&mut self, ids: impl Iterator<Item = u64>) {
        self.write(|_| {
            let mut rows = WriteSet::default();
            for id in ids {
                let row_key = layout::record_key(record(), &crate::schema::Key::to_bytes(&id));
                rows.put(row_key, layout::record_value(1, &[1]));
            }
            vec![rows]
        });
    }

    /// Returns the number of removed records, and the clock.
    fn expire(&mut self, now_ms: u64) -> (u64, u64) {
        let round = self.store.applied() + 1;
        let mut draft = self.store.draft();
        let rules = (&self.write_rules, &self.versions);
        let removed = expire(rules, &mut draft, now_ms, round, RemovalLimits::PER_ROUND).expect("in-memory read");
        draft.install(round).expect("in-memory read");
        (removed, self.store.view().clock_ms().expect("in-memory read"))
    }
}

/// Regression: when there were more of them than one step removes, nothing expired any more.
#[test]
fn damaged_records_block_only_the_expiry_clock() {
    let mut alone = Standalone::new();
    for id in 0..700 {
        alone.put(&login(id, 1_000 + id));
    }
    alone.damage((0..300).chain([450]));
    assert_eq!(alone.expire(1_600), (256, 999));
    assert_eq!(alone.expire(1_600), (44, 999));
    assert_eq!(alone.expire(1_600), (0, 999), "the caller learns that nothing was removed");
    assert!(is_due(&alone.write_rules, &alone.store.view(), 1_600).expect("in-memory read"));
    assert_eq!(alone.expire(1_700), (99, 999));
    // After a write has repaired them, they are removed and the clock advances.
    for id in (0..300).chain([450]) {
        let row_key = layout::record_key(record(), &crate::schema::Key::to_bytes(&id));
        alone.write(|_| {
            let mut rows = WriteSet::default();
            rows.put(row_key, layout::record_value(1, &value(&login(id, 1_000 + id))));
            vec![rows]
        });
    }
    assert_eq!((alone.expire(1_700), alone.expire(1_700)), ((256, 1_255), (45, 1_450)));
    const { assert!(STUCK_ROWS_MAX > 301) };
}

/// Regression: removed rows remain in memory until the next flush, and each step and each query scanned all of them.
#[test]
fn rows_that_the_clock_has_passed_are_not_scanned() {
    let mut alone = Standalone::new();
    alone.put(&login(1, 1_000));
    alone.put(&login(2, 2_000));
    assert_eq!(alone.expire(1_500), (1, 1_000));
    alone.write(|_| {
        let mut rows = WriteSet::default();
        let expiry = crate::schema::IndexId::expiry();
        rows.put(layout::index_key(record(), expiry, &1_000_u64.to_be_bytes(), b"k"), Bytes::from_static(b"no row"));
        vec![rows]
    });
    let view = alone.store.view();
    assert_eq!(view.expiry_cutoff(record(), &Login::__VTABLE).expect("the damaged row is not read"), view.read_at_ms());
    assert!(!is_due(&alone.write_rules, &view, 1_999).expect("the damaged row is not read"));
    drop(view);
    assert_eq!(alone.expire(2_500), (1, 2_000));
}

#[test]
fn a_record_that_the_clock_has_passed_is_damage() {
    let mut alone = Standalone::new();
    alone.put(&login(1, 1_000));
    alone.write(|_| {
        let mut clock = WriteSet::default();
        clock.replace(layout::clock_key(), None, Some(layout::clock_row(1_000, None)));
        vec![clock]
    });
    let damage = verify(&alone.store.view(), &alone.catalog).expect_err("the record has expired");
    assert!(damage.to_string().contains("has expired, but was not removed"), "{damage}");
}
