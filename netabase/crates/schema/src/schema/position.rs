//! The place of an item in a list that people reorder.

mod digits;

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::error::{Error, Result};

/// Stored positions may have this length, so it cannot be lowered.
const LENGTH_MAX: usize = 1024;
const SPELLING: &str = "a position: 1 to 1,024 of the characters 0-9 and a-z, without a 0 at the end";

/// The place of an item in a list: a fractional index. Make each item a record, and index its position. A move then changes one field of
/// one record.
///
/// ```
/// use netabase::Position;
///
/// let first = Position::between(None, None)?;
/// let last = Position::between(Some(&first), None)?;
/// let middle = Position::between(Some(&first), Some(&last))?;
/// assert!(first < middle && middle < last);
/// # Ok::<(), netabase::Error>(())
/// ```
///
/// In JSON, it is a string that sorts by its bytes: 1 to 1,024 of the characters `0-9` and `a-z`, without a `0` at the end.
/// A client in another language may send any such string. In Rust, `parse` and `as_str` convert it.
///
/// # Equal positions
/// Positions are equal if you copy one, or add the field with `since`, which gives all older items the same default. The index then
/// sorts those items by their keys. [`place`](Self::place) returns `moves` for them, which make room and keep the order.
///
/// # Length
/// A position has 9 characters at first, and about 15 after 10,000 insertions at the start, at the end, or next to one item.
///
/// It grows by one character each time that you insert between the two newest items. After about 1,000 such insertions in a row, the call
/// fails with [`Error::InvalidCall`]. Then give all items new positions, as if you appended them to an empty list. Let the devices sync
/// first, since their unsent positions refer to the old ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Position(String);

/// The result of [`Position::place`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// The position of the inserted item.
    pub position: Position,
    /// The items that must make room, each with its index in the list and its new position. Empty unless the neighbours have equal positions.
    ///
    /// Store them first, in this order. The list then keeps its order after each write.
    pub moves: Vec<(usize, Position)>,
}

impl Position {
    /// Returns a new position between two others. `None` stands for the start or the end of the list.
    ///
    /// The result ends with 40 random bits, so two devices that insert at the same place get different positions.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if `previous` is not less than `next`, or if the result would be too long. [`place`](Self::place) also accepts
    /// equal positions.
    pub fn between(previous: Option<&Position>, next: Option<&Position>) -> Result<Position> {
        let refusal = |reason| Error::InvalidCall { call: "Position::between", reason };
        if let (Some(previous), Some(next)) = (previous, next)
            && previous >= next
        {
            return Err(refusal(format!(
                "`{previous}` is not before `{next}`: pass the earlier position first, or use `Position::place` if they are equal"
            )));
        }

        let text = digits::between(previous.map(Position::as_str), next.map(Position::as_str));
        if text.len() > LENGTH_MAX {
            let reason = "the position would exceed 1,024 characters: give all items new positions, as if you appended them to an empty list";
            return Err(refusal(reason.to_owned()));
        }
        Ok(Position(text))
    }

    /// Finds a position for an item that is inserted at `index`, as by `Vec::insert`. To move an item, leave it out of the list.
    ///
    /// This also works between equal positions, such as those of copied items, or the defaults of a field that was added later.
    ///
    /// ```
    /// use netabase::Position;
    ///
    /// let mut list = vec![Position::default(); 2];
    /// let placement = Position::place(&list, 1)?;
    /// for (index, position) in placement.moves {
    ///     list[index] = position;
    /// }
    /// assert!(list[0] < placement.position && placement.position < list[1]);
    /// # Ok::<(), netabase::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the list is not sorted, if `index` exceeds its length, or if a position would be too long.
    pub fn place<'p>(list: impl IntoIterator<Item = &'p Position>, index: usize) -> Result<Placement> {
        let refusal = |reason| Error::InvalidCall { call: "Position::place", reason };
        let list: Vec<&Position> = list.into_iter().collect();
        if !list.is_sorted() {
            return Err(refusal("the list is not sorted: pass its positions in ascending order".to_owned()));
        }
        let Some((earlier, later)) = list.split_at_checked(index) else {
            return Err(refusal(format!("the index {index} is outside the list: pass one from 0 to {}", list.len())));
        };

        let previous = earlier.last().copied();
        let tied = later.iter().take_while(|position| Some(**position) == previous).count();
        let mut position = Position::between(previous, later.get(tied).copied())?;
        let mut moves = Vec::with_capacity(tied);
        for moved in (index..index + tied).rev() {
            let before = Position::between(previous, Some(&position))?;
            moves.push((moved, position));
            position = before;
        }
        Ok(Placement { position, moves })
    }

    /// Returns the text of the position, as JSON has it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Always the same position, as a field with `since` needs it. For a new item, use [`Position::between`].
impl Default for Position {
    fn default() -> Self {
        Position("i".to_owned())
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        if text.len() > LENGTH_MAX || !digits::is_fraction(text) {
            return Err(Error::InvalidCall { call: "parse", reason: format!("the text is not {SPELLING}") });
        }
        Ok(Position(text.to_owned()))
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(PositionVisitor)
    }
}

/// By the type of its result, a start detects that a `String` field has become a position, and checks the stored values.
struct PositionVisitor;

impl Visitor<'_> for PositionVisitor {
    type Value = Position;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SPELLING)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Position, E> {
        text.parse().map_err(|_| E::invalid_value(de::Unexpected::Str(text), &self))
    }
}
