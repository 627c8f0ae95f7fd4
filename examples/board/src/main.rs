//! Private and shared boards with cards in the browser, stored on three nodes. Each user's boards also work offline.
//!
//! `examples/board/run` builds the page and starts this program. Open the printed address in two windows, and log in as two users.
//!
//! ```text
//! page ── name and password ──▶ page_server ──▶ logins ── a random token ──▶ page
//! page ── token and writes ───▶ nodes ──▶ rules ──▶ logins, and the `Right` records
//! ```

#[cfg(not(target_family = "wasm"))]
mod logins;
#[cfg(not(target_family = "wasm"))]
mod page_server;
#[cfg(not(target_family = "wasm"))]
mod rules;
#[cfg(not(target_family = "wasm"))]
mod trash;

/// The page uses only the library.
#[cfg(target_family = "wasm")]
fn main() {}

#[cfg(not(target_family = "wasm"))]
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::sync::Arc;
    use std::time::Duration;

    use netabase::{Netabase, Role};
    use netabase_board::Board;

    let mut arguments = std::env::args().skip(1);
    let page = arguments.next().ok_or("usage: netabase-board FOLDER, where `examples/board/run` has built the page")?;
    let directory = tempfile::tempdir()?;
    let logins = Arc::new(logins::Logins::default());
    let start = |name: &str| {
        Netabase::<Board>::start()
            .data_dir(directory.path().join(name))
            .client_rules(rules::rules(Arc::clone(&logins)))
            // Browsers can use only WebSocket.
            .listen("/ip4/127.0.0.1/tcp/0/ws")
    };
    let first = start("first").await?;
    let second = start("second").join(first.invite(Role::Voter).await?).await?;
    let third = start("third").join(first.invite(Role::Voter).await?).await?;

    // The invite only lets a page connect. The token decides what it may read and write.
    let invite = first.shared_invite(Role::Client, Duration::from_secs(30 * 86_400)).await?.to_string();
    let site = page_server::Site { folder: page.into(), db: first.clone(), invite, logins };
    let address = site.start().await?;
    println!("The board is at http://{address}/ until you press Ctrl+C.");
    if arguments.next().as_deref() != Some("--demo") {
        tokio::select! {
            interrupted = tokio::signal::ctrl_c() => interrupted?,
            () = trash::remove_old_cards(&first) => {}
        }
    }
    for node in [third, second, first] {
        node.shutdown().await?;
    }
    Ok(())
}
