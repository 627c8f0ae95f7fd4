//! What each command on a cluster or a directory works with.

use netabase::tools::Inspector;

use crate::arguments::Options;
use crate::failure::{Failure, Result};
use crate::invite::cluster_invite;

/// The open cluster or directory, and the options of all commands.
pub(crate) struct Session<'s> {
    pub(crate) inspector: &'s Inspector,
    pub(crate) options: &'s Options,
}

impl Session<'_> {
    /// Makes later reads include all acknowledged writes, unless the user accepts older records.
    pub(crate) async fn catch_up(&self) -> Result {
        if self.options.stale { Ok(()) } else { self.inspector.catch_up().await.map_err(Failure::Stale) }
    }
}

/// Opens the directory or the cluster that the options name. `None` if they name neither.
pub(crate) async fn open(options: &Options) -> Result<Option<Inspector>> {
    let inspector = match (&options.dir, &options.invite) {
        (Some(dir), _) => {
            let inspector = match options.encryption_key()? {
                Some(key) => Inspector::open_encrypted(dir, key).await?,
                None => Inspector::open(dir).await?,
            };
            if options.stale { inspector.allow_incomplete_backup() } else { inspector }
        }
        (None, Some(invite)) => Inspector::connect(&cluster_invite(invite, options)?, options.timeout).await?,
        (None, None) => return Ok(None),
    };
    Ok(Some(if options.readable { inspector.readable() } else { inspector }))
}
