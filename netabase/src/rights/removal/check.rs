//! Checks a large removal in one view, and compares its cascade with the marks. It keeps the keys in memory, but no values.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

use crate::cluster::Roots;
use crate::collections::HashSet;
use crate::command::{RecordKey, Refusal, Write};
use crate::error::{Error, Result};
use crate::machine::{Cascade, FoundRecords, Versions, WriteRules};
use crate::rights::access::Access;
use crate::rights::reader::Reader;
use crate::rights::removal_order::{Checked, RemovalOrder};
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{ChangePosition, Changes, Mark, PendingRemoval, RemovalPhase, RowsExt, Ticket, View};

/// The keys of the roots share blocks of this size. An allocation for each would take several times their size.
const KEY_BLOCK_BYTES: usize = 16 << 10;

pub(super) struct Check {
    catalog: Catalog,
    rules: WriteRules,
    record_bytes_max: usize,
    roots: Roots,
    access: Access,
}

pub(super) enum Verdict {
    Allowed {
        roots: u64,
        differences: [Difference; 2],
    },
    Refused(Refusal),
    /// The log removes those records soon.
    BlockedByExpired(Refusal),
}

/// How the marks of one kind differ from the cascade.
pub(super) struct Difference {
    pub(super) mark: Mark,
    pub(super) missing: Vec<RecordKey>,
    pub(super) surplus: Vec<RecordKey>,
}

impl Check {
    pub(super) fn new(catalog: Catalog, record_bytes_max: usize, roots: Roots, access: Access) -> Check {
        Check { rules: WriteRules::new(&catalog), catalog, record_bytes_max, roots, access }
    }

    /// Without a ticket, the marks in the view belong to another removal. Without `may_grow`, only marked records are roots.
    pub(super) fn run(&self, view: &View, ticket: Option<Ticket>, may_grow: bool) -> Result<Verdict> {
        let marking = PendingRemoval::load(view)?.filter(|pending| pending.phase == RemovalPhase::Marking);
        if ticket.is_some() && ticket != marking.map(|pending| pending.ticket) {
            // The leader has given up on this member.
            return Err(Error::Conflict);
        }

        let record = self.roots.record();
        let Some(vtable) = self.catalog.record(record) else {
            return Ok(Verdict::Refused(Refusal::UnknownRecord { record }));
        };
        self.access.check_settled(view, record)?;
        let reader = Reader::new(view.clone(), &self.access)?;
        let mut order = RemovalOrder::new(&reader.access, Checked::WithMarks(view));
        let roots = match self.allowed_roots(&reader, vtable, may_grow, &mut order)? {
            Ok(roots) => roots,
            Err(refusal) => return Ok(Verdict::Refused(refusal)),
        };

        let versions = Versions::load(view)?;
        let marks = ticket.map(|_| view);
        if !self.rules.is_referred_to(record) {
            return without_cascade(marks, &versions, &roots, order);
        }

        let cascade = self.rules.whole_cascade(view, &versions, roots)?;
        if let Some(refusal) = self.forbidden(view, &versions, &cascade, order)? {
            return Ok(Verdict::Refused(refusal));
        }
        match cascade.left.clone() {
            Err(refusal) if cascade.is_blocked_by_expired() => return Ok(Verdict::BlockedByExpired(refusal)),
            Err(refusal) => return Ok(Verdict::Refused(refusal)),
            Ok(_) => {}
        }

        let difference = |mark, found: &FoundRecords| {
            Difference::of(marks, &versions, mark, found.list(), &|record| found.contains(record))
        };
        let mut to_remove = difference(Mark::Remove, &cascade.removed)?;
        let to_clear = difference(Mark::Clear, &cascade.cleared)?;
        if let Some(refusal) = self.unchangeable(view, &versions, &cascade)? {
            return Ok(Verdict::Refused(refusal));
        }

        let roots = cascade.roots as u64;
        drop(cascade);
        to_remove.missing = self.targets_first(view, &to_remove.missing)?;
        Ok(Verdict::Allowed { roots, differences: [to_remove, to_clear] })
    }

    /// Sorts each record after those to which it refers, as far as there are no cycles. The leader sweeps from the end, so
    /// watchers get the removal of an issue before that of its project.
    fn targets_first(&self, view: &View, records: &[RecordKey]) -> Result<Vec<RecordKey>> {
        let with_targets = |record: &RecordKey| -> Result<_> {
            let (_, value) = view.stored(record.0, &record.1)?.unwrap_or_default();
            Ok((record.clone(), self.rules.targets(record.0, &value)))
        };
        let mut unvisited: HashSet<RecordKey> = records.iter().cloned().collect();
        let mut sorted = Vec::with_capacity(records.len());

        // A chain of references can be too long for recursion.
        let mut path = Vec::new();
        for first in records.iter().rev() {
            if unvisited.remove(first) {
                path.push(with_targets(first)?);
            }
            while let Some((_, targets)) = path.last_mut() {
                match targets.pop() {
                    Some(target) if unvisited.remove(&target) => path.push(with_targets(&target)?),
                    Some(_) => {}
                    None => sorted.extend(path.pop().map(|(record, _)| record)),
                }
            }
        }
        Ok(sorted)
    }

    /// Reads each root once. Refuses if the rules forbid the removal of one, or if its index rows cannot be found.
    fn allowed_roots(
        &self,
        reader: &Reader,
        newest: &RecordVtable,
        may_grow: bool,
        order: &mut RemovalOrder<'_>,
    ) -> Result<Result<Vec<RecordKey>, Refusal>> {
        let record = self.roots.record();
        let view = &reader.view;
        let mut roots = Vec::new();
        let mut block = BytesMut::with_capacity(KEY_BLOCK_BYTES);
        let mut add = |key: &[u8], value: Option<Bytes>, is_root: bool| {
            // The key of a row may share the memory of its value.
            block.extend_from_slice(key);
            let key = block.split().freeze();
            if !order.add(record, &key, value.as_deref()) {
                return Err(Refusal::NotAllowed { record });
            }
            if let Some(value) = value.filter(|_| is_root) {
                self.rules
                    .key(&Write::Put { record, value })
                    .filter(|own| *own == key)
                    .ok_or_else(|| undecodable(record))?;
                roots.push((record, key));
            }
            Ok(())
        };

        let stored = |key| view.record(record, newest, key).map(|found| found.map(|(_, value)| value));
        let added = match &self.roots {
            Roots::Key(_, key) => add(key, stored(key)?, true),
            Roots::Selected(_, selected) => {
                for key in BTreeSet::from_iter(selected) {
                    if let Some(Err(refusal)) =
                        reader.access.shown(record, stored(key)?).map(|it| add(key, Some(it), true))
                    {
                        return Ok(Err(refusal));
                    }
                }
                Ok(())
            }
            Roots::Query(plan) => reader.select(plan, newest, |records| {
                for row in records {
                    let row = row?;
                    let is_root = may_grow || Mark::Remove.is_on(view, record, &row.key)?;
                    if let Err(refusal) = add(&row.key, Some(row.value), is_root) {
                        return Ok(Err(refusal));
                    }
                }
                Ok(Ok(()))
            })?,
        };
        Ok(added.map(|()| roots))
    }

    /// Returns whether a check of this view must find the same records as the one of the earlier round.
    pub(super) fn is_unchanged(&self, view: &View, round: u64, versions: &Versions) -> Result<bool> {
        // Rules and expiry also depend on the time.
        if !self.access.is_unlimited() || self.catalog.records().any(|(_, vtable)| vtable.expires()) {
            return Ok(false);
        }
        let changes = view.changes(ChangePosition::after_round(round), 1)?;
        Ok(matches!(changes, Changes::Page { changes, .. } if changes.is_empty())
            && versions.stored().values().all(|(floor, active)| floor == active)
            && Versions::load(view)?.stored() == versions.stored())
    }

    fn forbidden(
        &self,
        view: &View,
        versions: &Versions,
        cascade: &Cascade,
        mut order: RemovalOrder<'_>,
    ) -> Result<Option<Refusal>> {
        if self.access.is_unlimited() {
            return Ok(None);
        }
        for other in cascade.others() {
            let Some(affected) = self.rules.affected(view, versions, cascade, other)? else { continue };
            self.access.check_settled(view, affected.record)?;
            if !order.add_affected(&affected) {
                return Ok(Some(Refusal::NotAllowed { record: affected.record }));
            }
        }
        Ok(order.forbidden()?.map(|record| Refusal::NotAllowed { record }))
    }

    /// Tries each change, because none may fail after the decision.
    fn unchangeable(&self, view: &View, versions: &Versions, cascade: &Cascade) -> Result<Option<Refusal>> {
        for (record, key) in &cascade.removed.list()[cascade.roots..] {
            if self.rules.removal(view, versions, (*record, key), view.applied())?.is_none() {
                return Ok(Some(undecodable(*record)));
            }
        }
        for (record, key) in cascade.cleared.list() {
            let (_, value) = view.stored(*record, key)?.unwrap_or_default();
            let reason =
                match self.rules.cleared_value(versions, *record, &value, &|target| cascade.removed.contains(target)) {
                    Ok(cleared) if cleared.len() <= self.record_bytes_max => continue,
                    Ok(_) => "it exceeds `Limits::record_bytes_max`, so its reference cannot be cleared".to_owned(),
                    Err(reason) => reason,
                };
            return Ok(Some(Refusal::undecodable(*record, reason)));
        }
        Ok(None)
    }
}

/// Nothing can refer to these records. That needs less than half the memory of a cascade.
fn without_cascade(
    marks: Option<&View>,
    versions: &Versions,
    roots: &[RecordKey],
    order: RemovalOrder<'_>,
) -> Result<Verdict> {
    if let Some(record) = order.forbidden()? {
        return Ok(Verdict::Refused(Refusal::NotAllowed { record }));
    }

    let mut sorted = Vec::from_iter(roots);
    sorted.sort_unstable();
    let is_root = |record: &RecordKey| sorted.binary_search(&record).is_ok();
    let mut to_remove = Difference::of(marks, versions, Mark::Remove, roots, &is_root)?;
    // The leader sweeps from the end.
    to_remove.missing.reverse();

    let to_clear = Difference::of(marks, versions, Mark::Clear, &[], &|_| false)?;
    Ok(Verdict::Allowed { roots: roots.len() as u64, differences: [to_remove, to_clear] })
}

fn undecodable(record: RecordId) -> Refusal {
    Refusal::undecodable(record, "the stored record cannot be decoded".to_owned())
}

impl Difference {
    /// `marks` is `None` before the removal has begun.
    fn of(
        marks: Option<&View>,
        versions: &Versions,
        mark: Mark,
        wanted: &[RecordKey],
        is_wanted: &dyn Fn(&RecordKey) -> bool,
    ) -> Result<Difference> {
        let mut difference = Difference { mark, missing: Vec::new(), surplus: Vec::new() };
        let Some(view) = marks else { return Ok(Difference { missing: wanted.to_vec(), ..difference }) };

        for found @ (record, key) in wanted {
            if !mark.is_on(view, *record, key)? {
                difference.missing.push(found.clone());
            }
        }
        for &record in versions.stored().keys() {
            for key in mark.keys(view, record)? {
                let marked = (record, key?);
                if !is_wanted(&marked) {
                    difference.surplus.push(marked);
                }
            }
        }
        Ok(difference)
    }
}
