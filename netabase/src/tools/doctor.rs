//! Finds the faults of a cluster, of a directory, and of a directory in its cluster. It changes nothing.

mod cluster;
mod directory;

use std::path::Path;
use std::time::Duration;

pub(super) use self::cluster::{failed_backup, of_cluster};
pub(super) use self::directory::{damage, of_stopped};
use super::survey::{CONNECT_WAIT, Survey};
use super::{Fault, Finding, MemberOverview, connect, overview};
use crate::cluster::Invite;
use crate::error::Cause;
use crate::error::{Error, Result};
use crate::node::LockedDirectory;
use crate::schema::Catalog;
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;
use crate::tasks::{self, time};

/// The result of [`examine`].
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Examination {
    /// The faults, the most urgent one first.
    pub findings: Vec<Finding>,
    /// The nodes, with their connections. Empty without an invite, and if no node answers.
    pub members: Vec<MemberOverview>,
}

/// Examines the cluster of an invite, the directory of a stopped node, or both, which also shows whether they belong together.
/// Reads all files of the directory. `data_dir` can also be the path of a `Store`.
///
/// # Cancel safety
/// Dropping the future closes what the call has opened.
///
/// # Errors
/// [`Error::DataDirectory`] if the directory does not exist or its node is running, and [`Error::InvalidInvite`] or
/// [`Error::NotAuthorized`] if the invite does not allow this.
pub async fn examine(invite: Option<&Invite>, data_dir: Option<&Path>, timeout: Duration) -> Result<Examination> {
    examine_with(invite, data_dir, Encryption::OFF, timeout).await
}

/// Like [`examine`], for an encrypted directory or `Store`. Needs the cargo feature `encryption`.
///
/// # Cancel safety
/// As for that call.
///
/// # Errors
/// Those of that call, and [`Error::EncryptionKey`] if the key does not fit.
#[cfg(feature = "encryption")]
pub async fn examine_encrypted(
    invite: Option<&Invite>,
    data_dir: &Path,
    key: impl Into<EncryptionKey>,
    timeout: Duration,
) -> Result<Examination> {
    examine_with(invite, Some(data_dir), key.into().into(), timeout).await
}

async fn examine_with(
    invite: Option<&Invite>,
    data_dir: Option<&Path>,
    encryption: Encryption,
    timeout: Duration,
) -> Result<Examination> {
    let (mut findings, node) = match data_dir.map(Path::to_owned) {
        Some(path) => {
            tasks::spawn_blocking(move || directory::examine(LockedDirectory::open(&path, encryption)?)).await??
        }
        None => (Vec::new(), None),
    };
    let mut members = Vec::new();
    if let Some(invite) = invite {
        match survey(invite, timeout).await? {
            Ok(survey) => {
                findings.extend(of_cluster(&survey));
                findings.extend(node.iter().flat_map(|node| directory::in_cluster(node, &survey)));
                members = overview::members(survey);
            }
            Err(finding) => findings.push(finding),
        }
    }
    findings.sort_by_key(|finding| finding.fault);
    Ok(Examination { findings, members })
}

/// Asks the nodes, or returns the fault that prevents it.
async fn survey(invite: &Invite, timeout: Duration) -> Result<Result<Survey, Finding>> {
    if invite.check_now().is_err() {
        let advice = "Create a new one with `netabase invite` or `db.shared_invite(..)`. If it should still be valid, correct this clock.";
        return Ok(Err(Finding::new(
            Fault::ExpiredInvite,
            None,
            "The invite has expired by the clock of this machine.",
            advice,
        )));
    }
    let client = match connect(invite, Catalog::new(&[])?, timeout).await {
        Err(Error::Network { reason }) => {
            let Some(Cause::Unreachable { members }) = reason.cause() else { return Err(Error::Network { reason }) };
            let problem = format!("No node accepts a connection at the known addresses: {members}.");
            let advice = "Check that a node runs there, and that no firewall blocks its port. If these nodes are down or have moved, add the full address of a running one with `--peer`. If the invite was revoked, create a new one.";
            return Ok(Err(Finding::new(Fault::UnreachableAddress, None, problem, advice)));
        }
        client => client?,
    };
    Survey::of_client(&client.shared, time::now() + CONNECT_WAIT).await.map(Ok)
}
