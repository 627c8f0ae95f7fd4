//! Members, permissions, backups and `serve`.

use netabase::ClientRules;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_adds_and_removes_members() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    let cli = &cluster.cli;
    cli.fails(&format!("remove {}", cluster.nodes[0].peer_id()), 2, "only voter").await?;
    cli.fails("invite voter --shared 1h", 2, "needs its own invite").await?;
    let second = start::<Bank>(&cluster.path(1)).join(cli.text("invite voter").await?.parse()?).await?;
    assert_eq!(cli.json("members").await?.len(), 2);
    let id = second.peer_id().to_string();
    cli.fails(&format!("remove {}", &id[id.len() - 5..]), 2, "does not identify").await?;
    cli.text(&format!("remove {}", &id[id.len() - 6..])).await?;
    assert_eq!(cluster.nodes[0].status().await?.members.len(), 1);

    let file = cluster.path("invite").display().to_string();
    std::fs::write(&file, cli.text("invite reader --shared 9999years").await?)?;
    let reader = Cli { invite: Some(file.clone()), dir: None };
    assert_eq!(reader.text("count account").await?, "1");
    reader.fails("rm account 0", 1, "is a reader").await?;
    cli.text(&format!("revoke {file}")).await?;
    reader.fails("count account --timeout 1s", 4, "not revoked").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_moves_the_leadership() -> Result {
    let cluster = Cluster::start(2, 1).await?;
    for node in cluster.nodes.iter().rev() {
        let id = node.peer_id().to_string();
        cluster.cli.text(&format!("move-leader {}", &id[id.len() - 6..])).await?;
        assert_eq!(node.status().await?.leader, Some(node.peer_id()));
    }
    assert!(cluster.cli.text("status").await?.contains("ROUND TRIP"));

    let stranger = netabase::Identity::generate().peer_id();
    cluster.cli.fails(&format!("move-leader {stranger}"), 2, "is not a voter").await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_admin_manages_the_cluster() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    let (client, backup) = (Cli::of(&cluster.nodes[0], Role::Client).await?, cluster.path("backup"));
    let (remove, revoke) = (
        format!("remove {}", cluster.nodes[0].peer_id()),
        format!("revoke {}", cluster.cli.invite.as_ref().ok_or("no invite")?),
    );
    for command in ["invite admin", "verify", &remove, &revoke, &format!("backup {}", backup.display())] {
        client.fails(command, 1, "only an admin").await?;
    }
    assert_eq!(cluster.root.path().read_dir()?.count(), 1, "the failed backup has left a file");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_for_clients_limit_all_but_admins() -> Result {
    let dir = tempfile::tempdir()?;
    let rules = ClientRules::new(|_| Some(())).allow_reads(|(), account: &Account| account.id == 1);
    let db = start::<Bank>(dir.path()).client_rules(rules).await?;
    db.put_records((0..3).map(account)).await?;
    assert_eq!(Cli::of(&db, Role::Admin).await?.json("query account").await?.len(), 3);
    Cli::of(&db, Role::Client).await?.fails("status", 1, "the rules of the cluster limit").await?;

    let client = Netabase::<Bank>::connect(db.invite(Role::Client).await?).await?;
    assert!(matches!(client.inspector()?.overview().await, Err(Error::NotAuthorized { .. })));
    let records = client.json()?;
    assert_eq!(records.page("account", &netabase::JsonQuery::all(), None).await?.records.len(), 1);
    assert!(matches!(records.history("account", None, 10).await, Err(Error::NotAuthorized { .. })));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_cluster_or_a_directory_becomes_a_new_cluster() -> Result {
    let cluster = Cluster::start(1, 10).await?;
    // More than one chunk.
    cluster.nodes[0].put_records((10..14).map(|id| Account { city: "x".repeat(200_000), ..account(id) })).await?;
    cluster.cli.text(&format!("put post {POST}")).await?;
    let hash = cluster.cli.content_hash().await?;
    let path = |name: &str| cluster.path(name).display().to_string();
    cluster.cli.text(&format!("backup {}", path("running.backup"))).await?;
    cluster.cli.fails(&format!("backup {}", path("running.backup")), 2, "already exists").await?;
    cluster.stop(0).await?;
    Cli::in_dir(path("0")).text(&format!("backup {}", path("stopped.backup"))).await?;

    for name in ["running", "stopped"] {
        Cli::default().text(&format!("restore {0}.backup {0}", path(name))).await?;
        let db = start::<Bank>(&cluster.path(name)).await?;
        assert_eq!(Cli::of(&db, Role::Admin).await?.content_hash().await?, hash);
        db.put_record(account(20)).await?;
        let second = start::<Bank>(&cluster.path(format!("{name}-2"))).join(db.invite(Role::Voter).await?).await?;
        assert_eq!(second.linearizable().count(Account::all()).await?, 15);
    }
    let mut bytes = std::fs::read(path("running.backup"))?;
    bytes[100_000] ^= 1;
    std::fs::write(path("damaged.backup"), bytes)?;
    Cli::default().fails(&format!("restore {0}.backup {0}", path("damaged")), 1, "is damaged").await?;
    assert!(!cluster.path("damaged").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_prints_a_link_that_works() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    cluster.cli.fails("serve --listen 192.0.2.1:0", 2, "no TLS").await?;
    let (_server, address, query) = serve(&cluster.cli, "").await?;
    let login = send(&address, &format!("GET /{query}"), "accept: */*", "").await?;
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-cookie: ")).ok_or("no cookie")?;
    assert!(
        send(&address, "GET /records?type=account", &format!("cookie: {cookie}"), "")
            .await?
            .contains("user-0@example.org")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_has_the_api_on_request_and_writes_with_edit() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    let record = cluster.cli.json("get account 0").await?[0].to_string().replace("user-0", "changed");
    for (flags, read, written) in [("", 404, 404), ("--api", 200, 403), ("--api --edit", 200, 200)] {
        assert!(!cluster.cli.text("get account 0").await?.contains("changed"));
        let (_server, address, query) = serve(&cluster.cli, flags).await?;
        let token = query.replace("?token=", "authorization: Bearer ");
        for (method, body, status) in [("GET", "", read), ("PUT", &record, written)] {
            let answer = send(&address, &format!("{method} /api/records/account/0"), &token, body).await?;
            assert!(answer.starts_with(&format!("HTTP/1.0 {status}")), "{flags}: {answer}");
        }
    }
    assert!(cluster.cli.text("get account 0").await?.contains("changed"));
    Ok(())
}

/// Returns the process, and the address and the query of its link.
async fn serve(cli: &Cli, flags: &str) -> Result<(tokio::process::Child, String, String)> {
    let mut server = cli.command(format!("serve --listen 127.0.0.1:0 {flags}").trim_end()).spawn()?;
    let line = BufReader::new(server.stdout.take().ok_or("no output")?).lines().next_line().await?.ok_or("it ended")?;
    let (address, query) = line.trim_start_matches("Open http://").split_once('/').ok_or("no link")?;
    Ok((server, address.to_owned(), query.to_owned()))
}

async fn send(address: &str, request: &str, header: &str, body: &str) -> Result<String> {
    let (mut stream, mut answer) = (tokio::net::TcpStream::connect(address).await?, String::new());
    let head = format!("{request} HTTP/1.0\r\nhost: {address}\r\n{header}\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

#[tokio::test]
async fn help_and_completions_need_no_cluster() -> Result {
    assert!(Cli::default().text("--help").await?.contains("Exit codes"));
    assert!(Cli::default().text("completions bash").await?.contains("--starts-with"));
    Cli::default().fails("status", 2, "NETABASE_INVITE").await
}

#[tokio::test]
async fn every_argument_has_help() -> Result {
    let overview = Cli::default().text("--help").await?;
    let commands = overview.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let commands: Vec<&str> =
        commands.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help").collect();
    assert!(commands.contains(&"import"), "{overview}");
    for command in commands {
        let help = Cli::default().text(&format!("{command} -h")).await?;
        let lines: Vec<&str> = help.lines().collect();
        let is_argument = |line: &str| ["  <", "  [", "  -", "      -"].iter().any(|start| line.starts_with(start));
        for (at, line) in lines.iter().enumerate().filter(|(_, line)| is_argument(line)) {
            // The help follows after two spaces, or in the next line.
            let below = || lines.get(at + 1).copied().filter(|next| !is_argument(next));
            let text = line.trim().split_once("  ").map(|(_, text)| text).or_else(below).unwrap_or_default();
            assert!(text.trim_start().starts_with(char::is_alphabetic), "`{command}` has no help for `{line}`");
        }
    }
    Ok(())
}
