//! The pages, sessions and audits through which a copy sends and receives the writes of other copies.

mod fetch;
mod finish;
mod pages;
mod range_sums;
mod received;
mod repair;
mod spans;

pub(super) use self::fetch::Fetching;
pub(in crate::eventual) use self::fetch::{PushOutcome, Received};
pub(super) use self::pages::{Part, read_content, read_part, written_row};
pub(in crate::eventual) use self::pages::{load_dropped, load_vector, load_vector_and_rest, page, start_session};
#[cfg(any(test, feature = "testing"))]
pub(super) use self::range_sums::CurrentRows;
pub(in crate::eventual) use self::range_sums::{
    LEVELS, compare_sums, covered_rows, lacking_rows, other_rows, range_sums,
};
pub(in crate::eventual) use self::received::{RefusedRow, RowOutcome};
pub(super) use self::received::{
    Replaced, adopt, check_row_size, in_order_of_storing, may_combine, merge_row, prepare_row, store_as_own,
};
pub(super) use self::repair::repair;
pub(super) use self::spans::{Span, find_unnamed};
