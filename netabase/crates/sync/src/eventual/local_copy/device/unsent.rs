//! Reads the unsent writes of a device for an upload.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::subscription::Subscription;
use crate::error::Result;
use crate::eventual::local_copy::merged::is_fate;
use crate::eventual::local_copy::replication::written_row;
use crate::eventual::local_copy::stored::contribution_by;
use crate::eventual::row::{Content, HybridTime, Row, WriterId};
use crate::eventual::scopes::{ScopeId, Upload};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::Rows;

/// The limits for the rows of one record in an upload. Each start of the app adds a contribution, so they could exceed any message.
const PART_BYTES_MAX: usize = 4 << 20;
const PART_ROWS_MAX: usize = 1_024;

/// Returns the rows of a record that these writers of the device have made, and no member has accepted.
pub(super) fn unsent_rows(rows: &dyn Rows, record: RecordId, key: &Bytes, own: &[WriterId]) -> Result<Vec<Row>> {
    let mut unsent = Vec::from_iter(written_row(rows, record, key)?);
    for writer in own {
        unsent.extend(contribution_by(rows, record, key, *writer)?);
    }
    unsent.retain(|row| own.contains(&row.timestamp.writer));
    Ok(unsent)
}

/// Returns those of the unsent rows of a record that the next upload has. A member accepts or refuses them together.
pub(super) fn first_part(mut unsent: Vec<Row>) -> Vec<Row> {
    let generation = |row: &Row| match &row.content {
        Content::Contribution(contribution) => Some(contribution.generation),
        _ => None,
    };
    // Changes to a removed generation are refused, which must not undo those to the current one. But a fate decides
    // about the others.
    let first_generation = unsent.first().and_then(generation).filter(|_| !unsent.iter().any(is_fate));
    let count_min = if first_generation.is_some() { 1 } else { 2 };

    let (mut count, mut bytes) = (0, 0);
    for row in unsent.iter().take(PART_ROWS_MAX) {
        bytes += row.bytes();
        let is_other = first_generation.is_some() && generation(row) != first_generation;
        if count >= count_min && (bytes > PART_BYTES_MAX || is_other) {
            break;
        }
        count += 1;
    }
    unsent.truncate(count);
    unsent
}

/// The next upload of a scope, and what it leaves out.
#[derive(Default)]
pub(in crate::eventual) struct NextUpload {
    /// `None` if there is nothing to send.
    pub(in crate::eventual) upload: Option<Upload>,
    /// The records of which it has all unsent rows.
    pub(in crate::eventual) whole: BTreeSet<(RecordId, Bytes)>,
    /// Whether a record must wait because of its version.
    pub(in crate::eventual) has_waiting: bool,
}

impl Subscription {
    /// Returns the first records with unsent writes, apart from `skipped`. Rows later than `time_max` are sent without a
    /// time, so that a clock that is ahead loses no write. A record is left out if the version of its value `must_wait`.
    pub(in crate::eventual) fn upload(
        rows: &dyn Rows,
        scope: ScopeId,
        skipped: &BTreeSet<(RecordId, Bytes)>,
        bytes_max: usize,
        time_max: HybridTime,
        must_wait: impl Fn(RecordId, u8) -> bool,
    ) -> Result<NextUpload> {
        let mut next = NextUpload::default();
        let Some(subscription) = Subscription::load(rows, scope)?.filter(|it| !it.is_clearing()) else {
            return Ok(next);
        };
        let (own, mut seen) = (subscription.writers_of(&subscription.secrets), skipped.clone());
        let (mut records, mut bytes) = (Vec::new(), 0);
        for write in subscription.unsent(rows)? {
            let (_, record, key) = write?;
            if bytes >= bytes_max {
                break;
            }
            if seen.insert((record, key.clone())) {
                let all = unsent_rows(rows, record, &key, &own)?;
                let count = all.len();
                let mut unsent = first_part(all);
                let version = unsent.iter().find_map(|row| ValueVersion::of(row.content.value()?).number());
                if version.is_some_and(|version| must_wait(record, version)) {
                    next.has_waiting = true;
                    continue;
                }
                if unsent.len() == count {
                    next.whole.insert((record, key));
                }
                for row in unsent.iter_mut().filter(|row| row.timestamp.time > time_max) {
                    row.timestamp.time = HybridTime::default();
                }
                bytes += unsent.iter().map(Row::bytes).sum::<usize>();
                records.extend((!unsent.is_empty()).then_some(unsent));
            }
        }
        if records.is_empty() {
            return Ok(next);
        }
        let writers: BTreeSet<WriterId> = records.iter().flatten().map(|row: &Row| row.timestamp.writer).collect();
        let above = subscription.with_settled(subscription.vector(rows)?);
        let mut secrets = subscription.secrets;
        secrets.retain(|secret| writers.contains(&secret.writer(scope)));
        next.upload = Some(Upload { scope: subscription.scope, secrets, above, records });
        Ok(next)
    }
}
