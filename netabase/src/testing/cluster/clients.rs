//! Clients of a cluster.

use std::path::Path;
use std::sync::Arc;

use super::Cluster;
use crate::client::{Client, ClientParts, ClientTarget, CopyFiles};
use crate::cluster::Role;
use crate::error::{Error, Result};
use crate::handle::Netabase;
use crate::memory::Memory;
use crate::network::Identity;
use crate::schema::{Catalog, Schema};
use crate::sealing::Encryption;

impl<S: Schema> Cluster<S> {
    /// Returns the handle of a new client that may read and write. A client holds no data and sends its requests to one
    /// of the nodes. It is on the same network as the nodes; in a partition it reaches none of them.
    ///
    /// # Errors
    /// [`Error::Network`] if no node answers in time.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use netabase::testing::Cluster;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main]
    /// # async fn main() -> netabase::Result<()> {
    /// let mut cluster = Cluster::<Account>::start(3).await?;
    /// let app = cluster.client().await?;
    /// app.put_record(Account { id: 1, balance: 10 }).await?;
    /// cluster.crash(0).await;                    // the client switches to another node if necessary
    /// app.update_record::<Account>(1, |account| account.balance += 5).await?;
    /// assert_eq!(app.get_record::<Account>(1).await?.map(|account| account.balance), Some(15));
    /// # app.shutdown().await?;
    /// # cluster.shutdown().await
    /// # }
    /// ```
    pub async fn client(&self) -> Result<Netabase<S>> {
        self.connect(Role::Client, "").await
    }

    /// Like [`client`](Self::client), for a program with the schema `T`.
    ///
    /// # Errors
    /// Also [`Error::SchemaMismatch`] if that program cannot read the stored records.
    pub async fn client_with<T: Schema>(&self) -> Result<Netabase<T>> {
        self.user_with("").await
    }

    /// Like [`client_with_token`](Self::client_with_token), for a program with the schema `T`.
    ///
    /// # Errors
    /// As [`client_with`](Self::client_with) and [`client_with_token`](Self::client_with_token).
    pub async fn user_with<T: Schema>(&self, token: &str) -> Result<Netabase<T>> {
        self.connect_with(Catalog::of::<T>()?, Identity::generate(), Role::Client, token, None).await.map(Netabase::of)
    }

    /// Like [`client`](Self::client), with a copy of the eventually consistent records in this directory.
    ///
    /// # Errors
    /// As [`Connect::data_dir`](crate::Connect::data_dir).
    pub async fn client_with_copy(&self, data_dir: &Path) -> Result<Netabase<S>> {
        let files = CopyFiles::open(data_dir, &Memory::default(), &Encryption::OFF).await?;
        let identity = files.identity.clone();
        self.connect_as(identity, Role::Client, "", Some(files)).await
    }

    /// Like [`client`](Self::client), with a token for the rules of [`Setup::client_rules`](super::Setup::client_rules).
    ///
    /// # Errors
    /// Also [`Error::NotAuthorized`] if the rules refuse the token.
    pub async fn client_with_token(&self, token: &str) -> Result<Netabase<S>> {
        self.connect(Role::Client, token).await
    }

    /// Returns the handle of a new client that may only read.
    ///
    /// # Errors
    /// As [`Cluster::client`].
    pub async fn reader(&self) -> Result<Netabase<S>> {
        self.connect(Role::Reader, "").await
    }

    /// Connects a client with [`Role::Admin`].
    ///
    /// # Errors
    /// As [`Cluster::client`].
    pub async fn admin(&self) -> Result<Netabase<S>> {
        self.connect(Role::Admin, "").await
    }

    /// Returns the records as the command line gets them: through an admin client that has no Rust types.
    ///
    /// # Errors
    /// As [`Cluster::client`].
    #[cfg(feature = "tools")]
    #[doc(hidden)]
    pub async fn tool(&self) -> Result<crate::handle::JsonRecords> {
        let connect = |catalog| self.connect_with(catalog, Identity::generate(), Role::Admin, "", None);
        let client = connect(Catalog::new(&[])?).await?;
        let description = client.shared.describe().await?;
        client.shut_down().await;

        let catalog = Catalog::described(description.descriptor, &description.eventual);
        let origin = crate::handle::Origin::from(connect(catalog.clone()).await?);
        Ok(crate::handle::JsonRecords::new(origin.running, catalog))
    }

    /// Returns how many watches the running nodes serve, for themselves and for clients. Watches of eventually consistent
    /// records do not count.
    #[must_use]
    pub fn watches(&self) -> usize {
        self.hosts.iter().filter_map(|host| host.node.as_ref()).map(|node| node.watchers()).sum()
    }

    async fn connect(&self, role: Role, token: &str) -> Result<Netabase<S>> {
        self.connect_as(Identity::generate(), role, token, None).await
    }

    async fn connect_as(
        &self,
        identity: Identity,
        role: Role,
        token: &str,
        files: Option<CopyFiles>,
    ) -> Result<Netabase<S>> {
        self.connect_with(self.catalog.clone(), identity, role, token, files).await.map(Netabase::of)
    }

    pub(super) async fn connect_with(
        &self,
        catalog: Catalog,
        identity: Identity,
        role: Role,
        token: &str,
        files: Option<CopyFiles>,
    ) -> Result<Arc<Client>> {
        let known_cluster = files.as_ref().and_then(CopyFiles::cluster);
        if known_cluster.is_none() {
            self.admit(identity.peer_id(), role).await?;
        }
        let network_source = self.network.network_source(identity.peer_id(), false);
        let cluster =
            known_cluster.or_else(|| self.hosts.iter().find_map(|host| host.node.as_ref()).map(|node| node.cluster()));
        let parts = ClientParts {
            catalog,
            identity,
            has_stored_key: files.is_some(),
            target: ClientTarget {
                cluster: cluster.ok_or(Error::ShutDown)?,
                members: self.known(self.hosts.iter()),
                peers: Vec::new(),
                shared_until_ms: None,
            },
            network_source,
            request_timeout: self.tuning.cluster.request_timeout,
            memory: Memory::default(),
            token: token.to_owned(),
            files,
            members_file: None,
        };
        Client::connect(parts).await
    }
}
