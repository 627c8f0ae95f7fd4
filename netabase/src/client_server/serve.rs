//! The thread of the client server: receives requests, serves each in a task of its own, and removes expired leases.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use serde::Serialize;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::access::{Client, Logins, Rules, derived_id};
use super::backup::BackupSender;
use super::cancel::{CancellableRequests, decode_request};
use super::lease::Leases;
use super::limited::{explain, is_removable};
use super::managed_node::NodeSlot;
use super::older_clients::OlderClients;
use super::read::ValueForm;
use super::recent_writes::RecentWrites;
use super::scope_limits::ScopeUsage;
use super::transaction_run::Writes;
use super::watch_table::WatchTable;
use crate::cluster::client_message::{
    COMMANDS_IN_PROGRESS_MAX, Confirmed, INVITE_EXPIRED, NOT_A_CLIENT, Permission, REQUESTS_MAX, Read, Request,
    ServerError, Step, WatchRequest,
};
use crate::cluster::tool_message::{BACKUP_LEASE, ToolRequest};
use crate::cluster::{Invite, Round, Submitter};
use crate::collections::HashMap;
use crate::command::{MemberRole, SessionId};
use crate::consensus::{Addresses, LocalStatus, ReadQueue, Replica, invite_of, member_id};
use crate::error::Result;
use crate::event::Hub;
use crate::eventual::EventualRecords;
use crate::level::Level;
use crate::machine::WriteRules;
use crate::network::{ClusterId, Inbound, Network, NetworkEvent, RefusalReason, Reply};
use crate::schema::{Catalog, RecordVtable, codec};
use crate::storage::{View, Views};
use crate::tasks;
use crate::tasks::time::Instant;

/// How long a request waits until this member has applied what the client has seen.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often expired leases are removed.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// How many counts and hashes run at a time. Each reads all rows of its kind.
const LONG_READS_MAX: usize = 2;
/// How many requests about scopes a client may have in progress. A device has two, and those whose end it has not awaited.
const SCOPE_REQUESTS_MAX: usize = 8;

/// The parts that a client server uses.
pub(crate) struct ClientServerParts {
    pub(crate) cluster: ClusterId,
    pub(crate) catalog: Catalog,
    pub(crate) record_bytes_max: usize,
    pub(crate) is_trial: bool,
    /// The addresses of the members, which clients may contact.
    pub(crate) addresses: Addresses,
    pub(crate) network: Network,
    pub(crate) views: Views,
    pub(crate) replica: Arc<Replica>,
    pub(crate) hub: Arc<Hub>,
    /// `None` if the schema has no such records.
    pub(crate) eventual: Option<EventualRecords>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) reads: ReadQueue,
    pub(crate) local_status: watch::Receiver<LocalStatus>,
    /// The rules for clients. `None` if they may access everything.
    pub(crate) rules: Option<Arc<Rules>>,
    pub(crate) node: NodeSlot,
}

/// A running client server. It ends when it is closed or dropped.
#[derive(Debug)]
pub(crate) struct ClientServer {
    _open: oneshot::Sender<()>,
    thread: tasks::Thread,
}

impl ClientServer {
    pub(crate) fn open(parts: ClientServerParts, requests: mpsc::Receiver<NetworkEvent>) -> Result<ClientServer> {
        let (open, closed) = oneshot::channel();
        let thread = tasks::spawn_thread("netabase-server", move || {
            serve(Rc::new(ClientRequestHandler::new(parts)), requests, closed)
        })?;
        Ok(ClientServer { _open: open, thread })
    }

    /// Ends the server, and waits until it has released the store.
    pub(crate) fn close(self) {
        drop(self._open);
        // A panic of the thread was reported when it happened.
        self.thread.join();
    }
}

async fn serve(
    handler: Rc<ClientRequestHandler>,
    mut requests: mpsc::Receiver<NetworkEvent>,
    mut closed: oneshot::Receiver<()>,
) {
    let mut expire = tokio::time::interval(EXPIRE_INTERVAL);
    loop {
        tokio::select! {
            biased;
            _ = &mut closed => return,
            _ = expire.tick() => {
                handler.leases.borrow_mut().expire(Instant::now());
                handler.watches.borrow_mut().expire(Instant::now());
                handler.backup.expire(Instant::now());
                handler.logins.borrow_mut().expire(Instant::now());
                handler.older_clients.borrow_mut().expire(Instant::now());
                handler.scope_usage.borrow_mut().expire(Instant::now());
            }
            request = requests.recv() => match request {
                Some(NetworkEvent::Request(request)) => handler.begin(request),
                Some(_) => {}
                None => return,
            },
        }
    }
}

/// Serves the requests of clients. Everything here runs on the thread of the client server.
pub(super) struct ClientRequestHandler {
    pub(super) parts: ClientServerParts,
    pub(super) write_rules: WriteRules,
    pub(super) backup: BackupSender,
    pub(super) logins: RefCell<Logins>,
    pub(super) older_clients: RefCell<OlderClients>,
    pub(super) scope_usage: RefCell<ScopeUsage>,
    pub(super) leases: RefCell<Leases>,
    pub(super) watches: RefCell<WatchTable>,
    cancellable: CancellableRequests,
    pub(super) recent_writes: RefCell<RecentWrites>,
    /// The sessions that clients have opened through this member, oldest first.
    pub(super) sessions: RefCell<VecDeque<(PeerId, SessionId)>>,
    /// The thread that reads holds the permit, because it continues if the request is cancelled.
    pub(super) long_reads: Arc<Semaphore>,
    /// The unanswered requests and commands of each client that has any.
    in_progress: Rc<RefCell<HashMap<PeerId, Load>>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load {
    requests: usize,
    commands: usize,
    /// Each can make the member call the rule for thousands of scopes, every second.
    scope_requests: usize,
}

impl ClientRequestHandler {
    fn new(parts: ClientServerParts) -> Self {
        ClientRequestHandler {
            write_rules: WriteRules::new(&parts.catalog),
            backup: BackupSender::default(),
            logins: RefCell::new(Logins::new(parts.rules.clone(), parts.views.clone())),
            scope_usage: RefCell::new(ScopeUsage::new(
                parts.rules.as_ref().map(|it| it.scope_limits).unwrap_or_default(),
            )),
            older_clients: RefCell::default(),
            leases: RefCell::default(),
            watches: RefCell::default(),
            cancellable: CancellableRequests::default(),
            recent_writes: RefCell::default(),
            sessions: RefCell::default(),
            long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)),
            in_progress: Rc::default(),
            parts,
        }
    }

    /// Serves a request in a task of its own.
    fn begin(self: &Rc<Self>, inbound: Inbound) {
        let Inbound { from, connection, delayed_requests, payload, reply, .. } = inbound;
        if self.parts.local_status.borrow().rebuilding {
            reply.refuse("this node is fetching all records again");
            return;
        }
        let (roster, id) = (self.parts.replica.roster(), member_id(&from));
        if roster.has_left(&id) {
            send::<()>(reply, Err(ServerError::Removed));
            return;
        }
        let (role, shared) = match invite_of(&from).and_then(|invite| roster.shared_invite(&invite)) {
            Some((_, expires_at_ms)) if Invite::has_expired(expires_at_ms) => {
                return reply.refuse(INVITE_EXPIRED);
            }
            Some((role, _)) => (Some(role), Some(from)),
            None => (roster.member(&id).map(|member| member.role), None),
        };
        let peer = shared.map_or(from, |shared| derived_id(shared, connection));
        if role.is_some_and(MemberRole::is_node) {
            match codec::decode(&payload) {
                Ok(Request::Tool(ToolRequest::Health)) => return send(reply, self.health()),
                Ok(Request::Tool(ToolRequest::Stuck)) => return send(reply, self.stuck()),
                Ok(Request::Tool(ToolRequest::Connections)) => return send(reply, self.connections()),
                _ => {}
            }
        }
        let Some(permission) = role.and_then(Permission::of) else {
            let status = self.parts.local_status.borrow();
            if status.working_leader().is_none() || status.applied < status.known {
                let reason = "the member may lack the admission of this client".to_owned();
                return send::<()>(reply, Err(ServerError::Elsewhere { reason }));
            }
            return reply.refuse(NOT_A_CLIENT);
        };
        let Some((request, id)) = decode_request(&payload) else {
            self.parts.network.report_bad_message(&from, RefusalReason::Malformed);
            reply.refuse("not a valid request");
            return;
        };
        // Before the limit below, since this is how a client gets under it again.
        if let Request::Release { leases } = &request {
            leases.iter().for_each(|id| self.release(peer, *id));
        }
        let Some(in_progress) = self.load(peer, Load { requests: 1, ..Load::default() }) else {
            self.parts.network.refusals().count(RefusalReason::TooFast);
            reply.refuse("too many unanswered requests");
            return;
        };
        let handler = Rc::clone(self);
        let serve = async move {
            // Read rows only for a client that has received its earlier answers: a slow client must not make this thread
            // collect them without limit.
            reply.wait_for_answer_capacity().await;
            if let Request::Hello(hello) = &request {
                let level = reply.level();
                send(reply, handler.hello((peer, level), permission, delayed_requests, hello));
            } else {
                let access = handler.logins.borrow().access(Instant::now(), peer, permission);
                match access {
                    Ok(access) => {
                        let older_versions = handler.older_clients.borrow().versions_of(peer);
                        let client = Client { peer, shared, permission, access, level: reply.level(), older_versions };
                        handler.answer(&client, handler.with_version(&client, request), reply).await
                    }
                    Err(error) => send::<()>(reply, Err(error)),
                }
            }
            drop(in_progress);
        };
        match id {
            Some(id) => tasks::spawn_local(self.cancellable.register(peer, id, serve)),
            None => tasks::spawn_local(serve),
        };
    }

    fn release(&self, client: PeerId, id: u64) {
        self.cancellable.cancel(client, id);
        self.leases.borrow_mut().take(client, id);
        if id == BACKUP_LEASE {
            self.backup.end(client);
        }
    }

    /// Counts the read in the metrics before the client can have its answer.
    async fn measure<T>(&self, read: impl Future<Output = T>) -> T {
        let _timer = self.parts.reads.timings().reads.start();
        read.await
    }

    async fn answer(&self, client: &Client, request: Request, reply: Reply) {
        match request {
            Request::Hello(_) | Request::Cancellable { .. } => {}
            Request::Tool(request) => self.answer_tool(client, request, reply).await,
            Request::Read { seen, linearizable, view, read } => {
                if linearizable && let Err(error) = self.confirm().await {
                    return send::<()>(reply, Err(error));
                }
                match read {
                    Read::Get { record, keys } => {
                        send(
                            reply,
                            self.measure(self.get(client, seen, view, record, &keys, ValueForm::Converted)).await,
                        );
                    }
                    Read::GetAsWritten { record, keys } => {
                        send(
                            reply,
                            self.measure(self.get(client, seen, view, record, &keys, ValueForm::AsWritten)).await,
                        );
                    }
                    Read::Page { plan } => send(reply, self.measure(self.page(client, seen, view, plan)).await),
                    Read::Count { plan } => send(reply, self.measure(self.count(client, seen, plan)).await),
                    Read::Keys { plan } => send(reply, self.measure(self.keys(client, seen, plan)).await),
                    Read::Groups { plan, form } => {
                        send(reply, self.measure(self.groups(client, seen, plan, form)).await);
                    }
                    Read::Removable { plan } => send(reply, self.read_plan(client, seen, plan, is_removable).await),
                    Read::Load { plan, links } => {
                        send(reply, self.measure(self.page_with_targets(client, seen, plan, &links)).await)
                    }
                    Read::Explain { plan } => send(reply, self.read_plan(client, seen, plan, explain).await),
                    Read::Version { record } => send(reply, self.newest_version(record)),
                    Read::LastNumber { record } => send(reply, self.last_number(client, seen, record).await),
                    Read::Hash => send(reply, self.measure(self.hash(client, seen)).await),
                    Read::Recorded { id } => send(reply, self.measure(self.recorded(seen, id)).await),
                }
            }
            Request::Confirm => send(reply, self.confirm().await),
            Request::Submit { commands } => send(reply, self.submit(client, commands).await),
            Request::Watch { seen, plan, log, start, wait_ms } => {
                send(reply, self.watch(client, WatchRequest { seen, plan, log, start, wait_ms }, None).await);
            }
            Request::Follow { watch, follower } => send(reply, self.watch(client, watch, Some(follower)).await),
            Request::Transact { seen, lease, first, writes, step } => {
                let writes = Writes { seen, lease, first, bytes: writes };
                match step {
                    Step::Get { record, key } => send(reply, self.transact_get(client, writes, record, key).await),
                    Step::Page { plan } => send(reply, self.transact_page(client, writes, plan).await),
                    Step::DependOnType { record } => send(reply, self.depend_on_type(client, writes, record).await),
                    Step::Conclude => send(reply, self.conclude(client, writes).await),
                }
            }
            Request::Release { .. } => send(reply, Ok(())),
            Request::Write { id, replaces, write } => send(reply, self.write(client, id, None, replaces, write).await),
            Request::WriteOnce { id, request, replaces, write } => {
                send(reply, self.write(client, id, Some(request), replaces, write).await);
            }
            Request::Remove { id, plan, keys } => send(reply, self.remove(client, id, plan, keys).await),
            Request::MarkRemoval { roots } => send(reply, self.mark_removal(client, roots).await),
            Request::EndRemoval { seen, ticket } => send(reply, self.end_removal(seen, ticket).await),
            Request::Scopes { request, .. } => send(reply, self.scopes(client, &request).await),
            Request::Close => {
                self.close_sessions(client);
                send(reply, Ok(()));
            }
        }
    }

    /// Fails if the client has lost its access while its request waited. Its next greeting is refused with the cause.
    pub(super) fn check_still_admitted(&self, client: &Client) -> Result<(), ServerError> {
        let roster = self.parts.replica.roster();
        let is_admitted = match client.shared.as_ref().and_then(invite_of) {
            Some(invite) => roster.shared_invite(&invite).is_some_and(|(_, at_ms)| !Invite::has_expired(at_ms)),
            None => roster.member(&member_id(&client.peer)).is_some(),
        };
        if is_admitted {
            Ok(())
        } else {
            Err(ServerError::Elsewhere { reason: "this client has lost its access".into() })
        }
    }

    pub(super) async fn confirm(&self) -> Result<Confirmed, ServerError> {
        self.parts.reads.wait().await.ok_or_else(stopping_error)??;
        Ok(Confirmed { applied: self.parts.views.view().applied() })
    }

    /// Waits briefly for all agreed writes so far, and returns whether there are any after `round`. Then a rule that has refused a
    /// write in that round must be asked again: the user may have got the right at another member.
    pub(super) async fn catches_up_from(&self, round: Round) -> bool {
        let confirmed = tokio::time::timeout(CATCH_UP_TIMEOUT, self.confirm()).await;
        matches!(confirmed, Ok(Ok(Confirmed { applied })) if applied > round)
    }

    /// Returns the newest view of the records of this type. It includes everything that the client has seen, except for
    /// eventually consistent records: there, this member may lack writes that the client has seen at another one.
    pub(super) async fn view_of(&self, vtable: &RecordVtable, seen: Round) -> Result<View, ServerError> {
        match &self.parts.eventual {
            Some(records) if vtable.eventual => Ok(records.view()),
            _ => self.view_since(seen).await,
        }
    }

    /// Returns a view that includes everything that the client has seen.
    pub(super) async fn view_since(&self, seen: Round) -> Result<View, ServerError> {
        let view = self.parts.views.view();
        if view.applied() >= seen {
            return Ok(view);
        }
        drop(view);
        let mut applied = self.parts.replica.follow();
        let caught_up = applied.wait_for(|applied| *applied >= seen);
        // The result holds a lock, so it must not outlive this line.
        let is_caught_up = matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await, Ok(Ok(_)));
        if is_caught_up { Ok(self.parts.views.view()) } else { Err(ServerError::Behind) }
    }

    /// Counts commands of a client as in progress, until the returned value is dropped.
    pub(super) fn begin_commands(&self, client: PeerId, commands: usize) -> Result<InProgress, ServerError> {
        let overloaded = ServerError::Overloaded { limit: COMMANDS_IN_PROGRESS_MAX as u64 };
        self.load(client, Load { commands, ..Load::default() }).ok_or(overloaded)
    }

    /// The same for a request about scopes.
    pub(super) fn begin_scope_request(&self, client: PeerId) -> Result<InProgress, ServerError> {
        let overloaded = ServerError::Overloaded { limit: SCOPE_REQUESTS_MAX as u64 };
        self.load(client, Load { scope_requests: 1, ..Load::default() }).ok_or(overloaded)
    }

    fn load(&self, client: PeerId, load: Load) -> Option<InProgress> {
        let mut in_progress = self.in_progress.borrow_mut();
        let now = in_progress.get(&client).copied().unwrap_or_default();
        let sum = Load {
            requests: now.requests + load.requests,
            commands: now.commands.saturating_add(load.commands),
            scope_requests: now.scope_requests + load.scope_requests,
        };
        if sum.requests > REQUESTS_MAX
            || sum.commands > COMMANDS_IN_PROGRESS_MAX
            || sum.scope_requests > SCOPE_REQUESTS_MAX
        {
            return None;
        }
        in_progress.insert(client, sum);
        Some(InProgress { of: Rc::clone(&self.in_progress), client, load })
    }
}

/// A part of what a client has in progress.
pub(super) struct InProgress {
    of: Rc<RefCell<HashMap<PeerId, Load>>>,
    client: PeerId,
    load: Load,
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut of = self.of.borrow_mut();
        if let Some(now) = of.get_mut(&self.client) {
            now.requests -= self.load.requests;
            now.commands -= self.load.commands;
            now.scope_requests -= self.load.scope_requests;
            if *now == Load::default() {
                of.remove(&self.client);
            }
        }
    }
}

pub(super) fn send<T: Serialize>(reply: Reply, answer: Result<T, ServerError>) {
    let answer = answer.map_err(|error| match error {
        // An earlier release cannot decode this error. With the one below, it also stops waiting and shows the reason.
        ServerError::ConversionStuck { record, reason, .. } if reply.level() < Level::SECOND => {
            ServerError::Codec { record, reason }
        }
        error => error,
    });
    match codec::encode(&answer) {
        Ok(bytes) => reply.send(bytes.into()),
        Err(error) => tracing::warn!(%error, "an answer to a client cannot be encoded"),
    }
}

pub(super) fn stopping_error() -> ServerError {
    ServerError::Elsewhere { reason: "the member is stopping".into() }
}
