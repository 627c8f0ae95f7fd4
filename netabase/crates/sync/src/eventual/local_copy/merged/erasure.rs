//! Erases the merged fields of removed records, by replacing their contributions with blanks (`blank.rs`).
//!
//! ```text
//! Ada removes "Agenda.", and her node erases it
//! Bob is offline, and saves "Agenda. Minutes."    which the removal has missed
//! his copy is a node, or has all records          it keeps "Agenda." as a stand-in, and the record returns whole
//! his copy is a device                            the member refuses his change, and his app gets the record back
//! ```
//! Invariants:
//! - Only a contribution that does not count is erased.
//! - A copy keeps an erased contribution only for a write that the erasing node had not received. If several copies do that,
//!   the latest version counts, once.

use bytes::Bytes;

use super::blank::{BLANK, BLANK_SEQUENCE, Blank, Reason};
use super::contributions::Contributions;
use super::fate::Fate;
use super::own_fates::{fits_into_fate, store_fate_apart_from};
use super::trash::purge;
use super::verdict::{Life, Verdict};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{contributions_to, current_write, damaged, next_rows, stored_contribution};
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::schema::{RecordId, codec};
use crate::storage::Rows;

const LOG_TARGET: &str = "netabase::eventual::local_copy::erasure";

/// Erases the removed contributions to the next records. Returns the row after which the next call must start, or `None` if there
/// are no more.
pub(crate) fn erase_next(parts: &mut Parts<'_>, after: Option<&Bytes>) -> Result<Option<Bytes>> {
    let (contributions, next) = next_rows(parts.draft.rows(), &layout::contributions_prefix(), after)?;
    let keys = contributions.iter().map(|(row_key, _)| layout::split_contribution_key(row_key).ok_or_else(damaged));
    let mut keys = keys.collect::<Result<Vec<_>>>()?;
    keys.dedup();

    for (record, key) in keys {
        purge(parts, record, &key)?;
        for row in blanks_of_record(parts.draft.rows(), record, &key)? {
            prepare_blank(parts, &row)?;
            parts.own.relay(&mut parts.draft, parts.writes, row)?;
        }
    }
    Ok(next)
}

fn blanks_of_record(rows: &dyn Rows, record: RecordId, key: &Bytes) -> Result<Vec<Row>> {
    // A contribution may arrive before its record.
    let Some(write) = current_write(rows, record, key)? else { return Ok(Vec::new()) };
    let all = Contributions::load(rows, record, key)?;
    let verdict = all.verdict();
    let open_epoch = all.first_open_epoch(&write);

    let mut blanks = Vec::new();
    for (author, sequence, contribution) in contributions_to(rows, record, key)? {
        let blank = blank_for(&write, open_epoch, &verdict, (author, &contribution));
        // Members of 0.1.4 may have stored such a sequence from a faulty device. Other nodes would ignore the blank.
        if blank.erased.is_empty() || sequence >= BLANK_SEQUENCE {
            continue;
        }

        let changes = codec::encode(&blank).map_err(|_| damaged())?.into();
        let content = Content::Contribution(Contribution { generation: BLANK, changes });
        let timestamp = Timestamp { time: HybridTime::default(), writer: author };
        blanks.push(Row::new(record, key.clone(), timestamp, BLANK_SEQUENCE, content));
    }
    Ok(blanks)
}

fn blank_for(
    write: &CurrentWrite,
    open_epoch: HybridTime,
    verdict: &Verdict,
    (author, contribution): (WriterId, &Contribution),
) -> Blank {
    let values = match Fate::of(contribution) {
        Some(fate) => fate.stand_ins.iter().map(|(author, (_, stand_in))| (stand_in.generation, *author)).collect(),
        None => vec![(contribution.generation, author)],
    };

    let mut blank = Blank::default();
    for (generation, author) in values {
        let source = (generation.time, author);
        let counts = write.generation.is_some_and(|shown| verdict.counts(shown, generation, author));
        // A later generation is that of a new record, whose plain fields have not arrived yet.
        let is_earlier = generation.time < open_epoch;
        if let Some(time) = verdict.ended_at(generation, author) {
            blank.erased.insert(source, Reason::Ended(time));
        } else if is_earlier && !counts {
            blank.erased.insert(source, Reason::Hidden(write.timestamp.time));
        }
    }
    blank
}

/// Must be called before a row is stored. If that is a blank, this keeps the parts of the replaced row that still count.
pub(crate) fn prepare_blank(parts: &mut Parts<'_>, row: &Row) -> Result<()> {
    let Row { record, ref key, .. } = *row;
    let Some(blank) = row.content.contribution().and_then(Blank::of) else { return Ok(()) };
    parts.merges.forget(record, key);
    parts.merges.join_later(record, key);
    // Also without a key for folds: a restored copy has none.
    parts.draft.set_row(layout::fold_key(record, key), None);
    if parts.writes.scopes().role() == CopyRole::Device {
        return Ok(());
    }

    let kept = kept_parts(&parts.draft, row, &blank)?;
    if kept == Fate::default() {
        return Ok(());
    }

    // Another copy may have kept the same.
    let remaining = Contributions::load_with(parts.draft.rows(), record, key, std::slice::from_ref(row))?;
    let mut joined = remaining.fate().clone();
    joined.join(&kept);
    if joined == *remaining.fate() {
        return Ok(());
    }

    if !fits_into_fate(&kept) {
        tracing::warn!(
            target: LOG_TARGET,
            "a record has returned after its erasure, but lacks changes of 4 MiB: store its merged fields again"
        );
        return Ok(());
    }
    store_fate_apart_from(parts, record, key, kept, row.author().0)
}

fn kept_parts(draft: &CopyDraft<'_>, row: &Row, blank: &Blank) -> Result<Fate> {
    let (author, _) = row.author();
    let replaced = stored_contribution(draft.rows(), row.record, &row.key, author)?;
    let live = LiveRecord::load(draft, row)?;

    if let Some(mut fate) = replaced.as_ref().and_then(|(_, contribution)| Fate::of(contribution)) {
        fate.stand_ins.retain(|author, (_, stand_in)| {
            let is_erased = blank.erased.contains_key(&(stand_in.generation.time, *author));
            !is_erased || live.as_ref().is_some_and(|live| live.keeps(blank, stand_in.generation, *author))
        });
        return Ok(fate);
    }

    let mut kept = Fate::default();
    let Some(live) = live else { return Ok(kept) };
    let stand_in = live.contributions.fate().stand_ins.get(&author).cloned();
    let versions = replaced.into_iter().chain(stand_in).filter(|(sequence, _)| *sequence < BLANK_SEQUENCE);
    if let Some((sequence, contribution)) = versions.max_by_key(|(sequence, _)| *sequence)
        && live.keeps(blank, contribution.generation, author)
    {
        kept.stand_ins.insert(author, (BLANK_SEQUENCE | sequence, contribution));
    }
    Ok(kept)
}

/// Returns whether a row is a blank that takes a part from a shown record.
pub(crate) fn erases_shown_part(draft: &CopyDraft<'_>, row: &Row) -> Result<bool> {
    let Some(blank) = row.content.contribution().and_then(Blank::of) else { return Ok(false) };
    let Some(live) = LiveRecord::load(draft, row)? else { return Ok(false) };

    let mut shown = live.contributions.counting(live.generation);
    Ok(shown.any(|(author, sequence, it)| {
        sequence < BLANK_SEQUENCE && blank.erased.contains_key(&(it.generation.time, author))
    }))
}

/// A record that this copy shows.
struct LiveRecord {
    generation: Generation,
    contributions: Contributions,
    verdict: Verdict,
}

impl LiveRecord {
    fn load(draft: &CopyDraft<'_>, row: &Row) -> Result<Option<Self>> {
        let write = draft.current(row.record, &row.key)?;
        let Some(generation) = write.and_then(|write| write.generation) else { return Ok(None) };

        let contributions = Contributions::load(draft.rows(), row.record, &row.key)?;
        let verdict = contributions.verdict();
        Ok((verdict.life == Life::Live).then_some(LiveRecord { generation, contributions, verdict }))
    }

    /// Returns whether a contribution still counts once the writes that have led to the blank have arrived.
    fn keeps(&self, blank: &Blank, generation: Generation, author: WriterId) -> bool {
        // A removal that has arrived, and has left this record live, has missed a change.
        let is_spared = || self.contributions.fate().knows(generation);
        let is_erased = blank.erased.contains_key(&(generation.time, author));
        self.verdict.counts(self.generation, generation, author) && (!is_erased || is_spared())
    }
}

/// Returns whether the uploaded rows of a record continue an erased contribution.
pub(crate) fn continues_erased(draft: &CopyDraft<'_>, rows: &[Row]) -> Result<bool> {
    for row in rows.iter().filter(|row| row.content.contribution().is_some()) {
        let replaced = stored_contribution(draft.rows(), row.record, &row.key, row.timestamp.writer)?;
        if replaced.is_some_and(|(_, replaced)| replaced.generation == BLANK) {
            return Ok(true);
        }
    }
    Ok(false)
}
