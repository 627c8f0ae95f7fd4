//! What the header of a table says about a column.

use netabase::tools::ValueType;

pub(super) type Field = (String, ValueType);

pub(super) enum Column {
    Field(Field),
    Ignored,
    /// It has no name. A value in it may belong to another column.
    Empty,
}
