//! Finds the record type of each table, and the field of each column.

use netabase::tools::ValueType;
use netabase::{Error, JsonRecords, JsonType};
use serde_json::json;

use super::constraint::Constraint;
use super::times::TimeColumns;
use super::value::Field;
use crate::arguments::Import;
use crate::failure::{Failure, Result};
use crate::import::report::Report;
use crate::import::spelling::{field_list, find_name};
use crate::sqlite::{Column, Database, Scan, Table, quoted};

pub(super) struct Mapping {
    /// Among the imported tables.
    pub(super) position: usize,
    pub(super) table: Table,
    pub(super) scan: Scan,
    pub(super) record_type: JsonType,
    pub(super) fields: Vec<Field>,
    pub(super) constraints: Vec<Constraint>,
    /// The greatest number that the table has used, if the key of the record type is generated.
    pub(super) last_number: Option<u64>,
}

struct Mapper<'m> {
    database: &'m Database,
    records: &'m JsonRecords,
    import: &'m Import,
    report: &'m Report<'m>,
    /// One line for each table or column that has no counterpart.
    unknown: Vec<String>,
}

pub(super) async fn map_tables(
    database: &Database,
    records: &JsonRecords,
    import: &Import,
    report: &Report<'_>,
) -> Result<Vec<Mapping>> {
    let mut mapper = Mapper { database, records, import, report, unknown: Vec::new() };
    let pairs = mapper.pair_tables()?;
    let names: Vec<_> = pairs.iter().map(|(_, record_type)| record_type.name.clone()).collect();

    let mut time_columns = TimeColumns::new(database, import, report);
    let mut mappings = Vec::new();
    for (position, (table, record_type)) in pairs.into_iter().enumerate() {
        let mut fields = mapper.fields(&table, &record_type.name).await?;
        for field in fields.iter_mut().filter(|field| field.value_type == ValueType::Instant) {
            field.times = Some(time_columns.find_unit(&table, &table.columns[field.column])?);
        }

        let scan = Scan::new(database.connection(), &table).map_err(|error| database.failure(&error))?;
        let constraints = Constraint::all(&record_type, &fields, &names);
        let last_number = mapper.last_number(&table, &record_type.name, &fields)?;
        mappings.push(Mapping { position, table, scan, record_type, fields, constraints, last_number });
    }

    if !mapper.unknown.is_empty() {
        let advice =
            "Nothing is stored. `netabase schema FILE` prints matching structs, and `--ignore-unknown` skips these.";
        return Err(Failure::Usage(format!("{}\n{advice}", mapper.unknown.join("\n"))));
    }
    time_columns.finish()?;
    Ok(mappings)
}

impl Mapper<'_> {
    fn pair_tables(&mut self) -> Result<Vec<(Table, JsonType)>> {
        let catalog = self.database.catalog()?;
        for skipped in &catalog.skipped_tables {
            self.report.notice(&format!("The import skips {skipped}."));
        }

        let chosen = self.import.record_type.as_deref();
        let types = chosen.map_or_else(|| self.records.types(), |name| Ok(vec![self.records.describe(name)?]))?;
        let names: Vec<_> = types.iter().map(|it| it.name.clone()).collect();
        let spellings: Vec<_> = catalog.tables.iter().map(type_names).collect();

        let mut pairs = Vec::new();
        for (table, found) in catalog.tables.into_iter().zip(assign(&spellings, &names)) {
            match found {
                Some(position) => pairs.push((table, types[position].clone())),
                None if chosen.is_some() => {}
                None => self.note_unknown(
                    &format!("table `{}` has no record type", table.name.escape_debug()),
                    &format!("add one with the name `{}`", table.record_name),
                ),
            }
        }

        match chosen {
            Some(name) if pairs.is_empty() => {
                Err(Failure::Usage(format!("the file has no table for `{name}`: give both the same name")))
            }
            _ => Ok(pairs),
        }
    }

    async fn fields(&mut self, table: &Table, record_type: &str) -> Result<Vec<Field>> {
        let table_name = table.name.escape_debug();
        let ValueType::Struct(declared) = self.records.field_types(record_type).await? else {
            let reason = format!("the table `{table_name}` needs a struct with field names and without `flatten`");
            return Err(Failure::Usage(reason));
        };

        let generated = self.records.generated_field(record_type)?;
        let field_names = |column: &Column| match &generated {
            Some(key) if column.is_added => vec![column.field.clone(), key.clone()],
            _ => vec![column.field.clone(), column.name.clone()],
        };
        let spellings: Vec<_> = table.columns.iter().map(field_names).collect();
        let names: Vec<_> = declared.iter().map(|(name, _)| name.clone()).collect();

        let mut fields = Vec::new();
        for (position, (column, found)) in table.columns.iter().zip(assign(&spellings, &names)).enumerate() {
            match found.map(|found| &declared[found]) {
                Some((name, value_type)) => {
                    let mut field = Field::new(position, name, value_type);
                    field.is_byte_list = self.is_byte_list(record_type, &field).await?;
                    fields.push(field);
                }
                None if column.is_added => {}
                None => self.note_unknown(
                    &format!("column `{}` of the table `{table_name}` has no field", column.name.escape_debug()),
                    &format!("`{record_type}` has {}", field_list(&declared)),
                ),
            }
        }
        Ok(fields)
    }

    fn note_unknown(&mut self, finding: &str, advice: &str) {
        if self.import.spellings.ignore_unknown {
            self.report.notice(&format!("The {finding}, and is not imported."));
        } else {
            self.unknown.push(format!("the {finding}: {advice}"));
        }
    }

    /// In a record that is stored as JSON, only the Rust type tells bytes from a `serde_json::Value`: it refuses 256.
    async fn is_byte_list(&self, record_type: &str, field: &Field) -> Result<bool> {
        if field.value_type != ValueType::Other {
            return Ok(false);
        }
        let Some(example) = self.records.example(record_type).await? else { return Ok(false) };

        let length = example[&field.name].as_array().map_or(0, Vec::len).max(1);
        let probes = [255, 256].map(|number| {
            let mut probe = example.clone();
            probe[&field.name] = json!(vec![number; length]);
            probe
        });

        // The check of the app may refuse a made-up record, but only after its type has accepted it.
        let outcomes = self.records.check_records(record_type, &probes).await?;
        let fits = outcomes.iter().map(|outcome| matches!(outcome, Ok(_) | Err(Error::CheckFailed { .. })));
        Ok(fits.eq([true, false]))
    }

    /// Includes the rows that are deleted or refused.
    fn last_number(&self, table: &Table, record_type: &str, fields: &[Field]) -> Result<Option<u64>> {
        let generated = self.records.generated_field(record_type)?;
        let Some(key) = fields.iter().find(|field| Some(&field.name) == generated.as_ref()) else { return Ok(None) };
        let last = self.greatest_integer(table, key.column)?.max(table.sequence);
        Ok(last.and_then(|last| last.try_into().ok()))
    }

    fn greatest_integer(&self, table: &Table, column: usize) -> Result<Option<i64>> {
        let values =
            format!("SELECT {} COLLATE BINARY AS value FROM {}", table.columns[column].sql, quoted(&table.name));
        let sql = format!("SELECT max(value) FROM ({values}) WHERE typeof(value) = 'integer'");
        self.database.connection().query_row(&sql, [], |row| row.get(0)).map_err(|error| self.database.failure(&error))
    }
}

/// Returns the names that the record type of a table can have: `categories` also fits `Category`.
fn type_names(table: &Table) -> Vec<String> {
    let singular = |(plural, ending)| Some(format!("{}{ending}", table.record_name.strip_suffix(plural)?));
    let singulars = [("s", ""), ("es", ""), ("ies", "y")].into_iter().filter_map(singular);
    [table.record_name.clone(), table.name.clone()].into_iter().chain(singulars).collect()
}

/// Returns a position in `names` for each list of spellings, and none twice. Earlier spellings win: the table `users` does not
/// take the type `user` from the table `user`.
fn assign(spellings: &[Vec<String>], names: &[String]) -> Vec<Option<usize>> {
    let mut assigned = vec![None; spellings.len()];
    for rank in 0..spellings.iter().map(Vec::len).max().unwrap_or(0) {
        for (owner, own) in spellings.iter().enumerate() {
            let found = own.get(rank).and_then(|spelling| find_name(spelling, names, |name| name));
            let position = names.iter().position(|name| Some(name) == found);
            if assigned[owner].is_none() && !assigned.contains(&position) {
                assigned[owner] = position;
            }
        }
    }
    assigned
}
