//! The connection of one peer to the fabric: a queue of messages in transit, and the task that delivers them.
//!
//! The fabric calls `deliver` and `announce` while it is locked, so neither may block.

use std::{
    cmp::{Ordering, Reverse},
    collections::{BTreeMap, BinaryHeap},
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use libp2p::PeerId;
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};

use super::Fabric;
use crate::collections::HashMap;
use crate::network::{
    Answer, Channel, EVENT_QUEUE_MAX, Inbound, NetworkEvent, PROTOCOL_NUMBER, Reply, ReplyPath, RequestError,
    RequestResult, Routes,
};
use crate::simulated::World;

/// A request in transit.
#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) id: u64,
    pub(super) from: PeerId,
    pub(super) channel: Channel,
    pub(super) payload: Bytes,
    pub(super) due: Instant,
}

pub(super) struct Port {
    pub(super) incarnation: u64,
    pub(super) protocol_number: u8,
    requests: mpsc::Sender<QueuedRequest>,
    connected: Arc<Connected>,
    peers: PortNumbers,
    /// When the last request of each (sender, channel) is due. The next one is not due earlier, so they stay in order.
    last_due: HashMap<(PeerId, Channel), Instant>,
    /// The answers in transit to this peer, by their due time and the number of their request.
    answers: BTreeMap<(Instant, u64), RequestResult>,
}

/// Connected peers, each with the number of its port. A peer that has left and joined again has a new port.
pub(super) type PortNumbers = BTreeMap<PeerId, u64>;

/// The peers that are connected to the port now. The delivery task reports changes to the node.
#[derive(Default)]
struct Connected {
    unreported: Mutex<Option<PortNumbers>>,
    changed: Notify,
    hurried: Notify,
}

impl Port {
    pub(super) fn open(
        peer: PeerId,
        incarnation: u64,
        events: mpsc::Sender<NetworkEvent>,
        routes: Arc<Routes>,
        fabric: Fabric,
    ) -> Self {
        let (requests, queue) = mpsc::channel(EVENT_QUEUE_MAX);
        let connected = Arc::new(Connected::default());
        let delivery = Delivery {
            peer,
            queue,
            events,
            routes,
            connected: connected.clone(),
            fabric,
            announced: BTreeMap::new(),
            under_way: BinaryHeap::new(),
        };
        drop(crate::tasks::spawn(delivery.run()));
        Port {
            incarnation,
            protocol_number: World::current().and_then(|world| world.protocol_number.get()).unwrap_or(PROTOCOL_NUMBER),
            requests,
            connected,
            peers: PortNumbers::new(),
            last_due: HashMap::default(),
            answers: BTreeMap::new(),
        }
    }

    /// Lets the delivery task check again what is due.
    pub(super) fn wake(&self) {
        self.connected.changed.notify_one();
    }

    pub(super) fn delay_answer(&mut self, due: Instant, id: u64, result: RequestResult) {
        self.answers.entry((due, id)).or_insert(result);
        self.wake();
    }

    pub(super) fn next_answer_due(&self) -> Option<Instant> {
        self.answers.keys().next().map(|(due, _)| *due)
    }

    /// Returns an answer that is due, with the number of its request.
    pub(super) fn take_due_answer(&mut self) -> Option<(u64, RequestResult)> {
        if self.next_answer_due()? > Instant::now() {
            return None;
        }
        self.answers.pop_first().map(|((_, id), result)| (id, result))
    }

    pub(super) fn deliver(&mut self, mut request: QueuedRequest, overtakes: bool) -> Result<(), RequestError> {
        let last = self.last_due.entry((request.from, request.channel)).or_insert(request.due);
        *last = request.due.max(*last);
        if !overtakes {
            request.due = *last;
        }
        self.requests.try_send(request).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => RequestError::QueueFull,
            mpsc::error::TrySendError::Closed(_) => RequestError::ConnectionLost,
        })
    }

    /// Delivers the requests in transit now, in their order.
    pub(super) fn hurry(&mut self) {
        self.last_due.clear();
        self.connected.hurried.notify_one();
    }

    pub(super) fn announce(&mut self, peers: PortNumbers) {
        if self.peers != peers {
            self.peers.clone_from(&peers);
            *self.connected.unreported.lock().unwrap_or_else(PoisonError::into_inner) = Some(peers);
            self.connected.changed.notify_one();
        }
    }
}

/// The delivery task. It runs until the port is closed or the node stops receiving.
struct Delivery {
    peer: PeerId,
    queue: mpsc::Receiver<QueuedRequest>,
    events: mpsc::Sender<NetworkEvent>,
    routes: Arc<Routes>,
    connected: Arc<Connected>,
    fabric: Fabric,
    announced: PortNumbers,
    under_way: BinaryHeap<Reverse<ByDue>>,
}

impl Delivery {
    async fn run(mut self) {
        loop {
            if self.report_connections().await.is_err() || self.deliver_due().await.is_err() {
                return;
            }
            let next_request = self.under_way.peek().map(|Reverse(ByDue(request))| request.due);
            let next_due = self.fabric.lock().advance(self.peer).into_iter().chain(next_request).min();
            let room = self.under_way.len() < EVENT_QUEUE_MAX;
            tokio::select! {
                biased;
                () = self.connected.changed.notified() => {}
                () = self.connected.hurried.notified() => self.hurry(),
                request = self.queue.recv(), if room => match request {
                    Some(request) => self.under_way.push(Reverse(ByDue(request))),
                    None => return,
                },
                () = tokio::time::sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => {}
            }
        }
    }

    fn hurry(&mut self) {
        let due = Instant::now();
        let under_way = std::mem::take(&mut self.under_way).into_iter().map(|Reverse(ByDue(request))| request);
        let all = under_way.chain(std::iter::from_fn(|| self.queue.try_recv().ok()));
        self.under_way = all.map(|request| Reverse(ByDue(QueuedRequest { due, ..request }))).collect();
    }

    /// Reports to the node which peers have connected and disconnected since the last call.
    async fn report_connections(&mut self) -> Result<(), Closed> {
        let Some(now) = self.connected.unreported.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return Ok(());
        };
        for peer in self.announced.keys().filter(|peer| !now.contains_key(peer)) {
            self.events.send(NetworkEvent::Disconnected(*peer)).await.map_err(|_| Closed)?;
        }
        for (peer, _) in now.iter().filter(|(peer, port)| self.announced.get(peer) != Some(port)) {
            self.events.send(NetworkEvent::Connected(*peer)).await.map_err(|_| Closed)?;
        }
        self.announced = now;
        Ok(())
    }

    /// Delivers all requests that are due.
    async fn deliver_due(&mut self) -> Result<(), Closed> {
        while self.under_way.peek().is_some_and(|Reverse(ByDue(request))| request.due <= Instant::now()) {
            let Some(Reverse(ByDue(QueuedRequest { id, from, channel, payload, .. }))) = self.under_way.pop() else {
                break;
            };
            // A cut or partition since the request was sent has dropped it.
            if !self.fabric.still_carries(id) {
                continue;
            }
            let reply = Reply::new(AnswerPath { id, fabric: self.fabric.clone() });
            let connection = self.announced.get(&from).copied().unwrap_or_default();
            let request =
                NetworkEvent::Request(Inbound { from, connection, delayed_requests: 0, channel, payload, reply });
            let queue = self.routes.queue_for(channel, &self.events);
            if channel == Channel::Client {
                // Over sockets, each channel has its own queue. Here a slow client server must not delay the other
                // channels.
                let _ = queue.try_send(request);
            } else {
                queue.send(request).await.map_err(|_| Closed)?;
            }
        }
        Ok(())
    }
}

struct Closed;

/// Returns the answer of one request to the fabric.
struct AnswerPath {
    id: u64,
    fabric: Fabric,
}

impl ReplyPath for AnswerPath {
    fn send_answer(self: Box<Self>, answer: Answer) {
        self.fabric.lock().answer(self.id, answer);
    }
}

/// Orders requests by due time, then by id, which is the order in which they were sent.
struct ByDue(QueuedRequest);

impl ByDue {
    fn order(&self) -> (Instant, u64) {
        (self.0.due, self.0.id)
    }
}
impl PartialEq for ByDue {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}
impl Eq for ByDue {}
impl PartialOrd for ByDue {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ByDue {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order().cmp(&other.order())
    }
}
