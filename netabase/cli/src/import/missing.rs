//! Stores the rows of `--keep-existing`. The cluster decides for each one whether its key is free, so no concurrent write is replaced.

use std::collections::HashSet;

use futures::future::join_all;
use netabase::{Error, JsonRecords};
use serde_json::Value;

use super::is_refusal;

/// This many inserts run at a time, so that they share their rounds.
const INSERTS_MAX: usize = 256;

pub(super) struct Insert<'r> {
    pub(super) key: &'r Value,
    pub(super) record: &'r Value,
}

/// Returns for each insert whether its key was taken. The list is shorter after an error that is not caused by its record.
pub(super) async fn insert_all(
    records: &JsonRecords,
    record_type: &str,
    mut inserts: &[Insert<'_>],
) -> Vec<Result<bool, Error>> {
    let mut outcomes = Vec::new();
    while !inserts.is_empty() {
        let (now, later) = inserts.split_at(concurrent_count(inserts));
        inserts = later;

        let ended = join_all(now.iter().map(|insert| insert_one(records, record_type, insert.record))).await;
        let has_failed = ended.iter().any(|outcome| outcome.as_ref().is_err_and(|error| !is_refusal(error)));
        outcomes.extend(ended);
        if has_failed {
            break;
        }
    }
    outcomes
}

/// After `insert_record`, a device that retries its edit of the removed record would add all its merged values a second time.
async fn insert_one(records: &JsonRecords, record_type: &str, record: &Value) -> Result<bool, Error> {
    match records.import_records(record_type, vec![record.clone()]).await {
        Ok(stored) => Ok(stored == 0),
        Err(Error::Batch { source, .. }) => Err(*source),
        Err(error) => Err(error),
    }
}

/// Returns how many of the first inserts may run together. A repeated key waits, so that its first row is the one that stays.
fn concurrent_count(inserts: &[Insert<'_>]) -> usize {
    let mut keys = HashSet::new();
    inserts.iter().take(INSERTS_MAX).take_while(|insert| keys.insert(insert.key.to_string())).count()
}
