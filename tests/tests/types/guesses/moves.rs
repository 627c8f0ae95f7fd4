//! The new values of an element stay with it when an old app changes its place.

use std::collections::BTreeMap;

use netabase_tests::{impl_from, plain, scoped};
use serde_json::json;

use super::{by_names, table};

plain! {
    #[serde(rename = "Card")]
    struct OldCard { id: u8, text: String }
    struct Card { id: u8, text: String, #[serde(default)] due: u8 }
}

#[test]
fn a_card_keeps_a_new_field_in_another_column() {
    scoped!(Old() { columns: [Vec<OldCard>; 2] });
    scoped!(Declared(since(2, "Card::due")) { columns: [Vec<Card>; 2] });
    scoped!(Converted(version = 2, from = Old, into = Old) { columns: [Vec<Card>; 2] });
    impl_from!(Old => Converted, by_names);
    impl_from!(Converted => Old, by_names);

    let stored = json!({"columns": [[[1, "a", 1], [2, "b", 2]], []]});
    table! { Old edits Converted:
        stored, {"columns": [[[2, "b"]], [[1, "x"]]]} => {"columns": [[[2, "b", 2]], [[1, "x", 1]]]};
    }
    table! { Old edits Declared:
        stored, {"columns": [[[2, "b"]], [[1, "x"]]]} => {"columns": [[[2, "b", 2]], [[1, "x", 1]]]};

        {"columns": [[[1, "a", 1], [2, "b", 2]], [[2, "b", 2]]]},
        {"columns": [[[2, "b"]], [[2, "b"], [1, "x"]]]} => {"columns": [[[2, "b", 2]], [[2, "b", 2], [1, "x", 1]]]};

        // Two different cards have the id 1. So each column has its own ids, and card 2 is new in the second one.
        {"columns": [[[2, "a", 2], [1, "b", 1]], [[1, "c", 1]]]},
        {"columns": [[[1, "b"]], [[1, "c"], [2, "x"]]]} => {"columns": [[[1, "b", 1]], [[1, "c", 1], [2, "x", 0]]]};
    }

    scoped!(Renumbered(version = 2, from = Old, into = Old) { columns: [Vec<Card>; 2] });
    impl_from!(Old => Renumbered, |mut old| {
        old.columns.iter_mut().flatten().for_each(|card| card.id = card.id.wrapping_add(100));
        by_names(old)
    });
    impl_from!(Renumbered => Old, |mut new| {
        new.columns.iter_mut().flatten().for_each(|card| card.id = card.id.wrapping_sub(100));
        by_names(new)
    });
    table! { Old edits Renumbered:
        {"columns": [[[101, "a", 101], [102, "b", 102]], []]},
        {"columns": [[[1, "x"]], []]} => {"columns": [[[101, "x", 101]], []]};
    }
}

#[test]
fn a_card_gets_no_value_of_the_one_that_it_replaces() {
    fn check<New: super::Version>() {
        table! { Old edits New:
            {"current": [1, "a", 1], "next": [2, "b", 2]},
            {"current": [2, "b"], "next": [0, "x"]} => {"current": [2, "b", 2], "next": [0, "x", 0]};

            {"current": [2, "b", 2], "next": [0, "x", 0]}, {"current": [9, "b"]} => {"current": [9, "b", 2]};
        }
    }
    scoped!(Old() { current: Option<OldCard>, next: Option<OldCard> });
    scoped!(Declared(since(2, "Card::due")) { current: Option<Card>, next: Option<Card> });
    scoped!(Converted(version = 2, from = Old, into = Old) { current: Option<Card>, next: Option<Card> });
    impl_from!(Old => Converted, by_names);
    impl_from!(Converted => Old, by_names);

    check::<Declared>();
    check::<Converted>();
}

#[test]
fn outside_of_lists_only_an_id_tells_structs_apart() {
    plain! {
        #[serde(rename = "State")]
        struct OldState { name: String }
        struct State { name: String, note: u8 }
    }
    scoped!(Old() { states: [OldState; 2], card: OldCard });
    scoped!(New(since(2, "State::note"), since(2, "Card::due")) { states: [State; 2], card: Card });

    table! { Old edits New:
        {"states": [["open", 1], ["begun", 2]], "card": [1, "a", 1]},
        {"states": [["begun"], ["done"]], "card": [0, "x"]}
        => {"states": [["begun", 1], ["done", 2]], "card": [0, "x", 0]};
    }
}

#[test]
fn a_new_text_does_not_hide_an_id() {
    plain! {
        struct OldLine { id: u8, count: u8 }
        struct Line { id: u8, count: u8, #[serde(default)] note: String }
    }
    scoped!(Old() { open: OldLine, sent: Vec<OldLine> });
    scoped!(New(version = 2, from = Old, into = Old) { open: Line, sent: Vec<Line> });
    impl_from!(Old => New, by_names);
    impl_from!(New => Old, by_names);

    table! { Old edits New:
        {"open": [3, 1, "fragile"], "sent": []},
        {"open": [9, 1], "sent": [[3, 2]]} => {"open": [9, 1, ""], "sent": [[3, 2, "fragile"]]};
    }
}

#[test]
fn an_edited_element_without_an_id_keeps_its_new_field() {
    plain! {
        #[serde(rename = "Item")]
        struct OldItem { name: String, done: bool }
        struct Item { name: String, done: bool, due: u8 }
    }
    scoped!(Old() { items: Vec<OldItem> });
    scoped!(New(since(2, "Item::due")) { items: Vec<Item> });

    let old = |names: &str| Vec::from_iter(names.chars().map(|name| (name, true)));
    let new = |names: &str, dues: &[u8]| Vec::from_iter(names.chars().zip(dues).map(|(name, due)| (name, true, *due)));
    table! { Old edits New:
        {"items": [["a", false, 7]]},      {"items": old("ba")}  => {"items": new("ba", &[0, 7])};
        {"items": new("ba", &[0, 7])},     {"items": old("bcd")} => {"items": new("bcd", &[0, 7, 0])};
        {"items": new("bcd", &[0, 7, 0])}, {"items": old("cde")} => {"items": new("cde", &[7, 0, 0])};
        {"items": new("cde", &[7, 0, 0])}, {"items": old("def")} => {"items": new("def", &[0, 0, 0])};
    }
}

#[test]
fn an_unchanged_element_needs_no_id_to_move() {
    plain! { struct Step { text: String, due: u8 } }
    scoped!(Old() { lists: [Vec<String>; 2] });
    scoped!(New(version = 2, from = Old, into = Old) { lists: [Vec<Step>; 2] });
    impl_from!(Old => New, |Old { id, lists }| {
        New { id, lists: lists.map(|list| list.into_iter().map(|text| Step { text, due: 0 }).collect()) }
    });
    impl_from!(New => Old, |New { id, lists }| {
        Old { id, lists: lists.map(|list| list.into_iter().map(|step| step.text).collect()) }
    });

    table! { Old edits New:
        {"lists": [[["a", 7]], []]}, {"lists": [[], ["a"]]} => {"lists": [[], [["a", 7]]]};
    }
}

scoped!(Letters() { steps: String });

#[test]
fn a_label_by_place_moves_no_value_and_a_hidden_element_follows_its_predecessor() {
    plain! { struct Step { label: String, text: char, due: u8 } }
    scoped!(New(version = 2, from = Letters, into = Letters) { steps: Vec<Step> });
    impl_from!(Letters => New, |Letters { id, steps }| {
        let step = |(place, text)| Step { label: format!("#{place}"), text, due: 0 };
        New { id, steps: steps.char_indices().map(step).collect() }
    });
    impl_from!(New => Letters, |New { id, steps }| {
        Letters { id, steps: steps.iter().map(|step| step.text).filter(|text| *text != '-').collect() }
    });

    let dash = ("#2", "-", 3);
    let stored = json!({"steps": [["#0", "a", 1], ["#1", "b", 2], dash, ["#3", "c", 4]]});
    table! { Letters edits New:
        stored, {"steps": "bc"}   => {"steps": [["#0", "b", 2], dash, ["#1", "c", 4]]};
        stored, {"steps": "ac"}   => {"steps": [["#0", "a", 1], dash, ["#1", "c", 4]]};
        stored, {"steps": "xabc"} => {"steps": [["#0", "x", 0], ["#1", "a", 1], ["#2", "b", 2], dash, ["#3", "c", 4]]};
    }
}

#[test]
fn a_move_fails_if_from_numbers_the_keys_of_a_map() {
    scoped!(New(version = 2, from = Letters, into = Letters) { steps: BTreeMap<u8, (char, u8)> });
    impl_from!(Letters => New, |old| {
        New { id: old.id, steps: (0..).zip(old.steps.chars().map(|it| (it, 0))).collect() }
    });
    impl_from!(New => Letters, |new| Letters { id: new.id, steps: new.steps.values().map(|step| step.0).collect() });

    table! { Letters edits New:
        {"steps": {"0": ["a", 1], "1": ["b", 2]}}, {"steps": "b"}  => "`steps`";
        {"steps": {"0": ["a", 1], "1": ["b", 2]}}, {"steps": "aa"} => {"steps": {"0": ["a", 1], "1": ["a", 2]}};
    }
}

#[test]
fn made_up_ids_move_no_value_to_another_element() {
    plain! { struct Member { id: u8, name: String, is_admin: bool } }
    scoped!(Old() { names: Vec<String> });
    scoped!(New(version = 2, from = Old, into = Old) { members: Vec<Member> });
    impl_from!(Old => New, |Old { id, names }| {
        New { id, members: (0..).zip(names).map(|(id, name)| Member { id, name, is_admin: false }).collect() }
    });
    impl_from!(New => Old, |New { id, members }| Old { id, names: members.into_iter().map(|it| it.name).collect() });

    let [a, b, c] = [(0, "a", true), (1, "b", false), (2, "c", false)];
    table! { Old edits New:
        {"members": [a, b, c]}, {"names": ["b", "c"]}           => {"members": [b, c]};
        {"members": [a, b, c]}, {"names": ["c", "b", "a"]}      => {"members": [c, b, a]};
        {"members": [a, b, c]}, {"names": ["e", "a", "b", "c"]} => {"members": [[3, "e", false], a, b, c]};
    }
}

#[test]
fn a_list_of_numbers_gives_real_ids() {
    plain! { struct Member { id: u64, is_admin: bool } }
    scoped!(Old() { users: Vec<u32> });
    scoped!(New(version = 2, from = Old, into = Old) { members: Vec<Member> });
    impl_from!(Old => New, |Old { id, users }| {
        New { id, members: users.into_iter().map(|id| Member { id: id.into(), is_admin: false }).collect() }
    });
    impl_from!(New => Old, |New { id, members }| Old { id, users: members.iter().map(|it| it.id as u32).collect() });

    let stored = json!({"members": [[1, false], [2, true], [3, false]]});
    table! { Old edits New:
        stored, {"users": [2, 3]}       => {"members": [[2, true], [3, false]]};
        stored, {"users": [1, 2]}       => {"members": [[1, false], [2, true]]};
        stored, {"users": [1, 9, 3]}    => {"members": [[1, false], [9, false], [3, false]]};
        stored, {"users": [3, 1, 2]}    => {"members": [[3, false], [1, false], [2, true]]};
        stored, {"users": [1, 2, 3, 4]} => {"members": [[1, false], [2, true], [3, false], [4, false]]};
    }
}
