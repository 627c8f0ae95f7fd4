//! The copy of the eventually consistent records that a client can keep. So it reads and writes them without a connection.
//!
//! ```text
//! handle ─▶ EventualStore ─▶ eventual.redb ◀── exchange, as between nodes ──▶ all connected members
//!                                          ◀── with scopes: through `DeviceLink` ──▶ the current member
//! ```
//! Invariants:
//! - The file also has the last known members. So a later start needs neither a connection nor a valid invite.
//! - A member has admitted the client before the first write. So every stored write belongs to a client that may exchange it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::device_link::DeviceLink;
use super::{ClientTarget, Shared};
use crate::cluster::Invite;
use crate::cluster::client_message::Welcome;
use crate::command::RECORD_BYTES_CEILING;
#[cfg(feature = "native")]
use crate::directory::{Directory, Disk, wait_until_unlocked};
use crate::error::{Error, Result};
use crate::eventual::{EventualParts, EventualStore, Peers};
use crate::machine::{Consistencies, has_records, other_consistency, stored_consistencies, with_other_consistency};
use crate::memory::Memory;
#[cfg(feature = "native")]
use crate::network::IdentityInternal as _;
use crate::network::{ClusterId, Identity};
use crate::schema::evolution::{Phase, Upgrade};
use crate::schema::{Catalog, RecordId, codec};
use crate::sealing::Encryption;
use crate::storage::{Engine, PruningRule, Store, layout};

/// The name of the meta row with [`KnownCluster`].
const META_CLUSTER: &str = "cluster";
/// The name of the meta row that marks the copy of a device.
const META_SCOPED: &str = "scoped";
/// The name of the meta row with the peer id that a member has admitted.
const META_ADMITTED: &str = "admitted";

/// The name of the meta row with a hash of the user to whom the copy belongs.
const META_USER: &str = "user";

/// Only the nodes can tell the user of a token, and a copy opens without them.
pub(crate) const TOKEN_NEEDS_USER: &str = "a copy with a token must name its user, or the next one would read its records: \
                                           connect with `user`, such as the id of the account";

/// The storage of a copy.
#[derive(Debug)]
pub(crate) struct CopyFiles {
    pub(crate) identity: Identity,
    engine: Arc<dyn Engine>,
    /// The cluster as of the last start. `None` at the first one.
    known: Option<KnownCluster>,
    /// Whether a member has admitted `identity`. It has not at the first start, or after the key file was replaced.
    is_admitted: bool,
    /// Whether the copy stores only the scopes to which it subscribes.
    pub(super) is_scoped: bool,
    /// The hash of the user, if the file has another one.
    new_user: Option<Bytes>,
    /// Whether the app has connected without `user`. The devices of a test cluster have no such option.
    pub(super) lacks_user: bool,
    #[cfg(feature = "native")]
    disk: Arc<dyn Disk>,
}

/// The data with which a client starts without a connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct KnownCluster {
    pub(super) id: ClusterId,
    pub(super) members: Vec<(PeerId, Vec<Multiaddr>)>,
    pub(super) record_bytes_max: u64,
    /// The version in which each record type is written.
    pub(super) active: BTreeMap<RecordId, u8>,
    /// Has a row of its own, since the copies of earlier releases lack it.
    #[serde(skip)]
    consistencies: Consistencies,
}

impl CopyFiles {
    /// Opens the files in this directory, and creates it if necessary.
    #[cfg(feature = "native")]
    pub(crate) async fn open(directory: &std::path::Path, memory: &Memory, encryption: &Encryption) -> Result<Self> {
        wait_until_unlocked(directory).await;
        let disk = Arc::new(Directory::open(directory, memory.clone(), encryption.clone())?);
        Self::on_disk(disk, Identity::load_or_create_with(&directory.join(Identity::FILE), encryption)?)
    }

    /// Opens the file on this disk, or creates it.
    #[cfg(feature = "native")]
    pub(crate) fn on_disk(disk: Arc<dyn Disk>, identity: Identity) -> Result<Self> {
        let engine = disk.open_eventual_store()?;
        let known = KnownCluster::load(&engine)?;
        let is_admitted = known.is_some() && is_admitted_key(&engine, &identity)?;
        Ok(CopyFiles {
            identity,
            engine,
            known,
            is_admitted,
            is_scoped: false,
            new_user: None,
            lacks_user: false,
            disk,
        })
    }

    /// Opens the file with this name, or creates it.
    #[cfg(target_family = "wasm")]
    pub(crate) async fn open(name: &std::path::Path, memory: &Memory, encryption: &Encryption) -> Result<Self> {
        let name = name.to_string_lossy().into_owned();
        let memory = memory.clone();
        let encryption = encryption.clone();
        // In a task of its own, since the objects of the browser are not `Send`.
        let opened =
            crate::tasks::spawn(async move { crate::storage::opfs::open_copy(&name, &memory, &encryption).await });
        Self::in_engine(Arc::new(opened.await.ok_or(Error::ShutDown)??))
    }

    /// Opens the copy in this engine, or creates it.
    #[cfg(target_family = "wasm")]
    pub(crate) fn in_engine(engine: Arc<dyn Engine>) -> Result<Self> {
        let (identity, known) = (load_or_create_identity(&engine)?, KnownCluster::load(&engine)?);
        Ok(CopyFiles {
            identity,
            engine,
            is_admitted: known.is_some(),
            known,
            is_scoped: false,
            new_user: None,
            lacks_user: false,
        })
    }

    /// Returns an invite that names the known members, and admits nobody.
    #[cfg(target_family = "wasm")]
    pub(crate) fn into_invite(self) -> Result<Invite> {
        let Some(known) = self.known else {
            let reason = "there is none, and this copy has never connected: ask a member for one";
            return Err(Error::InvalidInvite { reason: reason.into() });
        };
        Invite::issue_now(&self.identity, known.id, crate::cluster::Role::Client, known.members, Invite::LASTS)
    }

    /// Returns whether a client has used this file. A node has one with the same name.
    pub(super) fn is_copy(engine: Arc<dyn Engine>) -> Result<bool> {
        let store = Store::open(engine)?;
        Ok(store.meta(META_CLUSTER)?.is_some() || store.meta(META_SCOPED)?.is_some())
    }

    /// Chooses whether the copy has scopes. Fails if an earlier start has chosen otherwise.
    pub(crate) fn with_scopes(self, is_scoped: bool) -> Result<Self> {
        let mut store = Store::open(Arc::clone(&self.engine))?;
        let was_scoped = store.meta(META_SCOPED)?.is_some_and(|row| row[..] == [1]);
        if was_scoped != is_scoped {
            if self.known.is_some() {
                let reason = if was_scoped {
                    "it has a copy with scopes: call `scoped`, or use another directory"
                } else {
                    "it has a copy of all records: let it send its writes without `scoped`, then use another directory"
                };
                return Err(Error::DataDirectory { reason: reason.into() });
            }
            store.set_meta(META_SCOPED, vec![is_scoped.into()].into())?;
        }
        Ok(CopyFiles { is_scoped, ..self })
    }

    /// Chooses the user to whom a successful start binds the copy. Fails if an earlier start has named another one, and has succeeded.
    pub(crate) fn of_user(mut self, user: Option<&str>) -> Result<Self> {
        self.lacks_user = user.is_none();
        let store = Store::open(Arc::clone(&self.engine))?;
        let user =
            user.map(|user| Bytes::copy_from_slice(blake3::hash(user.as_bytes()).as_bytes())).unwrap_or_default();
        let bound = store.meta(META_USER)?.unwrap_or_default();
        let reason = if bound == user {
            return Ok(self);
        } else if bound.is_empty() || self.known.is_none() {
            return Ok(CopyFiles { new_user: Some(user), ..self });
        } else if user.is_empty() {
            "its copy belongs to a user: call `user`, or use another directory"
        } else {
            "its copy belongs to another user: use another directory for this one"
        };
        Err(Error::DataDirectory { reason: reason.into() })
    }

    /// Lets the copy continue with this cluster. If that is a new one, the file changes only after it has admitted the client.
    pub(crate) fn moving_to(self, cluster: ClusterId) -> Self {
        let known = self.known.filter(|known| known.id == cluster);
        CopyFiles { is_admitted: self.is_admitted && known.is_some(), known, ..self }
    }

    /// Returns the members to connect to, if the client was admitted at an earlier start.
    pub(crate) fn target(&self, invite: &Invite) -> Result<Option<ClientTarget>> {
        let Some(known) = &self.known else { return Ok(None) };
        if invite.cluster() != known.id {
            return Err(Error::InvalidInvite {
                reason: format!(
                    "it is for cluster {}, but this device belongs to {}: if that cluster was restored or recovered, call \
                     `accept_restored_cluster`. Otherwise use another directory",
                    invite.cluster(),
                    known.id
                ),
            });
        }
        Ok(self.is_admitted.then(|| ClientTarget::of(known.id, &known.members, invite)))
    }

    /// Returns the cluster of the client, if it was admitted at an earlier start.
    #[cfg(any(feature = "testing", all(test, feature = "paxos")))]
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.known.as_ref().map(|known| known.id)
    }

    pub(super) fn known_cluster(&self) -> Option<&KnownCluster> {
        self.known.as_ref().filter(|_| self.is_admitted)
    }

    /// Returns an error if the program has changed the consistency of a record type. This needs no connection.
    pub(super) fn check_consistencies(&self, catalog: &Catalog) -> Result<()> {
        let Some(known) = &self.known else { return Ok(()) };
        if let Some(vtable) = with_other_consistency(catalog, &known.consistencies) {
            return Err(other_consistency(vtable));
        }
        // An earlier release has stored no consistencies.
        let store = Store::open(Arc::clone(&self.engine))?;
        for (record, vtable) in catalog.records().filter(|(record, _)| !known.consistencies.contains_key(record)) {
            if !vtable.eventual && has_records(&store.view(), record)? {
                return Err(other_consistency(vtable));
            }
        }
        Ok(())
    }

    /// Binds the copy to its user, unless an earlier start has done so.
    pub(super) fn bind(&mut self) -> Result<()> {
        let Some(user) = self.new_user.take() else { return Ok(()) };
        Store::open(Arc::clone(&self.engine))?.set_meta(META_USER, user)
    }

    /// Stores what a later start needs.
    pub(super) fn remember(&mut self, cluster: KnownCluster) -> Result<()> {
        // First, since any user may take a copy without a cluster.
        self.bind()?;
        let mut store = Store::open(Arc::clone(&self.engine))?;
        cluster.to_rows()?.into_iter().try_for_each(|(name, row)| store.set_meta(name, row))?;
        store.set_meta(META_ADMITTED, self.identity.peer_id().to_bytes().into())?;
        (self.known, self.is_admitted) = (Some(cluster), true);
        Ok(())
    }

    /// Opens the records, and starts to exchange them with the members.
    pub(super) fn open_records(self, client: &Arc<Shared>) -> Result<Arc<EventualStore>> {
        let mut catalog = client.catalog().only_eventual()?.ok_or_else(|| Error::Configuration {
            option: "data_dir",
            reason: "the schema has no record with `consistency = \"eventual\"`, so a client has nothing to store: remove it"
                .into(),
        })?;
        if self.is_scoped {
            catalog = catalog.only(|vtable| vtable.scope.is_some()).ok_or_else(|| Error::Configuration {
                option: "scoped",
                reason: "no record of the schema has a scope: write `#[netabase(key, scope)]` on its first key field"
                    .into(),
            })?;
        }
        let parts = EventualParts {
            cluster: client.target().cluster,
            catalog,
            record_bytes_max: RECORD_BYTES_CEILING,
            engine: self.engine,
            history: PruningRule::HISTORY,
            observer: None,
            history_room: crate::storage::SharedRoom::default(),
            memory: client.submitter().memory.clone(),
            #[cfg(feature = "native")]
            disk: self.disk,
            network: client.network(),
            peers: if self.is_scoped { Peers::all() } else { Peers::of_full_copy() },
            event_bus: Arc::clone(client.event_bus()) as _,
        };
        let is_scoped = self.is_scoped;
        let store = if is_scoped {
            EventualStore::open_device(parts, DeviceLink(Arc::clone(client)))?
        } else {
            EventualStore::open(parts)?
        };

        let client = Arc::downgrade(client);
        store.exchanged()?.records.follow_rollout(move |record| {
            let client = client.upgrade()?;
            let phase = match client.is_in_trial() {
                true if is_scoped => Phase::TrialOnDevice,
                true => Phase::Trial,
                false => Phase::Pending,
            };
            Some(Upgrade { active: client.active(record), phase, record_bytes_max: client.record_bytes_max() })
        });
        Ok(store)
    }
}

impl KnownCluster {
    pub(super) fn of(id: ClusterId, welcome: &Welcome) -> Self {
        let Welcome { members, record_bytes_max, active, .. } = welcome.clone();
        KnownCluster { id, members, record_bytes_max, active, consistencies: welcome.consistencies() }
    }

    /// Stores the current members in the open copy, for the next start.
    pub(super) async fn store_in(self, copy: Arc<EventualStore>) {
        if let Err(error) = async { copy.put_meta(self.to_rows()?).await }.await {
            tracing::debug!(%error, "the members of the cluster could not be stored");
        }
    }

    /// Returns the meta rows by their names.
    fn to_rows(&self) -> Result<[(&'static str, Bytes); 2]> {
        let failed = |error: codec::CodecError| Error::Storage { reason: error.to_string(), source: None };
        Ok([
            (layout::META_CONSISTENCY, codec::encode(&self.consistencies).map_err(failed)?.into()),
            (META_CLUSTER, codec::encode(self).map_err(failed)?.into()),
        ])
    }

    fn load(engine: &Arc<dyn Engine>) -> Result<Option<Self>> {
        let store = Store::open(Arc::clone(engine))?;
        let (row, consistencies) = (store.meta(META_CLUSTER)?, stored_consistencies(&store)?);
        let damaged = |_| Error::DataDirectory {
            reason: "the members of the cluster cannot be read from it: use another directory, and a new invite".into(),
        };
        row.map(|row| Ok(KnownCluster { consistencies, ..codec::decode(&row).map_err(damaged)? })).transpose()
    }
}

/// Returns whether a member has admitted this key. A copy of an earlier release does not say, and gets the key that it has.
#[cfg(feature = "native")]
fn is_admitted_key(engine: &Arc<dyn Engine>, identity: &Identity) -> Result<bool> {
    let (mut store, peer) = (Store::open(Arc::clone(engine))?, identity.peer_id().to_bytes());
    match store.meta(META_ADMITTED)? {
        Some(admitted) => Ok(admitted[..] == peer[..]),
        None => store.set_meta(META_ADMITTED, peer.into()).map(|()| true),
    }
}

/// Browsers have no other file for the key.
#[cfg(target_family = "wasm")]
fn load_or_create_identity(engine: &Arc<dyn Engine>) -> Result<Identity> {
    const META_KEY: &str = "key";
    let damaged = |error: &dyn std::fmt::Display| Error::DataDirectory {
        reason: format!("the key of the client cannot be read from it ({error}): use another name, and a new invite")
            .into(),
    };
    let mut store = Store::open(Arc::clone(engine))?;
    if let Some(key) = store.meta(META_KEY)? {
        let keypair = libp2p::identity::Keypair::from_protobuf_encoding(&key).map_err(|error| damaged(&error))?;
        return Ok(Identity::from(keypair));
    }
    let identity = Identity::generate();
    let key = identity.keypair().to_protobuf_encoding().map_err(|error| damaged(&error))?;
    store.set_meta(META_KEY, key.into())?;
    Ok(identity)
}
