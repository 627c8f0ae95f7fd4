//! The thread of the client server: receives requests, serves each in a task of its own, and removes expired leases.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt, LocalBoxFuture, ready};
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::cancel::{CancellableRequests, cancel_id};
use super::client::{Client, derived_id};
use super::greeting::{Clients, Greeting};
use super::lease::Leases;
use super::older_clients::with_version;
use super::parts::{ClientServerParts, respond, send_error};
use super::quota::Quota;
use super::read::Reads;
use super::scopes::Devices;
use super::submit::Commands;
use super::tools::Tools;
use super::transact::Transactions;
use super::watch::Watches;
use super::write::EventualWrites;
use crate::cluster::Invite;
use crate::cluster::client_message::{Hello, Permission, REQUESTS_MAX, Release, Request, ServerError, Submit, Welcome};
use crate::cluster::tool_message::{BACKUP_LEASE, ToolRequest};
use crate::command::MemberRole;
use crate::consensus::{invite_of, member_id};
use crate::error::{Cause, Result};
use crate::machine::Roster;
use crate::machine::{Rehearsals, is_upgrade_pending};
use crate::network::{Inbound, NetworkEvent, RefusalReason, Reply};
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
            send_error(reply, ServerError::Removed);
            return;
        }
        let (role, shared) = match invite_of(&from).and_then(|invite| roster.shared_invite(&invite)) {
            Some((_, expires_at_ms)) if Invite::has_expired(expires_at_ms) => {
                return send_error(reply, ServerError::InviteExpired);
            }
            Some((role, _)) => (Some(role), Some(from)),
            None => (roster.member(&id).map(|member| member.role), None),
        };
        let peer = shared.map_or(from, |shared| derived_id(shared, connection));
        let permission = role.and_then(Permission::of);
        let Some((head, mut request)) = Request::decode(&payload) else {
            if permission.is_some() {
                self.parts.network.report_bad_message(&from, RefusalReason::Malformed);
            }
            return reply.refuse("not a valid request");
        };
        let Some(permission) = permission else {
            return match request {
                Request::Tool(request) if role.is_some_and(MemberRole::is_node) => {
                    self.answer_node(peer, request, reply)
                }
                _ => self.refuse_stranger(from, roster, reply),
            };
        };
        if let Err(error) = self.parts.check_rules(permission) {
            return send_error(reply, error);
        }
        request.find_referrers(&self.parts.catalog);

        // A copy then selects another member at once. Other clients can use the agreed records here.
        let may_have_copy =
            matches!(request, Request::Hello(Hello { has_stored_key: true, .. })) && permission != Permission::Admin;
        if may_have_copy && !self.parts.gate.first_sync().is_complete() {
            return send_error(reply, ServerError::Elsewhere { reason: Cause::FirstSyncPending.into() });
        }

        let is_of_tool = matches!(request, Request::Hello(_) | Request::Tool(_));
        if !(is_of_tool && permission == Permission::Admin) && self.is_upgrading_alone() {
            return reply.refuse("this node is upgrading its records");
        }

        // Before the limit below, since this is how a client gets under it again.
        if let Request::Release(Release { leases }) | Request::Submit(Submit { ended_leases: leases, .. }) = &request {
            leases.iter().for_each(|id| self.release(peer, *id));
        }
        let Ok(in_progress) = self.requests.take(peer, 1) else {
            self.parts.network.refusals().count(RefusalReason::TooFast);
            reply.refuse("too many unanswered requests");
            return;
        };
        let id = cancel_id(head, &request);
        let router = Rc::clone(self);
        let serve = async move {
            // Read rows only for a client that has received its earlier answers: a slow client must not make this thread
            // collect them without limit.
            reply.wait_for_answer_capacity().await;
            if let Request::Hello(hello) = request {
                let greet = |hello| router.clients.greet(peer, Greeting { hello, from, permission });
                let complete = |welcome| Welcome { delayed_requests, ..welcome };
                respond(reply, hello, |hello| greet(hello).map(|welcome| welcome.map(complete))).await;
            } else {
                let access = router.clients.logins.borrow().access(Instant::now(), peer, permission);
                match access {
                    Ok(access) => {
                        let older_versions = router.clients.older.borrow().versions_of(peer);
                        let client = Client { peer, shared, permission, access, seen: head.seen, older_versions };
                        router.answer(&client, with_version(&router.parts, &client, request), reply).await
                    }
                    Err(error) => send_error(reply, error),
                }
            }
            drop(in_progress);
        };
        match id {
            Some(id) => tasks::spawn_local(self.cancellable.register(peer, id, serve)),
            None => tasks::spawn_local(serve),
        };
    }

    fn answer_node(self: &Rc<Self>, node: PeerId, request: ToolRequest, reply: Reply) {
        let Ok(in_progress) = self.requests.take(node, 1) else { return reply.refuse("too many unanswered requests") };
        let router = Rc::clone(self);
        tasks::spawn_local(async move {
            router.tools.answer_node(request, reply).await;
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
                send_error(reply, ServerError::NotAClient);
            } else {
                let reason = "the member may lack the admission of this client".to_owned();
                send_error(reply, ServerError::Elsewhere { reason: reason.into() });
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

    fn answer<'r>(&'r self, client: &'r Client, request: Request, reply: Reply) -> LocalBoxFuture<'r, ()> {
        let Router { reads, commands, transactions, writes, tools, .. } = self;
        match request {
            Request::Hello(_) => unreachable!("`begin` answers a greeting"),
            Request::Rest(it) => respond(reply, it, |it| self.clients.rest(client, it).map(Ok)),
            Request::Release(it) => respond(reply, it, |_| ready(Ok(()))),
            Request::Close(it) => respond(reply, it, |_| {
                commands.close_sessions(client);
                ready(Ok(()))
            }),

            Request::Confirm(it) => respond(reply, it, |_| self.parts.confirm()),
            Request::Get(it) => respond(reply, it, |it| reads.get(client, it)),
            Request::Execute(it) => respond(reply, it, |it| reads.execute(client, it)),
            Request::Load(it) => respond(reply, it, |it| reads.load(client, it)),
            Request::Watch(it) => respond(reply, it, |it| self.watches.watch(client, it)),
            Request::StateHash(it) => respond(reply, it, |_| reads.hash(client)),
            Request::FindRecorded(it) => respond(reply, it, |it| reads.recorded(client, it)),
            Request::NewestVersion(it) => respond(reply, it, |it| ready(reads.newest_version(it.record))),

            Request::Submit(it) => respond(reply, it, |it| commands.submit(client, it.commands)),
            Request::Outcomes(it) => respond(reply, it, |it| commands.outcomes(client, it.ticket)),
            Request::MarkRemoval(it) => respond(reply, it, |it| commands.mark_removal(client, it.roots)),
            Request::EndRemoval(it) => respond(reply, it, |it| commands.end_removal(client, it.ticket)),

            Request::StepGet(it) => respond(reply, it, |it| transactions.get(client, it)),
            Request::StepPage(it) => respond(reply, it, |it| transactions.page(client, it)),
            Request::DependOnType(it) => respond(reply, it, |it| transactions.depend_on_type(client, it)),
            Request::Conclude(it) => respond(reply, it, |it| transactions.conclude(client, it.writes)),

            Request::WriteEventual(it) => respond(reply, it, |it| writes.write(client, it)),
            Request::IsRemovable(it) => respond(reply, it, |it| reads.is_removable(client, it.plan)),
            Request::RemoveEventual(it) => respond(reply, it, |it| writes.remove(client, it)),
            Request::ReadTrash(it) => respond(reply, it, |it| reads.trash(client, it)),
            Request::Facts(it) => respond(reply, it, |it| reads.facts(client, it)),
            Request::ReadText(it) => respond(reply, it, |it| reads.text(client, it)),
            Request::SaveText(it) => respond(reply, it, |it| writes.save_text(client, it)),
            Request::Scopes(it) => respond(reply, it, |it| self.devices.scopes(client, it.request)),

            Request::AskType(it) => respond(reply, it, |it| tools.ask_type(client, it)),
            Request::Example(it) => respond(reply, it, |it| ready(tools.example(client, it))),
            Request::Tool(request) => Box::pin(tools.answer_tool(client, request, reply)),
        }
    }
}
