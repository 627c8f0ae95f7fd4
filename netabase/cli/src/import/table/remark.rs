//! Recognises the rows of a table that are no records: comments, units and totals.
//!
//! Invariant: a row is only skipped if it cannot be a record, since it lacks cells or its key, or has a word for a number.

use std::collections::BTreeMap;
use std::mem::take;

use netabase::tools::ValueType;

use super::cells::Cell;
use super::column::Column;
use crate::cell::is_text;
use crate::import::row::{Known, Place};
use crate::import::spelling::is_same_name;
use crate::import::text::is_comment;
use crate::output::counted;

const TOTALS: [&str; 6] = ["total", "totals", "subtotal", "grand total", "sum", "summe"];

#[derive(Default)]
pub(super) struct Remarks {
    /// One for each column, up to the last field.
    columns: Vec<Role>,
    has_rows: bool,
    /// For each kind of skipped rows, the first one and their number.
    skipped: BTreeMap<&'static str, (Place, u64)>,
    /// The latest row, if it can be a record as well as totals.
    doubtful: Option<Place>,
}

#[derive(Default)]
struct Role {
    is_field: bool,
    is_number: bool,
    /// Whether it is a part of the key that cannot be empty.
    is_key: bool,
}

impl Remarks {
    pub(super) fn new(columns: &[Column], known: &Known) -> Remarks {
        let role = |column: &Column| {
            let Column::Field((name, field)) = column else { return Role::default() };
            let may_be_empty = matches!(field, ValueType::Option(_)) || is_text(field);
            let is_key = !may_be_empty && known.key.iter().any(|part| is_same_name(part, name));
            Role { is_field: true, is_number: is_number(field), is_key }
        };
        let mut columns: Vec<Role> = columns.iter().map(role).collect();
        columns.truncate(columns.iter().rposition(|role| role.is_field).map_or(0, |last| last + 1));
        Remarks { columns, ..Remarks::default() }
    }

    /// Returns whether a row is a remark, and counts it. The row has a cell that is not empty.
    pub(super) fn skips(&mut self, place: Place, cells: &[Cell]) -> bool {
        let cells: Vec<&str> = cells.iter().map(|cell| &*cell.text).collect();
        let kind = self.kind(place, &cells);
        self.has_rows |= kind.is_none();
        kind.map(|kind| self.skipped.entry(kind).or_insert((place, 0)).1 += 1).is_some()
    }

    fn kind(&mut self, place: Place, cells: &[&str]) -> Option<&'static str> {
        let is_number = |position: usize| self.columns.get(position).is_some_and(|role| role.is_number);
        let is_short = cells.len() < self.columns.len();
        // In a column of text, `#12` is the beginning of a record that is cut off.
        let is_numbered = cells[0].strip_prefix('#').is_some_and(|rest| rest.starts_with(char::is_alphanumeric));
        if is_short && !is_numbered && is_comment(cells[0].as_bytes()) {
            return Some("comments");
        }
        let lacks_key = self.columns.iter().zip(cells).any(|(role, cell)| role.is_key && cell.is_empty());
        let mut filled = cells.iter().enumerate().filter(|(_, cell)| !cell.is_empty());
        let is_unit = |(position, cell): (usize, &&str)| is_number(position) && !cell.contains(char::is_numeric);
        if !self.has_rows && lacks_key && filled.clone().all(is_unit) {
            return Some("units");
        }
        let (position, label) = filled.next()?;
        let has_totals = TOTALS.iter().any(|word| label.trim_end_matches(':').eq_ignore_ascii_case(word))
            && filled.all(|(_, cell)| !cell.contains(char::is_alphabetic));
        let is_certain = lacks_key || is_number(position);
        self.doubtful = (has_totals && !is_certain).then_some(place);
        (has_totals && is_certain).then_some("totals")
    }

    /// Returns what the user must know at the end of the table.
    pub(super) fn take_notices(&mut self) -> impl Iterator<Item = String> + use<> {
        let skipped = take(&mut self.skipped).into_iter().map(|(kind, (first, rows))| {
            format!("Skipped {} with {kind}, {} {first}.", counted(rows, "row"), if rows == 1 { "in" } else { "from" })
        });
        let doubtful = |place| format!("The last row, in {place}, is read as a record: remove it if it has totals.");
        skipped.chain(self.doubtful.take().map(doubtful))
    }
}

fn is_number(field: &ValueType) -> bool {
    match field {
        ValueType::Option(inner) => is_number(inner),
        _ => matches!(field, ValueType::Integer | ValueType::Float | ValueType::Decimal),
    }
}
