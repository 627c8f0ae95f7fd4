//! The new values of an element stay with it when an old app changes its place.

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
