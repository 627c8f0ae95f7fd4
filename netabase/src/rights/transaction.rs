//! A transaction that a member runs for a client.

use bytes::Bytes;

use super::access::Access;
use super::reader::Reader;
use super::removal_order::{Checked, RemovalOrder};
use super::row_versions::RowVersions;
use crate::batch_size::batch_size;
use crate::command::{Read, Refusal, Write};
use crate::error::Result;
use crate::machine::{Affected, Extent, OpenTransaction, RefusedWrite, WriteRules};
use crate::schema::evolution::{self, Writer};
use crate::schema::{After, Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{PAGE_BYTES, PAGE_ROWS, RowsExt};

pub(crate) enum Completion {
    /// The client sees all fields, or the write has none.
    NotNeeded,
    /// The write in the active version.
    Complete(Write),
    Refused(Refusal),
}

#[derive(Debug)]
pub(crate) struct GuardedTransaction {
    open: OpenTransaction,
    access: Access,
}

impl GuardedTransaction {
    pub(crate) fn new(Reader { view, access }: Reader) -> Self {
        GuardedTransaction { open: OpenTransaction::new(view), access }
    }

    /// Each request has the current rights of its client.
    pub(crate) fn set_access(&mut self, access: &Access) -> Result<()> {
        self.access = access.current()?;
        Ok(())
    }

    pub(crate) fn versions(&self) -> RowVersions<'_> {
        RowVersions { rows: self.open.rows(), access: &self.access }
    }

    pub(crate) fn get(&mut self, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>> {
        self.versions().check_settled(record)?;
        Ok(self.access.shown(record, self.open.get(record, vtable, key)?))
    }

    /// Each page notes the range from the last row of the previous page to its own last row. The last page also notes the range after it.
    pub(crate) fn page(&mut self, plan: &Plan, vtable: &RecordVtable) -> Result<(Vec<Bytes>, Option<After>)> {
        let may_read = |record, _: &[u8], value: &[u8]| self.access.may_read(record, value);
        let extent = Extent { may_read: Some(&may_read), records_max: batch_size(PAGE_ROWS), bytes_max: PAGE_BYTES };
        self.open.page(plan, vtable, extent)
    }

    pub(crate) fn depend_on_whole_type(&mut self, record: RecordId) -> Result<()> {
        self.open.depend_on_whole_type(record)
    }

    /// See [`Access::forbidden`].
    pub(crate) fn forbidden(
        &mut self,
        write_rules: &WriteRules,
        vtable: &RecordVtable,
        write: &Write,
    ) -> Result<Option<RecordId>> {
        self.access.forbidden(&mut self.open, write_rules, vtable, write)
    }

    /// Returns the type of another record that a removal concerns, and that the client may not read or change in this way.
    ///
    /// The notes of the transaction would reveal the keys of those records. They would also reveal what a write rule reads, so such a
    /// rule runs only when the transaction is submitted.
    pub(crate) fn forbidden_in_cascade(&mut self, write_rules: &WriteRules, write: &Write) -> Result<Option<RecordId>> {
        if self.access.is_unlimited() {
            return Ok(None);
        }

        let all = self.open.affected(write_rules, write)?;
        all.iter().try_for_each(|other| self.versions().check_settled(other.record))?;
        let mut order = RemovalOrder::new(&self.access, Checked::InCommand(&mut self.open));
        let mut is_allowed = |other: &Affected| match self.access.write_rule_reads(other.record) {
            true => self.access.may_read(other.record, &other.value),
            false => order.add_affected(other),
        };
        let forbidden = all.iter().find(|other| !is_allowed(other)).map(|other| other.record);
        if forbidden.is_some() {
            self.open.count_refused(all.len());
        }
        Ok(forbidden)
    }

    pub(crate) fn write(
        &mut self,
        write_rules: &WriteRules,
        catalog: &Catalog,
        write: &Write,
    ) -> Result<Result<(), RefusedWrite>> {
        self.open.write(write_rules, catalog, write)
    }

    pub(crate) fn take_writes(&mut self) -> Vec<Write> {
        self.open.take_writes()
    }

    /// Returns the reads for the log.
    pub(crate) fn into_reads(self) -> Vec<Read> {
        self.open.into_reads()
    }

    /// Returns the reads for the client.
    pub(crate) fn visible_reads(&self) -> Vec<Read> {
        self.open.visible_reads()
    }

    pub(crate) fn visible_read_count(&self) -> usize {
        self.open.visible_read_count()
    }

    /// Adds the fields that a client with this version cannot see to its write. The transaction then depends on the stored record, so
    /// it undoes no concurrent write to them.
    pub(crate) fn complete(
        &mut self,
        write_rules: &WriteRules,
        newest: &RecordVtable,
        version: u8,
        record_bytes_max: usize,
        write: &Write,
    ) -> Result<Completion> {
        let (&Write::Put { record, ref value } | &Write::Insert { record, ref value }) = write else {
            return Ok(Completion::NotNeeded);
        };
        let transaction = &mut self.open;
        let active =
            transaction.rows().versions_of(record)?.map(|(_, active)| active).filter(|active| version < *active);
        let Some((active, key)) = active.zip(write_rules.key(write)) else { return Ok(Completion::NotNeeded) };
        if !newest.converts_for(version, active) {
            // The next greeting ends this client.
            return Ok(Completion::Refused(Refusal::Outdated { record, version, active }));
        }

        let is_put = matches!(write, Write::Put { .. });
        let stored = if is_put { transaction.get(record, newest, &key)? } else { None };
        let writer = Writer::OlderProgram(version);
        let complete = match stored {
            Some(stored) => evolution::complete(newest, value, &stored, writer, record_bytes_max),
            None => Ok(value.clone()),
        };
        let complete = complete.map_err(|reason| reason.to_string());
        Ok(match complete.and_then(|value| write_rules.convert(record, active, &value)) {
            Ok(value) if is_put => Completion::Complete(Write::Put { record, value }),
            Ok(value) => Completion::Complete(Write::Insert { record, value }),
            Err(reason) => Completion::Refused(Refusal::undecodable(record, reason)),
        })
    }
}
