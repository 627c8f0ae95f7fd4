//! Opens the console over the package records on three nodes, each in a process of its own.
//!
//! ```sh
//! cargo run -p netabase-examples --bin console [packages.jsonl]
//! ```
//!
//! Press Enter to kill the leader, and again to restart it. Everything ends with Ctrl-C, or when the input closes.

#[path = "packages/input.rs"]
mod input;
#[path = "packages/schema.rs"]
mod schema;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use netabase::PeerId;
use netabase::console::Console;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use crate::schema::Archive;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/packages-sample.jsonl");
/// With this variable, the program runs a node. Its value is a `NodeOptions` in JSON.
const NODE: &str = "NETABASE_EXAMPLE_NODE";

#[derive(Clone, Serialize, Deserialize)]
struct NodeOptions {
    dir: PathBuf,
    address: String,
    join: Option<Invite>,
}

struct Node {
    options: NodeOptions,
    peer_id: PeerId,
    admin: Invite,
    process: Child,
}

#[tokio::main]
async fn main() -> Result {
    if let Ok(options) = std::env::var(NODE) {
        return run_node(serde_json::from_str(&options)?).await;
    }
    let input =
        input::read(Path::new(&std::env::args().nth(1).unwrap_or(SAMPLE.into()))).map_err(|error| error.to_string())?;
    let dir = tempfile::tempdir()?;
    let options = |name, join| NodeOptions { dir: dir.path().join(name), address: "/ip4/127.0.0.1/tcp/0".into(), join };
    let mut nodes = vec![start_node(options("a", None)).await?];
    let db = Netabase::<Archive>::connect(nodes[0].admin.clone()).await?;
    for name in ["b", "c"] {
        nodes.push(start_node(options(name, Some(db.inspector()?.invite(Role::Voter, None).await?))).await?);
    }
    println!(
        "Three nodes run. Storing {} packages and {} dependencies…",
        input.packages.len(),
        input.dependencies.len()
    );
    db.put_records(input.packages).await?;
    db.put_records(input.dependencies).await?;

    let console = Console::new(db.inspector()?)?.editing(true);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/?token={}", listener.local_addr()?, console.token());
    println!("\nFor the command line:\nexport NETABASE_INVITE={}\n\nOpen {url}", nodes[2].admin);
    if std::io::stdout().is_terminal() {
        // Without this program, the user opens the link.
        let _ = Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" })
            .arg(url)
            .stdin(Stdio::null())
            .spawn();
    }
    tokio::select! {
        result = console.serve(listener) => Ok(result?),
        result = kill_leaders(&db, &mut nodes) => result,
        result = tokio::signal::ctrl_c() => Ok(result?),
    }
}

async fn kill_leaders(db: &Netabase<Archive>, nodes: &mut [Node]) -> Result {
    let mut lines = input_lines();
    let mut ask = async |what| {
        println!("Press Enter to {what}.");
        lines.recv().await.is_some()
    };
    while ask("kill the leader").await {
        let leader = db.status().await?.leader;
        let Some(node) = nodes.iter_mut().find(|node| Some(node.peer_id) == leader) else { continue };
        node.process.kill().await?;
        if ask("restart it").await {
            *node = start_node(node.options.clone()).await?;
        }
    }
    Ok(())
}

/// Reports each line of the input. A read through tokio would keep the program from ending.
fn input_lines() -> mpsc::Receiver<()> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(|line| line.ok()).try_for_each(|_| sender.blocking_send(()))
    });
    lines
}

async fn start_node(options: NodeOptions) -> Result<Node> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env(NODE, serde_json::to_string(&options)?).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.kill_on_drop(true).spawn()?;
    let line = BufReader::new(process.stdout.take().ok_or("the node has no output")?).lines().next_line().await?;
    let (peer_id, address, admin) = serde_json::from_str(&line.ok_or("the node did not start")?)?;
    Ok(Node { options: NodeOptions { address, ..options }, peer_id, admin, process })
}

async fn run_node(NodeOptions { dir, address, join }: NodeOptions) -> Result {
    let start = Netabase::<Archive>::start().data_dir(dir).listen(address.as_str());
    let db = match join {
        Some(invite) => start.join(invite).await?,
        None => start.await?,
    };
    let admin = db.shared_invite(Role::Admin, Duration::from_secs(86_400)).await?;
    println!("{}", serde_json::json!([db.peer_id(), db.status().await?.listen_addresses[0], admin]));
    // The input closes when the parent ends.
    input_lines().recv().await;
    Ok(db.shutdown().await?)
}
