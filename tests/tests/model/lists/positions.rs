//! The order and the length of positions. `tests/browser/positions.js` has the same cases.

use std::collections::BTreeSet;
use std::fmt::Debug;

use netabase::{Error, Position, Result};

fn insert(list: &mut Vec<Position>, index: usize) -> Result<()> {
    let previous = list[..index].last();
    let next = list.get(index);
    let position = Position::between(previous, next)?;
    assert!(previous < Some(&position) && next.is_none_or(|next| position < *next), "{previous:?} {position} {next:?}");
    list.insert(index, position.as_str().parse()?);
    Ok(())
}

#[track_caller]
fn assert_refused(result: Result<impl Debug>, words: &str) {
    assert!(matches!(&result, Err(Error::InvalidCall { reason, .. }) if reason.contains(words)), "{result:?}");
}

#[test]
fn a_position_has_the_same_stem_as_in_javascript() -> Result<()> {
    let cases = [
        ("", "", "i"),
        ("y", "", "z"),
        ("z0z", "", "z10"),
        ("", "01", "00z"),
        ("a", "e", "c"),
        ("a", "b", "a1"),
        ("a", "b5", "b4"),
    ];
    for (previous, next, stem) in cases {
        let text = Position::between(previous.parse().ok().as_ref(), next.parse().ok().as_ref())?.to_string();
        assert_eq!(&text[..text.len() - 8], stem);
    }
    Ok(())
}

#[test]
fn insertions_at_the_same_place_get_different_positions() -> Result<()> {
    let positions: BTreeSet<_> = (0..100).map(|_| Position::between(None, None)).collect::<Result<_>>()?;
    assert_eq!(positions.len(), 100);
    Ok(())
}

#[test]
fn there_is_room_around_all_short_positions() -> Result<()> {
    let digits = ["", "0", "1", "2", "y", "z"];
    let texts = digits.map(|first| digits.map(|second| digits.map(|third| [first, second, third].concat())));
    let positions: BTreeSet<Position> = texts.iter().flatten().flatten().filter_map(|text| text.parse().ok()).collect();
    for upper in &positions {
        insert(&mut vec![upper.clone()], 0)?;
        insert(&mut vec![upper.clone()], 1)?;
        for lower in positions.range(..upper) {
            insert(&mut vec![lower.clone(), upper.clone()], 1)?;
        }
    }
    Ok(())
}

#[test]
fn ten_thousand_insertions_at_one_place_stay_short() -> Result<()> {
    let places: [fn(usize) -> usize; 4] = [|_| 0, |_| 1, |length| length - 1, |length| length];
    for place in places {
        let mut list = vec!["a".parse()?, "b".parse()?];
        for length in 2..10_002 {
            insert(&mut list, place(length))?;
        }
        assert!(list.iter().all(|position| position.as_str().len() <= 20));
    }
    Ok(())
}

#[test]
fn insertions_between_the_two_newest_items_fail_with_advice() {
    let mut list = Vec::new();
    assert_refused((0..10_000).try_for_each(|length| insert(&mut list, length / 2)), "new positions");
    assert!(list.len() > 900);
}

#[test]
fn wrong_arguments_are_refused() -> Result<()> {
    for text in ["", "a0", "A", "a\n", "ä", &"a".repeat(1025)] {
        assert_refused(text.parse::<Position>(), "0-9");
    }

    let first = "a".parse()?;
    let second = "b".parse()?;
    assert_refused(Position::between(Some(&first), Some(&first)), "`Position::place`");
    assert_refused(Position::between(Some(&second), Some(&first)), "not before");
    assert_refused(Position::place([&second, &first], 0), "not sorted");
    assert_refused(Position::place([&first], 2), "outside");
    Ok(())
}
