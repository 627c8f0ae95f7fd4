//! The faults that the doctor reports.

use std::fmt;

use libp2p::PeerId;
use serde::Serialize;

/// A fault, in plain words.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of fault.
    pub fault: Fault,
    /// The affected node, if there is one.
    pub member: Option<PeerId>,
    /// One or two sentences that say what is wrong.
    pub problem: String,
    /// The steps that repair it.
    pub advice: String,
}

/// A kind of fault. The most urgent ones sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Fault {
    /// No majority of the voters has a leader, so writes fail.
    NoQuorum,
    /// A round does not close, so writes fail although there is a leader.
    OpenRound,
    /// A file differs from what was written.
    DamagedFile,
    /// A node has stopped, because a majority of the voters held other records.
    QuarantinedNode,
    /// The voters hold different records, and no majority agrees. Or a running node has damaged records.
    RecordsDiffer,
    /// A node refuses writes for lack of space.
    FullDisk,
    /// A node answers, but does not vote, catch up, or reach the leader.
    StalledNode,
    /// Neither this program nor another node reaches a node.
    MissingMember,
    /// A running node cannot be reached from some machine, or no node can be reached.
    UnreachableAddress,
    /// The invite has expired.
    ExpiredInvite,
    /// A directory or a listed founder belongs to another cluster.
    OtherCluster,
    /// The node of a directory was removed from its cluster.
    RemovedNode,
    /// Two nodes have different record types.
    OtherSchema,
    /// A directory is older than what its node has already done.
    OldCopy,
    /// A voter does not vote at the moment.
    LostVote,
    /// A clock differs from the others by more than ten seconds.
    WrongClock,
    /// The last writes of a stopped node are only in its log.
    UnappliedLog,
    /// Records cannot be converted to the next version of their type.
    StuckConversion,
    /// A scheduled backup has failed or is overdue, or a second node continues the same backups.
    FailedBackup,
}

impl Finding {
    pub(super) fn new(
        fault: Fault,
        member: Option<PeerId>,
        problem: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Finding { fault, member, problem: problem.into(), advice: advice.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.problem, self.advice)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::NoQuorum => "No quorum",
            Fault::DamagedFile => "Damaged file",
            Fault::QuarantinedNode => "Quarantined node",
            Fault::RecordsDiffer => "Records differ",
            Fault::FullDisk => "Full disk",
            Fault::MissingMember => "Missing member",
            Fault::UnreachableAddress => "Unreachable address",
            Fault::ExpiredInvite => "Expired invite",
            Fault::OtherCluster => "Other cluster",
            Fault::RemovedNode => "Removed node",
            Fault::OtherSchema => "Other schema",
            Fault::OldCopy => "Old copy",
            Fault::LostVote => "Lost vote",
            Fault::WrongClock => "Wrong clock",
            Fault::UnappliedLog => "Unapplied log",
            Fault::StuckConversion => "Stuck conversion",
            Fault::OpenRound => "Open round",
            Fault::StalledNode => "Stalled node",
            Fault::FailedBackup => "Failed backup",
        })
    }
}

/// Returns the end of an id. All ids begin with the same letters.
pub(crate) fn short_id(peer: PeerId) -> String {
    let id = peer.to_string();
    format!("…{}", &id[id.len().saturating_sub(6)..])
}
