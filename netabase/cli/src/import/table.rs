//! Reads the rows of CSV and TSV: finds the header and the separator, and turns each row into a record.

mod cells;
mod column;
mod doubts;
mod remark;

use netabase::tools::ValueType;
use serde_json::{Map, Value};

use self::cells::{Cell, CellReader, Cells};
use self::column::{Column, Field};
use self::doubts::Doubts;
use self::remark::Remarks;
use super::json::parse_cell;
use super::row::{Known, Row};
use super::spelling::{field_list, find_name};
use super::text::Text;
use crate::arguments::Import;
use crate::cell::{DEFAULT, is_spelled, is_text, unmarked};
use crate::failure::{Failure, Result};
use crate::output::shortened;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The header must be within this many bytes and lines.
const HEAD_BYTES: usize = 256 << 10;
const HEAD_LINES: usize = 50;

pub(super) struct Table {
    reader: CellReader,
    /// The text of the header, with its line end.
    pub(super) header: String,
    /// The parts of the input that are not imported, until the caller takes them.
    pub(super) notices: Vec<String>,
    columns: Vec<Column>,
    /// The number of cells in most rows. It can differ from that of the header, for example if each row ends with a separator.
    usual_width: Option<usize>,
    /// The cell that means `None`.
    null: Option<String>,
    remarks: Remarks,
    doubts: Doubts,
}

impl Table {
    pub(super) fn new(mut text: Text, known: &Known, fields: &[Field], import: &Import) -> Result<Table> {
        let head = text.head(HEAD_BYTES)?;
        let Some((start, separator)) = find_header(head, fields) else {
            // If the header is in another encoding, this reports that.
            let length = head.len();
            text.consume(length);
            text.peek()?;
            return Err(Failure::Usage(format!(
                "this is not JSON, and none of its first {HEAD_LINES} lines is the header of a table: the fields are {}",
                field_list(fields)
            )));
        };
        text.consume(start);

        let notices = Vec::from_iter((start > 0).then(|| format!("The table begins in line {}.", text.place().line)));
        let mut reader = CellReader::new(text, separator, !import.dialect.no_quotes);
        let Cells { place, text, cells } = reader.next()?.expect("the header was found");
        let mut table = Table {
            usual_width: reader.usual_width(HEAD_BYTES)?,
            reader,
            header: text + "\n",
            notices,
            columns: Vec::new(),
            null: import.dialect.null.clone(),
            remarks: Remarks::default(),
            doubts: Doubts::default(),
        };

        let names = cells.map(|cells| Vec::from_iter(cells.into_iter().map(|cell| cell.text)));
        let columns = names.and_then(|names| table.name_columns(&names, fields, import.spellings.ignore_unknown));
        columns.map_err(|reason| Failure::Usage(format!("{place}: {reason}")))?;
        Ok(Table { remarks: Remarks::new(&table.columns, known), ..table })
    }

    pub(super) fn separator(&self) -> u8 {
        self.reader.separator
    }

    fn name_columns(&mut self, names: &[String], fields: &[Field], ignores_unknown: bool) -> Result<(), String> {
        let found: Vec<Option<&Field>> = names.iter().map(|name| find_field(name, fields)).collect();
        // If each field has a column, no other column can be a misspelled one.
        let may_ignore = ignores_unknown || fields.iter().all(|field| found.contains(&Some(field)));
        for (position, (name, field)) in names.iter().zip(&found).enumerate() {
            let name = shortened(name);
            self.columns.push(match field {
                Some((twice, _)) if found[..position].contains(field) => {
                    return Err(format!("two columns are named `{twice}`: rename or remove one"));
                }
                Some(field) => Column::Field((*field).clone()),
                None if name.is_empty() && !ignores_unknown => Column::Empty,
                None if may_ignore => {
                    self.notices.push(format!("The column `{name}` is no field, and is not imported."));
                    Column::Ignored
                }
                None => {
                    let fields = field_list(fields);
                    return Err(format!(
                        "the column `{name}` is no field: rename it to one of {fields}, or add `--ignore-unknown`"
                    ));
                }
            });
        }
        Ok(())
    }

    pub(super) fn next(&mut self) -> Result<Option<Row>> {
        while let Some(Cells { place, text, cells }) = self.reader.next()? {
            if let Ok(cells) = &cells {
                if cells.iter().all(|cell| cell.text.is_empty()) || self.remarks.skips(place, cells) {
                    continue;
                }
                self.doubts.note(place, &self.columns, cells, self.reader.separator);
            }
            return Ok(Some(Row { place, text, record: cells.and_then(|cells| self.record(&cells)) }));
        }
        self.notices.extend(self.remarks.take_notices());
        self.notices.extend(self.doubts.take_notices(self.null.as_deref()));
        Ok(None)
    }

    fn record(&self, cells: &[Cell]) -> Result<Value, String> {
        let separator = char::from(self.separator());
        let mut beyond_names = cells.iter().enumerate().filter(|(position, cell)| {
            matches!(self.columns.get(*position), Some(Column::Empty) | None) && !cell.text.is_empty()
        });
        if let Some((position, cell)) = beyond_names.next() {
            return Err(format!(
                "column {} has no name, but the value {:?}: name the column, or put a cell that contains {separator:?} in quotes",
                position + 1,
                shortened(&cell.text),
            ));
        }
        self.check_width(cells.len())?;

        let mut record = Map::new();
        for (column, cell) in self.columns.iter().zip(cells) {
            let Column::Field((name, value_type)) = column else { continue };
            let value = self.value(cell, value_type).map_err(|reason| format!("`{name}`: {reason}"))?;
            record.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(record.into())
    }

    /// A missing or a further cell would move the later ones into other fields.
    fn check_width(&self, width: usize) -> Result<(), String> {
        let up_to_last =
            |is_wanted: fn(&Column) -> bool| self.columns.iter().rposition(is_wanted).map_or(0, |last| last + 1);
        let named = up_to_last(|column| !matches!(column, Column::Empty));
        let has_all_fields = width >= up_to_last(|column| matches!(column, Column::Field(_)));
        let is_expected = match self.usual_width {
            Some(usual) if usual == width => has_all_fields,
            _ => width == self.columns.len() || width == named,
        };

        if is_expected {
            Ok(())
        } else if width < self.columns.len() {
            Err(format!("the header has {named} columns, but this row only {width}: add the missing cells"))
        } else {
            Err(format!(
                "the header has {named} columns, but this row {width}: put a cell that contains {:?} in quotes",
                char::from(self.separator())
            ))
        }
    }

    fn value(&self, cell: &Cell, value_type: &ValueType) -> Result<Option<Value>, String> {
        match (value_type, &self.null) {
            (ValueType::Option(_), Some(null)) if !cell.is_quoted && cell.text == *null => Ok(Some(Value::Null)),
            (ValueType::Option(some), Some(_)) if is_text(some) && cell.is_quoted => value(&cell.text, some),
            _ => value(&cell.text, value_type),
        }
    }
}

/// Returns the start of the first line that names the most fields, and its separator.
fn find_header(head: &[u8], fields: &[Field]) -> Option<(usize, u8)> {
    let (mut best, mut most, mut start, mut lines) = (None, 0, 0, 0);
    for line in head[..head.len().min(HEAD_BYTES)].split(|byte| b"\r\n".contains(byte)) {
        for separator in SEPARATORS {
            let names = line.split(|byte| *byte == separator).map(String::from_utf8_lossy);
            let named = names.filter(|name| find_field(name.trim().trim_matches('"'), fields).is_some()).count();
            if named > most {
                (best, most) = (Some((start, separator)), named);
            }
        }
        (start, lines) = (start + line.len() + 1, lines + usize::from(!line.is_empty()));
        if lines == HEAD_LINES || most >= fields.len() {
            break;
        }
    }
    best
}

fn find_field<'f>(column: &str, fields: &'f [Field]) -> Option<&'f Field> {
    find_name(unmarked(column).unwrap_or(column), fields, |(name, _)| name)
}

/// Returns the value of a cell. `None` leaves the field to its default.
fn value(cell: &str, value_type: &ValueType) -> Result<Option<Value>, String> {
    if let Some(text) = unmarked(cell) {
        return Ok(Some(text.into()));
    }
    Ok(match value_type {
        _ if cell == DEFAULT => None,
        ValueType::Option(_) if cell.is_empty() => Some(Value::Null),
        ValueType::Option(inner) => value(cell, inner)?,
        _ if is_text(value_type) => Some(cell.into()),
        _ if cell.is_empty() => None,
        _ if is_spelled(value_type) => Some(cell.into()),
        ValueType::Bool | ValueType::Integer | ValueType::Float => Some(cell.into()),
        ValueType::Enum(variants) if variants.iter().any(|(name, _)| name == cell) => Some(cell.into()),
        _ => Some(parse_cell(cell, value_type)?.unwrap_or_else(|| cell.into())),
    })
}
