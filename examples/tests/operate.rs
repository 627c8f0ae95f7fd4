//! Operates processes of the example `service` with the commands of `examples/deploy/README.md`. The deployment once
//! started, but had no admin, and its documented growth and restore failed.
#![cfg(target_os = "linux")]

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{interval, timeout};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const SERVICE: &str = env!("CARGO_BIN_EXE_service");
const DEADLINE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Five machines and their operator, in one directory.
struct Site {
    processes: BTreeMap<usize, Child>,
    addresses: Vec<String>,
    /// The list that a node gets at its next start.
    founders: String,
    search_path: String,
    /// The contents of `backups.env`.
    backups: Vec<(&'static str, String)>,
    root: TempDir,
}

impl Site {
    fn new() -> Result<Self> {
        let programs = Path::new(SERVICE).parent().ok_or("no directory")?;
        assert!(programs.join("netabase").exists(), "the command line is missing: run `cargo build -p netabase-cli`");

        // Each node has its own IP address, so that no outgoing connection takes its port while it is down.
        let address = |node| -> Result<String> {
            let ip = Ipv4Addr::new(127, 0, 40, node);
            Ok(format!("/ip4/{ip}/tcp/{}", TcpListener::bind((ip, 0))?.local_addr()?.port()))
        };
        Ok(Site {
            processes: BTreeMap::new(),
            addresses: (1..=5).map(address).collect::<Result<_>>()?,
            founders: String::new(),
            search_path: format!("{}:{}", programs.display(), std::env::var("PATH")?),
            backups: Vec::new(),
            root: tempfile::tempdir()?,
        })
    }

    fn path(&self, name: &str, node: usize) -> PathBuf {
        self.root.path().join(format!("{name}-{node}"))
    }

    async fn try_run(&self, script: &str) -> Result<Output> {
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", script]).current_dir(&self.root).kill_on_drop(true);
        shell.env_clear().env("PATH", &self.search_path).env("HOME", self.root.path()).envs(self.backups.clone());
        Ok(timeout(DEADLINE, shell.env("NETABASE_INVITE", "admin.invite").output()).await??)
    }

    /// Runs commands of the operator, and returns their output.
    async fn run(&self, script: &str) -> Result<String> {
        let output = self.try_run(script).await?;
        assert!(output.status.success(), "{script}: {output:?}");
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Repeats commands until they succeed with the expected output. No node may end meanwhile.
    async fn wait_for(&mut self, script: &str, is_expected: impl Fn(&str) -> bool) -> Result {
        let began = Instant::now();
        let mut polls = interval(POLL_INTERVAL);
        loop {
            polls.tick().await;
            for (node, process) in &mut self.processes {
                assert_eq!(process.try_wait()?, None, "node {node} has ended");
            }
            let output = self.try_run(script).await?;
            if output.status.success() && is_expected(str::from_utf8(&output.stdout)?) {
                return Ok(());
            }
            assert!(began.elapsed() < DEADLINE, "{script}: {output:?}");
        }
    }

    /// Starts a server of S3, and gives the nodes a bucket there.
    async fn start_bucket(&mut self) -> Result<Child> {
        let recipient = self.run("mkdir -p objects/bucket; age-keygen -o backup.key; age-keygen -y backup.key").await?;
        let address = TcpListener::bind("127.0.40.9:0")?.local_addr()?;
        self.backups = vec![
            ("NODE_BACKUPS", "s3://bucket/netabase".into()),
            ("NODE_BACKUP_RECIPIENT", recipient),
            ("AWS_ENDPOINT_URL", format!("http://{address}")),
            ("AWS_ACCESS_KEY_ID", "key".into()),
            ("AWS_SECRET_ACCESS_KEY", "secret".into()),
        ];

        let mut rclone = Command::new("rclone");
        rclone.args([
            "serve",
            "s3",
            "--quiet",
            "--config=",
            "--auth-key=key,secret",
            &format!("--addr={address}"),
            "objects",
        ]);
        let server = rclone.current_dir(&self.root).kill_on_drop(true).spawn()?;
        self.wait_for("netabase backups $NODE_BACKUPS", |listing| listing.contains("no scheduled backups")).await?;
        Ok(server)
    }

    async fn list_founders(&mut self, nodes: usize) -> Result {
        let named: Vec<_> = (0..nodes).map(|node| format!("node-{node}={}", self.addresses[node])).collect();
        self.founders = self.run(&format!("netabase keys keys {}", named.join(" "))).await?;
        Ok(())
    }

    /// Starts these nodes together, and waits until each has written its invite.
    async fn start(&mut self, nodes: &[usize]) -> Result {
        for &node in nodes {
            // Like `RuntimeDirectory`, this is empty at each start.
            self.run(&format!("rm -rf run-{node}; mkdir run-{node}")).await?;
            let mut service = Command::new(SERVICE);
            service
                .current_dir(&self.root)
                .env_clear()
                .envs(self.backups.clone())
                .env("NODE_FOUNDERS", &self.founders)
                .env("NODE_KEY", format!("keys/node-{node}.key"))
                .env("NODE_DATA", self.path("data", node))
                .env("NODE_ADMIN_INVITE", self.path("run", node).join("admin.invite"))
                .env("NODE_LISTEN", &self.addresses[node])
                .env("NODE_HEALTH", "127.0.0.1:0");
            self.processes.insert(node, service.kill_on_drop(true).spawn()?);
        }
        for node in nodes {
            self.wait_for(&format!("stat --format %a run-{node}/admin.invite"), |mode| mode == "600\n").await?;
        }
        Ok(())
    }

    async fn restart(&mut self, node: usize) -> Result {
        let mut process = self.processes.remove(&node).ok_or("the node does not run")?;
        self.run(&format!("kill -TERM {}", process.id().ok_or("the node has ended")?)).await?;
        assert!(timeout(DEADLINE, process.wait()).await??.success());
        self.start(&[node]).await
    }

    async fn lose_disk(&mut self, node: usize) -> Result {
        self.processes.remove(&node).ok_or("the node does not run")?.kill().await?;
        Ok(fs::remove_dir_all(self.path("data", node))?)
    }

    async fn invite_admin(&self) -> Result {
        self.run("netabase --invite run-0/admin.invite invite admin --shared 365days > admin.invite").await.map(drop)
    }

    /// Waits until the cluster has exactly this many members, which all vote and have all records.
    async fn wait_for_voters(&mut self, voters: usize) -> Result {
        let is_ready = |member: Value| member["role"] == "voter" && member["state"]["lag"] == 0;
        let are_ready = |members: &str| {
            members.lines().count() == voters && members.lines().all(|line| line.parse().is_ok_and(is_ready))
        };
        self.wait_for("netabase members --json", are_ready).await?;
        self.wait_for("netabase doctor", |report| report.contains("No fault")).await
    }

    async fn put(&self, id: u64) -> Result {
        self.run(&format!(r#"netabase put account '{{"id": {id}, "balance": 10}}'"#)).await.map(drop)
    }
}

#[tokio::test]
#[ignore = "needs age, rclone 1.65 or later, and the built command line: `.ci/run` runs it"]
async fn the_service_grows_loses_its_disks_and_is_restored() -> Result {
    let mut site = Site::new()?;
    let _server = site.start_bucket().await?;
    site.list_founders(3).await?;
    site.start(&[0, 1, 2]).await?;
    site.invite_admin().await?;
    site.wait_for_voters(3).await?;
    site.put(1).await?;
    site.put(2).await?;

    // Growth from three nodes to five.
    site.list_founders(5).await?;
    for node in [2, 1, 0] {
        site.restart(node).await?;
    }
    site.start(&[3, 4]).await?;
    site.wait_for_voters(5).await?;

    // A replaced disk.
    site.lose_disk(0).await?;
    site.put(3).await?;
    site.start(&[0]).await?;
    site.wait_for_voters(5).await?;
    site.run("netabase verify").await?;

    // The loss of all nodes. After the first two, a write needs the votes of the replaced node and of both new ones.
    site.lose_disk(1).await?;
    site.lose_disk(2).await?;
    site.put(4).await?;
    let backed_up = site.run("netabase query account --json").await?;
    assert_eq!(backed_up.lines().count(), 4);
    site.wait_for("netabase status", |status| status.matches("(and all later writes)").count() == 3).await?;
    for node in [0, 3, 4] {
        site.lose_disk(node).await?;
    }

    // The restore.
    site.run(
        "netabase restore $NODE_BACKUPS data-0 --key keys/node-0.key --backup-identity-file /dev/stdin < backup.key",
    )
    .await?;
    site.start(&[0, 1, 2, 3, 4]).await?;
    assert!(!site.try_run("netabase count account --timeout 1s").await?.status.success(), "an old invite works");
    site.invite_admin().await?;
    site.wait_for_voters(5).await?;
    assert_eq!(site.run("netabase query account --json").await?, backed_up);

    // The removal of the last node.
    site.run(&format!("netabase remove {}", site.founders.rsplit('/').next().ok_or("no id")?)).await?;
    site.lose_disk(4).await?;
    site.wait_for_voters(4).await?;
    site.put(5).await
}
