//! Reads the rows of CSV and TSV: finds the header and the separator, and turns each row into a record.

mod column;
mod remark;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use netabase::tools::ValueType;
use serde_json::{Map, Value};

use self::column::{Column, Field};
use self::remark::Remarks;
use super::json::{RECORD_BYTES_MAX, parse_cell, too_large};
use super::row::{Known, Place, Row};
use super::spelling::{field_list, find_name};
use super::text::{Text, into_string};
use crate::cell::{DEFAULT, unmarked};
use crate::failure::{Failure, Result};
use crate::output::shortened;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The header must be within this many bytes and lines.
const HEAD_BYTES: usize = 256 << 10;
const HEAD_LINES: usize = 50;
const CELLS_MAX: usize = 65_536;

pub(super) struct Table {
    text: Text,
    reader: Reader,
    pub(super) separator: u8,
    /// The text of the header, with its line end.
    pub(super) header: String,
    /// The parts of the input that are not imported, until the caller takes them.
    pub(super) notices: Vec<String>,
    columns: Vec<Column>,
    remarks: Remarks,
}

/// A row as it is written, and its cells.
struct Cells {
    place: Place,
    text: String,
    cells: Result<Vec<String>, String>,
}

impl Table {
    pub(super) fn new(mut text: Text, known: &Known, fields: &[Field], ignores_unknown: bool) -> Result<Table> {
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
        let reader = ReaderBuilder::new().delimiter(separator).build();
        let (header, columns, remarks) = Default::default();
        let mut table = Table { text, reader, separator, header, notices, columns, remarks };
        let Cells { place, text, cells } = table.cells()?.expect("the header was found");
        let columns = cells.and_then(|names| table.name_columns(&names, fields, ignores_unknown));
        columns.map_err(|reason| Failure::Usage(format!("{place}: {reason}")))?;
        Ok(Table { header: text + "\n", remarks: Remarks::new(&table.columns, known), ..table })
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
        while let Some(Cells { place, text, cells }) = self.cells()? {
            if cells.as_ref().is_ok_and(|cells| cells.iter().all(String::is_empty)) {
                continue;
            }
            if !cells.as_ref().is_ok_and(|cells| self.remarks.skips(place, cells)) {
                return Ok(Some(Row { place, text, record: cells.and_then(|cells| self.record(&cells)) }));
            }
        }
        self.notices.extend(self.remarks.take_notices());
        Ok(None)
    }

    fn record(&self, cells: &[String]) -> Result<Value, String> {
        let named =
            self.columns.iter().rposition(|column| matches!(column, Column::Field(_))).map_or(0, |last| last + 1);
        if cells.len() < named {
            return Err(format!(
                "the header has {named} columns, but this row only {}: add the missing cells",
                cells.len()
            ));
        }
        let mut record = Map::new();
        for (position, cell) in cells.iter().enumerate() {
            match self.columns.get(position) {
                Some(Column::Field((name, value_type))) => {
                    let value = value(cell, value_type).map_err(|reason| format!("`{name}`: {reason}"))?;
                    record.extend(value.map(|value| (name.clone(), value)));
                }
                Some(Column::Ignored) => {}
                Some(Column::Empty) | None if cell.is_empty() => {}
                Some(Column::Empty) | None => {
                    return Err(format!(
                        "column {} has no name, but the value {:?}: name the column, or put a cell that contains {:?} in quotes",
                        position + 1,
                        shortened(cell),
                        char::from(self.separator)
                    ));
                }
            }
        }
        Ok(record.into())
    }

    /// Reads the next row. Spaces around a cell only count inside its quotes.
    fn cells(&mut self) -> Result<Option<Cells>> {
        if self.text.skip(|byte| b" \r\n".contains(&byte))?.is_none() {
            return Ok(None);
        }
        let place = self.text.place();
        let (mut raw, mut cells, mut is_misquoted) = (Vec::new(), Vec::new(), false);
        loop {
            let (start, is_quoted) = (raw.len(), self.text.skip(|byte| byte == b' ')? == Some(b'"'));
            let (cell, is_last) = self.cell(place, &mut raw)?;
            let written = raw[start..].trim_ascii_end();
            if is_quoted {
                let content = &cell[..cell.len().saturating_sub(raw.len() - start - written.len())];
                let quotes = memchr::memchr_iter(b'"', content).count();
                is_misquoted |= !written.ends_with(b"\"") || written.len() != content.len() + quotes + 2;
                cells.push(into_string(content.to_vec()));
            } else {
                cells.push(into_string(cell).trim().to_owned());
            }
            if is_last {
                break;
            }
            if cells.len() == CELLS_MAX {
                return Err(Failure::Usage(format!("{place}: the row has more than {CELLS_MAX} cells")));
            }
            raw.push(self.separator);
        }
        let misquoted =
            "a cell begins with a quote, but does not end with one: put it in quotes, and double those inside";
        Ok(Some(Cells {
            place,
            text: into_string(raw),
            cells: if is_misquoted { Err(misquoted.into()) } else { Ok(cells) },
        }))
    }

    /// Reads a cell, and appends it to `raw` as it is written. Returns its content, and whether the row ends.
    fn cell(&mut self, place: Place, raw: &mut Vec<u8>) -> Result<(Vec<u8>, bool)> {
        let (mut cell, mut part) = (Vec::new(), [0; 1024]);
        loop {
            let next = self.text.peek()?;
            let (result, read, written) = self.reader.read_field(next, &mut part);
            raw.extend_from_slice(&next[..read]);
            cell.extend_from_slice(&part[..written]);
            self.text.consume(read);
            match result {
                _ if raw.len() > RECORD_BYTES_MAX => {
                    return Err(Failure::Usage(format!("{place}: {}, or a quote is not closed", too_large())));
                }
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end } => {
                    // Without the separator or the line end, which the last cell of the input may lack.
                    raw.truncate(raw.len() - read.min(1));
                    return Ok((cell, record_end));
                }
                ReadFieldResult::End => return Ok((cell, true)),
            }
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
        ValueType::Text => Some(cell.into()),
        _ if cell.is_empty() => None,
        ValueType::Bool | ValueType::Integer | ValueType::Float => Some(cell.into()),
        ValueType::Enum(variants) if variants.iter().any(|(name, _)| name == cell) => Some(cell.into()),
        _ => Some(parse_cell(cell)?.unwrap_or_else(|| cell.into())),
    })
}
