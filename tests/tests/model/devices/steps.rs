//! The run of one seed: draws its writes and its faults.

use std::time::Duration;

use netabase::ScopeAccess;
use netabase::testing::Random;
use netabase_tests::draw_encryption;

use super::programs::{READ_ONLY, Write};
use super::world::{Author, BUSY, DEVICES, Shape, Step, World};
use crate::Checked;
use crate::generate::pick;

const STEPS: u64 = 60;

pub(super) async fn run(mut random: Random) -> Checked {
    let random = &mut random;
    draw_encryption(random);
    let shape = Shape {
        members: pick(random, &[1, 1, 3]),
        scopes: pick(random, &[BUSY, BUSY, 40]),
        has_rules: random.happens(500),
    };
    let mut world = Box::pin(World::start(shape)).await?;

    for number in 1..=STEPS {
        let steps = match random.below(100) {
            0..30 => Vec::from_iter(disturbance(random, &world)),
            30..38 if shape.has_rules => vec![change_of_access(random)],
            _ => writes(random, &world, shape, number),
        };
        for step in steps {
            Box::pin(world.apply(step)).await?;
        }

        let pause_max = Duration::from_millis(pick(random, &[1, 100, 4_000]));
        world.apply(Step::Pause(random.duration(Duration::ZERO..pause_max))).await?;
        world.check_rules().await?;
    }
    world.finish().await
}

/// Draws a write on a device or a member. Now and then, it draws one for each scope.
fn writes(random: &mut Random, world: &World, shape: Shape, unused_id: u64) -> Vec<Step> {
    let is_device = random.happens(930);
    let author =
        if is_device { Author::Device(random.index(DEVICES)) } else { Author::Member(pick(random, world.members())) };
    let team = if is_device && shape.has_rules && random.happens(50) { READ_ONLY } else { random.below(BUSY) };
    let note = (team, random.below(BUSY));
    let card = (team, 0);

    let writes = match random.below(20) {
        0 => (0..shape.scopes).map(|team| Write::PutNote((team, 0))).collect(),
        1..6 => vec![Write::PutNote(note)],
        6..8 => vec![Write::RemoveNote(note)],
        8..11 if world.is_new(author) => vec![Write::SetDue(card)],
        11..14 => vec![Write::SetTitle(card)],
        14 => {
            vec![Write::CopyCard { from: card, to: (random.below(shape.scopes), unused_id), undo: random.happens(500) }]
        }
        _ => vec![Write::Mark(card)],
    };
    writes.into_iter().map(|write| Step::Write(author, write)).collect()
}

fn change_of_access(random: &mut Random) -> Step {
    let access = pick(random, &[ScopeAccess::None, ScopeAccess::Read, ScopeAccess::Write, ScopeAccess::Write]);
    Step::SetAccess { device: random.index(2), team: random.below(BUSY), access }
}

fn disturbance(random: &mut Random, world: &World) -> Option<Step> {
    let device = random.index(DEVICES);
    let host = pick(random, world.members());
    let is_alone = world.members().len() == 1;

    Some(match random.below(16) {
        0..4 if is_alone && !world.has_backup() => Step::Backup,
        0..3 if is_alone => Step::Restore,
        0 => Step::Isolate(host),
        1 | 2 => Step::LoseDisk(host),
        3 if !is_alone => Step::RecoverAlone(host),
        4 | 5 if !world.is_new(Author::Member(host)) => Step::UpgradeMember(host),
        6 | 7 if !world.is_new(Author::Device(device)) => Step::UpgradeDevice(device),
        8 => Step::CutPowerOfDevice(device),
        9 | 10 => Step::TakeOffline(device),
        11 | 12 => Step::SetRoundTrip(Duration::from_millis(pick(random, &[0, 50, 50, 600, 3_000]))),
        13 | 14 => Step::Heal,
        _ => return None,
    })
}
