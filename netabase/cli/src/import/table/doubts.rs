//! Notes the cells that are imported as they are, although their file may mean something else.

use std::collections::BTreeMap;
use std::mem::take;

use netabase::tools::ValueType;

use super::cells::Cell;
use super::column::Column;
use crate::import::row::Place;

/// Databases export a missing value as one of these.
const NULLS: [&str; 2] = [r"\N", "NULL"];

/// The first place of each kind.
#[derive(Default)]
pub(super) struct Doubts {
    nulls: BTreeMap<&'static str, Place>,
    swallowed_rows: Option<Place>,
}

impl Doubts {
    pub(super) fn note(&mut self, place: Place, columns: &[Column], cells: &[Cell], separator: u8) {
        for (column, Cell { text, is_quoted }) in columns.iter().zip(cells) {
            let is_optional_text =
                matches!(column, Column::Field((_, ValueType::Option(some))) if **some == ValueType::Text);
            if let Some(null) = NULLS.into_iter().find(|null| is_optional_text && !is_quoted && null == text) {
                self.nulls.entry(null).or_insert(place);
            }
            // Many programs write TSV without quoting. Two quotes in different rows then look like one cell.
            if separator == b'\t' && text.contains('\t') && text.contains('\n') {
                self.swallowed_rows.get_or_insert(place);
            }
        }
    }

    /// `chosen_null` is the text of `--null`.
    pub(super) fn take_notices(&mut self, chosen_null: Option<&str>) -> Vec<String> {
        let nulls = take(&mut self.nulls).into_iter().filter(|(null, _)| Some(*null) != chosen_null);
        let nulls = nulls.map(|(null, place)| {
            format!("The cell {null}, first in {place}, is kept as text. If it means no value, add `--null '{null}'`.")
        });
        let swallowed = self.swallowed_rows.take().map(|place| {
            format!("A quoted cell in {place} has tabs and line ends. If these are further rows, add `--no-quotes`.")
        });
        nulls.chain(swallowed).collect()
    }
}
