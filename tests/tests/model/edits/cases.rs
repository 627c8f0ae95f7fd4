//! Scripts in the world of the model.

use std::time::Duration;

use netabase::testing::Simulation;
use tokio::time::sleep;

use super::card::{Card, TEAM};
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

/// Regression: if the empty line of one editor arrived between those of two others, two of them typed into one line.
#[test]
fn editors_add_whole_lines_also_across_a_removal_and_its_undo() {
    Simulation::seeds(16).run(async |_| {
        let mut world = world_with_list(&KINDS).await?;
        let mut editors = Vec::new();
        for app in &world.apps {
            editors.push(app.db.open_text::<Card>((TEAM, 0), |card| &card.body).await?.ok_or("the list is missing")?);
        }

        // Each editor begins its line before it can receive another one.
        for editor in &mut editors {
            editor.insert(editor.text().len(), "\n")?;
        }
        for at in 1..LINES[0].len() {
            for (editor, line) in editors.iter_mut().zip(LINES) {
                editor.insert(editor.text().len(), &line[at..=at])?;
                editor.saved().await?;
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

async fn list_of(world: &World, app: usize) -> Checked<Card> {
    Ok(world.apps[app].db.get_record::<Card>((TEAM, 0)).await?.ok_or("the list is missing")?)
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
        let edit = |card: &mut Card| {
            card.body.push_str(" milk");
            card.title = 1;
        };
        typist.update_record((TEAM, 0), edit).await?;
        sleep(Duration::from_secs(2)).await;

        // The typist would undo the removal, but does not receive it yet.
        world.heal();
        world.disconnect(1);
        sleep(Duration::from_secs(15)).await;
        mover.move_record::<Card>((TEAM, 0), |card| card.id = 1).await?;

        let cards = world.settle().await?;
        assert!(cards.iter().any(|card| card.body == "Shopping: milk"), "{cards:?}");
        Checked::Ok(())
    });
}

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
        node.update_record::<Card>((TEAM, 0), |card| card.count(7)).await?;
        world.settle().await?;
        remover.remove_record::<Card>((TEAM, 0)).await?;
        world.settle().await?;

        for write in retrier.refused_writes::<Card>().await? {
            retrier.retry_refused_write(write.id).await?;
        }
        let card = world.settle().await?.remove(0);
        assert_eq!((card.body.as_str(), card.edits.contains(&7)), ("Shopping: milk", false));
        Checked::Ok(())
    });
}
