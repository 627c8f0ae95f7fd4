//! Runs the command line against real nodes, which have Rust types that it does not have.

mod addresses;
mod backups;
mod checks;
mod conditions;
mod doctor;
mod encryption;
mod forms;
mod from_sqlite;
mod http;
mod import;
mod keys;
mod manage;
mod modelling;
mod records;
mod released;
mod restore_store;
mod sqlite_schema;
mod store_files;
mod trash;
mod undo;
mod upgrades;
mod web;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use netabase::prelude::*;
use netabase::{Counter, Schema, Set, Start, Text, Tuning};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);
const DEADLINE: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_place", fields(city, balance)))]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
    #[netabase(index)]
    city: String,
    balance: i64,
}

/// Only the Rust type knows that `boardName` is part of the key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
#[serde(rename_all = "camelCase")]
struct Post {
    #[netabase(key)]
    board_name: String,
    #[netabase(key)]
    number: i32,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    tags: Set<u8>,
    #[netabase(merge)]
    body: Text,
}

const POST: &str = r#"{"boardName":"7","body":"Hello","likes":3,"number":-1,"tags":"0102"}"#;

#[derive(NetabaseSchema)]
enum Bank {
    Account(Account),
    Post(Post),
}

fn account(id: u64) -> Account {
    let city = ["Paris", "Parma", "Rome"][(id % 3) as usize].into();
    Account { id, email: format!("user-{id}@example.org"), city, balance: 10 }
}

/// The election timeout is long, since the tests share a small machine and expect no election.
fn start<S: Schema>(dir: &Path) -> Start<S> {
    let tuning = Tuning::default().heartbeat(Duration::from_millis(100), Duration::from_secs(2));
    Netabase::start().data_dir(dir).listen("/ip4/127.0.0.1/tcp/0").tuning(tuning)
}

struct Cluster {
    nodes: Vec<Netabase<Bank>>,
    /// The command line with an invite for an admin.
    cli: Cli,
    root: TempDir,
}

impl Cluster {
    async fn start(voters: usize, accounts: u64) -> Result<Self> {
        let root = tempfile::tempdir()?;
        let mut nodes = vec![start::<Bank>(&root.path().join("0")).await?];
        for node in 1..voters {
            nodes.push(start(&root.path().join(node.to_string())).join(nodes[0].invite(Role::Voter).await?).await?);
        }
        nodes[0].put_records((0..accounts).map(account)).await?;
        let cli = Cli::of(&nodes[0], Role::Admin).await?;
        for node in &nodes {
            node.caught_up().await?;
        }
        Ok(Cluster { nodes, cli, root })
    }

    fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    async fn stop(&self, node: usize) -> Result {
        Ok(self.nodes[node].clone().shutdown().await?)
    }
}

#[derive(Clone, Default)]
struct Cli {
    invite: Option<String>,
    dir: Option<PathBuf>,
}

#[derive(Debug)]
struct Outcome {
    code: Option<i32>,
    output: String,
    errors: String,
}

impl Cli {
    async fn of<S: Schema>(db: &Netabase<S>, role: Role) -> Result<Self> {
        Ok(Cli { invite: Some(db.shared_invite(role, HOUR).await?.to_string()), dir: None })
    }

    fn in_dir(dir: impl Into<PathBuf>) -> Self {
        Cli { invite: None, dir: Some(dir.into()) }
    }

    /// The arguments are separated by spaces.
    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_netabase"));
        command
            .args(arguments.split(' '))
            .env_remove("NETABASE_ENCRYPTION_KEY_FILE")
            .env_remove("NETABASE_INVITE")
            .env_remove("NETABASE_MEMBERS_FILE")
            .env_remove("NETABASE_PEERS")
            .env_remove("RUST_BACKTRACE")
            .envs(self.invite.iter().map(|invite| ("NETABASE_INVITE", invite)));
        if let Some(dir) = &self.dir {
            command.arg("--dir").arg(dir);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    async fn run(&self, arguments: &str, input: &str) -> Result<Outcome> {
        let mut process = self.command(arguments).spawn()?;
        process.stdin.take().ok_or("no input")?.write_all(input.as_bytes()).await?;
        let ended = tokio::time::timeout(DEADLINE, process.wait_with_output()).await??;
        Ok(Outcome {
            code: ended.status.code(),
            output: String::from_utf8(ended.stdout)?,
            errors: String::from_utf8(ended.stderr)?,
        })
    }

    async fn text(&self, arguments: &str) -> Result<String> {
        let outcome = self.run(arguments, "").await?;
        assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
        Ok(outcome.output.trim_end().to_owned())
    }

    async fn json(&self, arguments: &str) -> Result<Vec<Value>> {
        self.text(&format!("{arguments} --json")).await?.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    async fn fails(&self, arguments: &str, code: i32, message: &str) -> Result {
        self.run(arguments, "").await?.assert_failure(code, message);
        Ok(())
    }

    async fn content_hash(&self) -> Result<String> {
        Ok(self.json("verify").await?[0]["content_hash"].as_str().ok_or("no hash")?.to_owned())
    }
}

impl Outcome {
    fn assert_failure(&self, code: i32, message: &str) {
        assert!(self.code == Some(code) && self.errors.contains(message), "expected {code} and `{message}`: {self:?}");
    }
}

/// Returns the contents of all files in a directory, at any depth.
fn files(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in dir.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.insert(path.clone(), std::fs::read(path)?);
        }
    }
    Ok(found)
}
