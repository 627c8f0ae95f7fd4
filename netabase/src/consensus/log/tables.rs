//! Writes the tables of `log.redb`: one transaction makes them equal to a mirror.

use redb::{Database, ReadableTable, WriteTransaction};

use super::layout::{
    BALLOTS, CHOSEN, ENTRIES, FORMAT, META, META_CLUSTER, META_FORMAT, META_INCARNATION, META_JOURNAL, META_ROWS,
    PEERS, RowFormat, SEEN, read_entry_head,
};
use super::mirror::Mirror;
use super::open::LogOwner;
use super::request::Op;
use crate::schema::codec;
use crate::storage::catch_panic;
use crate::storage::journal::JournalMark;

/// Makes an empty file, or a log of an earlier format with this mirror, a closed log of the current format.
pub(super) fn initialize(database: &Database, owner: LogOwner, mirror: Mirror) -> Result<(), redb::Error> {
    let row_format = RowFormat { unchecked_through: mirror.end() };
    let mark = JournalMark::random();
    transact(database, mark, |transaction| {
        let mut meta = transaction.open_table(META)?;
        meta.insert(META_FORMAT, encode(&FORMAT)?.as_slice())?;
        meta.insert(META_CLUSTER, encode(&owner.cluster)?.as_slice())?;
        meta.insert(META_INCARNATION, encode(&owner.incarnation)?.as_slice())?;
        meta.insert(META_ROWS, encode(&row_format)?.as_slice())?;
        transaction.open_table(PEERS)?;
        write(transaction, Mirror { row_format, ..mirror }, std::iter::empty()).map(drop)
    })
}

/// Commits the mirror with this group applied, and returns it. `mark` names the groups of the journal that still count.
pub(super) fn commit<'g>(
    database: &Database,
    before: Mirror,
    group: impl Iterator<Item = &'g Op>,
    mark: JournalMark,
) -> Result<Mirror, redb::Error> {
    transact(database, mark, |transaction| write(transaction, before, group))
}

fn transact<T>(
    database: &Database,
    mark: JournalMark,
    change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
) -> Result<T, redb::Error> {
    let commit = || {
        let mut transaction = database.begin_write()?;
        // This commits in two phases, so redb does not take a damaged commit for a torn one and roll it back. It also lets
        // `salvage` open a file with a damaged page, which a full repair would refuse.
        transaction.set_quick_repair(true);
        let changed = change(&transaction)?;
        transaction.open_table(META)?.insert(META_JOURNAL, encode(&mark)?.as_slice())?;
        transaction.commit()?;
        Ok(changed)
    };
    catch_panic("writing `log.redb`", || Ok(commit())).map_err(|panic| redb::Error::Corrupted(panic.to_string()))?
}

fn write<'g>(
    transaction: &WriteTransaction,
    mut mirror: Mirror,
    group: impl Iterator<Item = &'g Op>,
) -> Result<Mirror, redb::Error> {
    let mut chosen = transaction.open_table(CHOSEN)?;
    let mut removed_through = None;
    for op in group {
        match op {
            Op::Promise { ballot } => mirror.ballot = mirror.ballot.max(*ballot),
            Op::Accept { round, ballot, entry } => mirror.accept(*round, *ballot, entry.clone()),
            Op::Chosen { round, entry } => mirror.choose(*round, entry.clone()),
            Op::RecordCountedVote { peer, row } => {
                let row = encode(&mirror.count_vote(*peer, *row))?;
                transaction.open_table(PEERS)?.insert(peer.to_bytes().as_slice(), row.as_slice())?;
            }
            Op::UpdateLastSeen { peer, sight } => {
                if let Some(seen) = mirror.see(*peer, *sight) {
                    transaction.open_table(SEEN)?.insert(peer.to_bytes().as_slice(), encode(&seen)?.as_slice())?;
                }
            }
            Op::Barrier | Op::Rewrite => {}
            Op::Prune { through } => removed_through = removed_through.max(Some(*through)),
            Op::Install { epoch, through } => {
                if epoch.0 == mirror.epoch {
                    mirror.chosen = mirror.chosen.max(*through);
                }
                raise(&mut chosen, epoch.0, *through)?;
                removed_through = removed_through.max(Some(*through));
            }
            Op::Enter { epoch, seal } => raise(&mut chosen, epoch.0, *seal)?,
        }
    }
    raise(&mut chosen, mirror.epoch, mirror.chosen)?;
    raise(&mut transaction.open_table(BALLOTS)?, mirror.epoch, mirror.ballot)?;
    let mut entries = transaction.open_table(ENTRIES)?;
    let mut buffer = Vec::new();
    let journaled = std::mem::take(&mut mirror.journaled);
    for row in journaled.into_iter().chain(mirror.accepted_from(0)) {
        let stored = entries.get((mirror.epoch, row.round))?.and_then(|stored| read_entry_head(stored.value()));
        if stored != Some((row.ballot, row.entry.id)) {
            entries.insert((mirror.epoch, row.round), mirror.row_format.encode(&row, &mut buffer))?;
        }
    }
    if let Some(through) = removed_through {
        // Later acceptances stay (D8).
        mirror.accepted = mirror.accepted.split_off(&(through + 1));
        for &epoch in mirror.sealed.keys().chain([&mirror.epoch]) {
            entries.retain_in((epoch, 0)..=(epoch, through), |_, _| false)?;
        }
    }
    Ok(mirror)
}

/// Stores the number if it is greater than the stored one: ballots and chosen rounds never decrease.
fn raise(table: &mut redb::Table<'_, u64, u64>, epoch: u64, number: u64) -> Result<(), redb::Error> {
    let stored = table.get(epoch)?.map_or(0, |stored| stored.value());
    if number > stored {
        table.insert(epoch, number)?;
    }
    Ok(())
}

fn encode(value: &impl serde::Serialize) -> Result<Vec<u8>, redb::Error> {
    codec::encode(value).map_err(|error| redb::Error::Corrupted(error.to_string()))
}
