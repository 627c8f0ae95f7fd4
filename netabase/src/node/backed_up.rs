//! What backups read from a member of a cluster, and from a node of a private network.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;

use super::{Node, PrivateNode};
use crate::backup::{BackupParts, BackupSource, NodeRecords};
use crate::directory::Disk;
use crate::error::{Error, Result};
use crate::eventual::ExchangedRecords;
use crate::network::{ClusterId, Network};

impl NodeRecords for Node {
    fn network_id(&self) -> ClusterId {
        self.cluster()
    }

    fn first_archive_id(&self) -> Result<ClusterId> {
        Ok(self.cluster())
    }

    fn left_cluster(&self) -> Option<ClusterId> {
        ClusterId::parse(&self.recovery()?.left)
    }

    fn network(&self) -> &Network {
        Node::network(self)
    }

    fn exchanged(&self) -> Result<Option<ExchangedRecords>> {
        self.eventual()
    }

    fn disk(&self) -> Result<Weak<dyn Disk>> {
        Ok(Arc::downgrade(&(self.volume()? as Arc<dyn Disk>)))
    }

    fn confirm_current(&self) -> BoxFuture<'static, Result<()>> {
        let first_sync = self.first_sync().clone();
        let reads = self.reads().clone();
        Box::pin(async move {
            first_sync.wait_briefly().await?;
            reads.wait().await.unwrap_or(Err(Error::ShutDown))
        })
    }

    fn backup_parts(&self) -> Result<BackupParts<BackupSource>> {
        self.failure().map_or(Ok(()), Err)?;
        // The sessions in a view are outdated, but a backup leaves them out.
        let replicated = Some((self.cluster(), self.view()?.archive_source()));
        let eventual = self.eventual()?.map(|exchanged| (exchanged.records.copy(), exchanged.records.durable_state()));
        Ok(BackupParts { replicated, eventual }.limited_by(self.volume()?))
    }
}

impl NodeRecords for PrivateNode {
    fn network_id(&self) -> ClusterId {
        self.network_id
    }

    fn first_archive_id(&self) -> Result<ClusterId> {
        Ok(self.eventual.exchanged()?.records.copy())
    }

    fn left_cluster(&self) -> Option<ClusterId> {
        None
    }

    fn network(&self) -> &Network {
        &self.network
    }

    fn exchanged(&self) -> Result<Option<ExchangedRecords>> {
        self.eventual.exchanged().map(Some)
    }

    fn disk(&self) -> Result<Weak<dyn Disk>> {
        Ok(self.disk.clone())
    }

    fn confirm_current(&self) -> BoxFuture<'static, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn backup_parts(&self) -> Result<BackupParts<BackupSource>> {
        let records = self.eventual.exchanged()?.records;
        let disk = self.disk.upgrade().ok_or(Error::ShutDown)?;
        Ok(BackupParts { replicated: None, eventual: Some((records.copy(), records.durable_state())) }.limited_by(disk))
    }
}
