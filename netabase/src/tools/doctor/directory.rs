//! Finds faults in the directory of a stopped node.

use std::collections::BTreeSet;

use libp2p::PeerId;

use super::cluster::{full_disk, stuck_conversion};
use crate::directory::LOW_WATER_BYTES;
use crate::error::{Cause, Reason};
use crate::error::{Error, REPAIR_EVENTUAL, Result, repair_advice};
use crate::node::{EVENTUAL_IS_OLDER, LockedDirectory, REFETCH_EVENTUAL, StoppedNode};
use crate::tools::finding::{Fault, Finding, short_id};
use crate::tools::survey::Survey;

const REPAIR_CHANGES: &str =
    "Check the disk, and delete `changes.redb`. No record is lost, but watches cannot resume from the changes in it.";
const REPAIR_METADATA: &str = "Check the disk, and start the node: it writes both files again from the intact one.";
const REPAIR_OLD_COPY: &str = "Use the newest directory of this node, and never run two copies. With this one, the node votes only after it has caught up with a majority.";

fn repair_store(directory: &LockedDirectory) -> String {
    format!("{}.", directory.named_file(false).advice)
}

/// Checks all files. Also returns the node, unless a file is damaged.
pub(super) fn examine(directory: LockedDirectory) -> Result<(Vec<Finding>, Option<StoppedNode>)> {
    let mut findings = damaged_pages(&directory)?;
    if !findings.is_empty() {
        let metadata = directory.metadata().ok().flatten();
        findings.extend(metadata.and_then(|metadata| Some(quarantine(metadata.peer, metadata.quarantine?))));
        return Ok((findings, None));
    }
    match StoppedNode::open(directory, None) {
        Ok(node) => Ok((
            damaged_rows(&node).into_iter().chain(damaged_key(&node)).chain(of_stopped(&node)).collect(),
            Some(node),
        )),
        Err(Error::DataDirectory { reason }) => {
            let problem = format!("The directory cannot be opened: {reason}.");
            Ok((
                vec![Finding::new(Fault::DamagedFile, None, problem, "Keep a copy of it before you change anything.")],
                None,
            ))
        }
        Err(error) => Err(error),
    }
}

/// Checks all files of an open node.
pub(in crate::tools) fn damage(node: &StoppedNode) -> Result<Vec<Finding>> {
    let mut findings = damaged_pages(&node.directory)?;
    if findings.is_empty() {
        findings.extend(damaged_rows(node));
    }
    findings.extend(of_stopped(node).into_iter().filter(|finding| finding.fault == Fault::DamagedFile));
    Ok(findings)
}

fn damaged_pages(directory: &LockedDirectory) -> Result<Vec<Finding>> {
    if let Some(file) = &directory.store_file {
        return match file.check_pages() {
            Ok(()) => Ok(Vec::new()),
            Err(Error::DataDirectory { .. }) => {
                let problem = "The file of the `Store` has damaged pages.";
                Ok(vec![Finding::new(Fault::DamagedFile, None, problem, repair_store(directory))])
            }
            Err(error) => Err(error),
        };
    }

    let findings = directory.damaged_files()?.into_iter().map(|(name, reason)| {
        let advice = match name {
            "changes.redb" => REPAIR_CHANGES.to_owned(),
            "eventual.redb" => format!("{REPAIR_EVENTUAL}."),
            _ => repair_store(directory),
        };
        Finding::new(Fault::DamagedFile, None, format!("The file `{name}` is damaged ({reason})."), advice)
    });
    Ok(findings.collect())
}

fn damaged_key(node: &StoppedNode) -> Option<Finding> {
    let problem = "The file `identity.key` is missing or damaged.";
    let advice = "Put a copy of the key back. Without one, replace this node by one with an empty directory and a new invite. If it is the only node, copy its records with `netabase backup` and `netabase restore`.";
    node.has_lost_key().then(|| Finding::new(Fault::DamagedFile, None, problem, advice))
}

fn damaged_rows(node: &StoppedNode) -> Option<Finding> {
    let problem = match node.has_valid_checksum() {
        Ok(true) => return None,
        Ok(false) => "The stored records do not match their checksum.".to_owned(),
        Err(error) => format!("The stored records cannot be read ({error})."),
    };
    Some(Finding::new(Fault::DamagedFile, None, problem, repair_store(&node.directory)))
}

/// Returns the faults that show without a check of the files.
pub(in crate::tools) fn of_stopped(node: &StoppedNode) -> Vec<Finding> {
    let member = node.metadata.as_ref().map(|metadata| metadata.peer);
    let low = node.directory.free_bytes().filter(|free| *free < LOW_WATER_BYTES);
    let mut findings = Vec::from_iter(low.map(|_| full_disk(member, "this directory", low)));
    // The check of the files reports unreadable rows.
    findings.extend(node.stuck().unwrap_or_default().iter().map(stuck_conversion));
    findings.extend(node.journal_damage.iter().map(|damage| {
        let problem = format!("The last writes of eventually consistent records cannot be read ({damage}).");
        Finding::new(Fault::DamagedFile, member, problem, format!("{REPAIR_EVENTUAL}."))
    }));
    let Some(metadata) = &node.metadata else { return findings };
    findings.extend(metadata.quarantine.map(|round| quarantine(metadata.peer, round)));
    let mut report = |fault, problem: &str, advice: &str| findings.push(Finding::new(fault, member, problem, advice));
    if metadata.quarantine.is_none() && metadata.departed {
        report(
            Fault::RemovedNode,
            "This node was removed from its cluster.",
            "Start the node only with a new invite: without one, an empty directory may found a second cluster.",
        );
    }
    if node.directory.has_damaged_metadata() {
        report(Fault::DamagedFile, "The file `node` or `node.copy` is missing, damaged or old.", REPAIR_METADATA);
    }
    if node.has_older_eventual_store() {
        report(Fault::DamagedFile, &format!("The file {EVENTUAL_IS_OLDER}."), &format!("{REFETCH_EVENTUAL}."));
    }
    if metadata.quarantine.is_none() && !metadata.departed {
        findings.extend(of_log(node));
    }
    findings
}

fn quarantine(member: PeerId, round: u64) -> Finding {
    let problem = format!(
        "The records of this node were damaged or differed from a majority at round {round}, so it does not start."
    );
    let advice =
        format!("Check its disk and memory. Then start it with `rebuild({round})`, which fetches all records again.");
    Finding::new(Fault::QuarantinedNode, Some(member), problem, advice)
}

/// Checks the log as a start would, and compares it with the store.
fn of_log(node: &StoppedNode) -> Option<Finding> {
    let metadata = node.metadata.as_ref()?;
    let finding =
        |fault, problem: String, advice: &str| Some(Finding::new(fault, Some(metadata.peer), problem, advice));
    let repair_log = format!(
        "Check the disk, and keep both files. If a majority of the voters runs without this node, start it: it votes again \
         after it has caught up. If it is the only voter, start it once with `recover_alone(\"{}\")`, which keeps the valid \
         rounds.",
        metadata.cluster()
    );
    let Some((log, mirror)) = node.log().and_then(|log| Some((log, log.mirror()?))) else {
        let damage = node.log().and_then(|log| log.damage());
        let fault =
            if damage.and_then(Reason::cause) == Some(&Cause::OldCopy) { Fault::OldCopy } else { Fault::DamagedFile };
        let reason = damage.map_or("the disk cannot read them", Reason::as_str);
        return finding(fault, format!("The node cannot use `log.redb` and `log.journal`: {reason}."), &repair_log);
    };

    let applied = node.applied();
    let chosen = mirror.chosen();
    if chosen < node.durable_round() {
        let problem = format!("The file `log.redb` ends at round {chosen}, but the records are at round {applied}.");
        return finding(
            Fault::OldCopy,
            problem,
            &format!("Use the newest files of this node, if you have them. {repair_log}"),
        );
    }
    let valid: BTreeSet<u64> = log.rounds_after(applied).collect();
    if let Some(missing) = (applied + 1..=chosen).find(|round| !valid.contains(round)) {
        let problem = format!("The records are at round {applied}, but the log lacks round {missing}.");
        return finding(Fault::DamagedFile, problem, &format!("{}.", repair_advice()));
    }

    // A store in memory is built from the log at every start.
    let end = Some(mirror.end()).filter(|end| *end > applied && !node.directory.has_memory_store())?;
    let problem =
        format!("The node stopped during writes: its records are at round {applied}, and its log at round {end}.");
    finding(Fault::UnappliedLog, problem, &format!("Nothing is lost. {}.", StoppedNode::APPLY_LOG))
}

/// Compares a directory with the running nodes.
pub(super) fn in_cluster(node: &StoppedNode, survey: &Survey) -> Vec<Finding> {
    let (member, schema) = (node.metadata.as_ref().map(|metadata| metadata.peer), node.catalog.summary());
    let mut findings = Vec::new();
    let mut report = |fault, problem: &str, advice: &str| findings.push(Finding::new(fault, member, problem, advice));
    // The schema is part of the store.
    if !node.directory.has_memory_store()
        && let Some((ours, theirs)) = survey.answers().find_map(|(_, health)| schema.difference(&health.schema))
    {
        report(
            Fault::OtherSchema,
            &format!("The directory has {ours}, but the cluster has {theirs}."),
            "Open the directory only with the program that wrote it.",
        );
    }
    match node.metadata.as_ref().filter(|metadata| metadata.cluster() == survey.cluster) {
        None => report(
            Fault::OtherCluster,
            &format!("The directory does not belong to cluster {}, for which the invite is.", survey.cluster),
            "To join this cluster, start the node with an empty directory and an invite.",
        ),
        Some(metadata) => {
            let is_later =
                |(start, durable)| !metadata.starts.contains(&start) || node.log_end().is_some_and(|end| end < durable);
            let witness = survey.answers().find(|(_, health)| {
                health.peers.iter().any(|peer| peer.peer == metadata.peer && peer.seen.is_some_and(is_later))
            });
            if let Some((witness, _)) = witness {
                let problem = format!(
                    "The directory is an old copy: node {} has recorded later progress of its node.",
                    short_id(witness.peer)
                );
                report(Fault::OldCopy, &problem, REPAIR_OLD_COPY);
            }
        }
    }
    findings
}
