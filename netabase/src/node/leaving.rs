//! Keeps the eventually consistent records of a running node in the cluster when that node is removed.

use std::time::Duration;

use futures::future::join_all;
use libp2p::PeerId;

use super::first_sync::{ASK_INTERVAL, Answer, POLL_INTERVAL, ask};
use super::thread::Node;
use crate::error::{Error, Result};
use crate::eventual::{ClusterNodes as _, ExchangedRecords};
use crate::tasks::time::{self, Instant};

const FIRST_SYNC_WAIT: Duration = Duration::from_secs(5);
const TRANSFER_WAIT: Duration = Duration::from_secs(30);
/// A node that sends no records for this long is removed without them, since a broken one must be removable.
const SILENCE_MAX: Duration = Duration::from_secs(5);

impl Node {
    /// Waits until another node has the records of this member. Fails if they are still under way.
    pub(super) async fn check_records_remain(&self, member: PeerId) -> Result<()> {
        let mut others = self.replica()?.list();
        let Some(eventual) = self.eventual()?.filter(|_| others.contains(&member)) else { return Ok(()) };
        others.retain(|node| *node != member);

        self.wait_for_other_source(member, &others).await?;
        self.wait_for_last_writes(&eventual, member, &others).await
    }

    /// Fails if this member is the only running node whose first sync is complete.
    async fn wait_for_other_source(&self, member: PeerId, others: &[PeerId]) -> Result<()> {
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

    async fn first_sync_of(&self, node: PeerId) -> Answer {
        if node != self.peer_id {
            return ask(&self.network, node).await;
        }
        if self.first_sync.is_complete() { Answer::Complete } else { Answer::Pending }
    }

    async fn wait_for_last_writes(&self, eventual: &ExchangedRecords, member: PeerId, others: &[PeerId]) -> Result<()> {
        let began = Instant::now();
        let own_writes = eventual.writes()?;
        let removes_itself = member == self.peer_id;
        let partners = if removes_itself { others } else { std::slice::from_ref(&member) };

        let is_done = |partner: &PeerId| match removes_itself {
            true => eventual.writes_received_by(*partner) >= own_writes,
            false => eventual.fetched_at(*partner) >= Some(began),
        };
        let is_working = |partner: &PeerId| {
            let is_silent = began.elapsed() >= SILENCE_MAX && !self.network.has_moved_within(*partner, SILENCE_MAX);
            self.network.is_connected(*partner) && !is_silent
        };
        while !partners.iter().any(is_done) && partners.iter().any(is_working) {
            if began.elapsed() >= TRANSFER_WAIT {
                let reason = "this member is still sending eventually consistent writes, which would be lost: keep it \
                              running, end the writes to it, and retry later";
                return Err(Error::InvalidCall { call: "remove_member", reason: reason.to_owned() });
            }
            time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
