//! An edit gives the same record in an old app as in a new one, whether an attribute or a `From` has added the nested field.

use std::collections::BTreeMap;
use std::mem::swap;

use netabase_tests::{impl_from, scoped};
use serde::{Deserialize, Serialize};

use super::{by_names, edited};

/// Declares the types of one version, with these further fields in a `Stop` and a `Card`.
macro_rules! types {
    ($version:ident { $($added:tt)* }) => {
        mod $version {
            use super::*;

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Stop { pub(super) street: String, pub(super) done: bool, $($added)* }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Card {
                #[serde(rename = "Id")]
                pub(super) id: u8,
                pub(super) text: String,
                pub(super) stops: Vec<Stop>,
                $($added)*
            }

            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
            pub(super) enum State { Open(Stop), Sent { to: Stop } }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Tour {
                pub(super) is_paid: bool,
                pub(super) from: Stop,
                pub(super) to: Stop,
                pub(super) state: Option<State>,
                pub(super) days: [Vec<Stop>; 2],
                pub(super) maps: [BTreeMap<u8, Stop>; 2],
                pub(super) current: Option<Card>,
                pub(super) columns: [Vec<Card>; 2],
            }
        }
    };
}

types!(old {});
types!(new { #[serde(default)] pub(super) note: u8 });

scoped!(Old() { tour: old::Tour });
scoped!(Declared(since(2, "Stop::note"), since(2, "Card::note")) { tour: new::Tour });
scoped!(Converted(version = 2, from = Old, into = Old) { tour: new::Tour });
impl_from!(Old => Converted, by_names);
impl_from!(Converted => Old, by_names);

fn stop(street: &str, note: u8) -> new::Stop {
    new::Stop { street: street.into(), done: false, note }
}

fn card(id: u8, text: &str, note: u8) -> new::Card {
    new::Card { id, text: text.into(), stops: vec![stop("depot", note)], note }
}

/// Makes an edit of a stored tour in both apps, and compares the results. In the edit, `app` is the module with the types.
macro_rules! check {
    ($stored:expr, $edit:expr) => {{
        let in_old_app = {
            use old as app;
            let edit: fn(&mut app::Tour) = $edit;
            edit
        };
        use new as app;
        let in_new_app: fn(&mut app::Tour) = $edit;

        let stored = $stored.clone();
        let mut expected = stored.clone();
        in_new_app(&mut expected);

        let edit = |old: &mut Old| in_old_app(&mut old.tour);
        assert_eq!(edited(&Declared { id: 1, tour: stored.clone() }, edit).expect("no conflict").tour, expected);
        assert_eq!(edited(&Converted { id: 1, tour: stored }, edit).expect("no conflict").tour, expected);
    }};
}

#[test]
fn an_untouched_struct_gets_no_value_of_its_twin() {
    let stored = new::Tour { from: stop("a", 1), days: [vec![stop("a", 2)], vec![]], ..Default::default() };
    check!(stored, |tour| tour.is_paid = true);
}

#[test]
fn a_payload_keeps_its_values_in_another_variant() {
    check!(new::Tour { state: Some(new::State::Open(stop("a", 1))), ..Default::default() }, |tour| {
        if let Some(app::State::Open(to)) = tour.state.take() {
            tour.state = Some(app::State::Sent { to });
        }
    });
}

#[test]
fn an_edited_element_is_found_in_another_list_by_its_text() {
    check!(new::Tour { days: [vec![stop("a", 1), stop("b", 2)], vec![]], ..Default::default() }, |tour| {
        let stop = tour.days[0].remove(0);
        tour.days[1].push(app::Stop { done: true, ..stop });
    });
}

#[test]
fn swapped_fields_take_their_values_along() {
    let stored =
        new::Tour { from: stop("a", 1), to: stop("b", 2), days: [vec![stop("c", 3)], vec![]], ..Default::default() };
    check!(stored, |tour| swap(&mut tour.from, &mut tour.to));
    check!(stored, |tour| swap(&mut tour.from, &mut tour.days[0][0]));
}

#[test]
fn an_entry_is_found_in_another_map_by_its_key() {
    check!(new::Tour { maps: [[(7, stop("a", 1))].into(), [].into()], ..Default::default() }, |tour| {
        tour.maps.reverse();
        tour.maps[1].values_mut().for_each(|stop| stop.done = true);
    });
}

#[test]
fn a_renamed_id_counts_and_repeated_ones_do_not_hide_it() {
    let columns = [vec![card(1, "a", 1), card(2, "b", 2)], vec![card(2, "b", 3)]];
    check!(new::Tour { columns, ..Default::default() }, |tour| {
        let card = tour.columns[0].remove(0);
        tour.columns[1].push(app::Card { text: "x".into(), ..card });
        tour.columns[0].extend(["y", "z"].map(|text| app::Card { text: text.into(), ..Default::default() }));
    });
}

#[test]
fn twins_stay_with_the_cards_that_hold_them() {
    check!(new::Tour { columns: [vec![card(1, "a", 1), card(2, "b", 2)], vec![]], ..Default::default() }, |tour| {
        tour.columns[0].reverse();
        tour.columns.reverse();
    });
}

#[test]
fn a_successor_gets_no_value_of_a_card_that_has_moved_away() {
    let current = Some(new::Card { stops: vec![], ..card(1, "monthly", 9) });
    check!(new::Tour { current, ..Default::default() }, |tour| {
        let next = app::Card { id: 2, text: "monthly".into(), ..Default::default() };
        tour.columns[0].extend(tour.current.replace(next));
    });
}

#[test]
fn one_of_two_drafts_gets_its_id() {
    let stored =
        new::Tour { current: Some(card(0, "a", 1)), columns: [vec![card(0, "b", 2)], vec![]], ..Default::default() };
    check!(stored, |tour| tour.current.iter_mut().for_each(|card| card.id = 7));
}

#[test]
fn a_text_counts_more_than_a_place() {
    check!(new::Tour { days: [vec![stop("a", 1)], vec![stop("b", 2)]], ..Default::default() }, |tour| {
        tour.days.reverse();
        tour.days.iter_mut().flatten().for_each(|stop| stop.done = true);
    });
}

#[test]
fn a_saved_draft_gives_the_next_one_no_value() {
    check!(new::Tour { current: Some(card(0, "", 1)), ..Default::default() }, |tour| {
        tour.current.iter_mut().for_each(|card| card.id = 7);
        tour.columns[0].push(app::Card { text: "b".into(), ..Default::default() });
    });
}

#[test]
fn a_field_gets_a_whole_copy_of_a_card() {
    let stored =
        new::Tour { current: Some(card(1, "a", 1)), columns: [vec![card(2, "a", 2)], vec![]], ..Default::default() };
    check!(stored, |tour| tour.current = tour.columns[0].first().cloned());
    check!(stored, |tour| {
        tour.current = tour.columns[0].first().cloned();
        tour.columns.reverse();
    });
}

#[test]
fn a_new_element_gets_no_value_of_one_that_has_moved_away() {
    check!(new::Tour { days: [vec![stop("a", 1)], vec![]], ..Default::default() }, |tour| {
        tour.days.reverse();
        tour.days[0].push(app::Stop { street: "b".into(), ..Default::default() });
    });
}
