//! Writes the stores of a restored directory.

use std::path::Path;
use std::sync::Arc;

use crate::backup::{
    BackupContents, BackupParts, Increments, IsAwaited, LEFT_OUT, LaterWrites, OpenBackup, Origin, Part, Restored,
    StoreFile, label_text, skip_lost_numbers, unusable,
};
use crate::error::{Error, Result};
use crate::eventual::{EventualRecords, adopt_records};
use crate::machine::{Machine, Roster, RoundSource, adopt_standalone};
use crate::node::consistency;
use crate::node::volume::{ReplacedStore, Volume};
use crate::schema::{Catalog, Descriptor, codec};
use crate::storage::archive::{ArchiveError, ArchiveReader, FilePart, Header};
use crate::storage::{Engine, Store, StoreKind, layout};

/// The kind of store in a restored directory.
const KIND: StoreKind = StoreKind::Redb;
const LEFT_OUT_WITH_HISTORY: &[u8] = &[LEFT_OUT[0], LEFT_OUT[1], layout::SPACE_CHANGE];

pub(super) struct Filled {
    pub(super) report: Restored,
    pub(super) has_cluster: bool,
    /// `None` for a `Store`.
    pub(super) origin: Option<Origin>,
}

pub(super) fn fill(
    backup: OpenBackup,
    later_writes: &LaterWrites,
    volume: &dyn Volume,
    catalog: Catalog,
    is_awaited: &IsAwaited,
) -> Result<Filled> {
    let OpenBackup { path, contents, increments, origin, used_numbers, mut report } = backup;
    let file = match contents {
        BackupContents::Store(file) => return fill_from_store(&file, volume, &catalog, is_awaited),
        BackupContents::Archives(file) => file,
    };
    let reader = Archives { path: &path, increments, catalog: &catalog, is_awaited };
    let BackupParts { replicated, eventual } = BackupParts::open(file).map_err(|error| unusable(&path, error))?;

    let mut label = None;
    if let Some(archive) = eventual {
        let engine = volume.open_eventual_store()?;
        label = Some(reader.read(&archive, RoundSource::Eventual, Part::Eventual, &engine)?.cluster);
        report.count_records(&Store::open_for_reading(engine)?)?;
    }
    let mut store = None;
    if let Some(archive) = replicated {
        let Some(engine) = volume.create_new_store(KIND)? else { return Err(Error::ShutDown) };
        let header = reader.read(&archive, RoundSource::Node, Part::Replicated, &engine)?;
        if later_writes.are_possible(&report, header.round) && skip_lost_numbers(&engine, used_numbers)? {
            report.skipped_numbers = used_numbers;
        }
        drop(engine);
        volume.install_new_store(KIND, header.round, ReplacedStore::Gone)?;
        label = Some(header.cluster);
        report.count_records(store.insert(Store::open(volume.open_store(KIND)?)?))?;
    }

    // Open both stores now, so that an error shows before the first start.
    if catalog.has_types() {
        consistency::check(volume, store.as_ref(), catalog.records().collect())?;
        if let Some(catalog) = catalog.only_eventual()?.filter(|_| volume.has_eventual_store()) {
            EventualRecords::check(volume.open_eventual_store()?, &catalog)?;
        }
    }
    let has_cluster = store.is_some();
    if let Some(store) = store {
        report.round = Machine::open(store, catalog, Roster::default())?.applied();
    }
    let origin = origin.or_else(|| label.map(|label| Origin::of_cluster(label_text(label))));
    Ok(Filled { report, has_cluster, origin })
}

fn fill_from_store(file: &StoreFile, volume: &dyn Volume, catalog: &Catalog, is_awaited: &IsAwaited) -> Result<Filled> {
    let eventual_types = if catalog.has_types() { catalog.only_eventual()? } else { None };
    file.check_pages()?;
    let source = Store::open_for_reading(file.engine())?;

    let Some(engine) = volume.create_new_store(KIND)? else { return Err(Error::ShutDown) };
    let round = adopt_standalone(&source, catalog, &*engine, &**is_awaited)?;
    drop(engine);
    volume.install_new_store(KIND, round, ReplacedStore::Gone)?;
    // This reports a program that the first start would refuse.
    Machine::open(Store::open(volume.open_store(KIND)?)?, catalog.clone(), Roster::default())?;

    if let Some(types) = eventual_types {
        adopt_records(&source.view(), &types, volume.open_eventual_store()?, &**is_awaited)?;
    }

    let mut report = Restored { round, ..Restored::default() };
    report.count_records(&source)?;
    Ok(Filled { report, has_cluster: true, origin: None })
}

struct Archives<'a> {
    path: &'a Path,
    increments: Option<Increments>,
    catalog: &'a Catalog,
    is_awaited: &'a IsAwaited,
}

impl Archives<'_> {
    /// Writes an archive and its part of the increments to an empty engine. The returned header has the last round.
    fn read(
        &self,
        archive: &FilePart,
        round_source: RoundSource,
        part: Part,
        engine: &Arc<dyn Engine>,
    ) -> Result<Header> {
        let unusable = |error| unusable(self.path, error);
        let rows = ArchiveReader::begin(archive).map_err(unusable)?;
        let theirs: Descriptor = codec::decode(&rows.header().descriptor)
            .map_err(|_| unusable(ArchiveError::Damaged("its schema cannot be decoded")))?;
        self.catalog.check_stored(&theirs)?;

        // The backups of 0.1.2 and earlier contain the rows that are left out.
        let has_history = self.increments.as_ref().is_none_or(|increments| increments.continue_history(part));
        let rows = rows.skipping_spaces(if has_history { LEFT_OUT } else { LEFT_OUT_WITH_HISTORY });
        let mut header =
            rows.into_engine(&**engine, round_source.name().as_bytes(), &**self.is_awaited).map_err(unusable)?;
        if let Some(increments) = &self.increments {
            header.round = increments.apply(part, Arc::clone(engine), &**self.is_awaited).map_err(unusable)?;
        }
        Ok(header)
    }
}
