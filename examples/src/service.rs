//! A node for Kubernetes or systemd: it reads its options from the environment, answers health probes, and stops at SIGTERM.
//! The files in `examples/deploy` run three of them. To run one:
//!
//! ```sh
//! export NODE_FOUNDERS=$(netabase keys keys node-0=/ip4/127.0.0.1/tcp/4001)
//! export NODE_KEY=keys/node-0.key NODE_DATA=netabase-data/service
//! export NODE_LISTEN=/ip4/127.0.0.1/tcp/4001 NODE_HEALTH=127.0.0.1:8080
//! export NODE_ADMIN_INVITE=keys/admin.invite    # optional
//! export NODE_BACKUPS=netabase-backups          # optional: a folder, or s3://BUCKET/PREFIX
//! export NODE_BACKUP_RECIPIENT=age1…            # optional
//! cargo run -p netabase-examples --bin service --features bucket
//! curl localhost:8080/readyz
//! netabase --invite keys/admin.invite status
//! ```

mod stop_signal;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use netabase::prelude::*;
use netabase::{Identity, Start};
use serde::{Deserialize, Serialize};

/// A copy of the invite in `NODE_ADMIN_INVITE` is of no use after this time.
const INVITE_LIFETIME: Duration = Duration::from_secs(3_600);
const BACKUP_INTERVAL: Duration = Duration::from_secs(86_400);
const KEPT_BACKUPS: usize = 30;
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Err(error) = run().await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run() -> Result<(), Box<dyn std::error::Error>> {
    let variable =
        |name| std::env::var(name).map_err(|_| format!("the environment variable {name} is missing: set it"));
    let (identity, founders) = (Identity::load_or_create_file(variable("NODE_KEY")?)?, variable("NODE_FOUNDERS")?);
    // The other nodes reach this one at its address in the list, also if its IP address changes.
    let own_suffix = format!("/p2p/{}", identity.peer_id());
    let own_address = founders.split(',').find_map(|founder| founder.strip_suffix(&own_suffix));
    let start = Netabase::<Account>::start()
        .data_dir(variable("NODE_DATA")?)
        .identity(identity)
        .listen(variable("NODE_LISTEN")?)
        .announce(own_address.ok_or("NODE_FOUNDERS does not list NODE_KEY: use a key that `netabase keys` has listed")?)
        .founders(founders.split(','));
    let db = with_backups(start)?.await?;

    let listener = tokio::net::TcpListener::bind(variable("NODE_HEALTH")?).await?;
    let stop_signal = stop_signal::listen()?;
    println!("serving the probes on {}", listener.local_addr()?);
    let probes: axum::Router = netabase::console::probes(db.inspector()?);
    if let Some(path) = std::env::var_os("NODE_ADMIN_INVITE") {
        tokio::spawn(renew_admin_invite(db.clone(), std::path::absolute(path)?));
    }
    let mut events = db.events();
    tokio::select! {
        served = axum::serve(listener, probes) => served?,
        () = stop_signal => {}
        // The events end when the node fails. The process then exits with an error, so that systemd restarts it.
        () = async { while events.next().await.is_some() {} } => {}
    }
    let failure = db.failure();
    let stopped = db.shutdown().await;
    Ok(failure.map_or(stopped, Err)?)
}

/// Each node uploads its own series, so the backups continue whichever one is down.
fn with_backups(start: Start<Account>) -> Result<Start<Account>, Box<dyn std::error::Error>> {
    let Some(place) = std::env::var_os("NODE_BACKUPS") else { return Ok(start) };
    let start = start.backups(place, BACKUP_INTERVAL, KEPT_BACKUPS).continuous_backup();
    match std::env::var_os("NODE_BACKUP_RECIPIENT") {
        None => Ok(start),
        #[cfg(feature = "bucket")]
        Some(recipient) => {
            let encryption = netabase::encryption::BackupEncryption::recipients([recipient.to_string_lossy()])?;
            Ok(start.backup_encryption(encryption))
        }
        #[cfg(not(feature = "bucket"))]
        Some(_) => Err("NODE_BACKUP_RECIPIENT needs the cargo feature `bucket`: build the program with it".into()),
    }
}

/// Keeps a valid invite for the command line in this file. Only the user of this process can read it, who also has the node's key.
async fn renew_admin_invite(db: Netabase<Account>, path: PathBuf) {
    loop {
        let delay = match write_admin_invite(&db, &path).await {
            Ok(()) => INVITE_LIFETIME / 2,
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "cannot write NODE_ADMIN_INVITE; retrying");
                RETRY_DELAY
            }
        };
        tokio::time::sleep(delay).await;
    }
}

async fn write_admin_invite(db: &Netabase<Account>, path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    // The file has the mode 600. It comes first, so that a wrong path does not add an invite with each retry.
    let mut file = tempfile::NamedTempFile::new_in(path.parent().ok_or("the path names no file")?)?;
    let invite = db.shared_invite(Role::Admin, INVITE_LIFETIME).await?;
    writeln!(file, "{invite}")?;
    file.persist(path)?;
    Ok(())
}
