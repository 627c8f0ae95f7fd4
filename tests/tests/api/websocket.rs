//! A cluster whose members listen only on WebSocket, as for browsers.

use std::path::Path;
use std::time::Duration;

use netabase::{Netabase, Record as _, Role, Start};
use netabase_tests::{Note, free_port, write_until_accepted};
use tempfile::TempDir;

/// Returns the start line of a member, with which it also starts again.
fn start_line(directory: &Path) -> Start<Note> {
    Netabase::<Note>::start().data_dir(directory).listen(format!("/ip4/127.0.0.1/tcp/{}/ws", free_port()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_writes_while_each_member_restarts() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let mut start_lines = vec![start_line(&directory.path().join("0"))];
    let mut nodes = vec![start_lines[0].clone().await?];
    for name in ["1", "2"] {
        let invite = nodes[0].invite(Role::Voter).await?;
        start_lines.push(start_line(&directory.path().join(name)).join(invite));
        nodes.push(start_lines[start_lines.len() - 1].clone().await?);
    }

    let app = Netabase::<Note>::connect(nodes[2].invite(Role::Client).await?).await?;
    let mut changes = app.watch(Note::all()).from_round(1).await?;
    for (stopped, start_line) in start_lines.into_iter().enumerate() {
        nodes.remove(0).shutdown().await?;
        let id = stopped as u64;
        write_until_accepted(&app, id).await?;
        assert_eq!(app.linearizable().get_record::<Note>(id).await?, Some(Note::of(id)));
        let change = tokio::time::timeout(Duration::from_secs(20), changes.next()).await;
        assert_eq!(change.expect("the change arrives in time").expect("the watch continues")?.key().0, id);
        nodes.push(start_line.await?);
    }

    app.shutdown().await?;
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

/// A reverse proxy accepts connections for the member, which does not listen at the announced address itself.
#[tokio::test(flavor = "multi_thread")]
async fn an_invite_contains_the_address_of_the_reverse_proxy() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let (proxy, port) = ("/dns4/db.example.com/tcp/443/tls/ws", free_port());
    let direct = format!("/ip4/127.0.0.1/tcp/{port}");
    let start = Netabase::<Note>::start().data_dir(directory.path()).listen(direct.as_str());
    let node = start.announce(proxy).announce(direct.as_str()).await?;
    let invite = node.invite(Role::Client).await?;
    assert!(format!("{invite:?}").contains(proxy), "{invite:?}");
    let app = Netabase::<Note>::connect(invite).await?;
    app.put_record(Note::of(1)).await?;
    app.shutdown().await?;
    node.shutdown().await
}
