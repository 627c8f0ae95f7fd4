//! The new values of an element stay with it when an old app changes its place.

use std::collections::BTreeMap;

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use serde::{Deserialize, Serialize};

use crate::corrections::{deploy, scoped};

netabase_tests::test_in_simulation!(
    a_card_keeps_a_new_field_in_another_column,
    a_converted_card_keeps_it_too,
    a_converted_id_still_tells_the_cards_apart,
    a_label_by_place_moves_no_value_and_a_hidden_element_follows_its_predecessor,
    outside_of_lists_only_an_id_tells_structs_apart,
    ids_of_another_list_give_a_new_card_no_value,
    a_card_gets_no_value_of_the_one_that_it_replaces,
    an_unchanged_element_needs_no_id_to_move,
    a_renamed_key_drops_no_hidden_element,
    a_move_fails_if_from_numbers_the_keys_of_a_map,
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Card")]
struct OldCard {
    id: u8,
    text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Card {
    id: u8,
    text: String,
    due: u8,
}

scoped!(Old() { columns: [Vec<OldCard>; 2] });

fn card(id: u8, text: &str) -> Card {
    Card { id, text: text.into(), due: id }
}

fn move_and_rename(board: &mut Old) {
    let card = board.columns[0].remove(0);
    board.columns[1].push(OldCard { text: "x".into(), ..card });
}

/// Declares a version whose ids are greater by this much.
macro_rules! converted {
    ($offset:expr) => {
        scoped!(New(version = 2, from = Old, into = Old) { columns: [Vec<Card>; 2] });
        impl From<Old> for New {
            fn from(old: Old) -> New {
                let convert = |OldCard { id, text }| Card { id: id.wrapping_add($offset), text, due: 0 };
                New { id: old.id, columns: old.columns.map(|cards| cards.into_iter().map(convert).collect()) }
            }
        }
        impl From<New> for Old {
            fn from(new: New) -> Old {
                let convert = |Card { id, text, .. }| OldCard { id: id.wrapping_sub($offset), text };
                Old { id: new.id, columns: new.columns.map(|cards| cards.into_iter().map(convert).collect()) }
            }
        }
    };
}

async fn a_card_keeps_a_new_field_in_another_column() -> Result<()> {
    scoped!(New(since(2, "Card::due")) { columns: [Vec<Card>; 2] });

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<New>(&mut cluster, 0).await?;
    db.put_record(New { id: 1, columns: [vec![card(1, "a"), card(2, "b")], vec![]] }).await?;
    cluster.client_with::<Old>().await?.update_record::<Old>(1, move_and_rename).await?;
    assert_eq!(db.query(New::all()).await?[0].columns, [[card(2, "b")], [card(1, "x")]]);

    db.put_record(New { id: 1, columns: [vec![card(1, "a"), card(2, "b")], vec![card(2, "b")]] }).await?;
    cluster.client_with::<Old>().await?.update_record::<Old>(1, move_and_rename).await?;
    assert_eq!(db.query(New::all()).await?[0].columns[1], [card(2, "b"), card(1, "x")]);
    cluster.shutdown().await
}

async fn a_converted_card_keeps_it_too() -> Result<()> {
    converted!(0);

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<New>(&mut cluster, 0).await?;
    db.put_record(New { id: 1, columns: [vec![card(1, "a"), card(2, "b")], vec![]] }).await?;
    cluster.client_with::<Old>().await?.update_record::<Old>(1, move_and_rename).await?;
    assert_eq!(db.query(New::all()).await?[0].columns, [[card(2, "b")], [card(1, "x")]]);
    cluster.shutdown().await
}

async fn a_converted_id_still_tells_the_cards_apart() -> Result<()> {
    converted!(100);

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<New>(&mut cluster, 0).await?;
    db.put_record(New { id: 1, columns: [vec![card(101, "a"), card(102, "b")], vec![]] }).await?;
    let edited = New { id: 1, columns: [vec![card(101, "x")], vec![]] };
    cluster.client_with::<Old>().await?.put_record(Old::from(edited.clone())).await?;
    assert_eq!(db.query(New::all()).await?, [edited]);
    cluster.shutdown().await
}

async fn a_label_by_place_moves_no_value_and_a_hidden_element_follows_its_predecessor() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Step {
        label: String,
        text: char,
        due: u8,
    }
    scoped!(Letters() { steps: String });
    scoped!(Steps(version = 2, from = Letters, into = Letters) { steps: Vec<Step> });
    impl From<Letters> for Steps {
        fn from(old: Letters) -> Steps {
            let step = |(place, text)| Step { label: format!("step {place}"), text, due: 0 };
            Steps { id: old.id, steps: old.steps.char_indices().map(step).collect() }
        }
    }
    impl From<Steps> for Letters {
        fn from(new: Steps) -> Letters {
            Letters { id: new.id, steps: new.steps.iter().map(|step| step.text).filter(|text| *text != '-').collect() }
        }
    }

    let mut cluster = Cluster::<Letters>::start(1).await?;
    let db = deploy::<Steps>(&mut cluster, 0).await?;
    let old = cluster.client_with::<Letters>().await?;
    let mut stored = Steps::from(Letters { id: 1, steps: "ab-c".into() });
    stored.steps.iter_mut().zip(1..).for_each(|(step, due)| step.due = due);

    for (steps, expected) in [("bc", &[2, 3, 4][..]), ("xabc", &[0, 1, 2, 3, 4]), ("ac", &[1, 3, 4])] {
        db.put_record(stored.clone()).await?;
        old.put_record(Letters { id: 1, steps: steps.into() }).await?;
        let dues = Vec::from_iter(db.query(Steps::all()).await?[0].steps.iter().map(|step| step.due));
        assert_eq!(dues, expected, "{steps}");
    }
    cluster.shutdown().await
}

async fn a_move_fails_if_from_numbers_the_keys_of_a_map() -> Result<()> {
    scoped!(Letters() { steps: String });
    scoped!(Numbered(version = 2, from = Letters, into = Letters) { steps: BTreeMap<u8, (char, u8)> });
    impl From<Letters> for Numbered {
        fn from(old: Letters) -> Numbered {
            Numbered { id: old.id, steps: (0..).zip(old.steps.chars().map(|text| (text, 0))).collect() }
        }
    }
    impl From<Numbered> for Letters {
        fn from(new: Numbered) -> Letters {
            Letters { id: new.id, steps: new.steps.values().map(|step| step.0).collect() }
        }
    }

    let mut cluster = Cluster::<Letters>::start(1).await?;
    let db = deploy::<Numbered>(&mut cluster, 0).await?;
    db.put_record(Numbered { id: 1, steps: [(0, ('a', 1)), (1, ('b', 2))].into() }).await?;

    let old = cluster.client_with::<Letters>().await?;
    old.put_record(Letters { id: 1, steps: "b".into() }).await.expect_err("`b` would get the value of `a`");
    old.put_record(Letters { id: 1, steps: "aa".into() }).await?;
    assert_eq!(db.query(Numbered::all()).await?[0].steps, [(0, ('a', 1)), (1, ('a', 2))].into());
    cluster.shutdown().await
}

async fn ids_of_another_list_give_a_new_card_no_value() -> Result<()> {
    scoped!(New(since(2, "Card::due")) { columns: [Vec<Card>; 2] });

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<New>(&mut cluster, 0).await?;
    db.put_record(New { id: 1, columns: [vec![card(2, "a"), card(1, "b")], vec![card(1, "c")]] }).await?;
    cluster.client_with::<Old>().await?.update_record::<Old>(1, move_and_rename).await?;
    assert_eq!(db.query(New::all()).await?[0].columns[1], [card(1, "c"), Card { due: 0, ..card(2, "x") }]);
    cluster.shutdown().await
}

async fn a_card_gets_no_value_of_the_one_that_it_replaces() -> Result<()> {
    scoped!(Slots() { current: Option<OldCard>, next: Option<OldCard> });
    scoped!(Declared(since(2, "Card::due")) { current: Option<Card>, next: Option<Card> });
    scoped!(Converted(version = 2, from = Slots, into = Slots) { current: Option<Card>, next: Option<Card> });
    impl From<Slots> for Converted {
        fn from(old: Slots) -> Converted {
            let convert = |OldCard { id, text }| Card { id, text, due: 0 };
            Converted { id: old.id, current: old.current.map(convert), next: old.next.map(convert) }
        }
    }
    impl From<Converted> for Slots {
        fn from(new: Converted) -> Slots {
            let convert = |Card { id, text, .. }| OldCard { id, text };
            Slots { id: new.id, current: new.current.map(convert), next: new.next.map(convert) }
        }
    }

    let advance = |slots: &mut Slots| slots.current = slots.next.replace(OldCard { id: 0, text: "x".into() });
    macro_rules! check {
        ($new:ident) => {{
            let mut cluster = Cluster::<Slots>::start(1).await?;
            let db = deploy::<$new>(&mut cluster, 0).await?;
            db.put_record($new { id: 1, current: Some(card(1, "a")), next: Some(card(2, "b")) }).await?;
            cluster.client_with::<Slots>().await?.update_record::<Slots>(1, advance).await?;
            let expected = $new { id: 1, current: Some(card(2, "b")), next: Some(card(0, "x")) };
            assert_eq!(db.query($new::all()).await?, [expected]);

            let correct_id = |slots: &mut Slots| slots.current = Some(OldCard { id: 9, text: "b".into() });
            cluster.client_with::<Slots>().await?.update_record::<Slots>(1, correct_id).await?;
            assert_eq!(db.query($new::all()).await?[0].current, Some(Card { id: 9, ..card(2, "b") }));
            cluster.shutdown().await
        }};
    }
    check!(Declared)?;
    check!(Converted)
}

async fn an_unchanged_element_needs_no_id_to_move() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Step {
        text: String,
        due: u8,
    }
    scoped!(Texts() { lists: [Vec<String>; 2] });
    scoped!(Steps(version = 2, from = Texts, into = Texts) { lists: [Vec<Step>; 2] });
    impl From<Texts> for Steps {
        fn from(old: Texts) -> Steps {
            Steps { id: old.id, lists: old.lists.map(|it| it.into_iter().map(|text| Step { text, due: 0 }).collect()) }
        }
    }
    impl From<Steps> for Texts {
        fn from(new: Steps) -> Texts {
            Texts { id: new.id, lists: new.lists.map(|it| it.into_iter().map(|step| step.text).collect()) }
        }
    }

    let mut cluster = Cluster::<Texts>::start(1).await?;
    let db = deploy::<Steps>(&mut cluster, 0).await?;
    let step = Step { text: "a".into(), due: 7 };
    db.put_record(Steps { id: 1, lists: [vec![step.clone()], vec![]] }).await?;
    cluster.client_with::<Texts>().await?.update_record::<Texts>(1, |record| record.lists.reverse()).await?;
    assert_eq!(db.query(Steps::all()).await?[0].lists, [vec![], vec![step]]);
    cluster.shutdown().await
}

async fn a_renamed_key_drops_no_hidden_element() -> Result<()> {
    scoped!(Positive() { lists: BTreeMap<char, Vec<i8>> });
    scoped!(All(version = 2, from = Positive, into = Positive) { lists: BTreeMap<char, Vec<i8>> });
    impl From<Positive> for All {
        fn from(Positive { id, lists }: Positive) -> All {
            All { id, lists }
        }
    }
    impl From<All> for Positive {
        fn from(All { id, mut lists }: All) -> Positive {
            lists.values_mut().for_each(|list| list.retain(|number| *number > 0));
            Positive { id, lists }
        }
    }

    let mut cluster = Cluster::<Positive>::start(1).await?;
    let db = deploy::<All>(&mut cluster, 0).await?;
    let stored = All { id: 1, lists: [('a', vec![1, -1])].into() };
    db.put_record(stored.clone()).await?;

    let old = cluster.client_with::<Positive>().await?;
    old.put_record(Positive { id: 1, lists: [('b', vec![1])].into() }).await.expect_err("a number is unseen");
    assert_eq!(db.query(All::all()).await?, [stored]);

    old.put_record(Positive { id: 1, lists: [('b', vec![5])].into() }).await?;
    assert_eq!(db.query(All::all()).await?[0].lists, [('b', vec![5])].into());
    cluster.shutdown().await
}

async fn outside_of_lists_only_an_id_tells_structs_apart() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename = "State")]
    struct OldState {
        name: String,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct State {
        name: String,
        note: u8,
    }
    scoped!(Before() { states: [OldState; 2], card: OldCard });
    scoped!(After(since(2, "State::note"), since(2, "Card::due")) { states: [State; 2], card: Card });
    let states =
        |first: &str, second: &str| [State { name: first.into(), note: 1 }, State { name: second.into(), note: 2 }];

    let mut cluster = Cluster::<Before>::start(1).await?;
    let db = deploy::<After>(&mut cluster, 0).await?;
    db.put_record(After { id: 1, states: states("open", "begun"), card: card(1, "a") }).await?;

    let advanced = ["begun", "done"].map(|name| OldState { name: name.into() });
    let old = cluster.client_with::<Before>().await?;
    old.put_record(Before { id: 1, states: advanced, card: OldCard { id: 0, text: "x".into() } }).await?;
    assert_eq!(db.query(After::all()).await?, [After { id: 1, states: states("begun", "done"), card: card(0, "x") }]);
    cluster.shutdown().await
}
