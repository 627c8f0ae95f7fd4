use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::backup::place::{Name, Note, Origin};

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

fn increment(after: u64, round: u64) -> Kind {
    Kind::Increment { after, round, digest: 7, is_idle: false }
}

/// Adds a series whose objects have the numbers from 1 on, and these times.
fn add(inventory: &mut Inventory, id: &str, note: Option<Note>, objects: &[(u64, Kind)]) {
    let series = inventory.entry(id);
    series.note = note;
    for (number, (time, kind)) in (1..).zip(objects) {
        let name = Name { series: id.to_owned(), number, time: at(*time), kind: *kind };
        assert_eq!(Name::parse(&name.to_string()).as_ref(), Some(&name));
        series.objects.push(Object { name, bytes: 1 });
    }
}

fn founded(cluster: &str) -> Option<Note> {
    Some(Note::new(cluster.to_owned(), None))
}

fn restored(cluster: &str, from: &str, replaces: &[(&str, u64)]) -> Option<Note> {
    let replaces = replaces.iter().map(|(series, number)| (series.to_string(), *number)).collect();
    Some(Note::new(cluster.to_owned(), Some(Origin { cluster: from.to_owned(), replaces })))
}

fn chosen(inventory: &Inventory, before: Option<u64>) -> Result<(&str, u64), NoChoice> {
    let choice = Choice::of(inventory, &Wanted { before: before.map(at), series: None })?;
    Ok((&choice.series.id, choice.point.name.number))
}

#[test]
fn an_increment_after_a_gap_counts_only_with_its_full_backup() {
    let mut inventory = Inventory::default();
    let objects = [(10, Kind::Scheduled), (20, increment(1, 5)), (30, Kind::Extra), (40, increment(3, 9))];
    add(&mut inventory, "a", founded("one"), &objects);
    assert_eq!(chosen(&inventory, None), Ok(("a", 4)));

    inventory.entry("a").objects.remove(2);
    assert_eq!(chosen(&inventory, None), Ok(("a", 2)));
    assert_eq!(chosen(&inventory, Some(20)), Ok(("a", 1)));
    assert_eq!(chosen(&inventory, Some(10)), Err(NoChoice::TooEarly(at(11))));
}

#[test]
fn a_restored_cluster_wins_although_its_clock_is_behind() {
    let mut inventory = Inventory::default();
    add(&mut inventory, "a", founded("one"), &[(100, Kind::Scheduled), (900, Kind::Scheduled)]);
    add(&mut inventory, "b", restored("two", "one", &[("a", 2)]), &[(500, Kind::Scheduled)]);
    assert_eq!(chosen(&inventory, None), Ok(("b", 1)));
    assert_eq!(chosen(&inventory, Some(400)), Ok(("a", 1)));
}

#[test]
fn a_cluster_that_has_begun_empty_needs_a_decision_once() {
    let mut inventory = Inventory::default();
    add(&mut inventory, "a", None, &[(100, Kind::Scheduled)]);
    add(&mut inventory, "e", founded("empty"), &[(200, Kind::Scheduled)]);
    assert!(matches!(chosen(&inventory, None), Err(NoChoice::Unrelated(_))));

    // Until its first backup, the restored node replaces nothing.
    let note = restored("two", "a", &[("a", 1), ("e", 1)]);
    add(&mut inventory, "b", note.clone(), &[]);
    assert!(matches!(chosen(&inventory, None), Err(NoChoice::Unrelated(_))));
    add(&mut inventory, "b", note, &[(300, Kind::Scheduled)]);
    assert_eq!(chosen(&inventory, None), Ok(("b", 1)));
}

#[test]
fn of_two_clusters_that_both_continue_the_later_one_wins_and_the_other_is_named() {
    let mut inventory = Inventory::default();
    add(&mut inventory, "a", founded("one"), &[(100, Kind::Scheduled), (300, increment(1, 5))]);
    add(&mut inventory, "b", restored("two", "one", &[("a", 1)]), &[(200, Kind::Scheduled)]);
    let choice = Choice::of(&inventory, &Wanted::default()).unwrap();
    assert_eq!((&choice.series.id[..], &choice.rivals[0].id[..]), ("a", "b"));
}

#[test]
fn a_member_that_was_cut_off_or_has_left_does_not_win() {
    let mut inventory = Inventory::default();
    add(&mut inventory, "a", founded("one"), &[(100, Kind::Scheduled), (200, increment(1, 90))]);
    add(&mut inventory, "b", founded("one"), &[(100, Kind::Scheduled), (300, increment(1, 40))]);
    assert_eq!(chosen(&inventory, None), Ok(("a", 2)));
    let stale = Choice::of(&inventory, &Wanted { before: None, series: Some("b".into()) }).unwrap();
    assert_eq!(stale.better.map(|series| &series.id[..]), Some("a"));

    add(&mut inventory, "c", founded("one"), &[(400, Kind::Scheduled)]);
    assert_eq!(chosen(&inventory, None), Ok(("c", 1)));
}

#[test]
fn the_idle_shutdown_of_a_replaced_node_changes_nothing() {
    let mut inventory = Inventory::default();
    let idle = Kind::Increment { after: 1, round: 5, digest: 7, is_idle: true };
    add(&mut inventory, "a", founded("one"), &[(100, Kind::Scheduled), (300, idle)]);
    add(&mut inventory, "b", restored("two", "one", &[("a", 1)]), &[(200, Kind::Scheduled)]);
    assert_eq!(chosen(&inventory, None), Ok(("b", 1)));
}
