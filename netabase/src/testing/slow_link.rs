//! A slow or short-lived link in front of a node that is not part of a test cluster.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use libp2p::{Multiaddr, multiaddr::Protocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::network::Pacer;

/// Forwards TCP connections to a node on this machine: slowly, or only for some bytes. It ends when it is dropped.
///
/// It is for private networks. A test cluster has the same faults, see `Cluster::limit_bandwidth`.
///
/// ```
/// # use netabase::{NetworkKey, prelude::*, testing::SlowLink};
/// # #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, NetabaseSchema)]
/// # #[netabase(consistency = "eventual")]
/// # struct Note { #[netabase(key)] id: u64 }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
/// let start = |name| Netabase::<Note>::start().data_dir(directory.path().join(name)).private_network(key.clone());
/// let desk = start("desk").listen("/ip4/127.0.0.1/tcp/0").await?;
/// let link = SlowLink::to(&desk.network()?.listen_addresses()[0]).await?;
/// link.limit_bandwidth(Some(4_000)); // 32 kbit/s
/// link.cut_after(Some(50_000));
/// let phone = start("phone").peers([link.address().to_string()]).await?;
/// # phone.shutdown().await?;
/// # Ok(desk.shutdown().await?)
/// # }
/// ```
#[derive(Debug)]
pub struct SlowLink {
    address: Multiaddr,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct State {
    bytes_per_second: Option<u64>,
    bytes_left: Option<u64>,
    bytes: u64,
    /// One per direction, for all connections.
    pacers: [Pacer; 2],
}

impl SlowLink {
    /// Starts a link without faults to the node that listens at this address.
    ///
    /// # Errors
    /// If the address is not a TCP port of 127.0.0.1, or if no port is free.
    pub async fn to(node: &Multiaddr) -> io::Result<SlowLink> {
        let mut parts = node.iter();
        let (Some(Protocol::Ip4(Ipv4Addr::LOCALHOST)), Some(Protocol::Tcp(port))) = (parts.next(), parts.next()) else {
            let reason = format!("{node} is not a TCP port of 127.0.0.1: let the node listen on /ip4/127.0.0.1/tcp/0");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let own = [Protocol::Ip4(Ipv4Addr::LOCALHOST), Protocol::Tcp(listener.local_addr()?.port())];
        let state = Arc::default();
        let task = tokio::spawn(accept(listener, port, Arc::clone(&state)));
        Ok(SlowLink { address: own.into_iter().chain(parts).collect(), state, task })
    }

    /// Returns the address to dial instead of that of the node.
    #[must_use]
    pub fn address(&self) -> &Multiaddr {
        &self.address
    }

    /// Sets how many bytes per second cross the link in each direction. `None` ends the limit.
    pub fn limit_bandwidth(&self, bytes_per_second: Option<u64>) {
        lock(&self.state).bytes_per_second = bytes_per_second;
    }

    /// Lets this many more bytes cross the link, in both directions together. Then it closes each connection that sends
    /// something, until the next call. `None` ends the limit.
    pub fn cut_after(&self, bytes: Option<u64>) {
        lock(&self.state).bytes_left = bytes;
    }

    /// Returns whether the bytes of [`cut_after`](Self::cut_after) are used up.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        lock(&self.state).bytes_left == Some(0)
    }

    /// Returns how many bytes have crossed the link, in both directions together.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        lock(&self.state).bytes
    }
}

impl Drop for SlowLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn accept(listener: TcpListener, port: u16, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((mut near, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let state = Arc::clone(&state);
        connections.spawn(async move {
            let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
            tokio::select! {
                ended = forward(from_near, to_far, &state, 0) => ended,
                ended = forward(from_far, to_near, &state, 1) => ended,
            }
        });
    }
}

/// Forwards one direction of a connection, until it ends or the link is cut.
async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    state: &Mutex<State>,
    direction: usize,
) -> io::Result<()> {
    let mut piece = [0; Pacer::PIECE_BYTES];
    loop {
        let read = from.read(&mut piece).await?;
        let (length, due) = {
            let mut state = lock(state);
            let length = state.bytes_left.map_or(read as u64, |left| left.min(read as u64));
            state.bytes_left = state.bytes_left.map(|left| left - length);
            state.bytes += length;
            let length = usize::try_from(length).unwrap_or(read);
            (length, state.bytes_per_second.map(|rate| state.pacers[direction].send(length, rate)))
        };
        if let Some(due) = due {
            tokio::time::sleep_until(due).await;
        }
        to.write_all(&piece[..length]).await?;
        if length < read || read == 0 {
            return Ok(());
        }
    }
}
