//! Measures what clients cost one node, over loopback TCP. The node is a child process, and the figures come from its `/proc`.
//!
//! Run it on Linux, after `ulimit -n 16384`, with `cargo bench -p netabase --bench many_clients -- [CLIENTS [VISITORS]]`.
//! It needs two idle cores, since a thousand clients occupy about one.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use netabase::{Change, Invite, Netabase, NetabaseSchema, Record as _, Role};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::sync::mpsc;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// How many clients connect at the same time, except after the restart.
const AT_ONCE: usize = 8;
/// The visitors whose mean is compared: the first ones of a new node, and the last ones of a used node.
const COMPARED: u32 = 200;
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Post {
    #[netabase(key)]
    id: u64,
}

/// The child process. It prints an invite for each line of its input, and ends with that input.
async fn serve(dir: &str, address: &str) -> Outcome<()> {
    let db = Netabase::<Post>::start().data_dir(dir).listen(address).await?;
    for _ in std::io::stdin().lines() {
        println!("{}", db.invite(Role::Client).await?);
    }
    Ok(db.shutdown().await?)
}

struct Node {
    process: Child,
    dir: TempDir,
    address: String,
}

impl Node {
    fn start() -> Outcome<Node> {
        let dir = tempfile::tempdir()?;
        let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let address = format!("/ip4/127.0.0.1/tcp/{port}");
        Ok(Node { process: Node::spawn(dir.path(), &address)?, dir, address })
    }

    fn spawn(dir: &Path, address: &str) -> Outcome<Child> {
        // In its own session, the node competes with the clients as a whole, and not with each of their threads.
        let mut command = Command::new("setsid");
        command.arg(std::env::current_exe()?).arg("serve").arg(dir).arg(address);
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?)
    }

    fn restart(&mut self) -> Outcome<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = Node::spawn(self.dir.path(), &self.address)?;
        Ok(())
    }

    fn invite(&mut self) -> Outcome<Invite> {
        writeln!(self.process.stdin.as_mut().ok_or("no input")?)?;
        let mut line = String::new();
        BufReader::new(self.process.stdout.as_mut().ok_or("no output")?).read_line(&mut line)?;
        Ok(line.trim().parse()?)
    }

    fn resident_bytes(&self) -> Outcome<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        let kibibytes = status.split_whitespace().skip_while(|word| *word != "VmRSS:").nth(1).ok_or("no VmRSS")?;
        Ok(kibibytes.parse::<u64>()? << 10)
    }

    fn cpu_time(&self) -> Outcome<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.process.id()))?;
        let user_and_system = stat.split_whitespace().skip(13).take(2);
        Ok(TICK * user_and_system.map(str::parse::<u32>).sum::<Result<u32, _>>()?)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.process.wait();
    }
}

/// Connects a client that reports the id of each new post.
async fn watch(invite: Outcome<Invite>, seen: mpsc::Sender<u64>) -> Outcome<Netabase<Post>> {
    let client = Netabase::<Post>::connect(invite?).await?;
    let mut changes = client.watch(Post::all()).await?;
    tokio::spawn(async move {
        while let Some(Ok(change)) = changes.next().await {
            if let Change::Put { record, .. } = change {
                let _ = seen.send(record.id).await;
            }
        }
    });
    Ok(client)
}

/// Writes a post, and waits until the watch of each client has returned it.
async fn post_to_all(id: u64, clients: &[Netabase<Post>], seen: &mut mpsc::Receiver<u64>) -> Outcome<()> {
    let mut missing = clients.len();
    let arrivals = async {
        while clients[0].put_record(Post { id }).await.is_err() {}
        while missing > 0 {
            missing -= usize::from(seen.recv().await == Some(id));
        }
    };
    let result = tokio::time::timeout(WAIT_MAX, arrivals).await;
    Ok(result.map_err(|_| format!("{missing} watches have not returned the post {id}"))?)
}

async fn hold_clients(count: u32) -> Outcome<()> {
    let mut node = Node::start()?;
    visit(node.invite()).await?;
    let bytes_before = node.resident_bytes()?;
    let kilobytes_each = |bytes: u64| bytes.saturating_sub(bytes_before) / u64::from(count) / 1_000;

    let (reports, mut seen) = mpsc::channel(count as usize);
    let starts = stream::iter(0..count).map(|_| watch(node.invite(), reports.clone()));
    let clients: Vec<_> = starts.buffer_unordered(AT_ONCE).try_collect().await?;
    post_to_all(1, &clients, &mut seen).await?;
    println!("{count} clients with a watch: {} KB each", kilobytes_each(node.resident_bytes()?));

    let began = Instant::now();
    node.restart()?;
    post_to_all(2, &clients, &mut seen).await?;
    let kilobytes = kilobytes_each(node.resident_bytes()?);
    println!("after a crash of the node, all watches continue within {:.1?}: {kilobytes} KB each", began.elapsed());

    futures::future::try_join_all(clients.into_iter().map(Netabase::shutdown)).await?;
    Ok(())
}

/// Does what a web page without a copy does: it joins with a new key, reads, writes, watches and leaves.
async fn visit(invite: Outcome<Invite>) -> Outcome<()> {
    let client = Netabase::<Post>::connect(invite?).await?;
    client.get_record::<Post>(0).await?;
    client.put_record(Post { id: 0 }).await?;
    drop(client.watch(Post::all()).await?);
    Ok(client.shutdown().await?)
}

async fn compare_visitors(count: u32) -> Outcome<()> {
    let mut used = Node::start()?;
    let visits = stream::iter(COMPARED / 2..count).map(|_| visit(used.invite()));
    visits.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    let mut new = Node::start()?;
    visit(new.invite()).await?;

    // The nodes take turns, so that a temporarily slow machine affects both.
    let new_before = new.cpu_time()?;
    let used_before = used.cpu_time()?;
    for _ in 0..COMPARED {
        visit(new.invite()).await?;
        visit(used.invite()).await?;
    }
    let early = (new.cpu_time()? - new_before) / COMPARED;
    let late = (used.cpu_time()? - used_before) / COMPARED;
    println!("CPU time of visitor {}: {early:.2?}", COMPARED / 2);
    println!("CPU time of visitor {count}: {late:.2?}, or {:.2} times as much", late.div_duration_f64(early));
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let words: Vec<_> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    if let [_serve, dir, address] = words.as_slice() {
        return serve(dir, address).await;
    }
    hold_clients(words.first().map_or(Ok(1_000), |word| word.parse())?).await?;
    compare_visitors(words.get(1).map_or(Ok(10_000), |word| word.parse())?).await
}
