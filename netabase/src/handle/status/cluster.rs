//! The status of a member of a cluster.

use libp2p::PeerId;

use super::private_network::of_node;
use super::{MemberStatus, MigrationState, MigrationStatus, RecordStatus, Status, known, with_roles};
use crate::cluster::Role;
use crate::consensus::{Replica, peer_of};
use crate::error::Result;
use crate::eventual::ClusterNodes as _;
use crate::machine::pending_steps;
use crate::node::Node;
use crate::schema::{Catalog, Plan, RecordId, StepDeclaration};
use crate::storage::{RowsExt, StepFailure};

/// Returns the status of a member.
pub(in crate::handle) fn status(node: &Node) -> Result<Status> {
    let (replica, eventual) = node.status_sources()?;
    let (failure, mut local_status) = (node.failure(), node.local_status());
    if failure.is_some() {
        (local_status.votes, local_status.leader, local_status.peers) = (false, None, Default::default());
        local_status.stalls = Default::default();
    }
    let voters: Vec<PeerId> = local_status.voters.iter().copied().collect();
    let applied_round = local_status.applied.max(replica.applied());
    let member = |(peer_id, role)| {
        let report = local_status.peers.get(&peer_id).copied();
        let is_me = peer_id == node.peer_id();
        MemberStatus {
            peer_id,
            role,
            connected: is_me || report.is_some(),
            round_trip: report.and(node.network().round_trip(peer_id)),
            applied_round: if is_me { Some(applied_round) } else { report.flatten().filter(|_| local_status.leads) },
        }
    };
    // The disk of a stopped node may be unreadable.
    let eventual = eventual.filter(|_| failure.is_none());
    let role = if local_status.votes { Role::Voter } else { Role::Learner };
    Ok(Status {
        damage: node.damage(),
        backups: node.backups().status(),
        failure: failure.map(|failure| failure.to_string()),
        stalls: local_status.stalls.to_vec(),
        leader: local_status.leader,
        members: with_roles(&voters, &replica.list()).into_iter().map(member).collect(),
        epoch: local_status.epoch.0,
        applied_round,
        lag: local_status.leader.map(|_| local_status.known.saturating_sub(applied_round)),
        durable_round: local_status.durable,
        paxos_restarts: local_status.instance_restarts,
        recovery: node.recovery().cloned(),
        differs: local_status.differs,
        records: records(&node.program().catalog, &replica),
        migrations: migrations(&node.program().catalog, &replica),
        ..of_node(
            node.network(),
            node.cluster(),
            role,
            replica.versions().level(),
            eventual.as_ref(),
            &node.submitter().memory,
        )?
    })
}

fn migrations(catalog: &Catalog, replica: &Replica) -> Vec<MigrationStatus> {
    let roster = replica.roster();
    let versions = replica.versions();
    let view = replica.machine().views().view();
    let pending = pending_steps(catalog, &versions);
    let migration = versions.migration();

    let status = |step: &StepDeclaration| {
        let source = step.source().and_then(|record| Some((record, catalog.record(record)?)));
        let is_own = |failure: &&StepFailure| failure.step == step.name;
        let in_rehearsal = versions.preparation().and_then(|it| it.failed_step.as_ref()).filter(is_own);
        let after_switch = migration.and_then(|it| it.failure.as_ref()).filter(is_own);
        let failure = in_rehearsal.map(StepFailure::to_refusal).or(after_switch.map(StepFailure::to_error));
        let mut status = MigrationStatus {
            name: step.name.clone(),
            source: source.map_or("", |(_, vtable)| vtable.name).to_owned(),
            state: MigrationState::Done,
            visited_records: migration.map_or(0, |migration| migration.visited_records(step)),
            records: 0,
            missing: Vec::new(),
            failure: failure.as_ref().map(ToString::to_string),
        };

        if pending.contains(&step) {
            let is_running = migration.is_some_and(|migration| migration.current_step() == Some(step));
            status.state = if is_running { MigrationState::Running } else { MigrationState::Waiting };
            // The disk of a stopped node may be unreadable.
            status.records =
                source.and_then(|(record, vtable)| view.count(&Plan::all(record), vtable).ok()).unwrap_or(0);
            status.missing =
                roster.members_unable_to_read(step.id(), StepDeclaration::VERSION).filter_map(peer_of).collect();
        }
        if failure.is_some() {
            status.state = MigrationState::Failed;
        }
        status
    };
    catalog.steps().iter().map(status).collect()
}

fn records(catalog: &Catalog, replica: &Replica) -> Vec<RecordStatus> {
    let (roster, versions) = (replica.roster(), replica.versions());
    let status = |(record, name, newest): (RecordId, String, u8)| {
        let stored = versions.get(record);
        let missing = if catalog.record(record).is_some_and(|vtable| vtable.retired) {
            let users =
                roster.members().filter(|(_, member)| member.role.is_node() && member.reads.contains_key(&record));
            users.filter_map(|(id, _)| peer_of(id)).collect()
        } else {
            roster.members_unable_to_read(record, newest).filter_map(peer_of).collect()
        };
        RecordStatus {
            name,
            newest,
            active: stored.map(|stored| stored.active),
            oldest: stored.map(|stored| stored.floor),
            missing,
            stuck: versions.stuck(record).map(|(rows, reason)| (rows, reason.to_owned())),
        }
    };
    known(catalog).map(status).collect()
}
