//! The advice for a data directory whose files are damaged. All errors and the doctor give the same one.

use super::{Cause, Error, Reason};

/// How a member gets all records again. In an empty directory, the first node of a cluster would have a new key and
/// found a second cluster. With only its key, it would do so while the others are unreachable. `peers` prevents both.
const REFETCH_RECORDS: &str = "start this node in a directory that has only its `identity.key`, with the \
    address of another node in `peers`, so that it fetches the records and founds no second cluster";

/// Returns what to do with a directory whose files are damaged.
pub fn repair_advice() -> String {
    format!(
        "Keep a copy of the directory, and check the disk. Then {REFETCH_RECORDS}. A cluster needs a majority of its \
         voters for that: if it is lost for good, start a remaining node with `recover_alone`. If no other node has \
         the records, restore a backup"
    )
}

/// Returns the error for a directory whose files are damaged.
pub fn damaged_directory(problem: &str) -> Error {
    Error::DataDirectory { reason: Reason::new(Cause::Damaged, format!("{problem}. {}", repair_advice())) }
}

/// Returns what to do with a damaged store.
pub fn store_advice() -> String {
    format!(
        "First move the store away and start the node: it builds the store again if its log still has every round. If \
         that fails, put the store back. {}. Without one, try `netabase --dir DIR export`, whose records may be wrong",
        repair_advice()
    )
}

/// Returns what to do with a node that cannot start because of its log.
pub fn lost_log_advice(cluster: impl std::fmt::Display) -> String {
    format!(
        "If the cluster has other voters, {REFETCH_RECORDS}. Otherwise start it once with `recover_alone(\"{cluster}\")`, \
         which keeps its store and the valid rounds of its log. `Status::recovery` then says which rounds may be missing"
    )
}

/// What to do with a damaged `eventual.redb`.
pub const REPAIR_EVENTUAL: &str = "Check the disk. If the directory was copied, copy all its files. Otherwise stop the node, move \
    `eventual.redb` away and start it: it fetches these records from any other nodes. A device needs a connection for that start, and \
    must subscribe again. Records that only this directory had are lost, unless you restore a backup, or can first save them with \
    `netabase --dir DIR export`";
