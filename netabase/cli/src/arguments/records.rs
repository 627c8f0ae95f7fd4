//! The arguments that name, select and sort records.

use std::ops::RangeInclusive;

use clap::Args;

#[derive(Args)]
pub(crate) struct RecordName {
    /// The record type, as `status` prints it
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// The key: 7, Paris, or a JSON array if it has several fields
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: String,
}

#[derive(Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Selection {
    /// The record type, as `status` prints it
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// Select and sort by this index instead of the key: city, or by_city as in Rust
    #[arg(long)]
    pub(crate) index: Option<String>,
    /// Only this value, or these first fields of several
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["starts_with", "from", "above", "below", "through"])]
    pub(crate) equals: Option<String>,
    /// Only values that begin with this text
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["from", "above", "below", "through"])]
    pub(crate) starts_with: Option<String>,
    /// Only this value and greater ones
    #[arg(long, value_name = "VALUE")]
    pub(crate) from: Option<String>,
    /// Only greater values
    #[arg(long, value_name = "VALUE", conflicts_with = "from")]
    pub(crate) above: Option<String>,
    /// Only this value and smaller ones
    #[arg(long, value_name = "VALUE", conflicts_with = "below")]
    pub(crate) through: Option<String>,
    /// Only smaller values
    #[arg(long, value_name = "VALUE")]
    pub(crate) below: Option<String>,
    /// Only these first fields. The options above then apply to the next field
    #[arg(long, value_name = "VALUE")]
    pub(crate) leading: Option<String>,
    /// A condition on an index or a filter: NAME=VALUE, also with !=, <, <=, > and >=. NAME alone needs any value, !NAME none
    ///
    /// It can also be any condition in JSON: `{"index": "city", "any_of": ["Oslo", "Rome"]}`
    #[arg(long = "where", value_name = "CONDITION")]
    pub(crate) conditions: Vec<String>,
}

#[derive(Args)]
pub(crate) struct Order {
    /// Sort by this index or filter [default: that of --index, or the key]
    #[arg(long, value_name = "NAME")]
    pub(crate) order_by: Option<String>,
    /// Begin with the greatest value
    #[arg(long)]
    pub(crate) reverse: bool,
    /// The maximum number of records [default: 100 in a table, otherwise all]
    #[arg(long)]
    pub(crate) limit: Option<usize>,
}

#[derive(Args)]
pub(crate) struct Undo {
    /// The record type that the mistaken call has named
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// The rounds of the mistake: 4711, or 4711-4790 [default: list the removals with their rounds]
    #[arg(value_parser = rounds)]
    pub(crate) rounds: Option<RangeInclusive<u64>>,
    /// Only the removal of this record, with what it has taken along
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) key: Option<String>,
    /// Use the history of this node. Eventually consistent types need it, since each node has its own rounds for them
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<String>,
    /// Accept a history that may lack a part of the removal
    #[arg(long, requires = "rounds")]
    pub(crate) partial: bool,
    /// Restore the records. Without this, the command only shows its plan
    #[arg(long, requires = "rounds")]
    pub(crate) yes: bool,
    /// The maximum number of rows in the list
    #[arg(long, default_value_t = 20, conflicts_with = "rounds", value_parser = clap::value_parser!(u32).range(1..1_000))]
    pub(crate) limit: u32,
}

fn rounds(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("name one round, or the first and the last one: 4711-4790"),
    }
}
