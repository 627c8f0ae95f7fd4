//! An edit gives the same record in an old app as in a new one, whether an attribute or a `From` has added the nested field.

use std::collections::BTreeMap;
use std::mem::swap;

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::corrections::{deploy, scoped};

netabase_tests::test_in_simulation!(
    an_untouched_struct_gets_no_value_of_its_twin,
    a_payload_keeps_its_values_in_another_variant,
    an_edited_element_is_found_in_another_list_by_its_text,
    swapped_fields_take_their_values_along,
    an_entry_is_found_in_another_map_by_its_key,
    a_renamed_id_counts_and_repeated_ones_do_not_hide_it,
    twins_stay_with_the_cards_that_hold_them,
    a_successor_gets_no_value_of_a_card_that_has_moved_away,
    one_of_two_drafts_gets_its_id,
    a_text_counts_more_than_a_place,
    a_saved_draft_gives_the_next_one_no_value,
    a_field_gets_a_whole_copy_of_a_card,
    a_new_element_gets_no_value_of_one_that_has_moved_away,
    a_new_text_does_not_hide_an_id,
);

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

fn by_names<T: DeserializeOwned>(value: impl Serialize) -> T {
    serde_json::to_value(value).and_then(serde_json::from_value).expect("the versions differ only in `note`")
}

impl From<Old> for Converted {
    fn from(old: Old) -> Converted {
        by_names(old)
    }
}

impl From<Converted> for Old {
    fn from(new: Converted) -> Old {
        by_names(new)
    }
}

fn stop(street: &str, note: u8) -> new::Stop {
    new::Stop { street: street.into(), done: false, note }
}

fn card(id: u8, text: &str, note: u8) -> new::Card {
    new::Card { id, text: text.into(), stops: vec![stop("depot", note)], note }
}

/// Stores a tour, and makes the edit in the old app. In the edit, `app` is the module with the types.
macro_rules! check {
    ($stored:expr, $edit:expr) => {{
        check!(Declared, $stored, $edit)?;
        check!(Converted, $stored, $edit)
    }};
    ($new:ident, $stored:expr, $edit:expr) => {{
        let mut tour = $stored;
        let mut cluster = Cluster::<Old>::start(1).await?;
        let db = deploy::<$new>(&mut cluster, 0).await?;
        db.put_record($new { id: 1, tour: tour.clone() }).await?;
        {
            use old as app;
            let edit: fn(&mut app::Tour) = $edit;
            cluster.client_with::<Old>().await?.update_record::<Old>(1, move |old| edit(&mut old.tour)).await?;
        }

        use new as app;
        let edit: fn(&mut app::Tour) = $edit;
        edit(&mut tour);
        assert_eq!(db.query($new::all()).await?, [$new { id: 1, tour }]);
        cluster.shutdown().await
    }};
}

async fn an_untouched_struct_gets_no_value_of_its_twin() -> Result<()> {
    let stored = new::Tour { from: stop("a", 1), days: [vec![stop("a", 2)], vec![]], ..Default::default() };
    check!(stored.clone(), |tour| tour.is_paid = true)
}

async fn a_payload_keeps_its_values_in_another_variant() -> Result<()> {
    check!(new::Tour { state: Some(new::State::Open(stop("a", 1))), ..Default::default() }, |tour| {
        if let Some(app::State::Open(to)) = tour.state.take() {
            tour.state = Some(app::State::Sent { to });
        }
    })
}

async fn an_edited_element_is_found_in_another_list_by_its_text() -> Result<()> {
    check!(new::Tour { days: [vec![stop("a", 1), stop("b", 2)], vec![]], ..Default::default() }, |tour| {
        let stop = tour.days[0].remove(0);
        tour.days[1].push(app::Stop { done: true, ..stop });
    })
}

async fn swapped_fields_take_their_values_along() -> Result<()> {
    let stored =
        new::Tour { from: stop("a", 1), to: stop("b", 2), days: [vec![stop("c", 3)], vec![]], ..Default::default() };
    check!(stored.clone(), |tour| swap(&mut tour.from, &mut tour.to))?;
    check!(stored.clone(), |tour| swap(&mut tour.from, &mut tour.days[0][0]))
}

async fn an_entry_is_found_in_another_map_by_its_key() -> Result<()> {
    check!(new::Tour { maps: [[(7, stop("a", 1))].into(), [].into()], ..Default::default() }, |tour| {
        tour.maps.reverse();
        tour.maps[1].values_mut().for_each(|stop| stop.done = true);
    })
}

async fn a_renamed_id_counts_and_repeated_ones_do_not_hide_it() -> Result<()> {
    let columns = [vec![card(1, "a", 1), card(2, "b", 2)], vec![card(2, "b", 3)]];
    check!(new::Tour { columns: columns.clone(), ..Default::default() }, |tour| {
        let card = tour.columns[0].remove(0);
        tour.columns[1].push(app::Card { text: "x".into(), ..card });
        tour.columns[0].extend(["y", "z"].map(|text| app::Card { text: text.into(), ..Default::default() }));
    })
}

async fn twins_stay_with_the_cards_that_hold_them() -> Result<()> {
    check!(new::Tour { columns: [vec![card(1, "a", 1), card(2, "b", 2)], vec![]], ..Default::default() }, |tour| {
        tour.columns[0].reverse();
        tour.columns.reverse();
    })
}

async fn a_successor_gets_no_value_of_a_card_that_has_moved_away() -> Result<()> {
    let current = Some(new::Card { stops: vec![], ..card(1, "monthly", 9) });
    check!(new::Tour { current: current.clone(), ..Default::default() }, |tour| {
        let next = app::Card { id: 2, text: "monthly".into(), ..Default::default() };
        tour.columns[0].extend(tour.current.replace(next));
    })
}

async fn one_of_two_drafts_gets_its_id() -> Result<()> {
    let stored =
        new::Tour { current: Some(card(0, "a", 1)), columns: [vec![card(0, "b", 2)], vec![]], ..Default::default() };
    check!(stored.clone(), |tour| tour.current.iter_mut().for_each(|card| card.id = 7))
}

async fn a_text_counts_more_than_a_place() -> Result<()> {
    check!(new::Tour { days: [vec![stop("a", 1)], vec![stop("b", 2)]], ..Default::default() }, |tour| {
        tour.days.reverse();
        tour.days.iter_mut().flatten().for_each(|stop| stop.done = true);
    })
}

async fn a_saved_draft_gives_the_next_one_no_value() -> Result<()> {
    check!(new::Tour { current: Some(card(0, "", 1)), ..Default::default() }, |tour| {
        tour.current.iter_mut().for_each(|card| card.id = 7);
        tour.columns[0].push(app::Card { text: "b".into(), ..Default::default() });
    })
}

async fn a_field_gets_a_whole_copy_of_a_card() -> Result<()> {
    let stored =
        new::Tour { current: Some(card(1, "a", 1)), columns: [vec![card(2, "a", 2)], vec![]], ..Default::default() };
    check!(stored.clone(), |tour| tour.current = tour.columns[0].first().cloned())?;
    check!(stored.clone(), |tour| {
        tour.current = tour.columns[0].first().cloned();
        tour.columns.reverse();
    })
}

async fn a_new_element_gets_no_value_of_one_that_has_moved_away() -> Result<()> {
    check!(new::Tour { days: [vec![stop("a", 1)], vec![]], ..Default::default() }, |tour| {
        tour.days.reverse();
        tour.days[0].push(app::Stop { street: "b".into(), ..Default::default() });
    })
}

async fn a_new_text_does_not_hide_an_id() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct OldLine {
        id: u8,
        count: u8,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Line {
        id: u8,
        count: u8,
        #[serde(default)]
        note: String,
    }
    scoped!(Before() { open: OldLine, sent: Vec<OldLine> });
    scoped!(After(version = 2, from = Before, into = Before) { open: Line, sent: Vec<Line> });
    impl From<Before> for After {
        fn from(old: Before) -> After {
            by_names(old)
        }
    }
    impl From<After> for Before {
        fn from(new: After) -> Before {
            by_names(new)
        }
    }
    let line = |id, count, note: &str| Line { id, count, note: note.into() };

    let mut cluster = Cluster::<Before>::start(1).await?;
    let db = deploy::<After>(&mut cluster, 0).await?;
    db.put_record(After { id: 1, open: line(3, 1, "fragile"), sent: vec![] }).await?;
    let edited = After { id: 1, open: line(9, 1, ""), sent: vec![line(3, 2, "fragile")] };
    cluster.client_with::<Before>().await?.put_record(Before::from(edited.clone())).await?;
    assert_eq!(db.query(After::all()).await?, [edited]);
    cluster.shutdown().await
}
