//! Defines when a started node is ready, so that its first reads return what the caller may expect.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;

use super::Node;
use super::cluster_options::RECALL_WAIT;
use super::empty_types::has_one_node;
use crate::cluster::{Role, Round, StallCause};
use crate::command::{Action, Conversion};
use crate::consensus::{Addresses, LocalStatus, has_room_for_unreachable_voter, member_id};
use crate::error::{Error, Result};
use crate::machine::{DueUpgrade, Versions};
use crate::tasks::time;

/// How long the only voter may take to become leader; it needs one commit of its log.
const LEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node that has records waits for a leader before it serves them as they are.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// How long a joining node may make no progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the start of a single node waits for its conversions, and then for the flush. Both continue in the background.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(crate) struct Readiness<'n> {
    pub(super) node: &'n Node,
    pub(super) admitted: Round,
    pub(super) addresses: &'n Addresses,
}

impl Readiness<'_> {
    /// Waits until the only voter leads, and has upgraded its records.
    pub(super) async fn leads_alone(self) -> Result<()> {
        self.wait_until_leader().await?;
        if let Err(error) = self.wait_until_upgraded().and_then(|()| self.node.upgrades().wait_for_begun_steps()).await
        {
            // The caller may open the directory again at once. The first error is the cause.
            let _ = self.node.shut_down().await;
            return Err(error);
        }
        self.wait_until_rules_are_required().await?;
        self.restart_stuck_conversions().await?;
        self.settle_upgrade().await
    }

    /// Waits until the only voter leads. Before that, some acknowledged writes are accepted in its log but not yet
    /// chosen, so reads would miss them.
    async fn wait_until_leader(self) -> Result<()> {
        self.node.wait_until(self.node.follow(), LEAD_TIMEOUT, |local_status: &LocalStatus| local_status.leads).await
    }

    /// Waits until the only voter writes records in the newest versions that this program and every other member with a
    /// copy can read. Ends earlier in a trial. If a record prevents the switch, only a single node fails.
    async fn wait_until_upgraded(self) -> Result<()> {
        let replica = self.node.replica()?;
        let (me, newest) = (member_id(&self.node.peer_id()), replica.machine().announcement());
        let is_announced = |_: &Round| replica.roster().member(&me).is_none_or(|known| known.reads == newest);
        self.node.wait_until(replica.follow(), LEAD_TIMEOUT, is_announced).await?;
        if self.node.program().is_trial {
            return Ok(());
        }

        match self.node.upgrades().wait_for_upgrade(true).await {
            Err(Error::ConversionStuck { .. }) if !has_one_node(&replica.roster()) => Ok(()),
            upgraded => upgraded,
        }
    }

    /// Gives the first node with rules time to store that. Otherwise a backup right after its start would lack it.
    async fn wait_until_rules_are_required(self) -> Result<()> {
        let replica = self.node.replica()?;
        let mut applied = replica.follow();
        let is_pending = || replica.has_rules() && !replica.machine().requires_rules();
        let stored = async { while is_pending() && applied.changed().await.is_ok() {} };
        let _ = time::timeout(SETTLE_TIMEOUT, stored).await;
        Ok(())
    }

    /// Restarts the conversions that are stuck, since this program may have corrected the cause. Otherwise `wait_for_index` would
    /// fail with the result of the previous program, and a program that then exits would never get to the next attempt.
    async fn restart_stuck_conversions(self) -> Result<()> {
        let versions = self.node.replica()?.versions();
        for (record, _) in self.node.program().catalog.records() {
            let Some(stored) = versions.get(record).filter(|stored| stored.stuck().is_some()) else { continue };
            let restart = Conversion { record, version: stored.active, now_ms: 0, values: Vec::new() };
            if let Err(error) = self.node.submit(Action::Convert(Arc::new(restart))).await {
                tracing::debug!(%error, "cannot restart a conversion");
            }
        }
        Ok(())
    }

    /// Gives a single node time to convert its records, and to store its new schema. A tool exits right after its work, often
    /// without a shutdown, and the next program may be unable to replay the upgrade from the log.
    async fn settle_upgrade(self) -> Result<()> {
        let replica = self.node.replica()?;
        if self.node.program().is_trial || !has_one_node(&replica.roster()) {
            return Ok(());
        }

        let mut applied = replica.follow();
        let is_converting = || replica.machine().due_upgrade(|_, due| due == DueUpgrade::Rows).is_some();
        let converted = async { while is_converting() && applied.changed().await.is_ok() {} };
        let _ = time::timeout(SETTLE_TIMEOUT, converted).await;

        let durable = Versions::load(&replica.machine().store().durable_view())?;
        if durable != replica.versions() {
            let _ = time::timeout(SETTLE_TIMEOUT, replica.flush()).await;
        }
        Ok(())
    }

    /// Waits until an admitted node is a member, has applied what the cluster had decided when it admitted the node,
    /// and votes if its role is voter. If no majority is available to give it its vote, returns without one.
    /// Fails if it gets no vote because it has no address.
    pub(crate) async fn joined(self, role: Role) -> Result<()> {
        let (me, replica) = (member_id(&self.node.peer_id()), self.node.replica()?);
        let is_member = |local_status: &LocalStatus| {
            local_status.applied >= self.admitted && replica.roster().member(&me).is_some()
        };
        let votes = |local_status: &LocalStatus| role != Role::Voter || local_status.votes;
        let needs_address = || {
            let roster = replica.roster();
            let unreachable = self.addresses.unreachable(self.node.network(), &roster);
            let is_candidate = role == Role::Voter && !roster.is_voter(&me);
            is_candidate && unreachable.contains(&me) && !has_room_for_unreachable_voter(&roster, &unreachable)
        };
        match self.progress_to(|status| is_member(status) && (votes(status) || needs_address())).await {
            Ok(()) if needs_address() => Err(Error::Configuration {
                option: "listen",
                reason:
                    "this node has no address, so it gets no vote: a majority of the voters could then not connect \
                         to each other. Keep its directory, and start it again with `listen`"
                        .into(),
            }),
            Err(Error::NoQuorum) if is_member(&self.node.local_status()) => {
                tracing::warn!(
                    "this node cannot vote yet: no majority of the voters is available to give it its vote; check \
                     that they are running"
                );
                Ok(())
            }
            // The reason is known if the other nodes refuse this one.
            Err(Error::NoQuorum) => Err(self.node.submitter().no_quorum()),
            joined => joined,
        }
    }

    /// Waits until this node holds everything that was decided before it started. If no majority can confirm that, a
    /// node with records is ready with what it has. A node that lost its records is not.
    pub(crate) async fn caught_up(self) -> Result<()> {
        self.progress_to(|local_status| local_status.applied >= self.admitted).await?;
        match self.current().await {
            Err(Error::NoQuorum) => {
                tracing::warn!(
                    "no leader has confirmed the records of this node, so local reads may return old records: check `status().lag`, \
                     or wait with `caught_up()`"
                );
                Ok(())
            }
            Ok(()) => {
                self.wait_until_rules_are_required().await?;
                self.restart_stuck_conversions().await
            }
            Err(error) => Err(error),
        }
    }

    /// Gives the other founders a moment to connect, if they could be another cluster. Then the first write is already refused.
    pub(crate) async fn met_founders(self) {
        let Ok(replica) = self.node.replica() else { return };
        let is_settled = |status: &LocalStatus| {
            let is_refusing = status.stalls.iter().any(|stall| stall.cause == StallCause::OtherCluster);
            is_refusing || !self.addresses.lacks_most_founders(&replica.roster())
        };
        let _ = time::timeout(RECALL_WAIT, self.node.follow().wait_for(is_settled).map_ok(drop)).await;
    }

    /// Returns whether this node is to vote, and does not yet.
    #[cfg(feature = "console")]
    pub(crate) fn awaits_vote(self) -> bool {
        let me = member_id(&self.node.peer_id());
        let is_learner = |replica: Arc<crate::consensus::Replica>| {
            replica.roster().member(&me).is_some_and(|member| member.role != crate::command::MemberRole::Voter)
        };
        !self.node.local_status().votes && !self.node.replica().is_ok_and(is_learner)
    }

    async fn current(self) -> Result<()> {
        let mut local_status = self.node.follow();
        let mut led = pin!(local_status.wait_for(|it| it.leader.is_some()).map_ok(|local_status| local_status.known));
        let mut waited = time::timeout(LEADER_WAIT, &mut led).await;
        if waited.is_err() {
            // Only now are the links and the disks measured.
            waited = time::timeout(self.node.submitter().patience.for_several_rounds(), led).await;
        }
        let known = match waited {
            Ok(Ok(known)) => known,
            Ok(Err(_)) => return Err(self.node.reason_of_end().await),
            Err(_) => return Err(Error::NoQuorum),
        };
        self.progress_to(|local_status| local_status.applied >= known).await?;
        self.node.confirm_reads().await
    }

    /// Resolves when this node has fetched all records again.
    pub(crate) async fn rebuilt(self) -> Result<()> {
        self.progress_to(|local_status| !local_status.rebuilding).await
    }

    /// Waits for the condition as long as the node makes progress.
    async fn progress_to(self, is_done: impl Fn(&LocalStatus) -> bool) -> Result<()> {
        let progress = |local_status: &LocalStatus| {
            (local_status.applied, local_status.votes, local_status.rebuilding, local_status.fetches_snapshot)
        };
        let mut local_status = self.node.follow();
        loop {
            let before = {
                let now = local_status.borrow_and_update();
                if is_done(&now) {
                    return Ok(());
                }
                if let Some(cause) = self.lack_of_room(&now) {
                    return Err(self.no_room(cause));
                }
                progress(&now)
            };
            let node_events =
                local_status.wait_for(|now| progress(now) != before || self.lack_of_room(now).is_some()).map_ok(drop);
            // A snapshot may take any time: the member itself gives up if its peers do not answer.
            let progress_timeout = if before.3 {
                Duration::MAX
            } else {
                PROGRESS_TIMEOUT + self.node.submitter().patience.for_several_rounds()
            };
            match time::timeout(progress_timeout, node_events).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(self.node.reason_of_end().await),
                Err(_) if self.is_receiving_rounds() => {}
                Err(_) => return Err(Error::NoQuorum),
            }
        }
    }

    fn lack_of_room(self, local_status: &LocalStatus) -> Option<StallCause> {
        let stall = local_status.stalls.iter().find(|stall| stall.node == self.node.peer_id())?;
        matches!(stall.cause, StallCause::NoRoom { .. }).then_some(stall.cause)
    }

    fn no_room(self, cause: StallCause) -> Error {
        let free_bytes = self.node.volume().ok().and_then(|volume| volume.free_bytes()).unwrap_or(0);
        let reason = format!(
            "this node {cause}, but its disk has {} MiB: free some space or move its directory to a larger disk, then \
             start it again",
            free_bytes >> 20
        );
        Error::Storage { reason, source: None }
    }

    /// A single page of rounds may take minutes on a narrow link.
    fn is_receiving_rounds(self) -> bool {
        let local_status = self.node.local_status();
        let is_sending = |peer: &_| self.node.network().has_moved_within(*peer, LEADER_WAIT);
        local_status.applied < local_status.known && local_status.peers.keys().any(is_sending)
    }
}
