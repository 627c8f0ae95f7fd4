//! Scripts in the world of the model.

use std::time::Duration;

use netabase::Record as _;
use netabase::testing::Simulation;
use serde_json::json;
use tokio::time::sleep;

use super::card::{Card, TEAM};
use super::editor::{Editor, Habits};
use super::world::{Kind, World};
use crate::Checked;

const KINDS: [Kind; 4] = [Kind::Node(0), Kind::Client, Kind::Copy, Kind::Device];
const LINES: [&str; 4] = ["\nmilk, eggs", "\nmilk, rice", "\nmild chili", "\nbread, tea"];

async fn world_with_list(kinds: &[Kind]) -> Checked<World> {
    let mut world = Box::pin(World::start(kinds, Duration::from_millis(60))).await?;
    world.apps[0].db.put_record(Card { body: "Shopping:".into(), ..Card::new(0) }).await?;
    world.settle().await?;
    Ok(world)
}

async fn check_lines(mut world: World) -> Checked {
    let cards = world.settle().await?;
    let rest = LINES.iter().fold(cards[0].body.to_string(), |rest, line| rest.replacen(line, "", 1));
    assert!(rest == "Shopping:" && cards[0].body.lines().count() == 1 + LINES.len(), "{cards:?}");
    Ok(())
}

/// Regression: the second save of an editor built on a text that was never stored, so the letters of all editors alternated.
#[test]
fn kept_editors_add_whole_lines_also_across_a_removal_and_its_undo() {
    for saves_changes in [false, true] {
        Simulation::seeds(1).run(async |_| {
            let mut world = world_with_list(&KINDS).await?;
            let mut editors = Vec::new();
            for app in &world.apps {
                let card = app.db.get_record::<Card>((TEAM, 0)).await?.ok_or("the list is missing")?;
                editors.push(Editor::open(card, Habits { saves_changes, ..Habits::default() }));
            }

            for at in 0..LINES[0].len() {
                for ((app, editor), line) in world.apps.iter().zip(&mut editors).zip(LINES) {
                    editor.card.body.push_str(&line[at..=at]);
                    editor.save(&app.db).await?;
                    sleep(Duration::from_millis(40)).await;
                }
                if at == 3 {
                    world.settle().await?;
                    let db = &world.apps[0].db;
                    let removed = db.take_record::<Card>((TEAM, 0)).await?.ok_or("the list is missing")?;
                    db.restore_record(&removed).await?;
                    world.settle().await?;
                }
            }
            check_lines(world).await
        });
    }
}

/// A page makes these calls.
#[test]
fn kept_editors_add_whole_lines_in_json() {
    Simulation::seeds(1).run(async |_| {
        let world = world_with_list(&[Kind::Node(0), Kind::Copy, Kind::Device, Kind::Device]).await?;
        let card = |typed: &str| json!(Card { body: format!("Shopping:{typed}").into(), ..Card::new(0) });
        for at in 0..LINES[0].len() {
            for (app, line) in world.apps.iter().zip(LINES) {
                app.db.json()?.put_changed_record("card", &card(&line[..at]), &card(&line[..=at])).await?;
                sleep(Duration::from_millis(40)).await;
            }
        }
        check_lines(world).await
    });
}

async fn list_of(world: &World, app: usize) -> Checked<Card> {
    Ok(world.apps[app].db.get_record::<Card>((TEAM, 0)).await?.ok_or("the list is missing")?)
}

/// Regression: the node placed each key by the letters that both texts had in common. That split words, and missed a backspace.
#[test]
fn an_editor_without_a_stamp_types_whole_words_into_the_new_record_of_its_key() {
    Simulation::seeds(1).run(async |_| {
        let world = Box::pin(World::start(&[Kind::Node(0)], Duration::ZERO)).await?;
        let db = &world.apps[0].db;
        let card = |typed: &str| Card { body: format!("mild tea {typed}mint\n").into(), ..Card::new(0) };
        db.put_record(card("")).await?;
        db.remove_record::<Card>((TEAM, 0)).await?;
        db.put_record(Card { body: "millet\n".into(), ..Card::new(0) }).await?;

        for typed in ["", "m", "ml", "m", "mi", "mil", "milk", "milk\n"].windows(2) {
            db.json()?.save_changes("card", &json!(card(typed[0])), &json!(card(typed[1]))).await?;
        }
        let body = list_of(&world, 0).await?.body;
        assert!(body == "millet\nmilk\n" || body == "milk\nmillet\n", "{body:?}");
        Checked::Ok(())
    });
}

/// Regression: the node had got the removal back, but not its undo. So it accepted "ilk", and later refused the rest.
#[test]
fn a_restored_node_takes_no_part_of_a_word_whose_first_key_has_undone_a_removal() {
    Simulation::seeds(1).run(async |_| {
        let mut world = Box::pin(World::start(&[Kind::Node(0), Kind::Device, Kind::Device], Duration::ZERO)).await?;
        let backup = world.restart_node(None).await?;
        world.apps[0].db.put_record(Card { body: "Shopping:".into(), ..Card::new(0) }).await?;
        world.settle().await?;

        let typist = world.apps[1].db.clone();
        let mut card = list_of(&world, 1).await?;
        let mut press = async |keys| {
            card.body.push_str(keys);
            typist.put_record(card.clone()).await
        };
        press(" ").await?;
        world.settle().await?;
        world.apps[2].db.remove_record::<Card>((TEAM, 0)).await?;
        world.settle().await?;
        press("m").await?;
        press("il").await?;
        world.settle().await?;

        world.disconnect(1);
        world.restart_node(Some(backup)).await?;
        sleep(Duration::from_secs(30)).await;
        press("k").await?;
        world.heal();
        sleep(Duration::from_secs(20)).await;

        let cards = world.apps[0].db.query(Card::all()).await?;
        assert!(cards.iter().all(|card| card.body.is_empty()), "{cards:?}");
        assert_eq!(list_of(&world, 1).await?.body, "Shopping: milk");
        Checked::Ok(())
    });
}

/// Regression: the push of the title arrived before the undo, so the node showed the card without its text.
#[test]
fn a_write_does_not_overtake_the_undo_on_which_it_builds() {
    Simulation::seeds(1).run(async |_| {
        let mut world = Box::pin(World::start(&[Kind::Node(0), Kind::Node(1), Kind::Copy], Duration::ZERO)).await?;
        let [reader, remover, renamer] = [0, 1, 2].map(|app| world.apps[app].db.clone());
        renamer.put_record(Card { body: "Shopping:".into(), ..Card::new(0) }).await?;
        world.settle().await?;
        let removed = remover.take_record::<Card>((TEAM, 0)).await?.ok_or("the list is missing")?;
        world.settle().await?;

        world.disconnect(0);
        remover.restore_record(&removed).await?;
        while renamer.update_record::<Card>((TEAM, 0), |card| card.title = 1).await?.is_none() {
            sleep(Duration::from_millis(1)).await;
        }
        while reader.get_record::<Card>((TEAM, 0)).await?.is_none() {
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(list_of(&world, 0).await?.body, "Shopping:");
        Checked::Ok(())
    });
}

/// Regression: the mover had the hidden text on its disk, so it did not count that text as missed.
#[test]
fn a_move_of_a_record_that_waits_for_its_undo_loses_no_text() {
    Simulation::seeds(1).run(async |_| {
        let mut world = Box::pin(World::start(&[Kind::Node(0), Kind::Copy, Kind::Device], Duration::ZERO)).await?;
        let [mover, typist, remover] = [0, 1, 2].map(|app| world.apps[app].db.clone());
        typist.put_record(Card { body: "Shopping:".into(), ..Card::new(0) }).await?;
        world.settle().await?;

        world.disconnect(2);
        remover.remove_record::<Card>((TEAM, 0)).await?;
        sleep(Duration::from_secs(1)).await;
        let mut card = list_of(&world, 1).await?;
        card.body.push_str(" milk");
        typist.put_record(card).await?;
        sleep(Duration::from_secs(2)).await;

        // The typist would undo the removal, but does not receive it yet.
        world.heal();
        world.disconnect(1);
        sleep(Duration::from_secs(15)).await;
        mover.insert_record(Card { id: 1, ..list_of(&world, 0).await? }).await?;
        mover.remove_record::<Card>((TEAM, 0)).await?;

        let cards = world.settle().await?;
        assert!(cards.iter().any(|card| card.body == "Shopping: milk"), "{cards:?}");
        Checked::Ok(())
    });
}

/// Regression: the remover had never seen the author of edit 7, so that edit showed in the retried card.
#[test]
fn a_retry_shows_no_scrap_of_a_later_record_under_its_key() {
    Simulation::seeds(1).run(async |_| {
        let mut world = world_with_list(&[Kind::Node(0), Kind::Device, Kind::Device]).await?;
        let [node, retrier, remover] = [0, 1, 2].map(|app| world.apps[app].db.clone());
        world.disconnect(1);
        node.remove_record::<Card>((TEAM, 0)).await?;
        retrier.update_record::<Card>((TEAM, 0), |card| card.body.push_str(" milk")).await?;
        world.settle().await?;

        remover.put_record(Card { body: "Chores:".into(), ..Card::new(0) }).await?;
        world.settle().await?;
        world.disconnect(2);
        remover.remove_record::<Card>((TEAM, 0)).await?;
        // New text would undo that removal.
        node.update_record::<Card>((TEAM, 0), |card| card.count(7)).await?;
        world.settle().await?;

        for write in retrier.refused_writes::<Card>().await? {
            retrier.retry_refused_write(write.id).await?;
        }
        let card = world.settle().await?.remove(0);
        assert_eq!((card.body.as_str(), card.edits.contains(&7)), ("Shopping: milk", false));
        Checked::Ok(())
    });
}
