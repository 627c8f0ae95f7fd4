//! Compares the results of a conversion before and after its correction. A function leaves no other trace in the schema.

use super::present::has_nearby_time;
use crate::schema::outline::Outline;
use crate::schema::record::RecordVtable;

impl RecordVtable {
    /// Returns whether all records of an earlier version get the same new values. A nested default is only in some of them.
    pub fn adds_same_values_to(&self, version: u8) -> bool {
        let format = self.at(version).and_then(|earlier| (earlier.format)().ok());
        self.follows_by_attributes(version) && format.is_some_and(|format| format.gaps.is_empty())
    }

    /// Returns whether this program converts a value to another record than `shown`. Values from a clock or by chance do not count.
    pub fn converts_differently(&self, written: &[u8], shown: &[u8]) -> bool {
        if self.plain_in(self.plain(written), self.version).as_deref() == Some(self.plain(shown)) {
            return false;
        }

        let outline = |value| self.sorted_outline_in(self.plain(value), self.version);
        let [Some(converted), Some(again), Some(shown)] = [written, written, shown].map(outline) else { return false };

        let mut fields = converted.parts().into_iter().zip(again.parts()).zip(shown.parts());
        fields.any(|(((_, converted), (_, again)), (_, shown))| converted == again && differs(converted, shown))
    }

    /// Returns whether two values of this version differ in more than the order of their maps.
    pub fn are_different(&self, one: &[u8], other: &[u8]) -> bool {
        one != other && self.sorted_outline_in(one, self.version) != self.sorted_outline_in(other, self.version)
    }
}

fn differs(ours: &Outline, theirs: &Outline) -> bool {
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
        pairs => pairs.iter().any(|(ours, theirs)| differs(ours, theirs)),
    }
}
