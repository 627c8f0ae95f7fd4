//! Ends the unanswered requests that a client has released.
//!
//! Invariant: a request is registered when it arrives, before its task runs. So a later `Release` finds it, even if the
//! request has not created its lease yet.

use std::cell::RefCell;
use std::rc::Rc;

use libp2p::PeerId;
use tokio::sync::watch;

use crate::cluster::client_message::{Conclude, DependOnType, Execute, Get, Request, Source, StepGet, StepPage};
use crate::cluster::rpc::Head;
use crate::cluster::tool_message::{AdminRequest, BACKUP_LEASE, ToolRequest};
use crate::collections::HashMap;

/// Returns the id by which its client can release a request.
pub(super) fn cancel_id(head: Head, request: &Request) -> Option<u64> {
    match request {
        Request::StepGet(StepGet { writes, .. })
        | Request::StepPage(StepPage { writes, .. })
        | Request::DependOnType(DependOnType { writes, .. })
        | Request::Conclude(Conclude { writes }) => Some(writes.lease.id),
        Request::Get(Get { source: Source::Leased(lease), .. })
        | Request::Execute(Execute { source: Source::Leased(lease), .. }) => Some(lease.id),
        Request::Tool(ToolRequest::Admin(AdminRequest::BeginBackup(_) | AdminRequest::BackupChunk(_))) => {
            Some(BACKUP_LEASE)
        }
        // A write must not end halfway.
        _ => head.cancel_id.filter(|_| request.may_take_long()),
    }
}

/// The unanswered requests that have an id. Dropping a sender ends all requests with its id.
#[derive(Debug, Default)]
pub(super) struct CancellableRequests(Rc<RefCell<Senders>>);

type Senders = HashMap<(PeerId, u64), watch::Sender<()>>;

impl CancellableRequests {
    /// Returns a future that runs `serve` until it ends or the client releases `id`.
    pub(super) fn register<F: Future<Output = ()>>(
        &self,
        client: PeerId,
        id: u64,
        serve: F,
    ) -> impl Future<Output = ()> + use<F> {
        let (requests, key) = (Rc::clone(&self.0), (client, id));
        let mut released = requests.borrow_mut().entry(key).or_default().subscribe();
        async move {
            tokio::select! {
                biased;
                _ = released.changed() => {}
                () = serve => {}
            }
            drop(released);
            let mut requests = requests.borrow_mut();
            if requests.get(&key).is_some_and(watch::Sender::is_closed) {
                requests.remove(&key);
            }
        }
    }

    pub(super) fn cancel(&self, client: PeerId, id: u64) {
        self.0.borrow_mut().remove(&(client, id));
    }
}
