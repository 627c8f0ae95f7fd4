//! A hostile peer over real sockets, for this repository's own tests of network limits. Its handshake, muxer and
//! protocol names are valid, and it sends any payload that a test wants.

#[cfg(feature = "dht")]
mod dht;
mod source_tcp;

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use futures::future::poll_fn;
use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::core::transport::{DialOpts, PortUse, Transport, TransportError};
use libp2p::core::{Endpoint, upgrade};
use libp2p::{Multiaddr, noise, yamux};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot, watch};

use crate::cluster::client_message::{Age, Execute, Request, Source, Watch};
use crate::cluster::rpc::Head;
use crate::cluster::{Envelope, Epoch, Greeting, HeartbeatMessage};
use crate::consensus::{HeartbeatRequest, PaxosRequest};
use crate::event::Start;
use crate::network::Identity;
use crate::read::execute::Values;
use crate::schema::{Catalog, Plan, RecordId, Schema, codec};

#[cfg(feature = "dht")]
pub use self::dht::HostileDhtNode;
use self::source_tcp::SourceTcp;

const HEADER: &str = "/multistream/1.0.0";
const PING: &str = "/ipfs/ping/1.0.0";
/// How many streams the muxer of this peer allows: more than a node does, so that the limit of the node takes effect.
const STREAMS_MAX: usize = 4096;
/// How many frames of the node are kept.
const HEARD_MAX: usize = 4096;
const FRAME_BYTES_MAX: usize = 16 << 20;
const COUNTED_BYTES: usize = 9;
const OPENINGS_MAX: usize = 16;

/// A message that the node sent by itself: the protocol and the payload.
pub type ReceivedMessage = (String, Vec<u8>);

/// One connection to a node. It closes when this is dropped.
#[derive(Debug)]
pub struct Hostile {
    openings: mpsc::Sender<oneshot::Sender<io::Result<SubstreamBox>>>,
    heard: Arc<Mutex<Vec<ReceivedMessage>>>,
    closed: watch::Receiver<bool>,
}

impl Hostile {
    /// Connects to a node at `/ip4/…/tcp/…`. This works for strangers, too.
    ///
    /// # Errors
    /// If the connection or the handshake fails.
    pub async fn connect(identity: &Identity, address: &str) -> io::Result<Hostile> {
        Hostile::connect_from(Ipv4Addr::UNSPECIFIED, identity, address).await
    }

    /// Connects from this IP address of the machine. Linux has all of 127.0.0.0/8.
    ///
    /// # Errors
    /// If the connection or the handshake fails.
    pub async fn connect_from(source: Ipv4Addr, identity: &Identity, address: &str) -> io::Result<Hostile> {
        let address: Multiaddr = address.parse().map_err(io::Error::other)?;
        let security = noise::Config::new(identity.keypair()).map_err(io::Error::other)?;
        let mut config = yamux::Config::default();
        config.set_max_num_streams(STREAMS_MAX);
        let mut transport =
            SourceTcp::new(source).upgrade(upgrade::Version::V1).authenticate(security).multiplex(config).boxed();
        let dialled = transport.dial(address, DialOpts { role: Endpoint::Dialer, port_use: PortUse::New });
        let (_, muxer) = dialled.map_err(|error: TransportError<io::Error>| io::Error::other(error))?.await?;
        let (openings, requests) = mpsc::channel(OPENINGS_MAX);
        let heard = Arc::default();
        let (closing, closed) = watch::channel(false);
        tokio::spawn(drive(muxer, requests, Arc::clone(&heard), closing));
        Ok(Hostile { openings, heard, closed })
    }

    /// Opens a stream without negotiating a protocol.
    ///
    /// # Errors
    /// If the connection is closed.
    pub async fn open_bare(&self) -> io::Result<Wire> {
        let (opened, stream) = oneshot::channel();
        let gone = || io::Error::from(io::ErrorKind::ConnectionReset);
        self.openings.send(opened).await.map_err(|_| gone())?;
        stream.await.map_err(|_| gone())?.map(Wire)
    }

    /// Opens a stream and negotiates this protocol.
    ///
    /// # Errors
    /// If the node refuses the protocol, or the connection is closed.
    pub async fn open(&self, protocol: &str) -> io::Result<Wire> {
        let mut wire = self.open_bare().await?;
        wire.send(&[line(HEADER), line(protocol)].concat()).await?;
        for expected in [HEADER, protocol] {
            if wire.receive_line().await? != expected {
                return Err(io::Error::from(io::ErrorKind::Unsupported));
            }
        }
        Ok(wire)
    }

    /// Returns whether the connection is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        !*self.closed.borrow()
    }

    /// Waits until the node has closed the connection.
    pub async fn closed(&mut self) {
        // An error means that the task of the connection has ended.
        let _ = self.closed.wait_for(|closed| *closed).await;
    }

    /// Returns the messages that the node has sent by itself so far.
    #[must_use]
    pub fn heard(&self) -> Vec<ReceivedMessage> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// One stream of a [`Hostile`] connection.
#[derive(Debug)]
pub struct Wire(SubstreamBox);

impl Wire {
    /// Sends these bytes. Waits while the node does not read.
    ///
    /// # Errors
    /// If the stream is closed.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes).await?;
        self.0.flush().await
    }

    /// Waits for the next frame and returns its payload.
    ///
    /// # Errors
    /// If the stream is closed.
    pub async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut header = [0; 4 + COUNTED_BYTES];
        self.0.read_exact(&mut header).await?;
        let [l0, l1, l2, l3, ..] = header;
        let bytes = (u32::from_be_bytes([l0, l1, l2, l3]) as usize).saturating_sub(COUNTED_BYTES);
        let mut payload = vec![0; bytes.min(FRAME_BYTES_MAX)];
        self.0.read_exact(&mut payload).await?;
        Ok(payload)
    }

    /// Reads one line of the protocol negotiation. Every line is shorter than 128 bytes.
    async fn receive_line(&mut self) -> io::Result<String> {
        let mut length = [0];
        self.0.read_exact(&mut length).await?;
        let mut text = vec![0; length[0].into()];
        self.0.read_exact(&mut text).await?;
        Ok(String::from_utf8_lossy(&text).trim_end().to_owned())
    }
}

/// Returns a request in the frame format of a node. The header may claim any length.
#[must_use]
pub fn frame(id: u64, payload: &[u8], said_bytes: usize) -> Vec<u8> {
    let counted = u32::try_from(said_bytes + COUNTED_BYTES).unwrap_or(u32::MAX);
    [&counted.to_be_bytes()[..], &id.to_be_bytes(), &[1], payload].concat()
}

fn line(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len() + 1).unwrap_or(0)], text.as_bytes(), b"\n"].concat()
}

async fn drive(
    mut muxer: StreamMuxerBox,
    mut requests: mpsc::Receiver<oneshot::Sender<io::Result<SubstreamBox>>>,
    heard: Arc<Mutex<Vec<ReceivedMessage>>>,
    closing: watch::Sender<bool>,
) {
    let mut waiting: Option<oneshot::Sender<io::Result<SubstreamBox>>> = None;
    poll_fn(|cx| {
        loop {
            match muxer.poll_inbound_unpin(cx) {
                Poll::Ready(Ok(stream)) => {
                    tokio::spawn(listen(Wire(stream), Arc::clone(&heard)));
                    continue;
                }
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => {}
            }
            match muxer.poll_unpin(cx) {
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Ready(Ok(_)) => continue,
                Poll::Pending => {}
            }
            if waiting.is_none() {
                match std::task::ready!(requests.poll_recv(cx)) {
                    Some(request) => waiting = Some(request),
                    None => return Poll::Ready(()),
                }
            }
            let opened = std::task::ready!(muxer.poll_outbound_unpin(cx));
            if let Some(request) = waiting.take() {
                let _ = request.send(opened);
            }
        }
    })
    .await;
    closing.send_replace(true);
}

/// Records the messages on a stream that the node opened, and answers nothing but pings.
async fn listen(mut wire: Wire, heard: Arc<Mutex<Vec<ReceivedMessage>>>) -> io::Result<()> {
    wire.receive_line().await?;
    let protocol = wire.receive_line().await?;
    wire.send(&line(HEADER)).await?;
    if protocol != PING && !protocol.starts_with("/netabase/") {
        wire.send(&line("na")).await?;
        return Ok(());
    }
    wire.send(&line(&protocol)).await?;
    if protocol == PING {
        loop {
            let mut ping = [0; 32];
            wire.0.read_exact(&mut ping).await?;
            wire.send(&ping).await?;
        }
    }
    loop {
        let payload = wire.receive().await?;
        let mut heard = heard.lock().unwrap_or_else(PoisonError::into_inner);
        if heard.len() < HEARD_MAX {
            heard.push((protocol.clone(), payload));
        }
    }
}

/// The data that a hostile voter needs so that nodes accept its messages, taken from a node's own greeting.
#[derive(Clone, Debug)]
pub struct VoterCredentials(Greeting);

impl VoterCredentials {
    /// Finds the greeting among the messages of a node. `None` if it sent none.
    #[must_use]
    pub fn find(heard: &[ReceivedMessage]) -> Option<VoterCredentials> {
        heard.iter().find_map(|(_, payload)| match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload) {
            Ok(HeartbeatMessage::Greeting(greeting)) => Some(VoterCredentials(*greeting)),
            _ => None,
        })
    }

    /// Returns whether the payload is a greeting.
    #[must_use]
    pub fn is_greeting(payload: &[u8]) -> bool {
        matches!(codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload), Ok(HeartbeatMessage::Greeting(_)))
    }

    /// Returns the epoch of the node that sent the greeting.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.0.epoch.0
    }

    /// Returns a greeting for the channel `heartbeat`.
    #[must_use]
    pub fn greeting(&self, epoch: u64) -> Vec<u8> {
        let life = self.0.remembered.unwrap_or(self.0.incarnation);
        let theirs = Greeting {
            epoch: Epoch(epoch),
            incarnation: life,
            counted: 0,
            remembered: None,
            seen: None,
            applied: 0,
            ..self.0.clone()
        };
        encoded(&HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(theirs)))
    }

    /// Returns the heartbeat of a leader, for the channel `heartbeat`.
    #[must_use]
    pub fn heartbeat(&self, epoch: u64, ballot: u64) -> Vec<u8> {
        let heartbeat = HeartbeatRequest::Heartbeat {
            ballot,
            decided: 0,
            synced_by_all_round: 0,
            comparison: None,
            synced_rounds: Vec::new(),
        };
        encoded(&HeartbeatMessage::InEpoch(self.envelope(epoch, heartbeat)))
    }

    /// Returns a prepare for the channel `paxos`.
    #[must_use]
    pub fn prepare(&self, epoch: u64, round: u64, ballot: u64) -> Vec<u8> {
        encoded(&self.envelope(epoch, PaxosRequest::Prepare { round, ballot }))
    }

    fn envelope<T>(&self, epoch: u64, body: T) -> Envelope<T> {
        let incarnation = self.0.remembered.unwrap_or(self.0.incarnation);
        Envelope { cluster: self.0.cluster, epoch: Epoch(epoch), incarnation, start: self.0.start, body }
    }
}

/// Returns a client's request for one page of records of the first record type.
///
/// # Panics
/// If `S` is not a valid schema.
#[must_use]
pub fn page<S: Schema>() -> Vec<u8> {
    request(Execute { source: Source::Newest(Age::Fresh), plan: plan::<S>(), read: Values {}.into() })
}

/// Returns a client's request to watch all current and future records of the first record type.
///
/// # Panics
/// If `S` is not a valid schema.
#[must_use]
pub fn watch<S: Schema>() -> Vec<u8> {
    request(Watch {
        plan: plan::<S>(),
        log: None,
        start: Start::Current,
        wait_ms: 30_000,
        follower: None,
        is_stale: false,
    })
}

fn request(request: impl Into<Request>) -> Vec<u8> {
    request.into().encode(Head::default()).into()
}

fn plan<S: Schema>() -> Plan {
    let catalog = Catalog::of::<S>().expect("the schema of the test is valid");
    let record: RecordId = catalog.records().next().expect("a schema has record types").0;
    Plan::all(record)
}

fn encoded(message: &impl Serialize) -> Vec<u8> {
    codec::encode(message).map(Bytes::from).expect("a message can be encoded").to_vec()
}
