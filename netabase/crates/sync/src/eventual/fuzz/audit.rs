//! The audits of any member, and any answers to an audit of this node.

use std::collections::BTreeMap;

use super::{CheckedCopy, START, is_modelled, position};
use crate::eventual::audit::answer;
use crate::eventual::layout;
use crate::eventual::local_copy::{compare_sums, lacking_rows, page};
use crate::eventual::message::{AuditAnswer, AuditRequest, KeyRange};
use crate::eventual::row::{Row, Vector};

impl CheckedCopy {
    pub(super) fn audit(&mut self, request: &AuditRequest) {
        let view = self.copy.durable_view();
        let answer = answer(&view, request, &self.auditor, 0).expect("reads cannot fail");
        match (request, answer) {
            (AuditRequest::Start { vector }, _) => self.auditor = vector.clone(),
            (AuditRequest::Repair { rows }, _) => self.repair(rows),
            (AuditRequest::Sums { range, .. }, AuditAnswer::Sums(sums)) if range.contains(&range.start) => {
                let compared = compare_sums(&view, range.clone(), sums).expect("reads cannot fail");
                assert!(compared.is_some_and(|(different, _)| different.is_empty()), "a copy differs from itself");
            }
            _ => {}
        }
    }

    pub(super) fn audit_answer(&mut self, answer: AuditAnswer) {
        let view = self.copy.durable_view();
        match answer {
            AuditAnswer::Sums(sums) => {
                let compared = compare_sums(&view, KeyRange::default(), sums).expect("reads cannot fail");
                let different = compared.map(|(different, _)| different).unwrap_or_default();
                assert!(different.is_sorted_by(|one, next| one.end.as_ref().is_some_and(|end| *end < next.start)));
            }
            AuditAnswer::Rows(page) => {
                let theirs = page.rows.iter().map(|row| (layout::key_of(row), row.clone())).collect();
                let range = KeyRange { end: page.end, ..KeyRange::default() };
                lacking_rows(&view, &range, &self.auditor, &theirs).expect("reads cannot fail");
                self.repair(&page.rows);
            }
            AuditAnswer::Repaired { rows, .. } => self.repair(&rows),
            _ => {}
        }
    }

    /// Checks that only lost rows are restored.
    fn repair(&mut self, rows: &[Row]) {
        if !is_modelled(rows) {
            return;
        }
        let theirs = self.auditor.clone();
        self.commit(|batch| batch.repair(rows, &theirs));
        self.copy.flush().expect("writes cannot fail");
        let all =
            page(&self.copy.durable_view(), &Vector::default(), false, START, usize::MAX).expect("reads cannot fail");
        let current: BTreeMap<_, _> = all.rows.into_iter().map(|row| ((row.record, row.key.clone()), row)).collect();
        for (key, row) in current.iter().filter(|(key, row)| self.expected.rows.get(key) != Some(row)) {
            assert!(rows.contains(row), "no node has sent {row:?}");
            let (writer, sequence) = position(row);
            assert!(self.expected.vector.covers(writer, sequence), "it has not arrived yet: {row:?}");
            let before = self.expected.rows.get(key).map(|before| (before.timestamp, before.sequence));
            assert!(before <= Some((row.timestamp, row.sequence)), "there was a later write: {row:?}");
        }
        assert!(self.expected.rows.keys().all(|key| current.contains_key(key)), "a row was removed");
        self.expected.rows = current;
        self.check();
    }
}
