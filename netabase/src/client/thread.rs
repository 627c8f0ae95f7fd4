//! The client's own thread: one runtime that runs its swarm, its member selector and its command sender.
//!
//! Invariant: every owner of the `Client` can stop it, and it stops by itself when the last owner drops it.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::command_sender::CommandSender;
use super::copy::{CopyFiles, KnownCluster, TOKEN_NEEDS_USER};
use super::link::{Link, Renewal};
use super::member_selector::MemberSelector;
use super::read::MemberReader;
use super::shared::{GetQueues, Shared};
use super::{ClientTarget, get_sender};
use crate::cluster::client_message::Age;
use crate::cluster::{Invite, MembersFile, NetworkSource, Role};
use crate::error::{Cause, Error, HandleKind, Reason, Result};
use crate::memory::Memory;
use crate::network::{Identity, Sockets, describe_addresses};
use crate::schema::Catalog;
use crate::sync::lock;
use crate::tasks;
use crate::tasks::time::{self, Instant};

/// The parts of a client.
#[derive(Debug)]
pub(crate) struct ClientParts {
    pub(crate) catalog: Catalog,
    pub(crate) identity: Identity,
    /// Whether the next start has the same identity.
    pub(crate) has_stored_key: bool,
    pub(crate) target: ClientTarget,
    pub(crate) network_source: NetworkSource,
    /// How long a call waits for an answer.
    pub(crate) request_timeout: Duration,
    pub(crate) memory: Memory,
    /// Identifies the user, for the rules of the cluster.
    pub(crate) token: String,
    /// The storage of the client's copy, if it keeps one.
    pub(crate) files: Option<CopyFiles>,
    /// Stores the members for the next start.
    pub(crate) members_file: Option<MembersFile>,
}

/// A running client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    /// `None` on a network in memory.
    sockets: Option<Sockets>,
    has_copy_without_user: bool,
    renewals: mpsc::Sender<Renewal>,
    stop: Mutex<Option<oneshot::Sender<()>>>,
    thread: Mutex<Option<tasks::Thread>>,
}

impl Client {
    /// Starts a client and waits until a member accepts it. With a copy, it waits only at the first start.
    pub(crate) async fn connect(mut parts: ClientParts) -> Result<Arc<Client>> {
        let (deadline, files) = (time::now() + parts.request_timeout, parts.files.take());
        let (ready, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        // A copy that needs no member opens first. Otherwise it could miss the list of members, which it stores.
        let (opening, opened) = oneshot::channel();
        let _opening = files.as_ref().and_then(CopyFiles::known_cluster).is_some().then_some(opening);
        let has_copy = files.is_some();
        let has_copy_without_user = files.as_ref().is_some_and(|files| files.lacks_user);
        let sockets = parts.network_source.sockets();
        let (renewals, asked_renewals) = mpsc::channel(1);
        let thread = tasks::spawn_thread("netabase-client", move || {
            run(parts, has_copy, ready, opened, asked_renewals, stopped)
        })?;
        let shared = started.await.map_err(|_| Error::ShutDown)??;
        // From here on, dropping `client` stops the thread.
        let (stop, thread) = (Mutex::new(Some(stop)), Mutex::new(Some(thread)));
        let client = Client { shared, sockets, has_copy_without_user, renewals, stop, thread };
        match files {
            None => client.wait_until_accepted(deadline).await?,
            Some(files) => client.open_copy(files, deadline).await?,
        }
        Ok(Arc::new(client))
    }

    pub(crate) fn set_token(&self, token: String) -> Result<()> {
        if self.has_copy_without_user && !token.is_empty() {
            return Err(Error::InvalidCall { call: "set_token", reason: TOKEN_NEEDS_USER.to_owned() });
        }
        self.shared.set_token(token);
        Ok(())
    }

    async fn open_copy(&self, mut files: CopyFiles, deadline: Instant) -> Result<()> {
        files.check_consistencies(self.shared.catalog())?;
        match files.known_cluster() {
            Some(known) => {
                self.shared.assume(known);
                files.bind()?;
            }
            None => {
                self.wait_until_accepted(deadline).await?;
                let welcome = self.shared.greet().await?;
                if !welcome.may_copy && !files.is_scoped {
                    let reason = "this client may not keep a copy of all records, since the cluster has rules for clients: \
                                  connect with `scoped`, or without `data_dir`";
                    return Err(Error::NotAuthorized { reason: reason.into() });
                }
                files.remember(KnownCluster::of(self.shared.target().cluster, &welcome))?;
            }
        }
        self.shared.set_copy(files.open_records(&self.shared)?);
        Ok(())
    }

    /// Waits until a member accepts this client. Fails if none will, or at the deadline.
    async fn wait_until_accepted(&self, deadline: Instant) -> Result<()> {
        let began = time::now();
        loop {
            match time::timeout(CHECK_INTERVAL, self.shared.member()).await {
                Ok(member) => return member.map(drop),
                Err(_) => match self.shared.submitter().unavailable_error() {
                    // These errors are permanent, unless another member runs another program.
                    Some(
                        error @ (Error::SchemaMismatch { .. }
                        | Error::Configuration { .. }
                        | Error::NotAuthorized { .. }),
                    ) if time::now() - began >= OTHERS_TIMEOUT => {
                        return Err(error);
                    }
                    unavailable_error if time::now() >= deadline => {
                        return Err(unavailable_error.unwrap_or_else(|| self.unreachable_error()));
                    }
                    _ => {}
                },
            }
        }
    }

    fn unreachable_error(&self) -> Error {
        let connections = self.shared.network().connections();
        let member = |(peer, addresses): &(libp2p::PeerId, Vec<libp2p::Multiaddr>)| {
            format!("{peer} ({})", describe_addresses(&connections, *peer, addresses))
        };
        let members: Vec<String> = self.shared.target().members.iter().map(member).collect();

        let cause = Cause::Unreachable { members: members.join(", ") };
        let text = format!(
            "{cause}: check that one is running and reachable from here, and that the invite was not revoked. If these members are down or \
             have moved, {}",
            Invite::ADD_PEERS
        );
        Error::Network { reason: Reason::new(cause, text) }
    }

    /// Continues with another shared invite. A copy with a key of its own takes only the addresses.
    pub(crate) async fn set_invite(&self, invite: Invite) -> Result<()> {
        let target = self.shared.target();
        if target.shared_until_ms.is_none() && self.shared.copy().is_some() {
            invite.check_cluster(target.cluster)?;
            let network = self.shared.network();
            for (peer, addresses) in invite.members_with(&[]) {
                addresses.into_iter().for_each(|address| _ = network.add_address(peer, address));
            }
            network.dial_soon();
            return Ok(());
        }

        let Some(sockets) = self.sockets.clone().filter(|_| target.shared_until_ms.is_some()) else {
            return Err(HandleKind::ClientWithCopyOrSharedInvite.needed_by("set_invite"));
        };
        if !invite.is_shared() {
            let reason = "it is for one client, but `set_invite` needs a shared one: create that with `shared_invite`";
            return Err(Error::InvalidInvite { reason: reason.into() });
        }
        invite.check_role("set_invite", &[Role::Client, Role::Reader, Role::Admin])?;
        invite.check_cluster(target.cluster)?;
        if invite.invite_holder()?.peer_id() == self.shared.network().peer_id() {
            return Ok(());
        }
        invite.check_now()?;
        #[cfg(target_family = "wasm")]
        invite.check_websocket()?;

        let (done, result) = oneshot::channel();
        let renewal = Renewal { invite, source: NetworkSource::dialling(sockets), done };
        self.renewals.send(renewal).await.map_err(|_| Error::ShutDown)?;
        tasks::answer(&self.renewals, result).await.unwrap_or(Err(Error::ShutDown))
    }

    /// Stops, and resolves when the client's thread has ended.
    pub(crate) async fn shut_down(&self) {
        if let Some(copy) = self.shared.copy() {
            copy.close().await;
        }
        self.shared.close();
        lock(&self.stop).take();
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread {
            thread.ended().await;
        }
    }
}

/// How long other members may take to accept the client after one has refused it for good.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How often to check why no member has accepted the client yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Selects a member when the sender of `opened` is dropped.
async fn run(
    parts: ClientParts,
    has_copy: bool,
    ready: oneshot::Sender<Result<Arc<Shared>>>,
    opened: oneshot::Receiver<()>,
    renewals: mpsc::Receiver<Renewal>,
    stopped: oneshot::Receiver<()>,
) {
    let (link, events) = match Link::open(&parts.identity, parts.target, parts.network_source, has_copy).await {
        Ok(started) => started,
        Err(error) => {
            let _ = ready.send(Err(error));
            return;
        }
    };
    let queues = Age::ALL.map(|_| mpsc::channel(get_sender::QUEUE_GETS));
    let gets: GetQueues = queues.each_ref().map(|(sender, _)| sender.clone());
    let ClientParts { catalog, request_timeout, memory, token, has_stored_key, members_file, .. } = parts;
    let shared = Arc::new(Shared::new(link, catalog, request_timeout, &memory, token, has_stored_key, gets));
    tasks::spawn_local(CommandSender::new(Arc::clone(&shared)).run());
    for (age, (_, queue)) in Age::ALL.into_iter().zip(queues) {
        let reader = MemberReader { shared: Arc::clone(&shared), age };
        tasks::spawn_local(get_sender::run(reader, queue));
    }
    let member_selector = MemberSelector::new(Arc::clone(&shared), events, members_file);
    let _ = ready.send(Ok(Arc::clone(&shared)));
    // The selector reads the events of the network, which ends without a reader.
    let mut selecting = pin!(async {
        let _ = opened.await;
        member_selector.run(renewals).await
    });
    tokio::select! {
        biased;
        () = &mut selecting => {}
        // This also resolves when the last handle is dropped.
        _ = stopped => {}
    }
    shared.close();
    shared.farewell().send(&shared).await;
}
