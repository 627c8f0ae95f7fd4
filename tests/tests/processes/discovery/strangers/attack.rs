//! A hostile machine with many IP addresses and identities.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use netabase::Identity;
use netabase::testing::hostile::{Hostile, HostileDhtNode};
use netabase_tests::{TestError, cpu_time_of_this_thread};
use tokio::io::AsyncReadExt;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::failed;

/// The IP addresses of the connections. A node accepts fewer connections in total than from all of them.
const SOURCES: usize = 64;
/// The nodes that store records at the victim, and the number of keys for which each of them does so at once.
const FLOODERS: usize = 16;
const KEYS: usize = 50;
const LIARS: usize = 8;
/// The pause before a connection that the victim has closed is opened again.
const PAUSE: Duration = Duration::from_secs(1);
const DHT: &str = "/netabase/kad/1";
/// A question for the nodes that are closest to a key, as libp2p encodes it: its length, its type, and the key after its length.
const QUESTION: [u8; 37] = {
    let mut question = [7; 37];
    (question[0], question[1], question[2], question[3], question[4]) = (36, 8, 4, 18, 32);
    question
};
/// The victim accepts 1 MiB per connection. Each stream can have 256 KiB that the victim has not read.
const STREAMS: usize = 3;
const STREAM_BYTES: usize = 300 << 10;

#[derive(Clone, Debug)]
pub(super) struct Victim {
    /// The addresses of both ports, with `/ip4/…/tcp/…`.
    ports: [String; 2],
    dht: String,
}

impl Victim {
    pub(super) fn new(main: &str, dht: &str) -> Result<Self, TestError> {
        let (dht_port, _) = dht.split_once("/p2p/").ok_or_else(|| failed(format!("`{dht}` is not a full address")))?;
        Ok(Victim { ports: [main.into(), dht_port.into()], dht: dht.into() })
    }
}

/// The running attack, in a thread of its own.
pub(super) struct HostileMachine {
    opened: Arc<AtomicUsize>,
    end: oneshot::Sender<()>,
    thread: JoinHandle<io::Result<Duration>>,
}

impl HostileMachine {
    /// Answers questions of the DHT with nodes that do not exist.
    pub(super) fn lie(victim: &Victim) -> Result<Self, TestError> {
        let victim = victim.clone();
        HostileMachine::start(move |tasks, _| {
            // Accepts connections, but answers nothing.
            let nowhere = TcpListener::bind((source(0), 0))?;
            let false_address = format!("/ip4/{}/tcp/{}", source(0), nowhere.local_addr()?.port());
            for liar in 0..LIARS {
                let mut liar = HostileDhtNode::new(source(liar), &victim.dht, &false_address)?;
                tasks.spawn(async move { match liar.lie().await {} });
            }
            Ok(Some(nowhere))
        })
    }

    /// Keeps as many connections as the victim accepts, and keeps storing records.
    pub(super) fn flood(victim: &Victim, connections: usize) -> Result<Self, TestError> {
        let victim = victim.clone();
        HostileMachine::start(move |tasks, opened| {
            for flooder in 0..FLOODERS {
                let victim = victim.dht.clone();
                tasks.spawn(async move {
                    loop {
                        if let Ok(mut node) = HostileDhtNode::new(source(flooder), &victim, &victim) {
                            node.store(KEYS).await;
                        }
                    }
                });
            }
            for (port, number) in
                victim.ports.iter().flat_map(|port| (0..connections).map(move |number| (port, number)))
            {
                let (port, opened) = (port.clone(), Arc::clone(opened));
                tasks.spawn(async move {
                    loop {
                        opened.fetch_add(1, Ordering::Relaxed);
                        // Fails if the victim refuses the connection.
                        let _ = occupy(&port, number).await;
                        tokio::time::sleep(PAUSE).await;
                    }
                });
            }
            Ok(None)
        })
    }

    fn start<F>(spawn: F) -> Result<Self, TestError>
    where
        F: FnOnce(&mut JoinSet<()>, &Arc<AtomicUsize>) -> io::Result<Option<TcpListener>> + Send + 'static,
    {
        let (end, ended) = oneshot::channel();
        let opened = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&opened);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
        // The name tells its CPU time apart from that of the test.
        let thread = std::thread::Builder::new().name("strangers".into()).spawn(move || {
            runtime.block_on(async {
                let mut tasks = JoinSet::new();
                let _nowhere = spawn(&mut tasks, &counted)?;
                // An error means that the test has failed.
                let _ = ended.await;
                Ok(cpu_time_of_this_thread())
            })
        });
        Ok(HostileMachine { opened, end, thread: thread.map_err(failed)? })
    }

    /// Returns how many connections were opened, or were refused.
    pub(super) fn opened(&self) -> usize {
        self.opened.load(Ordering::Relaxed)
    }

    /// Ends the attack, and returns the CPU time that it took.
    pub(super) fn stop(self) -> Result<Duration, TestError> {
        drop(self.end);
        self.thread.join().map_err(|_| failed("the attack panicked"))?.map_err(failed)
    }
}

/// Honest nodes have the address 127.0.0.1.
fn source(number: usize) -> Ipv4Addr {
    let [.., last] = (2 + number % SOURCES).to_be_bytes();
    Ipv4Addr::new(127, 0, 0, last)
}

/// Opens a connection, and returns when the victim has closed it.
async fn occupy(port: &str, number: usize) -> io::Result<()> {
    let source = source(number);
    match number % 8 {
        0 => Hostile::connect_from(source, &Identity::generate(), port).await?.closed().await,
        // Reads no answers. So the victim stops reading the questions, and has to keep them.
        1..5 => {
            let mut peer = Hostile::connect_from(source, &Identity::generate(), port).await?;
            let questions = QUESTION.repeat(STREAM_BYTES / QUESTION.len());
            let mut streams = JoinSet::new();
            for _ in 0..STREAMS {
                let (mut stream, questions) = (peer.open(DHT).await?, questions.clone());
                streams.spawn(async move { stream.send(&questions).await });
            }
            peer.closed().await;
        }
        // Sends nothing, not even a handshake.
        _ => {
            let target = port.split('/').collect::<Vec<_>>();
            let [_, _, ip, _, port] = target[..] else { return Err(io::ErrorKind::InvalidInput.into()) };
            let target: SocketAddr = format!("{ip}:{port}").parse().map_err(io::Error::other)?;
            let socket = TcpSocket::new_v4()?;
            socket.bind(SocketAddr::from((source, 0)))?;
            socket.connect(target).await?.read_to_end(&mut Vec::new()).await?;
        }
    }
    Ok(())
}
