//! Conversions that combine, round, hash or drop values.

use std::collections::HashSet;

use netabase::Record as _;
use netabase_schema::schema::evolution::{Writer, complete};
use netabase_tests::{impl_from, plain, scoped};
use serde_json::json;

use super::{encode, table};

#[test]
fn an_edit_of_a_sum_drops_no_element() {
    scoped!(Old() { paid: u8, state: u8 });
    scoped!(New(version = 2, from = Old, into = Old) { payments: Vec<u8>, state: u8 });
    impl_from!(Old => New, |Old { id, paid, state }| New { id, payments: vec![paid], state });
    impl_from!(New => Old, |New { id, payments, state }| Old { id, paid: payments.iter().sum(), state });

    table! { Old edits New:
        {"payments": [2, 3], "state": 0}, {"state": 1}            => {"state": 1};
        {"payments": [2, 3], "state": 1}, {"paid": 6, "state": 2} => "`payments`";
    }
}

#[test]
fn an_inexact_conversion_changes_only_the_edited_value() {
    scoped!(Old() { degrees: [i32; 2], tags: Vec<u8> });
    scoped!(New(version = 2, from = Old, into = Old) { degrees: [i32; 2], tags: HashSet<u8>, due: u8 });
    impl_from!(Old => New, |Old { id, degrees, tags }| {
        New { id, degrees: degrees.map(|it| (it - 32) * 5 / 9), tags: HashSet::from_iter(tags), due: 0 }
    });
    impl_from!(New => Old, |New { id, degrees, tags, .. }| {
        Old { id, degrees: degrees.map(|it| it * 9 / 5 + 32), tags: Vec::from_iter(tags) }
    });

    // `into` gives the tags another order each time.
    let many = Vec::from_iter(0..20);
    let others = Vec::from_iter(1..21);
    table! { Old edits New:
        {"degrees": [23, 23], "tags": [], "due": 7},     {"degrees": [73, 81]} => {"degrees": [23, 27]};
        {"degrees": [23, 23], "tags": [0, 1], "due": 7}, {"degrees": [73, 81]} => {"degrees": [23, 27]};
        {"degrees": [23, 23], "tags": many, "due": 7},   {"degrees": [73, 81]} => {"degrees": [23, 27]};
        {"degrees": [0, 0], "tags": many, "due": 7},     {"tags": others}      => {"tags": others};
    }
}

#[test]
fn a_hash_set_costs_an_old_app_no_new_field() {
    scoped!(Old() { tags: HashSet<u8>, steps: Vec<u8> });
    scoped!(New() { tags: HashSet<u8>, steps: Vec<u8>, #[netabase(since = 2)] due: u8 });

    table! { Old edits New:
        {"tags": Vec::from_iter(0..20), "steps": [1, 2], "due": 7}, {"steps": [2, 1]} => {"steps": [2, 1]};
    }
}

#[test]
fn a_derived_field_stays_and_an_unreadable_edit_is_refused() {
    scoped!(Old() { login: String, pin: u8 });
    scoped!(New(version = 2, from = Old, into = Old) { login: String, nickname: String, hash: u8 });
    impl_from!(Old => New, |old| {
        New { id: old.id, login: old.login.to_lowercase(), nickname: old.login, hash: !old.pin }
    });
    impl_from!(New => Old, |New { id, login, .. }| Old { id, login, pin: 0 });

    let stored = json!({"login": "ada", "nickname": "Countess", "hash": !4_u8});
    table! { Old edits New:
        stored, {}                              => {};
        stored, {"pin": 5}                      => "does not show";
        stored, {"login": "lovelace"}           => {"login": "lovelace"};
        stored, {"login": "lovelace", "pin": 5} => "does not show";
    }
}

#[test]
fn an_edit_of_a_substitute_does_not_replace_the_stored_variant() {
    plain! { enum Payment { Card(u8), Voucher(u8, char) } }
    scoped!(Old() { sum: u8 });
    scoped!(New(version = 2, from = Old, into = Old) { payment: Payment });
    impl_from!(Old => New, |Old { id, sum }| New { id, payment: Payment::Card(sum) });
    impl_from!(New => Old, |New { id, payment: Payment::Card(sum) | Payment::Voucher(sum, _) }| Old { id, sum });

    table! { Old edits New:
        {"payment": {"Card": 5}},           {"sum": 6} => {"payment": {"Card": 6}};
        {"payment": {"Voucher": [5, "x"]}}, {"sum": 6} => "`payment`";
    }
}

scoped!(First() { price: i8, discount: i8, visits: u8, fax: u8 });
scoped!(Gross() { price: i8, discount: i8, visits: u8, #[netabase(index(since = 2))] fax: u8 });
scoped!(Net(version = 3, from = Gross, into = Gross) { net: i8, is_active: bool, note: u8 });
impl_from!(Gross => Net, |old| Net { id: old.id, net: old.price - old.discount, is_active: old.visits > 0, note: 0 });
impl_from!(Net => Gross, |new| Gross { id: new.id, price: new.net, discount: 0, visits: 0, fax: 0 });

/// Returns each small old record with each small net price.
fn small_records() -> impl Iterator<Item = (First, i8)> {
    (0..36).map(|n| (First { id: 1, price: n % 3, discount: n / 3 % 2, visits: n as u8 / 6 % 2, fax: 9 }, n / 12))
}

#[test]
fn an_edit_of_combined_fields_counts_unless_it_sets_an_unseen_value() {
    for (edit, net) in small_records() {
        let stored = json!({"net": net, "is_active": false, "note": 7});
        let is_unseen = edit.visits > 0 || (edit.discount > 0 && edit.price == net);
        let expected = if is_unseen { json!("does not show") } else { json!({"net": edit.price - edit.discount}) };
        table! { Gross edits Net:
            stored, edit => expected;
        }
    }
}

#[test]
fn each_update_before_the_switch_counts_and_keeps_a_dropped_field() -> netabase::Result<()> {
    for (stored, net) in small_records() {
        let wanted = Net { id: 1, net, is_active: false, note: 0 };
        let written = encode(&Gross::from(wanted.clone()));
        let result = complete(&Net::__VTABLE, &written, &encode(&stored), Writer::UpdateBeforeSwitch, usize::MAX);

        let value = result.expect("it fits");
        assert_eq!(Net::__decode(&value)?, wanted, "{stored:?}");
        assert_eq!(Gross::__decode(&value)?.fax, 9, "{stored:?}");
    }
    Ok(())
}
