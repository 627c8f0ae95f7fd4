//! Finds faults in the reports of the nodes. It is pure.

use std::collections::BTreeMap;

use libp2p::PeerId;

use crate::cluster::tool_message::{Health, StuckRecords};
use crate::cluster::{BackupStatus, Stall, StallCause};
use crate::directory::LOW_WATER_BYTES;
use crate::network::{Reach, describe_addresses};
use crate::node::SAVE_RECORDS;
use crate::tools::finding::{Fault, Finding, short_id};
use crate::tools::survey::{Survey, SurveyedNode};

/// Much more than the time that an answer may take.
const CLOCK_OFFSET_MS_MAX: i128 = 10_000;

pub(in crate::tools) fn of_cluster(survey: &Survey) -> Vec<Finding> {
    let mut findings: Vec<_> = quorum(survey).into_iter().chain(clocks(survey)).chain(schemas(survey)).collect();
    for node in &survey.nodes {
        findings.extend(connections(survey, node));
        let Some(health) = &node.health else { continue };
        findings.extend(of_node(node, health));
        findings.extend(health.lost_files.iter().map(|name| lost_file(node.peer, name)));
        findings.extend(health.backups.as_ref().and_then(|backups| failed_backup(node.peer, backups)));
    }
    findings.extend(conversions(survey));
    findings.extend(stalls(survey, &findings));
    findings.sort_by_key(|finding| finding.fault);
    findings
}

fn quorum(survey: &Survey) -> Option<Finding> {
    // This machine may be the only one that cannot reach the leader.
    if survey.answers().any(|(_, health)| health.has_leader) {
        return None;
    }
    let voters = survey.nodes.iter().filter(|node| node.is_voter).count();
    let (running, needed) = (survey.answers().filter(|(_, health)| health.votes).count(), voters / 2 + 1);
    let (problem, advice) = if running < needed {
        (
            format!("Only {running} of {voters} voters can vote, and writes need {needed}."),
            "Start the missing nodes. Only if they are lost for good, start the node with the greatest round with `recover_alone`. That loses the writes that only the lost nodes had.",
        )
    } else {
        (
            format!("{running} of {voters} voters answer, but they have no leader, so writes wait."),
            "An election takes about a second. If this lasts longer, check the network between the nodes, and their disks.",
        )
    };
    Some(Finding::new(Fault::NoQuorum, None, problem, advice))
}

/// Returns one finding for each stalled node, unless an earlier finding explains it.
fn stalls(survey: &Survey, earlier: &[Finding]) -> Vec<Finding> {
    let explains = |finding: &Finding, stall: &Stall| match finding.fault {
        // No other finding says how much space it needs.
        _ if matches!(stall.cause, StallCause::NoRoom { .. }) => false,
        Fault::NoQuorum => matches!(stall.cause, StallCause::NoMajority | StallCause::NoLeader),
        Fault::FullDisk | Fault::LostVote | Fault::MissingMember => finding.member == Some(stall.node),
        _ => false,
    };
    let mut stalls: Vec<Stall> = survey.answers().flat_map(|(_, health)| &health.stalls).copied().collect();
    stalls.retain(|stall| !earlier.iter().any(|finding| explains(finding, stall)));
    stalls.sort_unstable();
    stalls.dedup_by_key(|stall| stall.node);
    stalls.into_iter().map(of_stall).collect()
}

fn of_stall(Stall { node, cause }: Stall) -> Finding {
    let fault = match cause {
        StallCause::OpenRound { .. } => Fault::OpenRound,
        StallCause::OtherCluster => Fault::OtherCluster,
        _ => Fault::StalledNode,
    };
    let advice = match cause {
        StallCause::HungDisk => {
            "Check its disk, and keep the other voters running. It continues by itself when the fsync returns."
        }
        StallCause::NoMajority => "Check the network and the firewall between it and the voters.",
        StallCause::NoLeader => {
            "Check the network between it and the leader, or choose a leader that it reaches with `netabase move-leader`."
        }
        StallCause::OpenRound { .. } => {
            "Writes wait until a majority votes. Repair the voters in the other findings. If there are none, restart this node."
        }
        StallCause::NoRoom { .. } => {
            "Free space or enlarge its disk, and do not delete the node's own files. It then continues by itself. Keep the other voters running."
        }
        StallCause::SlowStore => {
            "Wait, and do not restart it: it continues when the flush ends. If that happens often, give it a disk with more IOPS, use \
             ascending keys, or lower `memory_bytes` for shorter flushes."
        }
        StallCause::OtherCluster => StallCause::ONE_CLUSTER,
        StallCause::NotCatchingUp | StallCause::NoVotes => {
            "Keep the other voters running. If its lag in `netabase members` does not shrink, check its log, its disk and its link."
        }
    };
    Finding::new(fault, Some(node), format!("Node {} {cause}.", short_id(node)), advice)
}

fn connections(survey: &Survey, node: &SurveyedNode) -> Option<Finding> {
    let others = |is_connected| {
        let reports = move |health: &Health| {
            health.peers.iter().any(|peer| peer.peer == node.peer && peer.is_connected == is_connected)
        };
        survey.answers().filter(move |(_, health)| reports(health))
    };
    let (id, addresses) = (short_id(node.peer), describe_addresses(&survey.connections, node.peer, &node.addresses));
    let problem = match (&node.health, others(true).next()) {
        (None, None) => {
            let problem = format!("Node {id} does not answer at {addresses}, and no other node is connected to it.");
            let mut advice = "Start it again, or run `netabase doctor --dir` on its directory.".to_owned();
            if quorum(survey).is_none() {
                advice += &format!(" If it is gone for good, run `netabase remove {}`.", id.trim_start_matches('…'));
            }
            return Some(Finding::new(Fault::MissingMember, Some(node.peer), problem, advice));
        }
        (None, Some(_)) if others(false).next().is_none() && is_behind_nat(survey, node) => return None,
        (None, Some(_)) => {
            format!("Node {id} is connected to other nodes, but does not answer this machine at {addresses}.")
        }
        // One finding for each pair.
        (Some(_), _) => {
            let (other, health) = others(false).find(|(other, _)| other.peer < node.peer)?;
            let addresses = describe_addresses(&health.connections, node.peer, &node.addresses);
            format!("Node {} cannot reach node {id} at {addresses}.", short_id(other.peer))
        }
    };
    let advice = "Check the firewall. If that is the wrong address, start the node with the right one in `announce`. After a start with `rebuild`, wait until it has all records.";
    Some(Finding::new(Fault::UnreachableAddress, Some(node.peer), problem, advice))
}

/// Returns whether a node has only addresses of a local network, although its cluster runs on the internet. Such a node dials the
/// others, so it is no fault that this machine cannot dial it.
fn is_behind_nat(survey: &Survey, node: &SurveyedNode) -> bool {
    let is_public = |node: &SurveyedNode| node.addresses.iter().any(|address| Reach::of(address) <= Reach::Internet);
    !is_public(node) && survey.answers().any(|(other, _)| is_public(other))
}

fn of_node(node: &SurveyedNode, health: &Health) -> Vec<Finding> {
    let (id, member, mut findings) = (short_id(node.peer), Some(node.peer), Vec::new());
    if health.is_disk_full {
        findings.push(full_disk(member, &format!("node {id}"), health.free_bytes));
    }
    if node.is_voter && !health.votes {
        let problem =
            format!("Node {id} does not vote, because its log was lost, damaged, or replaced by an old copy.");
        findings.push(Finding::new(
            Fault::LostVote,
            member,
            problem,
            "Keep the other voters running. It votes again after it has caught up with them.",
        ));
    }
    if let Some(round) = health.differs {
        let problem = format!(
            "Node {id} has damaged records at round {round}, or found that the voters differ and no majority agrees."
        );
        let advice = format!(
            "Find the nodes with wrong records by `netabase verify`, or else by their exports with `--dir`. Unless `verify` names another remedy, start them with `rebuild({round})`."
        );
        findings.push(Finding::new(Fault::RecordsDiffer, member, problem, advice));
    }
    findings
}

fn lost_file(node: PeerId, name: &str) -> Finding {
    let problem = format!("The file `{name}` of node {} was deleted or replaced while the node ran.", short_id(node));
    Finding::new(Fault::DamagedFile, Some(node), problem, format!("{SAVE_RECORDS}."))
}

pub(in crate::tools) fn failed_backup(node: PeerId, backups: &BackupStatus) -> Option<Finding> {
    let problem = format!("The scheduled backups of node {} fail: {}.", short_id(node), backups.failure.as_ref()?);
    let advice = "Repair the cause, and the node retries by itself. Until then, write backups to another place.";
    Some(Finding::new(Fault::FailedBackup, Some(node), problem, advice))
}

pub(super) fn full_disk(member: Option<PeerId>, owner: &str, free_bytes: Option<u64>) -> Finding {
    let free = free_bytes.map(|bytes| format!(" ({} MiB free)", bytes >> 20)).unwrap_or_default();
    let problem = format!("The disk of {owner} is full{free}, so the node refuses writes.");
    let advice = format!(
        "Free at least {} MiB, and do not delete the node's own files. It then continues by itself.",
        LOW_WATER_BYTES >> 20
    );
    Finding::new(Fault::FullDisk, member, problem, advice)
}

/// Returns one finding per record type, from the node with the greatest round that reports one.
fn conversions(survey: &Survey) -> Vec<Finding> {
    let mut nodes: Vec<_> = survey.answers().collect();
    nodes.sort_by_key(|(_, health)| health.applied);

    let mut newest = BTreeMap::new();
    for stuck in nodes.into_iter().flat_map(|(_, health)| health.stuck.iter().flatten()) {
        newest.insert(&stuck.name, stuck);
    }
    newest.values().map(|stuck| stuck_conversion(stuck)).collect()
}

pub(super) fn stuck_conversion(StuckRecords { name, records, reason }: &StuckRecords) -> Finding {
    let problem = format!("The new version of `{name}` does not fit {records} of its records: {reason}.");
    let advice = "Follow that remedy, or start a corrected program. Then check again for the next record.";
    Finding::new(Fault::StuckConversion, None, problem, advice)
}

/// The right time is that of most machines, including this one. In a tie, it is that of this machine.
fn clocks(survey: &Survey) -> Vec<Finding> {
    let offsets: Vec<_> =
        survey.answers().map(|(node, _)| (Some(node.peer), node.clock_offset_ms)).chain([(None, 0)]).collect();
    let is_near = |one: i128, other: i128| (one - other).abs() <= CLOCK_OFFSET_MS_MAX;
    let agreeing = |offset: &i128| offsets.iter().filter(|(_, other)| is_near(*offset, *other)).count();
    let right = offsets.iter().map(|(_, offset)| *offset).max_by_key(agreeing).unwrap_or(0);
    let wrong = offsets.iter().filter(|(_, offset)| !is_near(*offset, right)).map(|&(member, offset)| {
        let owner = member.map_or("this machine".to_owned(), |peer| format!("node {}", short_id(peer)));
        let (seconds, direction) = (((offset - right).abs() + 500) / 1_000, if offset > right { "fast" } else { "slow" });
        let problem = format!("The clock of {owner} is {seconds} s {direction}, compared with the other machines.");
        let advice = "Set the clocks with NTP. They decide when invites and records expire, and which eventually consistent write wins.";
        Finding::new(Fault::WrongClock, member, problem, advice)
    });
    wrong.collect()
}

/// Compares each node with the schema that most nodes have.
fn schemas(survey: &Survey) -> Vec<Finding> {
    let schemas = || survey.answers().map(|(_, health)| &health.schema);
    let usual = schemas().max_by_key(|schema| schemas().filter(|other| other == schema).count());
    let other = survey.answers().filter_map(|(node, health)| {
        let (ours, usual) = health.schema.first_difference(usual?)?;
        let problem = format!("The program of node {} has {ours}, but other nodes have {usual}.", short_id(node.peer));
        let advice =
            "Run the same program on all nodes. During an upgrade, new record types and versions wait until then.";
        Some(Finding::new(Fault::OtherSchema, Some(node.peer), problem, advice))
    });
    other.collect()
}
