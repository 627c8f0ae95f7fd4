//! The options of `connect()`.

use std::ffi::OsString;
use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use super::Netabase;
use crate::client::{Client, ClientParts, ClientTarget, CopyFiles, TOKEN_NEEDS_USER};
use crate::cluster::{Invite, NetworkSource, REQUEST_TIMEOUT, Role, request_admission};
use crate::error::{Error, Result};
use crate::memory::{Budget, Memory};
#[cfg(feature = "discovery")]
use crate::network::Discovery;
#[cfg(feature = "discovery")]
use crate::network::DiscoveryInternal as _;
use crate::network::Identity;
#[cfg(feature = "native")]
use crate::network::IdentityInternal as _;
#[cfg(not(feature = "discovery"))]
use crate::network::Sockets;
#[cfg(feature = "paxos")]
use crate::node::Tuning;
use crate::schema::{Catalog, Schema};
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;

/// The options of a client. Created by [`Netabase::connect`]; await it to connect.
///
/// ```no_run
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let invite = "";
/// use std::time::Duration;
///
/// let db = Netabase::<Account>::connect(invite.parse()?)
///     .identity_file("client.key")
///     .tuning(netabase::Tuning::default().request_timeout(Duration::from_secs(3)))
///     .await?;
/// # db.shutdown().await
/// # }
/// ```
///
/// # Cancel safety
/// Dropping the future stops the client. An invite for one client may be used up by then: connect again with the same key.
///
/// # Errors
/// Awaiting it returns:
/// - [`Error::InvalidInvite`] if the invite is damaged, expired, revoked, used by another client, or not for a client.
/// - [`Error::SchemaMismatch`] if the cluster has an incompatible schema.
/// - [`Error::NoQuorum`] if members answer, but no majority can admit the client.
/// - [`Error::NotAuthorized`] if the rules of the cluster refuse the token.
/// - [`Error::Network`] if the network cannot be used, or no member accepts a shared invite.
/// - [`Error::Configuration`] if more than one key is given, if the memory budget is too small, or if an option would have no
///   effect, such as `user` without `data_dir`. Also if a copy has a `token`, but no `user`.
/// - [`Error::DataDirectory`] if the key file or the data directory cannot be used.
#[derive(Clone, Debug)]
#[must_use = "await this to connect"]
pub struct Connect<S: Schema> {
    invite: Invite,
    identity: Option<Identity>,
    identity_file: Option<PathBuf>,
    copy: Option<CopyPlace>,
    encryption: Encryption,
    is_scoped: bool,
    accepts_restored_cluster: bool,
    user: Option<String>,
    has_stale_reads: bool,
    request_timeout: Duration,
    /// Whether `tuning` has a setting that only nodes have.
    has_node_tuning: bool,
    memory_bytes: Option<usize>,
    token: String,
    #[cfg(feature = "discovery")]
    pub(super) discovery: Discovery,
    schema: PhantomData<fn() -> S>,
}

/// Where a client keeps its copy.
#[derive(Clone, Debug)]
enum CopyPlace {
    DataDir(PathBuf),
    #[cfg(target_family = "wasm")]
    Memory,
}

impl<S: Schema> Netabase<S> {
    /// Connects to a cluster as a client, which stores no records unless you set [`Connect::data_dir`].
    /// Await the returned [`Connect`] to get the handle.
    ///
    /// The handle reads and writes like that of a node, through a member of the cluster. If this member fails, the
    /// client continues at another one: each write happens once, watches miss nothing, and transactions run again.
    /// Reads return the member's copy, which is never older than a few seconds, or than what this handle has already read.
    /// Only a node
    /// can change the list of members and write backups.
    ///
    /// The invite must be for a [`Role::Client`], a [`Role::Reader`] or a [`Role::Admin`]. It names the members at the time of its
    /// creation. If all of them are down, add the address of another one with `Invite::with_peers`.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let invite = "";
    /// // `invite` is the line that a member printed with `println!("{}", db.invite(Role::Client).await?)`.
    /// let db = Netabase::<Account>::connect(invite.parse()?).identity_file("client.key").await?;
    /// println!("{:?}", db.get_record::<Account>(7).await?);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Refused clients
    ///
    /// If the nodes refuse an expired or revoked invite, or a schema that is too old, calls and watches return that cause. But nodes do
    /// not answer unknown peers, so a client that was disconnected during the revocation gets [`Error::NoQuorum`].
    ///
    /// The switch of a schema upgrade ends an old client if an agreed type in its schema has got a `from`, or a field
    /// with `moved_by`. A device keeps syncing its scopes, but its other calls fail with [`Error::SchemaMismatch`], and
    /// so does its first start.
    /// The scopes of a device are `Blocked` at a node that lacks one of its record types, or cannot convert one of its
    /// records.
    ///
    /// # Eventually consistent records
    ///
    /// The member reads and writes records with `consistency = "eventual"` in its own copy. So they work even if this
    /// member reaches no other one. The copies of two members can differ for a moment, which matters when the client has to
    /// change its member:
    ///
    /// - **Reads** may miss recent writes, also those of this handle, until the members have exchanged them.
    /// - **Writes** never count twice. If the connection breaks during a write, the client asks the same member for the
    ///   outcome again. If the member does not return within 3 seconds, or has restarted, the write fails with
    ///   [`Error::ConnectionLost`]: it may have happened. Read the record before you repeat the write. An update that gives
    ///   the same result when it is repeated, such as an insertion into a [`Set`](crate::Set), needs no such check.
    /// - **Watches** report [`Error::Lagged`], and continue with the newest changes at the other member. A cursor is valid
    ///   only at the member from which it comes.
    pub fn connect(invite: Invite) -> Connect<S> {
        Connect {
            invite,
            identity: None,
            identity_file: None,
            copy: None,
            encryption: Encryption::OFF,
            is_scoped: false,
            accepts_restored_cluster: false,
            user: None,
            has_stale_reads: false,
            request_timeout: REQUEST_TIMEOUT,
            has_node_tuning: false,
            memory_bytes: None,
            token: String::new(),
            #[cfg(feature = "discovery")]
            discovery: Discovery::default(),
            schema: PhantomData,
        }
    }
}

impl<S: Schema> Connect<S> {
    /// Sets the key pair of the client. Without a key and a key file, the client has a new identity each time, and
    /// needs a new invite or a [shared one](Netabase::shared_invite).
    pub fn identity(mut self, identity: impl Into<Identity>) -> Self {
        self.identity = Some(identity.into());
        self
    }

    /// Sets the file that stores the key pair of the client. If the file does not exist, it is created, and only its
    /// owner can read it.
    ///
    /// With the same key, the client can connect again with the invite that it has already used, also after that has expired.
    /// That ends when the invite is revoked, or [displaced](crate::docs::limits#members).
    ///
    /// It remembers the members in a file next to this one, such as `client.key.members`. So it can also connect when the members
    /// that the invite names are down.
    #[cfg(feature = "native")]
    pub fn identity_file(mut self, path: impl AsRef<Path>) -> Self {
        self.identity_file = Some(path.as_ref().to_owned());
        self
    }

    /// Keeps a copy of the records with `consistency = "eventual"` in this directory. So the handle also reads and writes them
    /// without a connection, and exchanges them with the members afterwards. In a web page, this is the name of a file that the
    /// browser keeps for the page, and the code must run in a dedicated worker.
    ///
    /// Only the first start needs a member. Later ones return at once, also if the invite has expired or no member is reachable.
    /// But a device with a shared invite syncs only while that is valid: [renew it](Netabase::set_invite).
    /// The directory also stores the key of the client.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// #[netabase(consistency = "eventual")]
    /// struct Note {
    ///     #[netabase(key)]
    ///     id: u64,
    ///     text: String,
    /// }
    ///
    /// # #[tokio::main]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let (server, app) = (directory.path().join("server"), directory.path().join("app"));
    /// let start = || Netabase::<Note>::start().data_dir(&server).listen("/ip4/127.0.0.1/tcp/0");
    /// let node = start().await?;
    /// let invite = node.invite(Role::Client).await?;
    /// Netabase::<Note>::connect(invite.clone()).data_dir(&app).await?.shutdown().await?;
    /// node.shutdown().await?;
    ///
    /// let offline = Netabase::<Note>::connect(invite).data_dir(&app).await?;
    /// offline.put_record(Note { id: 7, text: "buy milk".into() }).await?;
    /// assert_eq!(offline.count(Note::all()).await?, 1);
    /// # offline.shutdown().await
    /// # }
    /// ```
    ///
    /// The members trust such a client with all these records, as they trust each other. So they refuse it if the cluster has
    /// [`ClientRules`](crate::ClientRules), unless the copy is [`scoped`](Self::scoped).
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Self {
        self.copy = Some(CopyPlace::DataDir(path.as_ref().to_owned()));
        self
    }

    /// For the npm package: like `data_dir`, but the copy and its key end with the client.
    #[cfg(target_family = "wasm")]
    #[doc(hidden)]
    pub fn copy_in_memory(mut self) -> Self {
        self.copy = Some(CopyPlace::Memory);
        self
    }

    /// Lets the copy in [`data_dir`](Self::data_dir) store only the scopes to which it [subscribes](Netabase::subscribe). The
    /// members check its reads and writes with their rules, and it can use a shared invite. Records without a scope need a
    /// connection. See the guide [Scopes](crate::docs::scopes).
    ///
    /// A directory keeps the choice of its first start. Give each [`user`](Self::user) their own one.
    /// For a progress bar during a large download, poll `sync_progress`.
    ///
    /// # When access changes
    /// | What happens | Result |
    /// | --- | --- |
    /// | the user gets a scope | a subscribed device starts to download it within about a second |
    /// | the user loses a scope | at its next contact, the device removes the scope, and reports its unsent writes as refused |
    /// | the token expires, the rule fails, or no majority confirms a change of the rights | the scope is `Blocked`. The device keeps everything, and continues afterwards |
    /// | the shared invite expires | the scope is `Blocked`, and names the invite. Pass a new one to `set_invite`, best before that |
    /// | the shared invite is revoked | the scope is `Blocked` |
    /// | the app unsubscribes | the device removes the scope after a node has decided about its unsent writes |
    ///
    /// # Add a scope to existing records
    /// Adding `scope` needs no new version: each node writes these records once more after its start. Copies without
    /// scopes continue to work, but their directories cannot become those of devices.
    pub fn scoped(mut self) -> Self {
        self.is_scoped = true;
        self
    }

    /// Binds the directory of a copy to this user, such as the id of their account. A later start with another user, or with
    /// none, fails with [`Error::DataDirectory`]. A copy with a [`token`](Self::token) needs this call. Otherwise the next user
    /// could read the copy, and the members would judge its unsent writes by that user's token.
    pub fn user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(user.into());
        self
    }

    /// Lets a copy continue with the cluster of the invite, if that is another one than at the last start.
    /// A cluster gets a new id when it is restored from a backup, and from `recover_alone`.
    ///
    /// Such a start needs a member, like the first one. The device cannot tell a restored cluster from an unrelated one, and
    /// uploads its writes to either. A copy without scopes uploads all its records.
    /// See [After a loss](crate::docs::scopes#after-a-loss).
    ///
    /// With its old invite, a device stays `Blocked` or `Offline`, so ask your server for an invite at each start.
    /// Reuse shared invites, since a cluster has at most 256.
    pub fn accept_restored_cluster(mut self) -> Self {
        self.accepts_restored_cluster = true;
        self
    }

    /// [Encrypts](crate::docs::encryption) the copy in [`data_dir`](Self::data_dir), also in a web page, or the `identity_file`. Needs the
    /// cargo feature `encryption`.
    ///
    /// # Errors
    /// Awaiting the connection returns [`Error::EncryptionKey`] if the files have another key or are
    /// [not encrypted yet](crate::encryption::encrypt).
    #[cfg(feature = "encryption")]
    pub fn encryption_key(mut self, key: impl Into<EncryptionKey>) -> Self {
        self.encryption = key.into().into();
        self
    }

    /// Sets the [memory budget](crate::docs::sizing#memory) of the client and its copy, in bytes: at least 64 MiB. The default is a
    /// third of the machine or the container, and at most 192 MiB.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.memory_bytes = Some(bytes);
        self
    }

    /// Sets the [`request_timeout`](Tuning::request_timeout) of the client. The other settings are for nodes, and the connection fails
    /// with them.
    #[cfg(feature = "paxos")]
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.request_timeout = tuning.cluster.request_timeout;
        self.has_node_tuning = tuning != Tuning::default().request_timeout(self.request_timeout);
        self
    }

    /// Makes each read of the handle a [`stale`](Netabase::stale) one, which needs no majority.
    pub fn stale_reads(mut self) -> Self {
        self.has_stale_reads = true;
        self
    }

    /// Sets the token with which the user of this client logs in, if the cluster has [`ClientRules`](crate::ClientRules).
    /// With a copy, also name that [`user`](Self::user).
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = token.into();
        self
    }

    fn load_identity(&self, files: Option<&CopyFiles>) -> Result<Identity> {
        match (&self.identity, self.identity_file.as_deref(), files) {
            (None, None, _) if self.invite.is_shared() && (files.is_none() || self.is_scoped) => {
                self.invite.invite_holder()
            }
            _ if self.invite.is_shared() => Err(Error::InvalidInvite {
                reason: "it is shared, so its clients have no key or copy of their own: remove `identity`, \
                         `identity_file` and `data_dir`, add `scoped` to `data_dir`, or ask for an invite for this \
                         client alone"
                    .into(),
            }),
            (None, None, None) => Ok(Identity::generate()),
            (None, None, Some(files)) => Ok(files.identity.clone()),
            (Some(identity), None, None) => Ok(identity.clone()),
            #[cfg(feature = "native")]
            (None, Some(path), None) => Identity::load_or_create_with(path, &self.encryption),
            _ => Err(Error::Configuration {
                option: "identity",
                reason: "more than one key is given, by `identity`, `identity_file` or `data_dir`: keep one of them"
                    .into(),
            }),
        }
    }

    async fn open_copy(&self, place: &CopyPlace, memory: &Memory) -> Result<CopyFiles> {
        let files = match place {
            CopyPlace::DataDir(path) => CopyFiles::open(path, memory, &self.encryption).await?,
            #[cfg(target_family = "wasm")]
            CopyPlace::Memory => CopyFiles::in_engine(std::sync::Arc::new(crate::storage::MemoryEngine::default()))?,
        };
        let files = files.with_scopes(self.is_scoped)?.of_user(self.user.as_deref())?;
        Ok(if self.accepts_restored_cluster { files.moving_to(self.invite.cluster()) } else { files })
    }

    /// Refuses options that would have no effect on this kind of client, or that need another one.
    fn check_options(&self) -> Result<()> {
        let refused = |option, reason: &str| Err(Error::Configuration { option, reason: reason.to_owned() });
        if self.has_node_tuning {
            return refused("tuning", "a client has only `request_timeout`: pass the other settings to the nodes");
        }
        if self.copy.is_some() && self.user.is_none() && !self.token.is_empty() {
            return refused("user", TOKEN_NEEDS_USER);
        }
        if self.copy.is_some() {
            return Ok(());
        }

        if self.encryption.is_on() && self.identity_file.is_none() {
            return refused(
                "encryption_key",
                "this client has no file to encrypt: also call `data_dir` or `identity_file`",
            );
        }
        let of_copies = [
            ("scoped", self.is_scoped),
            ("user", self.user.is_some()),
            ("accept_restored_cluster", self.accepts_restored_cluster),
        ];
        match of_copies.into_iter().find(|(_, is_set)| *is_set) {
            Some((option, _)) => refused(option, "it needs a client with a copy: also call `data_dir`"),
            None => Ok(()),
        }
    }

    async fn run(self) -> Result<Netabase<S>> {
        self.check_options()?;
        match self.copy {
            Some(_) if !self.is_scoped => self.invite.check_role("connect` with `data_dir", &[Role::Client])?,
            _ => self.invite.check_role("connect", &[Role::Client, Role::Reader, Role::Admin])?,
        }
        #[cfg(target_family = "wasm")]
        self.invite.check_websocket()?;
        let memory = Memory::new(Budget::of_app(self.memory_bytes)?);
        let files = match &self.copy {
            Some(place) => Some(self.open_copy(place, &memory).await?),
            None => None,
        };
        // A client that has a key may have used its invite already. It then stays a member when the invite expires.
        let may_be_member = self.identity.is_some() || self.identity_file.as_deref().is_some_and(Path::exists);
        let identity = self.load_identity(files.as_ref())?;
        // A web page passes an identity that lasts only until its next load.
        let is_given = self.identity.is_some() && cfg!(not(target_family = "wasm"));
        let has_stored_key = is_given || self.identity_file.is_some() || files.is_some();
        let catalog = Catalog::of::<S>()?;
        #[cfg(feature = "discovery")]
        let sockets = self.discovery.sockets(identity.peer_id(), None, &self.encryption)?;
        #[cfg(not(feature = "discovery"))]
        let sockets = Sockets::System;
        let next_to_key = self
            .identity_file
            .as_deref()
            .map(|path| OsString::from_iter([path.as_os_str(), ".members".as_ref()]).into());
        let Connect { mut invite, request_timeout, token, has_stale_reads, .. } = self;
        let members_file = invite.load_members(&identity, next_to_key);
        sockets.search_for(invite.cluster());
        let target = match files.as_ref().map(|files| files.target(&invite)).transpose()?.flatten() {
            Some(target) => target,
            None if invite.is_shared() => {
                invite.check_now()?;
                ClientTarget::of(invite.cluster(), &[], &invite)
            }
            None => {
                if !may_be_member {
                    invite.check_now()?;
                }
                let temporary_network = NetworkSource::dialling(sockets.clone());
                let admission = request_admission(temporary_network, &invite, identity.peer_id(), &catalog, None);
                let admission = crate::tasks::on_real_time(Box::pin(admission)).await?;
                ClientTarget::of(admission.genesis.cluster, &admission.peers, &invite)
            }
        };
        let network_source = NetworkSource::dialling(sockets);
        let parts = ClientParts {
            catalog,
            identity,
            has_stored_key,
            target,
            network_source,
            request_timeout,
            memory,
            token,
            files,
            members_file,
        };
        let db = Netabase::of(Client::connect(parts).await?);
        Ok(if has_stale_reads { db.stale() } else { db })
    }
}

impl<S: Schema> IntoFuture for Connect<S> {
    type Output = Result<Netabase<S>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
