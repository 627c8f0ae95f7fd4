//! Reads and manages a cluster without its Rust types. Needs the cargo feature `tools`. The [command line](crate::docs::tools) and the
//! console are built on this module.
//!
//! ```text
//! an invite ────────────────┐             ┌─▶ records as JSON
//! a stopped node's files ───┼─▶ Inspector ┼─▶ overview of the members, and their faults
//! a handle in this program ─┘             └─▶ verify, backup, invite, remove
//! ```
//!
//! ```
//! # use netabase::prelude::*;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> netabase::Result<()> {
//! # let directory = tempfile::tempdir().expect("a temporary directory");
//! # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
//! db.put_record(Account { id: 7 }).await?;
//! db.shutdown().await?;
//!
//! let inspector = netabase::tools::Inspector::open(directory.path()).await?;
//! let account = inspector.records().get_record("account", &7.into()).await?;
//! assert_eq!(account, Some(serde_json::json!({"id": 7})));
//! # Ok(())
//! # }
//! ```

mod backup;
mod backup_points;
mod doctor;
mod finding;
mod founders;
mod overview;
mod survey;
mod undo;
mod verify;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

pub use self::backup::{restore, restore_as, restore_with};
pub use self::backup_points::{BackupSeries, BackupSpan, list_backups};
#[cfg(feature = "encryption")]
pub use self::doctor::examine_encrypted;
pub use self::doctor::{Examination, examine};
#[cfg(feature = "console")]
pub(crate) use self::finding::short_id;
pub use self::finding::{Fault, Finding};
pub use self::founders::create_founders;
pub use self::overview::{MemberOverview, NodeState, Overview};
use self::survey::{CONNECT_WAIT, Survey};
pub use self::undo::Removals;
pub use self::verify::Verification;
use crate::backup::BackupEncryption;
use crate::client::{Client, ClientParts, ClientTarget, Shared};
use crate::cluster::rpc::Rpc;
use crate::cluster::tool_message::{
    CreateInvite, ForgetHistory, MoveLeader, RemoveMember, Revoke, Upgrade, UpgradePlan,
};
use crate::cluster::{Invite, NetworkSource, Role};
use crate::error::{Error, HandleKind, Result};
#[doc(hidden)]
pub use crate::handle::CheckedRecord;
use crate::handle::backend::Backend;
use crate::handle::{JsonRecords, Netabase, Origin};
pub use crate::machine::{RemovalRounds, UndoGroup, UndoOutcome, UndoReport};
use crate::memory::Memory;
use crate::network::Sockets;
use crate::node::{LockedDirectory, StoppedNode};
pub use crate::schema::ValueType;
use crate::schema::{Catalog, Schema};
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;
use crate::tasks::{self, time::Instant};

/// A cluster or a stopped node, as a tool uses it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Inspector {
    pub(crate) backend: Arc<dyn Backend>,
    records: JsonRecords,
    /// Until then, a node without a connection may only be slow to connect.
    connect_by: Instant,
    allows_incomplete_backup: bool,
    backup_encryption: Option<BackupEncryption>,
}

impl<S: Schema> Netabase<S> {
    /// Returns an [`Inspector`] that works through this handle, and keeps it running like a clone. Needs the cargo feature `tools`.
    ///
    /// # Errors
    /// [`Error::Codec`] if the schema cannot be used.
    pub fn inspector(&self) -> Result<Inspector> {
        Ok(Inspector::new(self.origin.running.clone(), Catalog::of::<S>()?))
    }
}

impl Inspector {
    fn new(backend: Arc<dyn Backend>, catalog: Catalog) -> Self {
        Inspector {
            records: JsonRecords::new(Arc::clone(&backend), catalog).stale(),
            backend,
            connect_by: tasks::time::now() + CONNECT_WAIT,
            allows_incomplete_backup: false,
            backup_encryption: None,
        }
    }

    /// Connects with a [shared invite](Netabase::shared_invite), and fetches the schema. Each call waits for `timeout` at most until
    /// a member answers.
    ///
    /// # Cancel safety
    /// Dropping the future closes what the call has opened.
    ///
    /// # Errors
    /// Those of [`Netabase::connect`].
    pub async fn connect(invite: &Invite, timeout: Duration) -> Result<Self> {
        let client = connect(invite, Catalog::new(&[])?, timeout).await?;
        let description = client.shared.describe().await?;
        client.shut_down().await;
        let catalog = Catalog::described(description.descriptor, &description.eventual);
        let client = connect(invite, catalog.clone(), timeout).await?;
        Ok(Inspector::new(Origin::from(client).running, catalog))
    }

    /// Opens the directory of a stopped node. Changes no file in it. The node cannot start until the inspector is dropped.
    ///
    /// A directory has the records from when its node stopped, also those that have expired since. After a crash, the
    /// last agreed writes are only in the log, so reads of them fail: start the node once, or use
    /// [`open_as`](Self::open_as). Copy a directory only as a whole: its eventually consistent records need
    /// `eventual.redb` and `eventual.journal`.
    ///
    /// Opens the path of a closed [`Store`](crate::store::Store) in the same way, whichever engine it uses.
    ///
    /// A store of sled or fjall is first copied to the temporary directory.
    ///
    /// # Cancel safety
    /// Dropping the future closes what the call has opened.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] if its node is running, if the `Store` is open, or if a file is damaged.
    pub async fn open(data_dir: impl AsRef<Path>) -> Result<Self> {
        Inspector::open_stopped(data_dir.as_ref(), Encryption::OFF, None).await
    }

    /// Like [`open`](Self::open), for an encrypted directory or `Store`. It does not change a previous key. Needs the cargo feature `encryption`.
    ///
    /// # Cancel safety
    /// As for that call.
    ///
    /// # Errors
    /// Those of that call, and [`Error::EncryptionKey`] if the key does not fit.
    #[cfg(feature = "encryption")]
    pub async fn open_encrypted(data_dir: impl AsRef<Path>, key: impl Into<EncryptionKey>) -> Result<Self> {
        Inspector::open_stopped(data_dir.as_ref(), key.into().into(), None).await
    }

    /// Like [`open`](Self::open), with the schema of the node's program. Reads and backups then include the writes that only the log
    /// has, as after a crash or with [`StoreKind::Memory`](crate::StoreKind::Memory). Needs neither the node's key nor other nodes.
    ///
    /// The rounds of the log are applied in memory, up to the first missing one. They include those that the node had only accepted, so
    /// a write whose call has timed out or never returned may be present.
    ///
    /// # Cancel safety
    /// If you drop the future, the directory stays locked until the rounds are applied.
    ///
    /// # Errors
    /// Those of [`open`](Self::open), and [`Error::SchemaMismatch`] if the log cannot be applied with this schema.
    pub async fn open_as<S: Schema>(data_dir: impl AsRef<Path>) -> Result<Self> {
        Inspector::open_stopped(data_dir.as_ref(), Encryption::OFF, Some(Catalog::of::<S>()?)).await
    }

    /// Like [`open_as`](Self::open_as), for an encrypted directory. Needs the cargo feature `encryption`.
    ///
    /// # Cancel safety
    /// As for that call.
    ///
    /// # Errors
    /// Those of that call, and [`Error::EncryptionKey`] if the key does not fit.
    #[cfg(feature = "encryption")]
    pub async fn open_encrypted_as<S: Schema>(
        data_dir: impl AsRef<Path>,
        key: impl Into<EncryptionKey>,
    ) -> Result<Self> {
        Inspector::open_stopped(data_dir.as_ref(), key.into().into(), Some(Catalog::of::<S>()?)).await
    }

    async fn open_stopped(path: &Path, encryption: Encryption, program: Option<Catalog>) -> Result<Self> {
        let path = path.to_owned();
        let open = move || StoppedNode::open_records(LockedDirectory::open(&path, encryption)?, program);
        let node = tasks::spawn_blocking(open).await??;
        let catalog = node.catalog.clone();
        Ok(Inspector::new(Arc::new(node), catalog))
    }

    /// Returns the records as one node has them, however old: call [`catch_up`](Self::catch_up) first. In a directory, they cannot be written or watched.
    #[must_use]
    pub fn records(&self) -> &JsonRecords {
        &self.records
    }

    /// Returns an inspector whose records are [readable](JsonRecords::readable).
    #[must_use]
    pub fn readable(self) -> Self {
        Inspector { records: self.records.readable(), ..self }
    }

    /// Waits until reads include every write that was acknowledged before the call. In a directory, checks that they include every
    /// write that this node has stored.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::NoQuorum`], or [`Error::DataDirectory`] if the node was killed or its records are wrong.
    pub async fn catch_up(&self) -> Result<()> {
        let Some(node) = self.stopped() else {
            return self.running("catch_up")?.in_cluster("catch_up")?.confirm_reads().await;
        };

        let is_stale = |finding: &Finding| {
            matches!(finding.fault, Fault::UnappliedLog | Fault::QuarantinedNode | Fault::DamagedFile)
        };
        if let Some(finding) = doctor::of_stopped(&node).into_iter().find(is_stale) {
            return Err(Error::DataDirectory { reason: finding.to_string().into() });
        }
        // The doctor does not report the unapplied rounds of a removed node, or of an old log.
        node.check_log_is_applied()
    }

    /// Creates an invite as [`Netabase::invite`] does, or with a duration as [`Netabase::shared_invite`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the cluster may still store the invite. Nobody can use it, and it expires.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] unless this is a client, and [`Error::NotAuthorized`] unless it has [`Role::Admin`].
    /// Otherwise those of these calls.
    pub async fn invite(&self, role: Role, shared_for: Option<Duration>) -> Result<Invite> {
        let request = CreateInvite { role, shared_for_s: shared_for.map(|duration| duration.as_secs()) };
        self.manage("invite", request, None).await?.parse()
    }

    /// Revokes an invite, as [`Netabase::revoke`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// As for [`invite`](Self::invite).
    pub async fn revoke(&self, invite: &Invite) -> Result<()> {
        invite.check_cluster(self.client("revoke")?.target().cluster)?;
        self.manage("revoke", Revoke { invite: invite.hash()? }, None).await
    }

    /// Removes a member, as [`Netabase::remove_member`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// As for [`invite`](Self::invite).
    pub async fn remove_member(&self, member: PeerId) -> Result<()> {
        // The member itself would stop before it can answer.
        self.manage("remove_member", RemoveMember { member }, Some(member)).await
    }

    /// Makes a voter the leader, as [`Netabase::move_leader`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// As for [`invite`](Self::invite).
    pub async fn move_leader(&self, to: PeerId) -> Result<()> {
        self.manage("move_leader", MoveLeader { to }, None).await
    }

    /// Returns what the upgrade to the program of one node does, as [`Netabase::upgrade_plan`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records.
    ///
    /// # Errors
    /// As for [`invite`](Self::invite).
    pub async fn upgrade_plan(&self) -> Result<Vec<crate::PlannedChange>> {
        self.manage("upgrade_plan", UpgradePlan {}, None).await
    }

    /// Erases removed and replaced values from the files of every node, as [`Netabase::forget_history`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the nodes may still continue. It is safe to repeat the call.
    ///
    /// # Errors
    /// Those of that call, and of [`invite`](Self::invite).
    pub async fn forget_history(&self) -> Result<()> {
        self.manage("forget_history", ForgetHistory {}, None).await
    }

    /// Checks a schema upgrade, as [`Netabase::check_upgrade`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the member may still continue. It is safe to repeat the call.
    ///
    /// # Errors
    /// [`Error::ConversionStuck`] names a record that prevents it. Otherwise as for [`invite`](Self::invite).
    pub async fn check_upgrade(&self) -> Result<()> {
        self.manage("check_upgrade", Upgrade { finishes: false }, None).await
    }

    /// Finishes a schema upgrade, as [`Netabase::finish_upgrade`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the member may still continue. It is safe to repeat the call.
    ///
    /// # Errors
    /// [`Error::ConversionStuck`] names a record that prevents it. Otherwise as for [`invite`](Self::invite).
    pub async fn finish_upgrade(&self) -> Result<()> {
        self.manage("finish_upgrade", Upgrade { finishes: true }, None).await
    }

    /// Disconnects a client, so that its session ends at once. A node keeps running.
    ///
    /// # Cancel safety
    /// Once the future was polled, the connection ends, also if you drop the future.
    pub async fn disconnect(self) {
        if let Some(client) = self.backend.as_client() {
            client.shut_down().await;
        }
    }

    async fn manage<R: Rpc>(&self, call: &'static str, request: R, avoid: Option<PeerId>) -> Result<R::Reply> {
        let client = self.client(call)?;
        let member = Survey::of_client(client, self.connect_by).await?.best_member(avoid)?;
        client.ask_as_admin(member, request).await
    }

    fn client(&self, call: &'static str) -> Result<&Shared> {
        let client = self.backend.as_client().ok_or_else(|| HandleKind::Client.needed_by(call))?;
        Ok(&client.shared)
    }

    pub(crate) fn stopped(&self) -> Option<Arc<StoppedNode>> {
        Arc::downcast(self.backend.clone()).ok()
    }

    pub(crate) fn running(&self, call: &'static str) -> Result<Origin> {
        Arc::clone(&self.backend).running(call)
    }
}

async fn connect(invite: &Invite, catalog: Catalog, request_timeout: Duration) -> Result<Arc<Client>> {
    if !invite.is_shared() {
        let reason = "it admits only one program, and a tool needs a shared one: create that with `db.shared_invite(Role::Admin, duration)`";
        return Err(Error::InvalidInvite { reason: reason.into() });
    }
    invite.check_now()?;
    let (identity, mut invite) = (invite.invite_holder()?, invite.clone());
    let members_file = invite.load_members(&identity, None);
    Client::connect(ClientParts {
        has_stored_key: false,
        catalog,
        identity,
        target: ClientTarget::of(invite.cluster(), &[], &invite),
        network_source: NetworkSource::Sockets { listen: Vec::new(), sockets: Sockets::System },
        request_timeout,
        memory: Memory::default(),
        token: String::new(),
        files: None,
        members_file,
    })
    .await
}
