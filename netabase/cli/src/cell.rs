//! Keeps text in the cells of CSV from becoming a formula: an export puts an apostrophe before it, and an import removes that.
//!
//! The apostrophe also marks an empty text where an empty cell would mean `None`.

use netabase::tools::ValueType;

const MARK: char = '\'';
/// The cell of a field that has its default.
pub(crate) const DEFAULT: &str = r"\D";

/// Whether a cell with this text needs the mark: a spreadsheet would calculate it, or an import would read another value.
fn needs_mark(text: &str) -> bool {
    let rest = text.trim_start_matches(MARK);
    ["", DEFAULT].contains(&rest)
        || rest.starts_with(['\t', '\r'])
        || rest.trim_start().starts_with(['=', '+', '-', '@'])
}

pub(crate) fn marked(text: &str) -> String {
    if needs_mark(text) { format!("{MARK}{text}") } else { text.to_owned() }
}

/// Returns the text of a cell that has the mark.
pub(crate) fn unmarked(cell: &str) -> Option<&str> {
    cell.strip_prefix(MARK).filter(|text| needs_mark(text))
}

/// Whether a cell has the value as it is, and not as JSON.
pub(crate) fn is_text(value_type: &ValueType) -> bool {
    matches!(value_type, ValueType::Text | ValueType::Hex)
}

/// Whether the value is a string in JSON that is never empty, so that an empty cell lacks it.
pub(crate) fn is_spelled(value_type: &ValueType) -> bool {
    use ValueType::{Address, Date, Decimal, Instant, LocalTime, Uuid};

    matches!(value_type, Decimal | Date | LocalTime | Instant | Uuid | Address)
}
