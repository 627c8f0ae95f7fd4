//! Keeps the eventually consistent records of a running node in the cluster when that node is removed.
//!
//! ```text
//! may it leave? ─▶ pause its writes ─▶ wait until another node has them ─▶ remove it
//! ```

use std::time::Duration;

use futures::future::join_all;
use libp2p::PeerId;

use super::Node;
use super::first_sync::{ASK_INTERVAL, Answer, POLL_INTERVAL, ask};
use crate::cluster::rpc::ask_once;
use crate::cluster::tool_message::PauseWrites;
use crate::consensus::LeaderRequest;
use crate::entropy;
use crate::error::{Error, Result};
use crate::eventual::ClusterNodes as _;
use crate::tasks::time::{self, Instant};

const FIRST_SYNC_WAIT: Duration = Duration::from_secs(5);
const TRANSFER_WAIT: Duration = Duration::from_secs(30);
/// A node that sends no records for this long is removed without them, since a broken one must be removable.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The member takes writes again this long after a removal was cancelled.
const PAUSE_SECONDS: u8 = 10;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct Leaving<'n> {
    pub(super) node: &'n Node,
}

impl Leaving<'_> {
    /// Removes a member once another node has its records. Fails if they are still under way.
    pub(super) async fn remove_keeping_records(self, member: PeerId) -> Result<()> {
        let mut others = self.node.replica()?.list();
        if self.node.eventual()?.is_none() || !others.contains(&member) {
            return self.node.membership().remove_and_wait(member).await;
        }
        others.retain(|node| *node != member);

        self.wait_for_other_source(member, &others).await?;
        self.node.membership().ask_leader(LeaderRequest::CheckLeave(member)).await?;

        let id = u64::from_be_bytes(entropy::bytes());
        let remove = async {
            self.pause_writes_of(member, id, PAUSE_SECONDS).await;
            self.wait_for_last_writes(member, &others).await?;
            self.node.membership().remove_and_wait(member).await
        };
        let renew = async {
            loop {
                time::sleep(RENEWAL_INTERVAL).await;
                self.pause_writes_of(member, id, PAUSE_SECONDS).await;
            }
        };
        let outcome: Result<()> = tokio::select! {
            biased;
            outcome = remove => outcome,
            never = renew => never,
        };

        if outcome.as_ref().is_err_and(|error| !error.may_have_happened()) {
            self.pause_writes_of(member, id, 0).await;
        }
        outcome
    }

    /// Ignores failures, since a broken member must be removable.
    async fn pause_writes_of(self, member: PeerId, id: u64, seconds: u8) {
        if member == self.node.peer_id() {
            let Ok(Some(eventual)) = self.node.eventual() else { return };
            let pause = eventual.records.pause_writes(id, Duration::from_secs(seconds.into()));
            let _ = time::timeout(SILENCE_MAX, pause).await;
        } else if self.node.network().is_connected(member) {
            ask_once(self.node.network(), member, PauseWrites { id, seconds }, SILENCE_MAX).await;
        }
    }

    /// Fails if this member is the only running node whose first sync is complete.
    async fn wait_for_other_source(self, member: PeerId, others: &[PeerId]) -> Result<()> {
        let began = Instant::now();
        loop {
            let asks: Vec<_> = others.iter().map(|node| self.first_sync_of(*node)).collect();
            let answers = join_all(asks).await;
            let are_fetching = answers.contains(&Answer::Pending) && !answers.contains(&Answer::Complete);
            if !are_fetching || self.first_sync_of(member).await != Answer::Complete {
                return Ok(());
            }
            if began.elapsed() >= FIRST_SYNC_WAIT {
                let reason = "the other nodes have not finished their first sync, so eventually consistent records would be \
                              lost: keep this member running, and retry later";
                return Err(Error::InvalidCall { call: "remove_member", reason: reason.to_owned() });
            }
            time::sleep(ASK_INTERVAL).await;
        }
    }

    async fn first_sync_of(self, node: PeerId) -> Answer {
        if node != self.node.peer_id() {
            return ask(self.node.network(), node).await;
        }
        if self.node.first_sync().is_complete() { Answer::Complete } else { Answer::Pending }
    }

    async fn wait_for_last_writes(self, member: PeerId, others: &[PeerId]) -> Result<()> {
        let Some(eventual) = self.node.eventual()? else { return Ok(()) };
        let began = Instant::now();
        let own_writes = eventual.writes()?;
        let removes_itself = member == self.node.peer_id();
        let partners = if removes_itself { others } else { std::slice::from_ref(&member) };

        let is_done = |partner: &PeerId| match removes_itself {
            true => eventual.writes_received_by(*partner) >= own_writes,
            false => eventual.fetched_at(*partner) >= Some(began),
        };
        let is_working = |partner: &PeerId| {
            let is_silent =
                began.elapsed() >= SILENCE_MAX && !self.node.network().has_moved_within(*partner, SILENCE_MAX);
            self.node.network().is_connected(*partner) && !is_silent
        };
        while !partners.iter().any(is_done) && partners.iter().any(is_working) {
            if began.elapsed() >= TRANSFER_WAIT {
                let reason = "this member is still sending eventually consistent writes, which would be lost: keep it \
                              running, and retry later";
                return Err(Error::InvalidCall { call: "remove_member", reason: reason.to_owned() });
            }
            time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
