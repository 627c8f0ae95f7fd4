//! Reads the unsent writes of a device for an upload.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::subscription::Subscription;
use crate::error::Result;
use crate::eventual::local_copy::pages::written_row;
use crate::eventual::local_copy::stored::contribution_by;
use crate::eventual::row::{HybridTime, Row, WriterId};
use crate::eventual::scopes::{ScopeId, Upload};
use crate::schema::RecordId;
use crate::storage::Rows;

/// Returns the rows of a record that these writers of the device have made, and no member has accepted.
pub(super) fn unsent_rows(rows: &dyn Rows, record: RecordId, key: &Bytes, own: &[WriterId]) -> Result<Vec<Row>> {
    let mut unsent = Vec::from_iter(written_row(rows, record, key)?);
    for writer in own {
        unsent.extend(contribution_by(rows, record, key, *writer)?);
    }
    unsent.retain(|row| own.contains(&row.timestamp.writer));
    Ok(unsent)
}

impl Subscription {
    /// Returns the first records with unsent writes, apart from `skipped`. `None` if there are none. Rows later than `time_max` are sent without a
    /// time, so that a clock that is ahead loses no write. A record waits while the member lacks the version of its value.
    pub(in crate::eventual) fn upload(
        rows: &dyn Rows,
        scope: ScopeId,
        skipped: &BTreeSet<(RecordId, Bytes)>,
        bytes_max: usize,
        time_max: HybridTime,
        accepted_version: impl Fn(RecordId) -> Option<u8>,
    ) -> Result<Option<Upload>> {
        let Some(subscription) = Subscription::load(rows, scope)?.filter(|it| !it.is_clearing()) else {
            return Ok(None);
        };
        let (own, mut seen) = (subscription.writers_of(&subscription.secrets), skipped.clone());
        let (mut records, mut bytes) = (Vec::new(), 0);
        for write in subscription.unsent(rows)? {
            let (_, record, key) = write?;
            if bytes >= bytes_max {
                break;
            }
            if seen.insert((record, key.clone())) {
                let mut unsent = unsent_rows(rows, record, &key, &own)?;
                let version = unsent.iter().find_map(|row| row.content.value()?.first().copied());
                if version.is_some() && version > accepted_version(record) {
                    continue;
                }
                for row in unsent.iter_mut().filter(|row| row.timestamp.time > time_max) {
                    row.timestamp.time = HybridTime::default();
                }
                bytes += unsent.iter().map(Row::bytes).sum::<usize>();
                records.extend((!unsent.is_empty()).then_some(unsent));
            }
        }
        if records.is_empty() {
            return Ok(None);
        }
        let mut above = subscription.vector(rows)?;
        subscription.settled.iter().for_each(|(writer, sequence)| _ = above.raise(writer, sequence));
        Ok(Some(Upload { scope: subscription.scope, secrets: subscription.secrets, above, records }))
    }
}
