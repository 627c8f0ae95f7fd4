//! The server: a node, the logins and the page, on one port.
//!
//! ```text
//! browser ──▶ PORT ─┬─ WebSocket ─▶ tunnel ─▶ node ─▶ rules
//!                   ├─ /api ──────▶ accounts
//!                   └─ the rest ──▶ files
//! ```
//!
//! The page is in the folder `dist` next to the program. With the argument `preview`, that folder is in the current one.
//! With `dev`, Vite serves the page instead.

mod accounts;
mod address;
mod attempts;
mod failure;
mod files;
mod old_tasks;
mod policy;
mod rules;
mod trash;
mod tunnel;

use std::env;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use axum::serve::ListenerExt;
use axum::{Router, middleware};
use netabase::{Netabase, NetabaseSchema};
use tasks::{OldTask, Todo};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use self::accounts::{Account, Login};
use self::old_tasks::Carried;

const DAY: Duration = Duration::from_secs(86_400);
/// How long requests may continue after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Up to Netabase 0.1.4, this example had no users, and stored its tasks here.
const EARLIER_DATA_DIR: &str = "netabase-data";

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[derive(NetabaseSchema)]
enum App {
    Todo(Todo),
    Account(Account),
    Login(Login),
    OldTask(OldTask),
    Carried(Carried),
}

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Outcome {
    let page = match env::args().nth(1).as_deref() {
        None => Some(files::routes(&env::current_exe()?.with_file_name("dist"))?),
        Some("preview") => Some(files::routes("dist".as_ref())?),
        Some("dev") => None,
        Some(_) => return Err("usage: tasks-server [dev | preview]".into()),
    };
    let listener = address::listen().await?;
    let local = listener.local_addr()?;
    let public_url = env::var("PUBLIC_URL").unwrap_or(format!("http://localhost:{}/", local.port()));

    let db = Netabase::<App>::start()
        .data_dir(data_dir())
        .client_rules(rules::rules())
        .listen("/ip4/127.0.0.1/tcp/0/ws")
        .announce(address::for_invites(&public_url)?)
        .await?;

    old_tasks::carry_all(&db).await?;
    let trash_removal = tokio::spawn(trash::remove_old_trash(db.clone()));

    let signal = stop_signal()?;
    let outcome = if let Some(page) = page {
        let page = page.layer(middleware::map_response_with_state(policy::for_site(&public_url)?, policy::add));
        println!("Tasks is at {public_url} (listening on {local})");
        serve(&db, listener, page, signal).await
    } else {
        let mut vite = start_vite(&format!("http://{local}"))?;
        // Vite ends when its input is closed, so also if this program is killed. `wait` would close it at once.
        let _input = vite.stdin.take();
        let stop = async {
            tokio::select! {
                biased;
                outcome = signal => outcome,
                status = vite.wait() => Err(format!("Vite has ended ({})", status?).into()),
            }
        };
        let outcome = serve(&db, listener, Router::new(), stop).await;
        vite.kill().await?;
        outcome
    };

    trash_removal.abort();
    db.shutdown().await?;
    outcome
}

fn data_dir() -> PathBuf {
    let chosen = PathBuf::from(env::var_os("DATA_DIR").unwrap_or("tasks-data".into()));
    // If the earlier folder is chosen, the node refuses the schema of its tasks.
    if Path::new(EARLIER_DATA_DIR).exists() && !chosen.ends_with(EARLIER_DATA_DIR) {
        eprintln!(
            "warning: the tasks in `{EARLIER_DATA_DIR}` have no owner, so this version does not show them. They stay \
             unchanged: run the example of Netabase 0.1.4 to read them, or move the folder to end this warning"
        );
    }
    chosen
}

/// Answers requests until `stop` resolves or the node fails.
async fn serve(
    db: &Netabase<App>,
    listener: TcpListener,
    page: Router,
    stop: impl Future<Output = Outcome>,
) -> Outcome {
    let tunnel = middleware::from_fn_with_state(node_port(db)?, tunnel::forward);
    let routes = page.nest("/api", accounts::routes(db.clone())).layer(tunnel);
    // The messages of a sync are small, and should not wait for further ones.
    let listener = listener.tap_io(|connection| drop(connection.set_nodelay(true)));

    let (running, stopped) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { stopped.await.unwrap_or_default() });
    let server = tokio::spawn(server.into_future());

    let outcome = tokio::select! {
        outcome = stop => outcome,
        failure = node_failure(db) => Err(failure.into()),
    };
    drop(running);
    if tokio::time::timeout(STOP_TIMEOUT, server).await.is_err() {
        eprintln!("Some requests have not finished.");
    }
    outcome
}

fn node_port(db: &Netabase<App>) -> Outcome<u16> {
    let address = db.network()?.listen_addresses().first().ok_or("the node does not listen")?.to_string();
    let port = address.split('/').skip_while(|part| *part != "tcp").nth(1);
    Ok(port.ok_or("the node has no TCP port")?.parse()?)
}

/// Resolves if the node stops by itself, as after an error of its disk.
async fn node_failure(db: &Netabase<App>) -> netabase::Error {
    loop {
        if let Some(failure) = db.failure() {
            return failure;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn start_vite(server_url: &str) -> Outcome<Child> {
    // With `npm run`, Vite would be a grandchild, which `kill` does not reach.
    let mut vite = Command::new("node");
    vite.arg("node_modules/vite/bin/vite.js").env("SERVER_URL", server_url).stdin(Stdio::piped());
    // Ctrl+C then reaches only this program, so the end of Vite is always a failure.
    #[cfg(unix)]
    vite.process_group(0);
    Ok(vite.spawn()?)
}

/// Returns a future that resolves at Ctrl+C or SIGTERM.
fn stop_signal() -> Outcome<impl Future<Output = Outcome>> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_close()?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => Ok(()),
            interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
        }
    })
}
