//! What each command on a cluster or a directory works with.

use netabase::tools::Inspector;

use crate::arguments::Options;
use crate::failure::{Failure, Result};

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
