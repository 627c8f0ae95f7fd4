//! The arguments of `import`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;

use crate::sqlite::TimeUnit;
use crate::utc_offset::parse_offset;

#[derive(Args)]
pub(crate) struct Import {
    /// A SQLite file, an export, JSON, CSV or TSV [default: standard input]
    ///
    /// Each table of a SQLite file goes to the record type with its name, in any case, also in the singular. Times without a zone
    /// are in UTC. An instant can also be Unix seconds or milliseconds, a UUID a blob, and a list or a struct JSON text.
    /// Only NULL becomes `None`, unless you add `--null`.
    ///
    /// A private copy of a SQLite file and its checks need room in TMPDIR. Outside of WAL mode, your app cannot commit while
    /// the file is copied. Access rules, concurrent writes and indexes whose fields match no column, such as computed ones, can
    /// still refuse a row later. Rows in a cycle arrive if one of its references is an `Option`.
    pub(crate) file: Option<PathBuf>,
    /// The type of the records. An export does not need it. In a SQLite file, it selects one table
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) record_type: Option<String>,
    /// Report each row that does not fit its type, and store nothing
    ///
    /// Unique indexes and references are checked only in a SQLite file. If a row is refused, the exit code is 2, or 0 with
    /// `--bad-rows`.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Skip the rows that are refused, and write them to this new file
    ///
    /// You can correct the file and import it. The exit code is 0. Text in a wrong encoding still stops the import.
    ///
    /// In a SQLite file, this also skips the rows that refer to a refused one. The new file is then an export.
    #[arg(long, value_name = "FILE")]
    pub(crate) bad_rows: Option<PathBuf>,
    /// Store only the rows whose key has no record. Without this, a row replaces the whole record with its key
    ///
    /// Use it to copy removed records from a backup. Of several rows with one key, it stores the first that fits. It does not
    /// apply to a SQLite file.
    #[arg(long, conflicts_with = "generate_keys")]
    pub(crate) keep_existing: bool,
    /// The encoding of the file, such as windows-1252 [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    /// Generate the key of each row. A second import then stores the rows again, and a dry run uses up numbers
    #[arg(long, requires = "record_type")]
    pub(crate) generate_keys: bool,
    /// The unit of the Unix times in a column of a SQLite file, as in post.created=milliseconds. Repeat it for more columns
    ///
    /// UNIT is seconds, milliseconds, microseconds or nanoseconds. Without this option, the numbers of a column must be clearly
    /// seconds or clearly milliseconds.
    #[arg(long = "time-unit", value_name = "TABLE.COLUMN=UNIT", value_parser = column_unit)]
    pub(crate) time_units: Vec<ColumnUnit>,
    #[command(flatten)]
    pub(crate) dialect: Dialect,
    #[command(flatten)]
    pub(crate) spellings: Spellings,
}

#[derive(Clone)]
pub(crate) struct ColumnUnit {
    /// With its table: `post.created`.
    pub(crate) column: String,
    pub(crate) unit: TimeUnit,
}

#[derive(Args, Clone)]
pub(crate) struct Dialect {
    /// Read the quotes in a table as a part of the text, as in the TSV of `sqlite3 -tabs`
    #[arg(long)]
    pub(crate) no_quotes: bool,
    /// The cell for a missing value, such as NULL. In an optional text, an empty cell is then the empty text if it has quotes
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) null: Option<String>,
}

#[derive(Args)]
pub(crate) struct Spellings {
    /// Leave out the fields, columns and tables that the schema does not have
    #[arg(long)]
    pub(crate) ignore_unknown: bool,
    /// The decimal mark, for numbers such as 1,234
    #[arg(long, value_name = "MARK")]
    pub(crate) decimal: Option<DecimalMark>,
    /// The order of day and month, for dates such as 03/04/2026
    ///
    /// 03.04.2026 begins with the day, except with mdy.
    #[arg(long, value_name = "ORDER")]
    pub(crate) date_order: Option<DateOrder>,
    /// The zone of times that have none: UTC, or an offset such as +01:00. It is the same in summer and in winter
    #[arg(long, value_name = "OFFSET", value_parser = parse_offset, allow_hyphen_values = true)]
    pub(crate) utc_offset: Option<i32>,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DecimalMark {
    Point,
    Comma,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DateOrder {
    Dmy,
    Mdy,
}

fn column_unit(text: &str) -> Result<ColumnUnit, &'static str> {
    let (column, unit) = text.rsplit_once('=').ok_or("name the column, as in post.created=milliseconds")?;
    let unit = TimeUnit::from_str(unit, true).map_err(|_| "use seconds, milliseconds, microseconds or nanoseconds")?;
    Ok(ColumnUnit { column: column.to_owned(), unit })
}

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or("use a name such as windows-1252, shift_jis or gbk")
}
