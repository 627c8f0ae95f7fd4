//! The new values of an element stay with it, or the edit of the old app is refused.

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
fn an_id_names_its_element() {
    fn check<New: super::Version>() {
        let stored = json!({"cards": [[1, "a", 1], [2, "b", 2]], "current": [3, "c", 3]});
        table! { Old edits New:
            stored, {"cards": [[2, "x"], [1, "a"]]} => {"cards": [[2, "x", 2], [1, "a", 1]]};
            stored, {"cards": [[2, "b"], [9, "y"]]} => {"cards": [[2, "b", 2], [9, "y", 0]]};
            stored, {"current": [3, "x"]}           => {"current": [3, "x", 3]};
            stored, {"current": [9, "y"]}           => {"current": [9, "y", 0]};
            stored, {"current": null}               => {"current": null};

            // The card may have got another id, or another place.
            stored, {"cards": [[1, "a"], [9, "b"]]}               => "`cards`";
            stored, {"cards": [[1, "a"]], "current": [2, "x"]}    => "`cards`";
        }
    }
    scoped!(Old() { cards: Vec<OldCard>, current: Option<OldCard> });
    scoped!(Declared(since(2, "Card::due")) { cards: Vec<Card>, current: Option<Card> });
    scoped!(Converted(version = 2, from = Old, into = Old) { cards: Vec<Card>, current: Option<Card> });
    impl_from!(Old => Converted, by_names);
    impl_from!(Converted => Old, by_names);

    check::<Declared>();
    check::<Converted>();
}

/// Regression: Tom got the allergy of Eve, whom he had replaced.
#[test]
fn an_element_without_an_id_keeps_its_values_only_while_it_stays_as_it_is() {
    plain! {
        #[serde(rename = "Guest")]
        struct OldGuest { name: char }
        struct Guest { name: char, allergy: u8 }
    }
    scoped!(Old() { guests: Vec<OldGuest> });
    scoped!(New(since(2, "Guest::allergy")) { guests: Vec<Guest> });

    let stored = json!({"guests": [["A", 0], ["E", 7]]});
    table! { Old edits New:
        stored, {"guests": [["A"], ["E"], ["T"]]} => {"guests": [["A", 0], ["E", 7], ["T", 0]]};
        stored, {"guests": [["E"], ["T"], ["A"]]} => {"guests": [["E", 7], ["T", 0], ["A", 0]]};
        stored, {"guests": [["B"], ["E"]]}        => {"guests": [["B", 0], ["E", 7]]};
        stored, {"guests": [["A"], ["T"]]}        => "`guests`";
        stored, {"guests": [["A"]]}               => "`guests`";

        {"guests": [["A", 0], ["E", 0]]}, {"guests": [["T"]]}               => {"guests": [["T", 0]]};
        {"guests": [["E", 0], ["E", 7]]}, {"guests": [["T"], ["E"], ["E"]]} => "`guests`";
    }
}

#[test]
fn keys_and_ids_that_from_makes_up_name_nothing() {
    scoped!(Old() { names: String });
    scoped!(Keyed(version = 2, from = Old, into = Old) { steps: BTreeMap<u8, (char, u8)> });
    impl_from!(Old => Keyed, |old| Keyed { id: old.id, steps: (0..).zip(old.names.chars().map(|it| (it, 0))).collect() });
    impl_from!(Keyed => Old, |new| Old { id: new.id, names: new.steps.values().map(|step| step.0).collect() });
    table! { Old edits Keyed:
        {"steps": {"0": ["a", 1], "1": ["b", 2]}}, {"names": "b"} => "`steps`";
    }

    plain! { struct Member { id: u8, name: char, is_admin: bool } }
    scoped!(Numbered(version = 2, from = Old, into = Old) { members: Vec<Member> });
    impl_from!(Old => Numbered, |Old { id, names }| {
        Numbered { id, members: (0..).zip(names.chars()).map(|(id, name)| Member { id, name, is_admin: false }).collect() }
    });
    impl_from!(Numbered => Old, |new| Old { id: new.id, names: new.members.iter().map(|it| it.name).collect() });

    let [a, b] = [(0, "a", true), (1, "b", false)];
    table! { Old edits Numbered:
        {"members": [a, b]}, {"names": "abc"} => {"members": [a, b, [2, "c", false]]};
        {"members": [a, b]}, {"names": "b"}   => "`members`";
        {"members": [a]},    {"names": "x"}   => "`members`";
    }
}
