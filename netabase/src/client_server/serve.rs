//! The thread of the client server: receives requests, serves each in a task of its own, and removes expired leases.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt, LocalBoxFuture};
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::cancel::{CancellableRequests, decode_request};
use super::client::{Client, derived_id};
use super::greeting::{Clients, Greeting};
use super::lease::Leases;
use super::older_clients::with_version;
use super::parts::{ClientServerParts, send, send_later};
use super::quota::Quota;
use super::read::Reads;
use super::scopes::Devices;
use super::submit::Commands;
use super::tools::Tools;
use super::transact::Transactions;
use super::transaction_run::Writes;
use super::watch::Watches;
use super::write::EventualWrites;
use crate::cluster::Invite;
use crate::cluster::client_message::{
    FIRST_SYNC_PENDING, INVITE_EXPIRED, NOT_A_CLIENT, Permission, REQUESTS_MAX, Request, ServerError, Step,
    WatchRequest, Welcome,
};
use crate::cluster::tool_message::{BACKUP_LEASE, ToolRequest};
use crate::command::MemberRole;
use crate::consensus::{invite_of, member_id};
use crate::error::Result;
use crate::machine::Roster;
use crate::machine::{Rehearsals, is_upgrade_pending};
use crate::network::{Inbound, NetworkEvent, RefusalReason, Reply};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// How often expired leases are removed.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// Nothing of a client is kept for longer after its last request, so the timer then stops.
const ALL_EXPIRED: Duration = Duration::from_secs(15 * 60);

/// A running client server. It ends when it is closed or dropped.
#[derive(Debug)]
pub(crate) struct ClientServer {
    _open: oneshot::Sender<()>,
    thread: tasks::Thread,
}

impl ClientServer {
    pub(crate) fn open(parts: ClientServerParts, requests: mpsc::Receiver<NetworkEvent>) -> Result<ClientServer> {
        let (open, closed) = oneshot::channel();
        let thread =
            tasks::spawn_thread("netabase-server", move || serve(Rc::new(Router::new(parts)), requests, closed))?;
        Ok(ClientServer { _open: open, thread })
    }

    /// Ends the server, and waits until it has released the store.
    pub(crate) fn close(self) {
        drop(self._open);
        // A panic of the thread was reported when it happened.
        self.thread.join();
    }
}

async fn serve(router: Rc<Router>, mut requests: mpsc::Receiver<NetworkEvent>, mut closed: oneshot::Receiver<()>) {
    router.parts.network.adopt_clients();
    let reporter = Rc::clone(&router);
    tasks::spawn_local(async move { reporter.clients.in_use.report(&reporter.parts).await });

    let mut expire = tokio::time::interval(EXPIRE_INTERVAL);
    expire.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last_request = None::<Instant>;
    loop {
        tokio::select! {
            biased;
            _ = &mut closed => return,
            _ = expire.tick(), if last_request.is_some_and(|at| at.elapsed() < ALL_EXPIRED) => router.expire(Instant::now()),
            request = requests.recv() => match request {
                Some(NetworkEvent::Request(request)) => {
                    last_request = Some(Instant::now());
                    router.begin(request);
                }
                Some(_) => {}
                None => return,
            },
        }
    }
}

/// Admits each request, and passes it to the part that serves its kind. Everything here runs on the thread of the client server.
struct Router {
    parts: Rc<ClientServerParts>,
    clients: Rc<Clients>,
    leases: Rc<RefCell<Leases>>,
    cancellable: CancellableRequests,
    requests: Quota<PeerId>,
    may_be_upgrading_alone: Cell<bool>,

    reads: Rc<Reads>,
    watches: Rc<Watches>,
    commands: Commands,
    transactions: Transactions,
    writes: EventualWrites,
    devices: Devices,
    tools: Tools,
}

impl Router {
    fn new(parts: ClientServerParts) -> Self {
        let parts = Rc::new(parts);
        let clients = Rc::new(Clients::new(&parts));
        let leases = Rc::default();
        let watches = Rc::new(Watches::new(&parts, &clients));
        let reads = Rc::new(Reads::new(&parts, &clients, &leases, &watches));
        Router {
            cancellable: CancellableRequests::default(),
            requests: Quota::new(REQUESTS_MAX),
            may_be_upgrading_alone: Cell::new(parts.rehearsals == Rehearsals::Unneeded),
            commands: Commands::new(&parts),
            transactions: Transactions::new(&parts, &leases),
            writes: EventualWrites::new(&parts, &clients),
            devices: Devices::new(&parts, &clients),
            tools: Tools::new(&parts, &reads),
            parts,
            clients,
            leases,
            reads,
            watches,
        }
    }

    fn expire(&self, now: Instant) {
        self.leases.borrow_mut().expire(now);
        self.watches.expire(now);
        self.commands.expire(now);
        self.tools.backup.expire(now);
        self.clients.expire(now);
        self.devices.expire(now);
    }

    /// Returns whether a single node is between its rehearsal and the end of its steps. A write could then make them fail.
    fn is_upgrading_alone(&self) -> bool {
        let is_upgrading = self.may_be_upgrading_alone.get()
            && is_upgrade_pending(&self.parts.catalog, &self.parts.replica.versions());
        self.may_be_upgrading_alone.set(is_upgrading);
        is_upgrading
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
                Ok(Request::Tool(ToolRequest::Health)) => return send(reply, self.tools.health()),
                Ok(Request::Tool(ToolRequest::Stuck)) => return send(reply, self.tools.stuck()),
                Ok(Request::Tool(ToolRequest::Connections)) => return send(reply, self.tools.connections()),
                Ok(Request::Tool(ToolRequest::Stalls)) => return self.tools.send_stalls(reply),
                Ok(Request::Tool(ToolRequest::RoundTrips)) => return send(reply, Ok(self.parts.network.round_trips())),
                Ok(Request::Tool(ToolRequest::Backups)) => return send(reply, self.tools.full_backups()),
                Ok(Request::Tool(ToolRequest::AllBackups)) => return send(reply, self.tools.scheduled_backups()),
                Ok(Request::Tool(ToolRequest::FirstSync)) => {
                    return send(reply, Ok(self.parts.gate.first_sync().is_complete()));
                }
                Ok(Request::Tool(ToolRequest::PauseWrites { id, seconds })) => {
                    return self.pause_writes(peer, id, seconds, reply);
                }
                Ok(Request::Tool(ToolRequest::LostFiles)) => return send(reply, self.tools.lost_files()),
                _ => {}
            }
        }
        let Some(permission) = role.and_then(Permission::of) else {
            return self.refuse_stranger(from, roster, reply);
        };
        let Some((mut request, id)) = decode_request(&payload) else {
            self.parts.network.report_bad_message(&from, RefusalReason::Malformed);
            reply.refuse("not a valid request");
            return;
        };
        request.find_referrers(&self.parts.catalog);

        // A copy then selects another member at once. Other clients can use the agreed records here.
        let may_have_copy = matches!(request, Request::LastingHello(_)) && permission != Permission::Admin;
        if may_have_copy && !self.parts.gate.first_sync().is_complete() {
            return reply.refuse(FIRST_SYNC_PENDING);
        }

        let is_of_tool = matches!(request, Request::Hello(_) | Request::LastingHello(_) | Request::Tool(_));
        if !(is_of_tool && permission == Permission::Admin) && self.is_upgrading_alone() {
            return reply.refuse("this node is upgrading its records");
        }

        // Before the limit below, since this is how a client gets under it again.
        if let Request::Release { leases } | Request::Commit { leases, .. } = &request {
            leases.iter().for_each(|id| self.release(peer, *id));
        }
        let Ok(in_progress) = self.requests.take(peer, 1) else {
            self.parts.network.refusals().count(RefusalReason::TooFast);
            reply.refuse("too many unanswered requests");
            return;
        };
        let router = Rc::clone(self);
        let serve = async move {
            // Read rows only for a client that has received its earlier answers: a slow client must not make this thread
            // collect them without limit.
            reply.wait_for_answer_capacity().await;
            let is_lasting = matches!(request, Request::LastingHello(_));
            if let Request::Hello(hello) | Request::LastingHello(hello) = request {
                let greeting = Greeting { hello, from, level: reply.level(), permission, is_lasting };
                let welcome = Box::pin(router.clients.greet(peer, greeting)).await;
                send(reply, welcome.map(|welcome| Welcome { delayed_requests, ..welcome }));
            } else {
                let access = router.clients.logins.borrow().access(Instant::now(), peer, permission);
                match access {
                    Ok(access) => {
                        let older_versions = router.clients.older.borrow().versions_of(peer);
                        let client = Client { peer, shared, permission, access, level: reply.level(), older_versions };
                        router.answer(&client, with_version(&router.parts, &client, request), reply).await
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

    fn pause_writes(&self, node: PeerId, id: u64, seconds: u8, reply: Reply) {
        let Ok(in_progress) = self.requests.take(node, 1) else { return reply.refuse("too many unanswered requests") };
        let parts = Rc::clone(&self.parts);
        tasks::spawn_local(async move {
            send(reply, parts.gate.pause_writes(id, seconds).await.map_err(ServerError::from));
            drop(in_progress);
        });
    }

    /// The refusal is final, so this member must have all admissions. Over a slow link, it can lag without a sign of that.
    fn refuse_stranger(&self, peer: PeerId, roster: Arc<Roster>, reply: Reply) {
        let Ok(in_progress) = self.requests.take(peer, 1) else { return reply.refuse("too many unanswered requests") };
        let parts = Rc::clone(&self.parts);
        tasks::spawn_local(async move {
            let has_leader = parts.local_status.borrow().working_leader().is_some();
            if has_leader && parts.confirm().await.is_ok() && Arc::ptr_eq(&roster, &parts.replica.roster()) {
                reply.refuse(NOT_A_CLIENT);
            } else {
                let reason = "the member may lack the admission of this client".to_owned();
                send::<()>(reply, Err(ServerError::Elsewhere { reason }));
            }
            drop(in_progress);
        });
    }

    fn release(&self, client: PeerId, id: u64) {
        self.cancellable.cancel(client, id);
        self.leases.borrow_mut().take(client, id);
        if id == BACKUP_LEASE {
            self.tools.backup.end(client);
        }
    }

    /// Each kind has a future of its own. Otherwise a get would allocate and move as much as the largest request.
    fn answer<'r>(&'r self, client: &'r Client, request: Request, reply: Reply) -> LocalBoxFuture<'r, ()> {
        match request {
            Request::Hello(_) | Request::LastingHello(_) | Request::Cancellable { .. } => Box::pin(async {}),
            Request::Tool(request) => Box::pin(self.tools.answer_tool(client, request, reply)),
            Request::Read { seen, linearizable, view, read } => {
                Box::pin(self.reads.answer(client, seen, linearizable, view, read, reply))
            }
            Request::Rest { news, wait_ms } => {
                send_later(reply, self.clients.rest(client, news, Duration::from_millis(wait_ms.into())).map(Ok))
            }
            Request::Confirm => send_later(reply, self.parts.confirm()),
            Request::Submit { commands } | Request::Commit { commands, .. } => {
                send_later(reply, self.commands.submit(client, commands))
            }
            Request::Outcomes { ticket } => send_later(reply, self.commands.outcomes(client, ticket)),
            Request::Watch { seen, plan, log, start, wait_ms } => {
                send_later(reply, self.watches.watch(client, WatchRequest { seen, plan, log, start, wait_ms }, None))
            }
            Request::Follow { watch, follower } => send_later(reply, self.watches.watch(client, watch, Some(follower))),
            Request::Transact { seen, lease, first, writes, step } => {
                self.take_step(client, Writes { seen, lease, first, bytes: writes }, step, reply)
            }
            Request::Release { .. } => send_later(reply, async { Ok(()) }),
            Request::Write { id, replaces, write } => {
                send_later(reply, self.writes.write(client, id, None, replaces, write))
            }
            Request::WriteOnce { id, request, replaces, write } => {
                send_later(reply, self.writes.write(client, id, Some(request), replaces, write))
            }
            Request::SaveText { id, request, save } => {
                send_later(reply, self.writes.save_text(client, id, request, save))
            }
            Request::Remove { id, plan, keys } => send_later(reply, self.writes.remove(client, id, plan, keys)),
            Request::MarkRemoval { roots } => send_later(reply, self.commands.mark_removal(client, roots)),
            Request::EndRemoval { seen, ticket } => send_later(reply, self.commands.end_removal(client, seen, ticket)),
            Request::Scopes { request, .. } => {
                send_later(reply, async move { self.devices.scopes(client, &request).await })
            }
            Request::Close => {
                self.commands.close_sessions(client);
                send_later(reply, async { Ok(()) })
            }
        }
    }

    fn take_step<'r>(&'r self, client: &'r Client, writes: Writes, step: Step, reply: Reply) -> LocalBoxFuture<'r, ()> {
        let transactions = &self.transactions;
        match step {
            Step::Get { record, key } => send_later(
                reply,
                transactions.step(client, writes, move |run| transactions.get(client, run, record, &key)),
            ),
            Step::GetAll { keys } => send_later(
                reply,
                transactions.step(client, writes, move |run| transactions.get_all(client, run, &keys)),
            ),
            Step::Page { plan } => {
                send_later(reply, transactions.step(client, writes, move |run| transactions.page(client, run, &plan)))
            }
            Step::NotedGetAll { keys } => send_later(
                reply,
                transactions.noted(client, writes, move |run| transactions.get_all(client, run, &keys)),
            ),
            Step::NotedPage { plan } => {
                send_later(reply, transactions.noted(client, writes, move |run| transactions.page(client, run, &plan)))
            }
            Step::DependOnType { record } => send_later(reply, transactions.depend_on_type(client, writes, record)),
            Step::Conclude => send_later(reply, transactions.conclude(client, writes)),
        }
    }
}
