//! Finds the unit of a column with Unix times. A wrong one would turn 2023 into 1970, so each doubt is a refusal.

use crate::arguments::Import;
use crate::failure::{Failure, Result};
use crate::import::is_same_name;
use crate::import::report::Report;
use crate::sqlite::{Column, Database, Table, TimeUnit, UnitEvidence, quoted};

/// A column whose field is an instant.
pub(super) struct TimeColumn {
    /// As in `--time-unit`: `post.created_at`.
    label: String,
    unit: Unit,
}

#[derive(Clone, Copy)]
enum Unit {
    Named(TimeUnit),
    Evident(TimeUnit),
    Unknown,
}

impl TimeColumn {
    /// Returns the time in RFC 3339.
    pub(super) fn format(&self, number: i64) -> Result<String, String> {
        let label = &self.label;
        let unit = match self.unit {
            Unit::Named(unit) => unit,
            Unit::Evident(unit) if !unit.is_doubtful_for(number) => unit,
            Unit::Evident(unit) => {
                return Err(format!(
                    "{number} is far from the other times: correct it, or confirm it with `--time-unit {label}={unit}`"
                ));
            }
            Unit::Unknown => {
                return Err(format!(
                    "the unit of {number} is unclear: if it is a Unix time, add `--time-unit {label}=UNIT`"
                ));
            }
        };
        unit.format(number)
            .ok_or_else(|| format!("{number} {unit} since 1970 end in no year from 0 to 9999: correct it"))
    }
}

pub(super) struct TimeColumns<'t> {
    database: &'t Database,
    report: &'t Report<'t>,
    /// The values of `--time-unit` that have matched no column so far.
    unused: Vec<(&'t str, TimeUnit)>,
}

impl<'t> TimeColumns<'t> {
    pub(super) fn new(database: &'t Database, import: &'t Import, report: &'t Report<'t>) -> Self {
        let unused = import.time_units.iter().map(|named| (named.column.as_str(), named.unit)).collect();
        TimeColumns { database, report, unused }
    }

    pub(super) fn find_unit(&mut self, table: &Table, column: &Column) -> Result<TimeColumn> {
        let label = format!("{}.{}", table.record_name, column.field);
        let original = format!("{}.{}", table.name, column.name);
        let named = self.unused.iter().position(|(name, _)| is_same_name(name, &label) || *name == original);
        if let Some(position) = named {
            let (_, unit) = self.unused.remove(position);
            return Ok(TimeColumn { label, unit: Unit::Named(unit) });
        }

        let unit = match self.evidence(table, column).map_err(|error| self.database.failure(&error))? {
            UnitEvidence::Absent => Unit::Unknown,
            UnitEvidence::One { unit, .. } => {
                self.report.notice(&format!("The numbers in `{label}` are read as {unit} since 1970."));
                Unit::Evident(unit)
            }
            UnitEvidence::Mixed { seconds, milliseconds } => {
                return Err(Failure::Usage(format!(
                    "`{label}` seems to mix seconds such as {seconds} with milliseconds such as {milliseconds}, so nothing \
                     is stored: convert them to one unit in a copy of the file. If they do have one unit, add \
                     `--time-unit {label}=UNIT`"
                )));
            }
        };
        Ok(TimeColumn { label, unit })
    }

    /// Fails if a value of `--time-unit` has had no effect.
    pub(super) fn finish(self) -> Result {
        let Some((name, _)) = self.unused.first() else { return Ok(()) };
        Err(Failure::Usage(format!(
            "`--time-unit` names `{name}` twice, or that is no imported column with an instant such as `DateTime<Utc>`: \
             correct or omit it"
        )))
    }

    fn evidence(&self, table: &Table, column: &Column) -> rusqlite::Result<UnitEvidence> {
        let value = &column.sql;
        let sql = format!("SELECT {value} FROM {} WHERE typeof({value}) = 'integer'", quoted(&table.name));

        let mut evidence = UnitEvidence::default();
        for number in self.database.connection().prepare(&sql)?.query_map([], |row| row.get(0))? {
            evidence.add(number?);
        }
        Ok(evidence)
    }
}
