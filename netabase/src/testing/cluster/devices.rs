//! Devices of a cluster: clients with a scoped copy.

use std::sync::Arc;

use libp2p::PeerId;

use super::Cluster;
use crate::client::CopyFiles;
use crate::cluster::Role;
use crate::error::Result;
use crate::handle::Netabase;
use crate::network::Identity;
use crate::schema::{Catalog, Schema};
use crate::simulated::Host;
use crate::testing::PassingMessage;
use crate::testing::Unsynced;
use crate::testing::volume::Disks;

/// The key, the disk and the clock of a client with a [scoped](crate::Connect::scoped) copy. [`Cluster::start_device`] runs it.
#[derive(Debug)]
pub struct Device {
    identity: Identity,
    disks: Disks,
    machine: Host,
}

impl Default for Device {
    fn default() -> Self {
        Device { identity: Identity::generate(), disks: Disks::new(), machine: Host::default() }
    }
}

impl Device {
    /// Returns its id in the network.
    #[must_use]
    pub fn peer_id(&self) -> PeerId {
        self.identity.peer_id()
    }

    /// Shifts its clock by this many seconds.
    pub fn skew_clock(&self, seconds: i64) {
        self.machine.skew(seconds);
    }

    /// Cuts the power of its disk. The running handle can no longer write: shut it down, and start the device again.
    pub fn cut_power(&self, unsynced: Unsynced) {
        self.disks.power_cut(unsynced);
    }

    /// Returns the bytes of its file, including unused ones.
    #[must_use]
    pub fn file(&self) -> Vec<u8> {
        self.disks.eventual_file()
    }
}

impl<S: Schema> Cluster<S> {
    /// Starts a device with the token of its user. Only its first start needs a node.
    ///
    /// # Errors
    /// As [`Connect::data_dir`](crate::Connect::data_dir).
    pub async fn start_device(&self, device: &Device, token: &str) -> Result<Netabase<S>> {
        self.start_on(device, self.catalog.clone(), token, true).await
    }

    /// Like [`start_device`](Self::start_device), for an app with the schema `T`.
    ///
    /// # Errors
    /// As [`Connect::data_dir`](crate::Connect::data_dir).
    pub async fn start_device_with<T: Schema>(&self, device: &Device, token: &str) -> Result<Netabase<T>> {
        self.start_on(device, Catalog::of::<T>()?, token, true).await
    }

    /// Like [`client_with_copy`](Self::client_with_copy), on the simulated disk of a device.
    ///
    /// # Errors
    /// As [`Connect::data_dir`](crate::Connect::data_dir).
    #[doc(hidden)]
    pub async fn start_copy(&self, device: &Device) -> Result<Netabase<S>> {
        self.start_on(device, self.catalog.clone(), "", false).await
    }

    /// Like [`start_copy`](Self::start_copy), for a program with the schema `T`.
    ///
    /// # Errors
    /// As [`Connect::data_dir`](crate::Connect::data_dir).
    #[doc(hidden)]
    pub async fn start_copy_with<T: Schema>(&self, device: &Device) -> Result<Netabase<T>> {
        self.start_on(device, Catalog::of::<T>()?, "", false).await
    }

    async fn start_on<T: Schema>(
        &self,
        device: &Device,
        catalog: Catalog,
        token: &str,
        is_scoped: bool,
    ) -> Result<Netabase<T>> {
        let files =
            CopyFiles::on_disk(Arc::new(device.disks.mount()), device.identity.clone())?.with_scopes(is_scoped)?;
        // After `recover_alone`, a device follows the new cluster as soon as no node of the old one runs.
        let running = || self.hosts.iter().filter_map(|host| host.node.as_ref()).map(|node| node.cluster());
        let files = match running().next().filter(|_| running().all(|cluster| Some(cluster) != files.cluster())) {
            Some(cluster) => files.moving_to(cluster),
            None => files,
        };
        let connect = self.connect_with(catalog, device.identity.clone(), Role::Client, token, Some(files));
        device.machine.clone().run(connect).await.map(Netabase::of)
    }

    /// Drops all messages between a device and the nodes, until [`heal`](Self::heal).
    pub fn take_offline(&self, device: &Device) {
        for node in (0..self.len()).map(|host| self.peer_id(host)) {
            self.network.block(device.peer_id(), node);
            self.network.block(node, device.peer_id());
        }
    }

    /// Calls `observe` with the sender, the receiver and the content of each message. It must not use the cluster. Does nothing over
    /// sockets.
    pub fn observe_messages(&self, mut observe: impl FnMut(PeerId, PeerId, &[u8]) + Send + 'static) {
        let pass = move |message: &PassingMessage<'_>| {
            observe(message.from, message.to, message.payload);
            true
        };
        if let Some(messages) = self.network.messages() {
            messages.set_filter(Some(Box::new(pass)));
        }
    }
}
