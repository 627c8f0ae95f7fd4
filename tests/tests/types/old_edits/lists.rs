//! Lists and maps whose elements `into` hides, rounds or joins.

use std::collections::{BTreeMap, HashSet};

use netabase_tests::{impl_from, plain, scoped};
use serde_json::json;

use super::{by_names, table};

#[test]
fn an_edit_of_one_number_drops_no_other() {
    scoped!(Old() { phone: Option<u8> });
    scoped!(Optional(version = 2, from = Old, into = Old) { phones: Option<Vec<u16>> });
    impl_from!(Old => Optional, |Old { id, phone }| Optional { id, phones: phone.map(|phone| vec![phone.into()]) });
    impl_from!(Optional => Old, |Optional { id, phones }| {
        Old { id, phone: phones.into_iter().flatten().find_map(|phone| phone.try_into().ok()) }
    });
    table! { Old edits Optional:
        {"phones": [300]},  {"phone": 9}    => "`phones`";
        {"phones": [1, 2]}, {"phone": null} => "`phones`";
    }

    scoped!(Unordered(version = 2, from = Old, into = Old) { phones: HashSet<u8> });
    impl_from!(Old => Unordered, |Old { id, phone }| Unordered { id, phones: HashSet::from_iter(phone) });
    impl_from!(Unordered => Old, |Unordered { id, phones }| Old { id, phone: phones.into_iter().next() });
    table! { Old edits Unordered:
        {"phones": Vec::from_iter(0..20)}, {"phone": 99} => "`phones`";
    }
}

#[test]
fn an_added_element_leaves_one_that_from_splits() {
    scoped!(Old() { names: String });
    scoped!(New(version = 2, from = Old, into = Old) { names: Vec<String> });
    impl_from!(Old => New, |Old { id, names }| New { id, names: names.split(',').map(String::from).collect() });
    impl_from!(New => Old, |New { id, names }| Old { id, names: names.join(",") });

    table! { Old edits New:
        {"names": ["a,b"]}, {"names": "a,b,c"} => {"names": ["a,b", "c"]};
        {"names": ["a,b"]}, {"names": "a,c"}   => "`names`";
    }
}

scoped!(Prices() { prices: Vec<u32> });

#[test]
fn a_list_that_into_filters_rounds_and_sorts_takes_only_new_elements() {
    scoped!(New(version = 2, from = Prices, into = Prices) { prices: Vec<(char, u32)> });
    impl_from!(Prices => New, |old| New { id: old.id, prices: old.prices.iter().map(|it| ('a', it * 100)).collect() });
    impl_from!(New => Prices, |new| {
        let mut prices = Vec::from_iter(new.prices.iter().filter(|it| it.0 != 'x').map(|it| it.1 / 100));
        prices.sort_unstable();
        Prices { id: new.id, prices }
    });

    let stored = json!({"prices": [["x", 100], ["b", 250], ["c", 150]]});
    table! { Prices edits New:
        stored, {"prices": [1]}       => "`prices`";
        stored, {"prices": [1, 3]}    => "`prices`";
        stored, {"prices": [1, 2, 7]} => {"prices": [["x", 100], ["b", 250], ["c", 150], ["a", 700]]};
    }
}

#[test]
fn an_edit_of_a_difference_drops_no_discount() {
    scoped!(Old() { price: u32 });
    scoped!(New(version = 2, from = Old, into = Old) { price: u32, discount: u32 });
    impl_from!(Old => New, |Old { id, price }| New { id, price, discount: 0 });
    impl_from!(New => Old, |New { id, price, discount }| Old { id, price: price.saturating_sub(discount) });

    table! { Old edits New:
        {"price": 10, "discount": 0}, {"price": 5} => {"price": 5};
        {"price": 10, "discount": 2}, {"price": 5} => "does not show";
    }
}

#[test]
fn an_old_app_changes_only_the_nested_values_that_it_edits() {
    plain! { struct Line { id: u8, price: u32, count: u8 } }
    scoped!(Euros() { lines: Vec<Line>, fees: BTreeMap<u8, u32> });
    scoped!(Cents(version = 2, from = Euros, into = Euros) { lines: Vec<Line>, fees: BTreeMap<u8, u32> });
    impl_from!(Euros => Cents, |Euros { id, mut lines, mut fees }| {
        lines.iter_mut().map(|line| &mut line.price).chain(fees.values_mut()).for_each(|price| *price *= 100);
        Cents { id, lines, fees }
    });
    impl_from!(Cents => Euros, |Cents { id, mut lines, mut fees }| {
        lines.iter_mut().map(|line| &mut line.price).chain(fees.values_mut()).for_each(|price| *price /= 100);
        lines.retain(|line| line.price > 0);
        fees.retain(|_, fee| *fee > 0);
        Euros { id, lines, fees }
    });

    table! { Euros edits Cents:
        {"lines": [[1, 50, 1], [2, 1_020, 1], [3, 1_030, 1], [4, 1_040, 1]], "fees": {"1": 50, "2": 250, "3": 350}},
        {"lines": [[4, 10, 2], [3, 11, 1]], "fees": {"2": 2, "3": 4, "4": 4}}
        => {"lines": [[1, 50, 1], [4, 1_040, 2], [3, 1_100, 1]], "fees": {"1": 50, "2": 250, "3": 400, "4": 400}};

        {"lines": [], "fees": {"2": 250, "3": 350}}, {"fees": {"2": 2}}         => {"fees": {"2": 250}};
        {"lines": [], "fees": {"2": 250, "3": 350}}, {"fees": {"2": 2, "4": 3}} => "`fees`";
    }
}

#[test]
fn a_new_element_cannot_take_the_id_of_a_hidden_one() {
    plain! { struct Step { id: u8, is_archived: bool } }
    scoped!(Old() { steps: Vec<u8> });
    scoped!(New(version = 2, from = Old, into = Old) { steps: Vec<Step> });
    impl_from!(Old => New, |Old { id, steps }| {
        New { id, steps: steps.into_iter().map(|id| Step { id, is_archived: false }).collect() }
    });
    impl_from!(New => Old, |New { id, steps }| {
        Old { id, steps: steps.iter().filter(|it| !it.is_archived).map(|it| it.id).collect() }
    });

    table! { Old edits New:
        {"steps": [[1, true]]}, {"steps": [1]} => "`steps`";
        {"steps": [[1, true]]}, {"steps": [2]} => {"steps": [[1, true], [2, false]]};
    }
}

#[test]
fn a_renamed_key_drops_no_hidden_element() {
    scoped!(Old() { lists: BTreeMap<char, Vec<i8>> });
    scoped!(New(version = 2, from = Old, into = Old) { lists: BTreeMap<char, Vec<i8>> });
    impl_from!(Old => New, by_names);
    impl_from!(New => Old, |New { id, mut lists }| {
        lists.values_mut().for_each(|list| list.retain(|number| *number > 0));
        Old { id, lists }
    });

    table! { Old edits New:
        {"lists": {"a": [1, -1]}}, {"lists": {"b": [1]}} => "`lists`";
        {"lists": {"a": [1, -1]}}, {"lists": {"b": [5]}} => "`lists`";
    }
}
