//! Scripts in the world of the model.

use std::time::Duration;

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
