//! The faults that seeds have found, each as a script.

use std::time::Duration;

use super::programs::Key;
use super::programs::Write::{self, Mark, PutNote, SetDue, SetTitle};
use super::world::Step::{self, *};
use super::world::{Author, BUSY, Shape, World};

const KEY: Key = (0, 0);
/// Lets all connected devices sync, also after a restart of the member.
const SYNC: Step = Pause(Duration::from_secs(20));
const ONE_MEMBER: Shape = Shape { members: 1, scopes: BUSY, has_rules: false };

fn on(device: usize, write: Write) -> Step {
    Step::Write(Author::Device(device), write)
}

fn on_member(write: Write) -> Step {
    Step::Write(Author::Member(0), write)
}

fn play(shape: Shape, scenes: &[&[Step]]) {
    super::check(1, async |_| {
        let mut world = Box::pin(World::start(shape)).await?;
        for step in scenes.concat() {
            Box::pin(world.apply(step)).await?;
        }
        world.finish().await
    });
}

/// The member accepts the upload, but its answer is lost. So the device first sees its change in a page.
#[test]
fn a_change_that_has_returned_in_a_page_survives_a_restore() {
    for flight in [200, 350, 500].map(Duration::from_millis) {
        super::check(1, async |_| {
            let mut world = Box::pin(World::start(ONE_MEMBER)).await?;
            let backup = [on_member(Mark(KEY)), SYNC, Backup, SYNC];
            let upload = [SetRoundTrip(Duration::from_millis(600)), on(0, Mark(KEY)), Pause(flight), TakeOffline(0)];
            for step in [backup, upload, [SYNC, Heal, SYNC, Restore]].concat() {
                Box::pin(world.apply(step)).await?;
            }
            world.finish_without_refusals().await
        });
    }
}

#[test]
fn an_upload_waits_while_the_member_cannot_read_it() {
    play(ONE_MEMBER, &[&[UpgradeDevice(0), on(0, SetDue(KEY)), on(0, Mark(KEY)), SYNC, on(1, SetTitle(KEY)), SYNC]]);
}

#[test]
fn an_old_app_combines_its_lost_write_with_one_that_it_cannot_read() {
    let lost = [on(0, SetTitle(KEY)), SYNC, TakeOffline(0), Restore];
    play(ONE_MEMBER, &[&[UpgradeMember(0), Backup], &lost, &[on_member(SetDue(KEY))]]);
}

#[test]
fn an_old_app_repeats_the_lost_write_of_a_newer_program() {
    for (old, new) in [(PutNote(KEY), PutNote(KEY)), (SetTitle(KEY), SetDue(KEY))] {
        let lost = [on(0, old), SYNC, on(1, new), SYNC, TakeOffline(1), Restore, SYNC];
        play(ONE_MEMBER, &[&[UpgradeMember(0), UpgradeDevice(1), Backup], &lost]);
    }
}

#[test]
fn a_restore_loses_the_write_that_has_overruled_an_upload() {
    let overruled = [TakeOffline(0), on(0, PutNote(KEY)), on_member(PutNote(KEY)), Heal, SYNC];
    play(ONE_MEMBER, &[&[Backup], &overruled, &[Restore]]);
}
