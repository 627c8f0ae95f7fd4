//! Compares the results of a conversion before and after its correction. A function leaves no other trace in the schema.

use super::present::has_nearby_time;
use crate::schema::outline::Outline;

/// Returns whether two values differ in a part that does not look like the present time.
pub(in crate::schema::evolution) fn differs_beyond_clock(ours: &Outline, theirs: &Outline) -> bool {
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
