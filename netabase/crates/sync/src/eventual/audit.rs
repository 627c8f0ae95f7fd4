//! The audit: compares the records of two nodes, and restores those that one of them has lost.
//!
//! Nodes exchange writes by their vectors. If a disk loses or damages a row, the vector still covers it, so no fetch brings it
//! back. So each node regularly compares its copy with that of another one:
//!
//! ```text
//! auditor                                    other node
//! Start ───────────────────────────────────▶ has it time, and has the auditor received all old removals?
//! Sums: 1,024 rows each ───────────────────▶ reads its rows
//!   compares them with its own rows
//! Sums: 32 rows, then one row each ────────▶ only in ranges that differ
//! Rows ────────────────────────────────────▶ the same
//! Repair: rows that the other node lacks ──▶ stores what it has lost, and returns rows that are later here
//!   stores what it has lost itself
//! ```
//! Invariants:
//! - No sums are stored, so a write costs nothing.
//! - Each step reads from a new view, on a thread of its own. So an audit delays no write, and keeps no space of replaced rows.
//! - The nodes may be written to during the audit. `local_copy/replication/repair.rs` tells a lost row from one that has not arrived yet.
//! - A node whose rows do not match their checksum takes rows, but gives none (`audit/row_check.rs`).
//! - A node serves one audit at a time, and reads each range once per level (`audit/sessions.rs`).

mod returns;
mod row_check;
mod run;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

pub(super) use self::returns::AuditedReturns;
pub(super) use self::row_check::RowCheck;
pub(super) use self::sessions::Sessions;
use super::fetch_error::FetchError;
use super::layout;
use super::local_copy::{LEVELS, compare_sums, covered_rows, lacking_rows, other_rows, range_sums};
use super::message::{AuditAnswer, AuditRequest, KeyRange, RowKey};
use super::row::{Row, Vector};
use crate::error::{Error, Result};
use crate::network::Reply;
use crate::storage::View;

/// The result of an audit of the eventually consistent records. Returned by `Netabase::audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Audit {
    /// The nodes with which this one has compared all its records.
    pub compared: Vec<PeerId>,
    /// The connected nodes with which this one could not compare its records, for example because they were busy. The log has
    /// the reasons (level `info`).
    pub skipped: Vec<PeerId>,
    /// How many lost or damaged records were restored, for each node that had some. Check the disks of these nodes. A record
    /// with merged fields may count several times, and also if it was removed long ago and has returned.
    pub repaired: BTreeMap<PeerId, u64>,
}

/// The requests for audits. Each one is the channel for the result.
pub(super) type AuditQueue = mpsc::Sender<oneshot::Sender<Audit>>;

/// Why an audit ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum AuditError {
    #[error("the answer is invalid")]
    Invalid,
    #[error("the request does not follow on the earlier ones of an audit")]
    OutOfOrder,
    #[error("one of the nodes is busy, or has not received all old removals yet")]
    NotReady,
    #[error("it took too long")]
    Timeout,
    #[error("{0}")]
    Request(#[from] FetchError),
    #[error("{0}")]
    Disk(#[from] Error),
}

/// The two nodes of an audit, as the auditor uses them.
pub(super) trait AuditedNodes {
    /// Sends a request to the other node.
    async fn ask(&self, request: AuditRequest) -> Result<AuditAnswer, AuditError>;

    /// Reads from a new view of this node.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View) -> Result<T> + Send + 'static,
    ) -> Result<T, AuditError>;

    /// Stores the rows that this node has lost, and returns their number.
    async fn repair(&self, rows: Vec<Row>, theirs: &Vector) -> Result<u64, AuditError>;
}

/// Reads the answer to a request of an auditor with this vector. `repaired` is the number of rows that it has restored.
pub(super) fn answer(view: &View, request: &AuditRequest, vector: &Vector, repaired: u64) -> Result<AuditAnswer> {
    Ok(match request {
        AuditRequest::Sums { range, level } => AuditAnswer::Sums(range_sums(view, range, *level)?),
        AuditRequest::Rows { range } => AuditAnswer::Rows(covered_rows(view, range, vector)?),
        AuditRequest::Repair { rows } => AuditAnswer::Repaired { repaired, rows: other_rows(view, rows)? },
        AuditRequest::Start { .. } => AuditAnswer::Later,
        AuditRequest::End => AuditAnswer::Ended,
    })
}

/// The number of rows that were restored.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Repaired {
    pub(super) here: u64,
    pub(super) there: u64,
}

/// Compares the rows of two nodes in these ranges. `theirs` is the vector of the other one.
pub(super) async fn compare(
    nodes: &impl AuditedNodes,
    theirs: &Arc<Vector>,
    ranges: &[KeyRange],
    repaired: &mut Repaired,
) -> Result<(), AuditError> {
    // The last range is the first one in key order.
    let mut open = ranges.iter().rev().map(|range| (range.clone(), 0)).collect::<Vec<_>>();
    while let Some((range, level)) = open.pop() {
        if level == LEVELS {
            repair_range(nodes, theirs, range, repaired).await?;
            continue;
        }
        let request = AuditRequest::Sums { range: range.clone(), level };
        let AuditAnswer::Sums(sums) = nodes.ask(request).await? else { return Err(AuditError::Invalid) };
        let compared = nodes.read(move |view| compare_sums(view, range, sums)).await?;
        let (different, rest) = compared.ok_or(AuditError::Invalid)?;
        open.extend(rest.map(|rest| (rest, level)));
        open.extend(different.into_iter().rev().map(|range| (range, level + 1)));
    }
    Ok(())
}

/// Exchanges the rows that one of the nodes lacks in a range.
async fn repair_range(
    nodes: &impl AuditedNodes,
    vector: &Arc<Vector>,
    range: KeyRange,
    repaired: &mut Repaired,
) -> Result<(), AuditError> {
    let mut rest = Some(range);
    while let Some(range) = rest {
        let request = AuditRequest::Rows { range: range.clone() };
        let AuditAnswer::Rows(page) = nodes.ask(request).await? else { return Err(AuditError::Invalid) };
        let (part, next) = range.split(page.end).ok_or(AuditError::Invalid)?;
        rest = next;
        let theirs: Arc<BTreeMap<RowKey, Row>> =
            Arc::new(page.rows.iter().map(|row| (layout::key_of(row), row.clone())).collect());
        repaired.here += nodes.repair(page.rows, vector).await?;
        let mut unread = Some(part);
        // This node may have many more rows in the range.
        while let Some(part) = unread {
            let (range, covered, theirs) = (part.clone(), Arc::clone(vector), Arc::clone(&theirs));
            let page = nodes.read(move |view| lacking_rows(view, &range, &covered, &theirs)).await?;
            unread = part.split(page.end).and_then(|(_, rest)| rest);
            if page.rows.is_empty() {
                continue;
            }
            let answer = nodes.ask(AuditRequest::Repair { rows: page.rows }).await?;
            let AuditAnswer::Repaired { repaired: there, rows } = answer else { return Err(AuditError::Invalid) };
            repaired.there = repaired.there.saturating_add(there);
            repaired.here += nodes.repair(rows, vector).await?;
        }
    }
    Ok(())
}

/// A request of another node for its audit of this one.
pub(super) type AuditInbound = (PeerId, AuditRequest, Reply);
