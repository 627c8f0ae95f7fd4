//! The advice for a data directory whose files are damaged. All errors and the doctor give the same one.

use super::Error;

/// How a member gets all records again. In an empty directory, the first node of a cluster would have a new key and
/// found a second cluster. With only its key, it would do so while the others are unreachable. `peers` prevents both.
pub(crate) const REFETCH_RECORDS: &str = "start this node in a directory that has only its `identity.key`, with the \
    address of another node in `peers`, so that it fetches the records and founds no second cluster";

/// Returns what to do with a directory whose files are damaged.
pub(crate) fn repair_advice() -> String {
    format!(
        "Keep a copy of the directory, and check the disk. Then {REFETCH_RECORDS}. A cluster needs a majority of its \
         voters for that: if it is lost for good, start a remaining node with `recover_alone`. If no other node has \
         the records, restore a backup"
    )
}

/// Returns the error for a directory whose files are damaged.
pub(crate) fn damaged_directory(problem: &str) -> Error {
    Error::DataDirectory { reason: format!("{problem}. {}", repair_advice()) }
}
