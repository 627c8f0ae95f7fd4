//! Bulk writes: the records are written in parts, with one disk sync per part.

use std::cell::Cell;

use super::{Inner, Store, StoreTx, Writer, encode, put_of};
use crate::batch_size::batch_size;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::new_uuid::new_uuid;
use crate::read::execute::Keys;
use crate::read::typed;
use crate::read::{UpdateProgress, UpdateSteps};
use crate::receipt::Receipt;
use crate::schema::{
    Generated, Generator, Key as _, OnePlaceholder, Query, QueryInternal as _, RecordId, RecordOf, Schema,
    placeholder_of, with_key,
};
use crate::storage::Draft;

/// The most records in one part. The memory budget limits its size.
const PART_RECORDS: usize = 16_384;

impl<S: Schema> Store<S> {
    /// Stores any number of records, with one disk sync for thousands of them.
    ///
    /// The call is not atomic: if it fails, the records before the failed one remain stored. Memory use does not grow
    /// with the number of records.
    ///
    /// # Errors
    /// [`Error::Batch`] with the index of the first record that failed, the reason, and the number of records stored
    /// before it.
    pub fn put_records<R: RecordOf<S>>(&self, records: impl IntoIterator<Item = R>) -> Result<Receipt> {
        let mut placeholder = OnePlaceholder::of::<R>();
        self.write_all(records.into_iter(), |draft, _, record| {
            if let Some(key) = placeholder_of(&record) {
                placeholder.check(&key)?;
            }
            put_of::<S, R>(&self.inner, &*draft, &record)
        })
    }

    /// Stores any number of records under new keys, and returns these keys in the order of the records. It works like
    /// [`Store::put_records`].
    ///
    /// # Errors
    /// As for [`Store::put_records`].
    pub fn create_records<R: RecordOf<S> + Generated>(
        &self,
        records: impl IntoIterator<Item = R>,
    ) -> Result<Vec<R::Key>> {
        let id = RecordId::of_member::<S, R>();
        let generator = Generator::of(&R::Key::form());
        let mut keys = Vec::new();
        let mut last: Option<TakenNumber> = None;
        self.write_all(records.into_iter(), |draft, round, record| {
            let key = match generator {
                Generator::Uuid => new_uuid(),
                Generator::Number => {
                    let number = match last {
                        // Nobody else writes during a round, and a stored key counts as used.
                        Some(last) if last.round == round && last.number < u64::MAX => last.number + 1,
                        _ => self.inner.take_number(draft, id, round)?,
                    };
                    last = Some(TakenNumber { round, number });
                    number.to_bytes()
                }
            };

            let record = with_key(record, &key)?;
            keys.push(record.key());
            Ok(Write::Insert { record: id, value: encode::<S, R>(&self.inner, &record)? })
        })?;
        Ok(keys)
    }

    /// Makes a write for each record. `write_of` also gets the rows so far, and the round of their part.
    fn write_all<R>(
        &self,
        mut records: impl Iterator<Item = R>,
        mut write_of: impl FnMut(&mut Draft<'_>, u64, R) -> Result<Write>,
    ) -> Result<Receipt> {
        let mut all = PartResult { done: 0, receipt: Receipt::nothing(), error: None, ended: false };
        let failed =
            |done, unknown, source| Error::Batch { applied: done, index: done, unknown, source: Box::new(source) };
        while !all.ended {
            let mut writer = self.inner.writer().map_err(|source| failed(all.done, 0, source))?;
            self.inner.expire(&mut writer).map_err(|source| failed(all.done, 0, source))?;
            let part = self.inner.write_part(&mut writer, &mut records, &mut write_of);
            // Commit also after an error: the records before the failed one are kept.
            writer.commit().map_err(|source| failed(all.done, part.done.saturating_sub(1), source))?;
            all = PartResult { done: all.done + part.done, receipt: all.receipt.and(part.receipt), ..part };
            if let Some(source) = all.error {
                return Err(failed(all.done, 0, source));
            }
        }
        Ok(all.receipt)
    }

    /// Changes the records that a query selects, however many they are, and returns their number.
    ///
    /// The call works in steps of thousands of records. Each one is a transaction that checks the query again, so other threads can
    /// write in between. Each record is changed at most once. With a limit, an offset or a start, the call holds all keys in memory.
    ///
    /// # Errors
    /// As for [`Store::update_record`]. If a record is refused, or earlier steps have changed others, [`Error::UpdateFailed`] has the error,
    /// its key and their number. [`Error::InvalidCall`] if a `matching` or a `referred_by` leads to the changed type, and more than 256
    /// records match.
    pub fn update_records<R: RecordOf<S>>(&self, query: Query<R>, mut change: impl FnMut(&mut R)) -> Result<u64> {
        let mut steps = UpdateSteps::of(query.plan::<S>());
        let mut progress = UpdateProgress::default();
        while !progress.has_failed() {
            let mut records = 0;
            let last_key = Cell::new(None);
            let mut change = |record: &mut R| {
                records += 1;
                last_key.set(Some(record.key()));
                change(record);
            };
            // A later error is none of the last record of a step.
            let on_step_done = || last_key.set(None);
            match self.transaction(|tx| self.update_part(tx, &mut steps, &mut change, on_step_done)) {
                Ok(has_more) => {
                    progress.changed += records as u64;
                    if !has_more && !steps.refill(progress.changed) {
                        break;
                    }
                }
                Err(error) => progress.fail(error, records, last_key.take().map(|key| key.to_bytes())),
            }
        }
        progress.into_result(&R::Key::form())
    }

    /// Runs the steps that share one disk sync. Returns whether more may follow.
    fn update_part<R: RecordOf<S>>(
        &self,
        tx: &StoreTx<'_, S>,
        steps: &mut UpdateSteps,
        mut change: impl FnMut(&mut R),
        on_step_done: impl Fn(),
    ) -> Result<bool> {
        let view = self.view();
        let mut records = 0;
        let mut bytes = 0;
        while records < batch_size(PART_RECORDS) as u64 && bytes < view.memory().budget().batch_bytes() {
            while let Some(plan) = steps.needed_page() {
                steps.add_page(typed::read(&view, &plan, &R::__VTABLE, Keys {})?)?;
            }
            let Some(step) = steps.next_step() else { return Ok(false) };
            let updated = tx.update_selected(&step.plan_for(&step.keys), &mut change)?;
            on_step_done();
            records += updated.records;
            bytes += updated.bytes;
        }
        Ok(true)
    }

    /// Removes the records that a query selects, and returns their number, without those of cascades.
    ///
    /// The call is one transaction, which holds the removed records and their index rows in memory. References among them do not prevent it.
    ///
    /// # Errors
    /// As for [`Store::remove_record`].
    pub fn remove_records<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        self.transaction(|tx| tx.remove_records(query))
    }
}

#[derive(Clone, Copy)]
struct TakenNumber {
    round: u64,
    number: u64,
}

/// The result of writing one part.
struct PartResult {
    done: u64,
    receipt: Receipt,
    error: Option<Error>,
    /// Whether the iterator has no more records.
    ended: bool,
}

impl Inner {
    fn write_part<R>(
        &self,
        writer: &mut Writer,
        records: &mut impl Iterator<Item = R>,
        write_of: &mut impl FnMut(&mut Draft<'_>, u64, R) -> Result<Write>,
    ) -> PartResult {
        let round = writer.store.applied() + 1;
        let bytes_max = writer.store.view().memory().budget().batch_bytes();
        let mut draft = writer.store.draft();
        let mut part = PartResult { done: 0, receipt: Receipt::nothing(), error: None, ended: false };
        let mut bytes = 0;
        while part.done < batch_size(PART_RECORDS) as u64 && bytes < bytes_max {
            let Some(record) = records.next() else {
                part.ended = true;
                break;
            };
            let written = write_of(&mut draft, round, record).and_then(|write| {
                bytes += write.payload_bytes();
                let (rows, outcome) = self.write_rules.apply(&draft, &self.versions, &write, round)?;
                let applied = outcome.map_err(|refusal| refusal.into_error(&self.catalog))?;
                draft.write(rows);
                Ok(applied)
            });
            match written {
                Ok(applied) => {
                    part.done += 1;
                    part.receipt = part.receipt.and(Receipt::local(applied));
                }
                Err(error) => {
                    part.error = Some(error);
                    break;
                }
            }
        }
        if part.done > 0
            && let Err(error) = draft.install(round)
        {
            part = PartResult { done: 0, receipt: Receipt::nothing(), ended: true, error: Some(error) };
        }
        part
    }
}
