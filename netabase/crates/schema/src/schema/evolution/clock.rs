//! Recognizes a default that comes from the clock.
//!
//! Before the switch, a record is stored without its new fields if these have their defaults. With a default of "now", each read would
//! then show another time. Calling such a default twice does not reveal it, since it may count seconds or days. Its value does.

use crate::schema::codec::Encoding;
use crate::schema::key::calendar;
use crate::schema::outline::{Outline, WrittenField};
use crate::schema::record::Record;
use crate::schema::value::AnyRecord;

const DAY_S: i128 = 86_400;
/// A default such as "in 30 days" comes from the clock, too.
const DEADLINE_DAYS: i128 = 366;
/// The days from the year 1, and from the start of the Julian period, to 1970. Date types store such numbers.
const EPOCH_DAYS: [i128; 3] = [0, 719_163, 2_440_588];

/// Returns whether a record shows the present time in a part that its `earlier` version does not store.
pub(super) fn drops_present_time<R: Record, E: Record>(record: &R, earlier: &E) -> bool {
    // A date is a text in JSON, whatever it is in bincode.
    let (Ok(whole), Ok(stored), Ok(format)) =
        (record.outline(Encoding::Json), earlier.outline(Encoding::Json), E::__format())
    else {
        return false;
    };
    let has_nested_time = |part: &Outline| {
        let Outline::Struct(owner, fields) = part else { return false };
        let mut added = fields.iter().filter(|(name, _)| {
            format.gaps.iter().any(|gap| gap.name == *name && (gap.owner == *owner || gap.variant.is_some()))
        });
        added.any(|(_, value)| value.as_ref().is_some_and(has_present_time))
    };
    let has_new_time = match (&whole, &stored) {
        (Outline::Struct(_, all), Outline::Struct(_, kept)) => without_retyped::<R>(all).any(|(_, value)| {
            let occurrences = |fields: &[WrittenField]| fields.iter().filter(|(_, other)| other == value).count();
            value.as_ref().is_some_and(has_present_time) && occurrences(all) > occurrences(kept)
        }),
        _ => false,
    };
    has_new_time || stored.find(&has_nested_time).is_some()
}

/// The earlier version stores a retyped field, although in another form.
fn without_retyped<R: Record>(fields: &[WrittenField]) -> impl Iterator<Item = &WrittenField> {
    // From the end, since serde writes a `tag` before the fields.
    let named = fields.iter().rev().zip(R::__VTABLE.field_names.iter().rev().flatten());
    named.filter(|(_, name)| !R::__VTABLE.retyped_fields.contains(name)).map(|(field, _)| field)
}

fn has_present_time(value: &Outline) -> bool {
    has_time_of(value, 0)
}

/// Returns whether two values differ in a part that does not look like the present time.
pub(super) fn differs_beyond_clock(ours: &Outline, theirs: &Outline) -> bool {
    if ours == theirs {
        return false;
    }

    // A time may have several numbers, such as seconds and nanoseconds.
    let is_time_type = matches!(ours, Outline::Struct("SystemTime" | "Duration", _) | Outline::Tuple(_));
    if is_time_type && has_nearby_time(ours) {
        return false;
    }
    match &ours.paired_parts(theirs)[..] {
        [] => !has_nearby_time(ours),
        pairs => pairs.iter().any(|(ours, theirs)| differs_beyond_clock(ours, theirs)),
    }
}

/// Also recognizes a default such as "30 days ago".
fn has_nearby_time(value: &Outline) -> bool {
    has_present_time(value) || has_time_of(value, DEADLINE_DAYS)
}

fn has_time_of(value: &Outline, days_ago: i128) -> bool {
    #[expect(clippy::disallowed_methods, reason = "the default of a field may read the same clock")]
    let now_s = i128::from(netabase_base::clock::now_ms() / 1_000);
    value.find(&|part| is_present(part, now_s - days_ago * DAY_S)).is_some()
}

/// Allows a day in each direction, for time zones and rounded times. A small number of days is no deadline, since it may be any constant.
fn is_present(value: &Outline, now_s: i128) -> bool {
    let days = now_s / DAY_S - 1..=now_s / DAY_S + 1;
    let with_deadlines = *days.start()..=days.end() + DEADLINE_DAYS;
    let number = match *value {
        Outline::I32(number) => number.into(),
        Outline::U32(number) => number.into(),
        Outline::I64(number) => number.into(),
        Outline::U64(number) => number.into(),
        Outline::F64(bits) => f64::from_bits(bits) as i128,
        Outline::Text(ref text) if text.get(4..5) == Some("-") && text.get(7..8) == Some("-") => {
            let [first, end] = [*with_deadlines.start(), with_deadlines.end() + 1].map(|day| {
                let (year, month, day) = calendar::date(day);
                format!("{year}-{month:02}-{day:02}")
            });
            return (&first[..]..&end[..]).contains(&&text[..]);
        }
        _ => return false,
    };
    [DAY_S, DAY_S * 1_000].iter().any(|units| with_deadlines.contains(&(number / units)))
        || EPOCH_DAYS.iter().any(|epoch| days.contains(&(number - epoch)))
}
