//! Runs the audits of this node, and answers those of others.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::sessions::{AUDIT_TIMEOUT, EndedAudit, SESSION_TIMEOUT};
use super::{Audit, AuditError, AuditInbound, AuditedNodes, Repaired, Sessions, answer, compare};
use crate::entropy;
use crate::error::Result;
use crate::eventual::SyncEvent;
use crate::eventual::exchange::ExchangeParts;
use crate::eventual::local_copy::{load_dropped, load_vector};
use crate::eventual::message::{Answer, AuditAnswer, AuditRequest, KeyRange, Request, send};
use crate::eventual::row::{Row, Vector};
use crate::network::{Channel, RefusalReason};
use crate::storage::{Sum, View};
use crate::tasks::spawn_blocking;
use crate::tasks::time::{self, Instant};

const LOG_TARGET: &str = "netabase::eventual::audit::run";

/// How often this node compares its records with those of another one.
const AUDIT_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// Enough for the work on one request, on a slow disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// For how long, and how often, an audit tries again while one of the nodes is not ready.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl ExchangeParts {
    /// Compares the records of this node with those of the others: regularly with the next one, and on request with all.
    pub(in crate::eventual) async fn audit(&self, mut requests: mpsc::Receiver<oneshot::Sender<Audit>>) {
        // At random times, so that nodes that start together do not do this together.
        let mut due = Instant::now() + AUDIT_INTERVAL.mul_f64(entropy::fraction());
        let mut turn = usize::from(u16::from_be_bytes(entropy::bytes()));
        let (mut return_due, all) = (Instant::now(), [KeyRange::default()]);
        loop {
            tokio::select! {
                biased;
                () = time::sleep_until(return_due) => {
                    // After a read error, the next write fails and reports it.
                    let pause = self.audit_returns().await.unwrap_or(AUDIT_INTERVAL);
                    return_due = Instant::now() + pause.max(self.peers.interval(pause, &self.network));
                }
                request = requests.recv() => {
                    let Some(done) = request else { return };
                    let audit = self.audit_with(&self.peers.connected(&self.network), &all).await;
                    // The caller may have stopped waiting.
                    let _ = done.send(audit);
                }
                () = time::sleep_until(due) => {
                    due = Instant::now() + AUDIT_INTERVAL;
                    turn = turn.wrapping_add(1);
                    let connected = self.peers.connected(&self.network);
                    let next = connected.get(turn % connected.len().max(1));
                    self.audit_with(next.map(std::slice::from_ref).unwrap_or_default(), &all).await;
                }
            }
        }
    }

    /// Compares the rows in these ranges, which must be in key order.
    pub(super) async fn audit_with(&self, peers: &[PeerId], ranges: &[KeyRange]) -> Audit {
        let mut audit = Audit::default();
        for &peer in peers {
            let mut repaired = Repaired::default();
            let compared = time::timeout(AUDIT_TIMEOUT, self.compare_with(peer, ranges, &mut repaired)).await;
            // This sends the request, and does not wait for the answer. If it is lost, the peer ends the audit after a while.
            if let Ok(payload) = self.encode(Request::Audit(AuditRequest::End)) {
                drop(self.network.request(peer, Channel::Records, payload, REQUEST_TIMEOUT));
            }
            self.report(Some((peer, repaired.here)));
            for (node, rows) in [(self.network.peer_id(), repaired.here), (peer, repaired.there)] {
                if rows > 0 {
                    *audit.repaired.entry(node).or_default() += rows;
                }
            }
            match compared.unwrap_or(Err(AuditError::Timeout)) {
                Ok(()) => audit.compared.push(peer),
                Err(error) => {
                    tracing::info!(
                        target: LOG_TARGET,
                        %peer, %error, "the records could not be compared with those of another node"
                    );
                    audit.skipped.push(peer);
                }
            }
        }
        audit
    }

    async fn compare_with(&self, peer: PeerId, ranges: &[KeyRange], repaired: &mut Repaired) -> Result<(), AuditError> {
        self.compare_schemas(peer).await?;
        let nodes = Audited { parts: self, peer };
        let theirs = until_ready(async || {
            let vector = load_vector(&self.records.durable_view())?;
            match nodes.ask_once(AuditRequest::Start { vector }).await? {
                AuditAnswer::Started { vector } => Ok(Some(vector)),
                AuditAnswer::Later => Ok(None),
                _ => Err(AuditError::Invalid),
            }
        });
        compare(&nodes, &Arc::new(theirs.await?), ranges, repaired).await
    }

    /// Answers the audits of other nodes, one request after the other.
    pub(in crate::eventual) async fn serve_audits(&self, mut requests: mpsc::Receiver<AuditInbound>) {
        let mut sessions = Sessions::default();
        loop {
            let request = time::timeout(SESSION_TIMEOUT, requests.recv()).await;
            self.report(
                sessions.end_unused(Instant::now(), |peer| self.network.has_moved_within(peer, SESSION_TIMEOUT)),
            );
            match request {
                Err(_elapsed) => {}
                Ok(None) => return,
                Ok(Some((peer, request, reply))) => match self.answer_audit(&mut sessions, peer, request).await {
                    Ok(answer) => send(reply, &Answer::Audit(answer)),
                    Err(error) => reply.refuse(error.to_string()),
                },
            }
        }
    }

    async fn answer_audit(
        &self,
        sessions: &mut Sessions,
        peer: PeerId,
        request: AuditRequest,
    ) -> Result<AuditAnswer, AuditError> {
        let started = Instant::now();
        if let AuditRequest::Start { vector } = request {
            self.report(sessions.end(peer, started));
            let view = self.records.durable_view();
            // Otherwise the peer may have records that were removed here.
            let is_ready = vector.covers_all(&load_dropped(&view)?.writes) && sessions.start(peer, vector, started);
            return Ok(if is_ready {
                AuditAnswer::Started { vector: load_vector(&view)? }
            } else {
                AuditAnswer::Later
            });
        }
        if let AuditRequest::End = request {
            self.report(sessions.end(peer, started));
            return Ok(AuditAnswer::Ended);
        }
        let Some(vector) = sessions.accept(peer, &request, started) else {
            self.network.report_bad_message(&peer, RefusalReason::Malformed);
            return Err(AuditError::OutOfOrder);
        };
        let repaired = match &request {
            AuditRequest::Repair { rows } => self.records.repair(rows.clone(), Vector::clone(&vector)).await?,
            _ => Some(0),
        };
        let Some(repaired) = repaired else { return Ok(AuditAnswer::Later) };
        let answered = request.clone();
        let mut answer = self.read(move |view| answer(view, &answered, &vector, repaired)).await?;
        let rows = match &mut answer {
            AuditAnswer::Rows(page) => Some(&mut page.rows),
            AuditAnswer::Repaired { rows, .. } => Some(rows),
            _ => None,
        };
        if let Some(rows) = rows.filter(|rows| !rows.is_empty())
            && !self.may_give_rows().await?
        {
            rows.clear();
        }
        sessions.note_answer(request, &answer, started.elapsed());
        Ok(answer)
    }

    async fn may_give_rows(&self) -> Result<bool, AuditError> {
        let (_caller, is_awaited) = crate::tasks::caller();
        let check = self.read(move |view| Ok(Sum::of_view(view, &is_awaited)? == view.sum()));
        Ok(!self.records.is_damaged() && self.row_check.is_intact(check).await?)
    }

    /// Reads on another thread, since this one also pushes new writes.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View) -> Result<T> + Send + 'static,
    ) -> Result<T, AuditError> {
        let view = self.records.durable_view();
        let reading = Arc::clone(&self.reads).read_owned().await;
        let read = move || {
            let result = read(&view);
            drop(view);
            drop(reading);
            result
        };
        Ok(spawn_blocking(read).await??)
    }

    /// Reports how many rows of this node another one has restored.
    fn report(&self, ended: Option<EndedAudit>) {
        if let Some((peer, records)) = ended.filter(|(_, records)| *records > 0) {
            tracing::warn!(
                target: LOG_TARGET,
                %peer, records, "this node had lost records, and got them back from another one: check the disk"
            );
            self.event_bus.publish(SyncEvent::RecordsRepaired { peer, records });
        }
    }
}

/// This node and the other one in an audit.
struct Audited<'p> {
    parts: &'p ExchangeParts,
    peer: PeerId,
}

impl Audited<'_> {
    async fn ask_once(&self, request: AuditRequest) -> Result<AuditAnswer, AuditError> {
        let payload = self.parts.encode(Request::Audit(request))?;
        match self.parts.request(self.peer, &payload, REQUEST_TIMEOUT).await? {
            Answer::Audit(answer) => Ok(answer),
            _ => Err(AuditError::Invalid),
        }
    }
}

impl AuditedNodes for Audited<'_> {
    async fn ask(&self, request: AuditRequest) -> Result<AuditAnswer, AuditError> {
        if matches!(request, AuditRequest::Repair { .. }) && !self.parts.may_give_rows().await? {
            return Ok(AuditAnswer::Repaired { repaired: 0, rows: Vec::new() });
        }
        until_ready(async || {
            let answer = self.ask_once(request.clone()).await?;
            Ok(Some(answer).filter(|answer| !matches!(answer, AuditAnswer::Later)))
        })
        .await
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View) -> Result<T> + Send + 'static,
    ) -> Result<T, AuditError> {
        self.parts.read(read).await
    }

    async fn repair(&self, rows: Vec<Row>, theirs: &Vector) -> Result<u64, AuditError> {
        if rows.is_empty() {
            return Ok(0);
        }
        until_ready(async || Ok(self.parts.records.repair(rows.clone(), theirs.clone()).await?)).await
    }
}

/// Repeats a step until it has a result.
async fn until_ready<T>(step: impl AsyncFn() -> Result<Option<T>, AuditError>) -> Result<T, AuditError> {
    let started = Instant::now();
    loop {
        if let Some(result) = step().await? {
            return Ok(result);
        }
        if started.elapsed() >= RETRY_TIME {
            return Err(AuditError::NotReady);
        }
        time::sleep(RETRY_INTERVAL).await;
    }
}
