//! Fetches a state from the folder or the bucket of scheduled backups.
//!
//! Invariant: only a part that is missing or damaged leads to an earlier state. A place that does not answer, or a missing key, fails
//! the restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;

use super::increments::Increments;
use super::numbers::SKIPPED_NUMBERS;
use super::source::{BackupContents, OpenBackup};
use super::{IsAwaited, Restored, unusable};
use crate::backup::encryption::{BackupIdentity, decrypted};
use crate::backup::format::{BackupParts, Increment};
use crate::backup::place::{Choice, Inventory, Name, Object, Origin, Place, Series, Wanted};
use crate::error::{Error, Result};
use crate::storage::archive::{self, ArchiveError, RandomAccessFile};
use crate::storage::{ScratchFolder, StoreError, read_start};
use crate::tasks;

/// So many increments are requested at a time, unless they are larger than this together.
const PARALLEL_READS_MAX: usize = 16;
const PARALLEL_BYTES_MAX: u64 = 8 << 20;
/// All formats of a backup begin with this.
const COMMON_MAGIC: &[u8] = b"neta";

#[derive(Clone)]
pub(super) struct Download {
    pub(super) place: Place,
    pub(super) scratch: ScratchFolder,
    pub(super) identity: Option<BackupIdentity>,
    pub(super) is_awaited: IsAwaited,
}

/// What became of the attempt to fetch one part.
enum Part<T> {
    Intact(T),
    /// Completes a sentence that begins with its name.
    Unusable(String),
}

impl Download {
    pub(super) async fn wanted_state(&self, wanted: &Wanted) -> Result<OpenBackup> {
        let inventory = self.place.run(Inventory::load).await?;
        let Choice { series, point, rivals, better } =
            Choice::of(&inventory, wanted).map_err(|reason| self.refused(reason))?;

        let mut backup = self.state_of(series, &point.name).await?;
        backup.origin = Some(Origin { cluster: series.cluster().to_owned(), replaces: inventory.last_numbers() });
        // Each earlier restore of this cluster has gone on after the numbers that it has skipped.
        let is_descendant = |cluster: &&str| inventory.ancestry(cluster).contains(&series.cluster());
        let descendants = BTreeSet::from_iter(inventory.series.values().map(Series::cluster).filter(is_descendant));
        backup.used_numbers = SKIPPED_NUMBERS * descendants.len() as u64;

        let is_cut_off = |object: &&Object| {
            object.name.number > point.name.number && wanted.before.is_none_or(|before| object.name.end() <= before)
        };
        if let Some(first) = series.objects.iter().find(is_cut_off) {
            backup.report.warnings.push(format!(
                "a part before `{}` is missing, so the later writes are not restored. It was deleted, or the node was lost during \
                 its upload",
                first.name
            ));
        }
        backup.report.warnings.extend(rivals.iter().map(|rival| {
            format!(
                "another node has written series {} meanwhile, whose writes are not restored. `--series` chooses it",
                rival.id
            )
        }));
        backup.report.warnings.extend(better.map(|better| {
            format!("series {} is of the same cluster, and has a later state: restore that instead", better.id)
        }));
        Ok(backup)
    }

    /// Fetches only this full backup.
    pub(super) async fn object(&self, name: &Name) -> Result<OpenBackup> {
        match self.full_backup(name).await? {
            Part::Intact((file, _)) => Ok(self.opened(name, file)),
            Part::Unusable(problem) => Err(self.refused(format!("has no usable backup: `{name}` {problem}"))),
        }
    }

    async fn state_of(&self, series: &Series, last: &Name) -> Result<OpenBackup> {
        let mut problems = Vec::new();
        // An increment that has arrived late can have the number of a later full backup.
        let is_earlier = |full: &&Name| *full == last || full.number < last.number;
        for full in series.full_backups().rev().map(|full| &full.name).filter(is_earlier) {
            let (file, rounds) = match self.full_backup(full).await? {
                Part::Intact(found) => found,
                Part::Unusable(problem) => {
                    problems.push(format!("`{full}` {problem}"));
                    continue;
                }
            };

            let mut backup = self.opened(full, file);
            let chain = series.increments_after(full, last.number);
            let is_reached = chain.last().is_some_and(|object| object.name == *last);
            let result = if is_reached {
                "an earlier one and its increments were used"
            } else {
                "an earlier state was restored"
            };
            backup
                .report
                .warnings
                .extend(problems.iter().map(|problem| format!("the full backup {problem}, so {result}")));
            self.add_increments(&mut backup, rounds, &chain).await?;
            return Ok(backup);
        }

        let problems = problems.join("; ");
        Err(self.refused(format!(
            "has no usable full backup in series {}: {problems}. Choose another series or copy",
            series.id
        )))
    }

    fn opened(&self, name: &Name, file: RandomAccessFile) -> OpenBackup {
        let report = Restored { time: Some(name.time), series: Some(name.series.clone()), ..Restored::default() };
        OpenBackup { report, ..OpenBackup::new(self.place.path(&name.to_string()), BackupContents::Archives(file)) }
    }

    /// Returns the plain file and its rounds, after reading all of it.
    async fn full_backup(&self, name: &Name) -> Result<Part<(RandomAccessFile, BackupParts<u64>)>> {
        let download = self.clone();
        let name = name.to_string();
        self.place
            .run(move |objects| {
                let Some(file) = objects.open(&name, &download.scratch, &*download.is_awaited)? else {
                    return Ok(missing());
                };
                let path = objects.path(&name);
                let checked = decrypted(file, &path, download.identity.as_ref())
                    .map_err(ArchiveError::Source)
                    .and_then(|file| Ok((Arc::clone(&file), check(file, &*download.is_awaited)?)));
                checked.map_or_else(
                    |error| download.damage(&name, error).map(Part::Unusable),
                    |found| Ok(Part::Intact(found)),
                )
            })
            .await
    }

    async fn add_increments(
        &self,
        backup: &mut OpenBackup,
        rounds: BackupParts<u64>,
        mut chain: &[&Object],
    ) -> Result<()> {
        let mut increments = Increments::new(rounds, &self.scratch).map_err(|error| unusable(&backup.path, error))?;
        'chain: while !chain.is_empty() {
            let (now, later) = chain.split_at(parallel_count(chain));
            chain = later;

            for (object, stored) in now.iter().zip(try_join_all(now.iter().map(|object| self.read(object))).await?) {
                let download = self.clone();
                let name = object.name.to_string();
                let pushed = tasks::spawn_blocking(move || (download.push(&mut increments, &name, stored), increments));
                let (part, rest) = pushed.await?;
                increments = rest;

                if let Part::Unusable(problem) = part? {
                    backup
                        .report
                        .warnings
                        .push(format!("`{}` {problem}, so the writes from there on are not restored", object.name));
                    break 'chain;
                }
                backup.report.time = Some(object.name.time);
            }
        }
        if !increments.is_empty() {
            backup.increments = Some(increments);
        }
        Ok(())
    }

    async fn read(&self, object: &Object) -> Result<Option<Bytes>> {
        if !(self.is_awaited)() {
            return Err(Error::ShutDown);
        }
        let name = object.name.to_string();
        let bytes = object.bytes;
        self.place.run(move |objects| objects.read(&name, bytes)).await
    }

    fn push(&self, increments: &mut Increments, name: &str, stored: Option<Bytes>) -> Result<Part<()>> {
        let Some(stored) = stored else { return Ok(missing()) };
        let plain = Increment::decrypt(&stored, &self.place.path(name), self.identity.as_ref());
        match plain.and_then(|plain| increments.push(&plain)) {
            Ok(()) => Ok(Part::Intact(())),
            Err(error) => self.damage(name, error).map(Part::Unusable),
        }
    }

    /// Describes the damage of a part. Fails if the error has another cause.
    fn damage(&self, name: &str, error: ArchiveError) -> Result<String> {
        match error {
            ArchiveError::Damaged(what) => Ok(format!("is damaged ({what})")),
            // age has found that while it opened the file.
            ArchiveError::Source(Error::Storage { .. }) => Ok("is damaged (it cannot be decrypted)".to_owned()),
            ArchiveError::Disk(error) => match StoreError::from(error) {
                StoreError::Damaged(_) => Ok("is damaged (an encrypted part was changed)".to_owned()),
                error => Err(error.into_error()),
            },
            error => Err(unusable(&self.place.path(name), error)),
        }
    }

    fn refused(&self, reason: impl std::fmt::Display) -> Error {
        Error::InvalidCall { call: "restore", reason: format!("`{}` {reason}", self.place.path("").display()) }
    }
}

fn missing<T>() -> Part<T> {
    Part::Unusable("is missing".to_owned())
}

fn check(file: RandomAccessFile, should_continue: &dyn Fn() -> bool) -> Result<BackupParts<u64>, ArchiveError> {
    if !read_start(&*file)?.starts_with(COMMON_MAGIC) {
        return Err(ArchiveError::Damaged("it does not begin like a backup"));
    }
    let BackupParts { replicated, eventual } = BackupParts::open(file)?;
    let round_of = |part| archive::check(&part, should_continue).map(|header| header.round);
    Ok(BackupParts { replicated: replicated.map(round_of).transpose()?, eventual: eventual.map(round_of).transpose()? })
}

/// Returns how many of these to request at a time.
fn parallel_count(chain: &[&Object]) -> usize {
    let mut bytes = 0;
    let fits = |object: &&&Object| {
        bytes += object.bytes;
        bytes <= PARALLEL_BYTES_MAX
    };
    chain.iter().take(PARALLEL_READS_MAX).take_while(fits).count().max(1)
}
