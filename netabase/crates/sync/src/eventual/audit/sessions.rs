//! The audits that other nodes make of this one, and how much they may read.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use crate::collections::HashMap;
use crate::eventual::layout;
use crate::eventual::local_copy::LEVELS;
use crate::eventual::message::{AuditAnswer, AuditRequest, KeyRange};
use crate::eventual::row::Vector;
use crate::tasks::time::Instant;

/// After this time without a request, an audit is over.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
/// After an audit, a peer must wait for this many times as long as this node has worked for it.
const PAUSE_FACTOR: u32 = 4;

/// Allows one audit at a time. A peer can read each key once per level, and rows only after that.
#[derive(Debug, Default)]
pub(in crate::eventual) struct Sessions {
    session: Option<Session>,
    /// Until when these peers must wait.
    paused: HashMap<PeerId, Instant>,
}

#[derive(Debug)]
struct Session {
    peer: PeerId,
    vector: Arc<Vector>,
    /// The keys that the peer may still read: the sums of each level, and then the rows.
    unread: [Option<KeyRange>; LEVELS as usize + 1],
    /// The last range whose rows the peer has read. It may repair these.
    listed: Option<KeyRange>,
    repaired: u64,
    work: Duration,
    started_at: Instant,
    used_at: Instant,
}

/// An audit that is over: the other node, and how many rows of this one it has restored.
pub(super) type EndedAudit = (PeerId, u64);

impl Sessions {
    /// Starts an audit by a peer with this vector. Returns whether this node has time for it.
    pub(in crate::eventual) fn start(&mut self, peer: PeerId, vector: Vector, now: Instant) -> bool {
        self.paused.retain(|_, until| *until > now);
        if self.session.is_some() || self.paused.contains_key(&peer) {
            return false;
        }
        self.session = Some(Session {
            peer,
            vector: Arc::new(vector),
            unread: std::array::from_fn(|_| Some(KeyRange::default())),
            listed: None,
            repaired: 0,
            work: Duration::ZERO,
            started_at: now,
            used_at: now,
        });
        true
    }

    /// Returns the vector of the peer if this request may follow on the earlier ones.
    pub(in crate::eventual) fn accept(
        &mut self,
        peer: PeerId,
        request: &AuditRequest,
        now: Instant,
    ) -> Option<Arc<Vector>> {
        let session = self.session.as_mut().filter(|session| session.peer == peer)?;
        let may_read = |kind: u8, range: &KeyRange| {
            let unread = session.unread.get(usize::from(kind)).and_then(Option::as_ref);
            let is_empty = range.end.as_ref().is_some_and(|end| *end <= range.start);
            !is_empty && unread.is_some_and(|unread| unread.contains(&range.start))
        };
        let is_valid = match request {
            AuditRequest::Sums { range, level } => *level < LEVELS && may_read(*level, range),
            AuditRequest::Rows { range } => may_read(LEVELS, range),
            AuditRequest::Repair { rows } => {
                let keys: Vec<_> = rows.iter().map(layout::key_of).collect();
                let listed = session.listed.as_ref();
                // A contribution and a record can have the same key if that is invalid.
                let is_in_order = keys.is_sorted() && keys.windows(3).all(|keys| keys[0] != keys[2]);
                is_in_order && listed.is_some_and(|listed| keys.iter().all(|key| listed.contains(key)))
            }
            AuditRequest::Start { .. } | AuditRequest::End => false,
        };
        session.used_at = now;
        is_valid.then(|| Arc::clone(&session.vector))
    }

    /// Records the answer to an accepted request, and how long this node has worked for it.
    pub(in crate::eventual) fn note_answer(&mut self, request: AuditRequest, answer: &AuditAnswer, work: Duration) {
        let Some(session) = &mut self.session else { return };
        session.work += work;
        let (kind, range, end) = match (request, answer) {
            (AuditRequest::Sums { range, level }, AuditAnswer::Sums(sums)) => {
                (level, range, sums.last().and_then(|sum| sum.end.clone()))
            }
            (AuditRequest::Rows { range }, AuditAnswer::Rows(page)) => (LEVELS, range, page.end.clone()),
            (_, AuditAnswer::Repaired { repaired, .. }) => {
                session.repaired += repaired;
                return;
            }
            _ => return,
        };
        if let Some(unread) = session.unread.get_mut(usize::from(kind)) {
            *unread = end.clone().map(|start| KeyRange { start, end: None });
        }
        if kind == LEVELS {
            session.listed = Some(KeyRange { start: range.start, end });
        }
    }

    /// Ends the audit of this peer.
    pub(in crate::eventual) fn end(&mut self, peer: PeerId, now: Instant) -> Option<EndedAudit> {
        let session = self.session.take_if(|session| session.peer == peer)?;
        self.paused.insert(peer, now + PAUSE_FACTOR * session.work);
        Some((peer, session.repaired))
    }

    /// Ends the audit if its peer sends no more requests, or takes too long. The link of a busy peer is still carrying a message.
    pub(super) fn end_unused(&mut self, now: Instant, is_busy: impl Fn(PeerId) -> bool) -> Option<EndedAudit> {
        let is_over = |session: &&Session| {
            now.duration_since(session.used_at) >= SESSION_TIMEOUT && !is_busy(session.peer)
                || now.duration_since(session.started_at) >= AUDIT_TIMEOUT
        };
        let peer = self.session.as_ref().filter(is_over)?.peer;
        self.end(peer, now)
    }
}

/// The maximum time of an audit, so that no peer can occupy this node forever.
pub(super) const AUDIT_TIMEOUT: Duration = Duration::from_secs(60 * 60);
