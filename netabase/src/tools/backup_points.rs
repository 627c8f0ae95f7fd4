//! Lists the states that a restore of scheduled backups can choose.

use std::path::PathBuf;
use std::time::SystemTime;

use crate::backup::{BackupPlace, Choice, Inventory, Place, Series, Wanted};
use crate::error::Result;

/// The backups that one node has written from one directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSeries {
    /// The id in the names of its files, for [`Restore::series`](crate::Restore::series).
    pub id: String,
    /// A hash that the series of the nodes of one cluster have in common.
    pub cluster: String,
    /// Whether a restore without a time or a series chooses it. If none is, the restore asks for one.
    pub is_newest: bool,
    /// The series of the cluster from which its node was restored or recovered, as far as the place still has them.
    pub continues: Vec<String>,
    /// The oldest one first.
    pub spans: Vec<BackupSpan>,
    /// The number of increments that no restore can reach, because a part before them is missing.
    pub unreachable_increments: usize,
}

/// A full backup, and the increments that follow it. Each of them is a state that a restore can choose.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSpan {
    /// The path or the URL of the full backup.
    pub file: PathBuf,
    /// The earliest time for which [`Restore::before`](crate::Restore::before) chooses it.
    pub first: SystemTime,
    /// The same for its last state.
    pub last: SystemTime,
    /// The number of its increments.
    pub increments: usize,
    /// The size of all its files.
    pub bytes: u64,
}

/// Lists the series in the folder or the bucket of [scheduled backups](crate::Start::backups), the oldest one first. It reads only names
/// and notes, so it needs no key, and finds no damage.
///
/// # Cancel safety
/// Dropping the future has no effect.
///
/// # Errors
/// [`Error::Storage`](crate::Error::Storage) if the place cannot be read, and [`Error::Configuration`](crate::Error::Configuration) if
/// it is invalid.
pub async fn list_backups(place: impl Into<BackupPlace>) -> Result<Vec<BackupSeries>> {
    let place = place.into().open(None)?;
    let inventory = place.run(Inventory::load).await?;
    let newest = Choice::of(&inventory, &Wanted::default()).ok().map(|choice| &choice.series.id);

    let mut all = Vec::new();
    for series in inventory.series.values().filter(|series| !series.objects.is_empty()) {
        let continued = series.note.as_ref().and_then(|note| note.continues());
        let continued = continued.into_iter().flat_map(|cluster| inventory.of_cluster(cluster));
        all.push(BackupSeries {
            id: series.id.clone(),
            cluster: series.cluster().to_owned(),
            is_newest: newest == Some(&series.id),
            continues: continued.map(|series| series.id.clone()).collect(),
            spans: spans(series, &place),
            unreachable_increments: series.objects.len() - series.points().len(),
        });
    }
    all.sort_by_key(|series| series.spans.first().map(|span| span.first));
    Ok(all)
}

fn spans(series: &Series, place: &Place) -> Vec<BackupSpan> {
    let mut spans: Vec<BackupSpan> = Vec::new();
    for point in series.points() {
        let end = point.name.end();
        if point.name.is_full() {
            let file = place.path(&point.name.to_string());
            spans.push(BackupSpan { file, first: end, last: end, increments: 0, bytes: point.bytes });
        } else if let Some(span) = spans.last_mut() {
            // The name of the full backup has only whole seconds.
            if span.increments == 0 {
                span.first = span.first.min(end);
            }
            span.last = end;
            span.increments += 1;
            span.bytes += point.bytes;
        }
    }
    spans
}
