//! A member of a cluster, as reads and writes use it.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::cluster::Submitter;
use crate::error::Result;
use crate::machine::WriteRules;
use crate::schema::Catalog;
use crate::storage::View;

pub(crate) trait ClusterMember: Send + Sync {
    fn catalog(&self) -> &Catalog;
    fn write_rules(&self) -> &WriteRules;
    fn submitter(&self) -> &Arc<Submitter>;
    /// Returns the newest view of the records on which the nodes agree.
    fn view(&self) -> Result<View>;
    /// Resolves when later reads include every write that any node had acknowledged before the call.
    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>>;
    /// Resolves when a shutdown has begun.
    fn shutting_down(&self) -> BoxFuture<'_, ()>;
}
