//! Lets a node with an empty directory start from its scheduled backups.

use std::path::Path;

use super::{is_half_restored, restore};
use crate::backup::{
    BackupEncryption, BackupIdentity, BackupPlan, Increment, Inventory, LaterWrites, NewClaim, Predecessor, Restore,
    describe,
};
use crate::directory::{EVENTUAL, LOG, REDB};
use crate::error::{Error, Result};
use crate::node::Options;
use crate::node::options::parse_peers;
use crate::node::volume::{METADATA_COPY, METADATA_FILE};
use crate::schema::Catalog;
use crate::storage::StoreKind;

/// Does nothing without the option `restore_if_empty`.
pub(crate) async fn restore_if_empty(
    options: &Options,
    plan: Option<&mut BackupPlan>,
    catalog: &Catalog,
) -> Result<()> {
    let (Some(plan), Some(timetable)) = (plan.filter(|plan| plan.restores_itself), &options.backups.timetable) else {
        return Ok(());
    };
    // At each start, and not only on the day when the directory is lost.
    check_alone(options)?;
    check_identity(&plan.encryption, options.backups.identity.as_ref())?;
    let claim = NewClaim::new(plan.place.clone(), plan.delay);
    if is_used(&options.data_dir) && !is_half_restored(&options.data_dir, &options.encryption) {
        plan.claim = Some(claim.hold()?);
        return Ok(());
    }

    let out_of_reach = |error| Error::Storage {
        reason: format!("the data directory is empty, and its backups are out of reach: {}", describe(error)),
        source: None,
    };
    // The claim would create a folder that is not mounted.
    plan.place.run(|objects| objects.list("")).await.map_err(out_of_reach)?;
    let later_writes = match claim.take_over().await.map_err(out_of_reach)? {
        Predecessor::Stopped(last) => LaterWrites::NoneAfter(last),
        Predecessor::Unknown => LaterWrites::Possible,
        Predecessor::Running => {
            return Err(invalid(&format!(
                "another node runs with the backups in `{}`, and this one would lack its next writes: stop that node first. In \
                 Kubernetes, use the strategy `Recreate`",
                plan.place.path("").display()
            )));
        }
    };
    plan.claim = Some(claim.hold()?);

    let inventory = plan.place.run(Inventory::load).await.map_err(out_of_reach)?;
    if !inventory.has_objects() {
        tracing::warn!(place = %plan.place.path("").display(), "there is no backup to restore, so the node starts without records");
        return Ok(());
    }

    let backup = Restore {
        identity: options.identity.clone(),
        encryption: options.encryption.clone(),
        backup_identity: options.backups.identity.clone(),
        keeps_key: true,
        later_writes,
        ..Restore::scheduled(timetable.place.clone())
    };
    let catalog = catalog.clone();
    plan.restored = Some(restore(backup, &options.data_dir, |_| Ok(catalog)).await?);
    Ok(())
}

/// A file that cannot be looked at counts as existing.
fn is_used(data_dir: &Path) -> bool {
    let exists = |name| !matches!(data_dir.join(name).try_exists(), Ok(false));
    [METADATA_FILE, METADATA_COPY, LOG, REDB, EVENTUAL].into_iter().any(exists)
}

fn check_alone(options: &Options) -> Result<()> {
    let cluster = &options.cluster;
    let founders = parse_peers("founders", cluster.founders.as_deref().unwrap_or_default())?;
    let has_other_members = founders.len() > 1
        || cluster.join.is_some()
        || (options.private_network.is_none() && !options.peers.is_empty());
    if has_other_members {
        return Err(invalid(
            "each node of a cluster would restore a cluster of its own: remove it. A node with an empty directory copies the records \
             from the others",
        ));
    }
    if cluster.new_cluster.is_some() {
        return Err(invalid("a new cluster starts without records: remove it, or `new_cluster`"));
    }
    if cluster.store != StoreKind::Redb {
        return Err(invalid("a restored directory has its records in redb: remove `store`"));
    }
    Ok(())
}

fn check_identity(encryption: &BackupEncryption, identity: Option<&BackupIdentity>) -> Result<()> {
    let sample = Increment { replicated: None, eventual: None }.encode(encryption)?;
    Increment::decrypt(&sample, Path::new(""), identity)
        .map(drop)
        .map_err(|_| invalid("the node could not read its own backups: pass the identity of one of their recipients to `backup_identity`"))
}

fn invalid(reason: &str) -> Error {
    Error::Configuration { option: "restore_if_empty", reason: reason.to_owned() }
}
