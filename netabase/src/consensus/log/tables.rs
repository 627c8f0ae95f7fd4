//! Writes the tables of `log.redb`: one transaction makes them equal to a mirror.

use redb::{Database, Durability, ReadableTable, WriteTransaction};

use super::layout::{
    Accepted, BALLOTS, CHOSEN, ENTRIES, FORMAT, JournalMark, META, META_FORMAT, META_JOURNAL, PEERS, SEEN, entry_row,
    read_entry_head,
};
use super::mirror::Mirror;
use super::request::Op;
use crate::schema::codec;

/// Commits the mirror with this group applied, and returns it. `mark` names the groups of the journal that still count.
pub(super) fn commit<'g>(
    database: &Database,
    before: Mirror,
    group: impl Iterator<Item = &'g Op>,
    mark: Option<JournalMark>,
) -> Result<Mirror, redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    let mirror = write(&transaction, before, group)?;
    {
        let mut meta = transaction.open_table(META)?;
        match mark {
            Some(mark) => {
                meta.insert(META_FORMAT, encode(&FORMAT)?.as_slice())?;
                meta.insert(META_JOURNAL, encode(&mark)?.as_slice())?
            }
            None => meta.remove(META_JOURNAL)?,
        };
    }
    transaction.commit()?;
    Ok(mirror)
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
            Op::Barrier => {}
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
    let journaled = std::mem::take(&mut mirror.journaled);
    for Accepted { round, ballot, entry } in journaled.into_iter().chain(mirror.accepted_from(0)) {
        let stored = entries.get((mirror.epoch, round))?.and_then(|row| read_entry_head(row.value()));
        if stored != Some((ballot, entry.id)) {
            entries.insert((mirror.epoch, round), entry_row(ballot, &entry).as_slice())?;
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

pub(super) fn encode(value: &impl serde::Serialize) -> Result<Vec<u8>, redb::Error> {
    codec::encode(value).map_err(|error| redb::Error::Corrupted(error.to_string()))
}
