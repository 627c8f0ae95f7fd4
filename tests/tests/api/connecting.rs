//! Clients over TCP: they connect with an invite, return with their key, and switch to another member.

use std::path::Path;
use std::time::Duration;

use netabase::{ClientRules, Error, Identity, Netabase, NetabaseSchema, Record as _, Role};
use netabase_tests::{DEADLINE, Draft, Note, record, wait_until};
use tempfile::TempDir;

fn note(id: u64) -> Note {
    Note { id, writer: "one".into(), text: format!("text {id}") }
}

fn address() -> String {
    format!("/ip4/127.0.0.1/tcp/{}", netabase_tests::free_port())
}

async fn found_cluster(directory: &Path) -> netabase::Result<Netabase<Note>> {
    Netabase::<Note>::start().data_dir(directory).listen(address()).await
}

fn refusal_reason<T: std::fmt::Debug>(result: netabase::Result<T>) -> String {
    match result {
        Err(Error::InvalidInvite { reason }) => reason,
        other => panic!("expected an invalid invite: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invite_admits_one_client_which_returns_with_its_key() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let db = found_cluster(&directory.path().join("a")).await?;
    db.put_record(note(1)).await?;
    let (invite, key) = (db.invite(Role::Client).await?, directory.path().join("keys/app.key"));
    let app = Netabase::<Note>::connect(invite.to_string().parse()?).identity_file(&key).await?;
    assert_eq!(app.get_record::<Note>(1).await?, Some(note(1)));
    app.put_record(note(2)).await?;
    assert_eq!(app.status().await?.role, Role::Client);
    assert!(
        matches!(app.invite(Role::Reader).await, Err(Error::InvalidCall { .. })),
        "only members may create invites"
    );
    let known = app.peer_id();
    app.shutdown().await?;

    let again = Netabase::<Note>::connect(invite.clone()).identity_file(&key).await?;
    assert_eq!(again.peer_id(), known);
    assert_eq!(again.query(Note::all()).await?.len(), 2);
    refusal_reason(Netabase::<Note>::connect(invite.clone()).await);
    let twice = Netabase::<Note>::connect(invite.clone()).identity_file(&key).identity(Identity::generate()).await;
    assert!(matches!(twice, Err(Error::Configuration { option: "identity", .. })), "{twice:?}");
    let voter = refusal_reason(Netabase::<Note>::connect(db.invite(Role::Voter).await?).await);
    assert!(voter.contains("client"), "{voter}");

    let reader = Netabase::<Note>::connect(db.invite(Role::Reader).await?).await?;
    assert_eq!(reader.get_record::<Note>(2).await?, Some(note(2)));
    assert!(matches!(reader.put_record(note(3)).await, Err(Error::NotAuthorized { .. })));

    // A removed client is no longer served.
    db.remove_member(known).await?;
    let removed = async {
        loop {
            match again.get_record::<Note>(1).await {
                Ok(_) => tokio::task::yield_now().await,
                Err(error) => return error,
            }
        }
    };
    let removed = tokio::time::timeout(Duration::from_secs(5), removed).await.expect("the client is refused in time");
    assert!(matches!(removed, Error::Removed), "{removed}");
    assert!(matches!(again.put_record(note(4)).await, Err(Error::Removed)));
    assert!(matches!(again.transaction(async |_| Ok(())).await, Err(Error::Removed)));
    again.shutdown().await?;
    reader.shutdown().await?;
    db.shutdown().await
}

record!(OtherNote(name = "note") { text: Vec<String> });

/// Regression test: the admission with a personal invite asked for every stored type and version, unlike the greeting.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_app_with_fewer_record_types_is_admitted() -> netabase::Result<()> {
    record!(OldTask(name = "task") {});
    record!(Task(name = "task") { #[netabase(since = 2)] due: u64 });

    #[derive(NetabaseSchema)]
    enum Server {
        Task(Task),
        Note(OtherNote),
    }

    let directory = TempDir::new().expect("a temporary directory can be created");
    let db = Netabase::<Server>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    db.put_record(Task { id: 1, due: 7 }).await?;
    let app = Netabase::<OldTask>::connect(db.invite(Role::Client).await?).await?;
    assert_eq!(app.linearizable().query(OldTask::all()).await?, [OldTask { id: 1 }]);
    app.shutdown().await?;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_another_schema_is_refused() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let db = found_cluster(directory.path()).await?;
    let other = Netabase::<OtherNote>::connect(db.invite(Role::Client).await?).await;
    assert!(matches!(other, Err(Error::SchemaMismatch { .. })), "{other:?}");
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_switches_to_a_member_that_its_invite_does_not_name() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let a = found_cluster(&directory.path().join("a")).await?;
    // The invite contains the address of one member only.
    let members_file = directory.path().join("members");
    let app = Netabase::<Note>::connect(a.invite(Role::Client).await?.with_members_file(&members_file)).await?;
    app.put_record(note(1)).await?;
    let mut nodes = vec![a];
    for name in ["b", "c"] {
        let invite = nodes[0].invite(Role::Voter).await?;
        let start = Netabase::<Note>::start().data_dir(directory.path().join(name)).listen(address());
        nodes.push(start.join(invite).await?);
    }
    let mut changes = app.watch(Note::all()).from_round(1).await?;
    wait_until(async || app.status().await.is_ok_and(|status| status.voters().count() == 3)).await;
    // The file shows when the client has received the addresses of the others.
    let names_all = |members: String| nodes.iter().all(|node| members.contains(&node.peer_id().to_string()));
    wait_until(async || std::fs::read_to_string(&members_file).is_ok_and(names_all)).await;
    nodes.remove(0).shutdown().await?;
    app.put_record(note(2)).await?;
    assert_eq!(app.query(Note::all()).await?, [note(1), note(2)]);
    for id in [1, 2] {
        let change =
            tokio::time::timeout(Duration::from_secs(20), changes.next()).await.expect("the change arrives in time");
        assert_eq!(change.expect("the watch continues")?.key().0, id);
    }
    app.shutdown().await?;
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_copy_remembers_the_members_that_joined_later() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let start = |name: &str| Netabase::<Draft>::start().data_dir(directory.path().join(name)).listen(address());
    let first = start("first").await?;
    let invite = first.invite(Role::Client).await?;
    let connect = || Netabase::<Draft>::connect(invite.clone()).data_dir(directory.path().join("app"));
    let app = connect().await?;
    let second = start("second").join(first.invite(Role::Learner).await?).await?;
    second.put_record(Draft { id: 1 }).await?;
    wait_until(|| async { app.get_record::<Draft>(1).await.is_ok_and(|draft| draft.is_some()) }).await;
    wait_until(async || {
        app.status().await.is_ok_and(|status| status.connections.iter().flat_map(|it| &it.route).count() == 2)
    })
    .await;
    app.shutdown().await?;
    first.shutdown().await?;

    second.put_record(Draft { id: 2 }).await?;
    let app = connect().await?;
    wait_until(|| async { app.get_record::<Draft>(2).await.is_ok_and(|draft| draft.is_some()) }).await;
    app.shutdown().await?;
    second.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_whose_key_is_lost_sends_its_writes_with_a_new_invite() -> netabase::Result<()> {
    let (directory, address) = (TempDir::new().expect("a temporary directory can be created"), address());
    let start = || Netabase::<Draft>::start().data_dir(directory.path().join("node")).listen(&address);
    let connect = |invite| Netabase::<Draft>::connect(invite).data_dir(directory.path().join("app"));
    let node = start().await?;
    let used = node.invite(Role::Client).await?;
    let app = connect(used.clone()).await?;
    node.shutdown().await?;
    app.put_record(Draft { id: 1 }).await?;
    app.shutdown().await?;
    std::fs::remove_file(directory.path().join("app/identity.key")).expect("the client has a key file");

    let node = start().await?;
    refusal_reason(connect(used).await);
    let fresh = node.invite(Role::Client).await?;
    let app = connect(fresh.clone()).await?;
    wait_until(|| async { node.get_record::<Draft>(1).await.is_ok_and(|draft| draft.is_some()) }).await;
    app.shutdown().await?;
    node.shutdown().await?;
    // With the new key, it starts without a connection again.
    connect(fresh).await?.shutdown().await
}

/// The client was admitted before there were rules, and does not check them. So only the node can refuse the exchange.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_rules_exchanges_nothing_with_an_older_copy() -> netabase::Result<()> {
    let (directory, address) = (TempDir::new().expect("a temporary directory can be created"), address());
    let start = || Netabase::<Draft>::start().data_dir(directory.path().join("node")).listen(&address);
    let node = start().await?;
    let invite = node.invite(Role::Client).await?;
    let connect = || Netabase::<Draft>::connect(invite.clone()).data_dir(directory.path().join("app"));
    connect().await?.shutdown().await?;
    node.shutdown().await?;

    let node = start().client_rules(ClientRules::new(|_: &str| Some(()))).await?;
    node.put_record(Draft { id: 1 }).await?;
    let app = connect().await?;
    app.put_record(Draft { id: 2 }).await?;
    // An audit uses the same channel as the exchange, and names the nodes that refuse it.
    wait_until(|| async { app.audit().await.is_ok_and(|audit| audit.skipped == [node.peer_id()]) }).await;
    assert_eq!((app.count(Draft::all()).await?, node.count(Draft::all()).await?), (1, 1));
    app.shutdown().await?;
    node.shutdown().await
}

const HOUR: Duration = Duration::from_secs(3_600);

/// `NETABASE_CLIENT_RESTARTS` (60) sets the number of clients.
#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_shared_invite_leave_nothing_in_the_cluster() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let db = found_cluster(directory.path()).await?;
    let invite = db.shared_invite(Role::Client, HOUR).await?.to_string();
    let members = async || {
        Ok::<_, Error>(db.status().await?.members.into_iter().map(|member| member.peer_id).collect::<Vec<_>>())
    };
    let before = members().await?;
    let restarts = std::env::var("NETABASE_CLIENT_RESTARTS").ok().and_then(|number| number.parse().ok()).unwrap_or(60);
    // More of them run at the same time than one identity may have connections.
    let mut running = std::collections::VecDeque::new();
    for id in 0..restarts {
        let job = Netabase::<Note>::connect(invite.parse()?).await?;
        job.put_record(note(id)).await?;
        running.push_back(job);
        running.drain(..running.len().saturating_sub(12));
    }
    assert_eq!(db.count(Note::all()).await?, restarts);
    assert_eq!(members().await?, before);
    assert_eq!(db.status().await?.refused.connections, 0);
    let removed = db.remove_member(running[0].peer_id()).await;
    assert!(matches!(removed, Err(Error::InvalidCall { .. })), "a client has become a member: {removed:?}");
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_invite_survives_its_node_and_ends_when_it_expires_or_is_revoked() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let first = found_cluster(&directory.path().join("a")).await?;
    let invite = first.shared_invite(Role::Client, HOUR).await?;
    let tuning = netabase::Tuning::default().request_timeout(Duration::from_secs(2));
    let job = Netabase::<Note>::connect(invite.clone()).tuning(tuning).await?;
    refusal_reason(Netabase::<Note>::connect(invite.clone()).identity(Identity::generate()).await);
    assert!(matches!(first.shared_invite(Role::Voter, HOUR).await, Err(Error::InvalidCall { .. })));

    let start = Netabase::<Note>::start().data_dir(directory.path().join("b")).listen(address());
    let second = start.join(first.invite(Role::Voter).await?).await?;
    wait_until(async || job.status().await.is_ok_and(|status| status.members.iter().all(|member| member.connected)))
        .await;
    second.remove_member(first.peer_id()).await?;
    wait_until(async || first.failure().is_some() && job.put_record(note(1)).await.is_ok()).await;

    let brief = second.shared_invite(Role::Reader, Duration::from_secs(5)).await?;
    let reader = Netabase::<Note>::connect(brief.clone()).tuning(tuning).await?;
    assert!(matches!(reader.put_record(note(2)).await, Err(Error::NotAuthorized { .. })));
    second.revoke(&invite).await?;
    assert!(job.get_record::<Note>(1).await.is_err());
    wait_until(async || reader.get_record::<Note>(1).await.is_err_and(|error| error.to_string().contains("expired")))
        .await;
    assert!(refusal_reason(Netabase::<Note>::connect(brief).await).contains("expired"));
    second.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_learns_that_it_is_slowed_down() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let limits = netabase::NetworkLimits::default().requests_per_second_max(10);
    let db = Netabase::<Note>::start().data_dir(directory.path()).listen(address()).network_limits(limits).await?;
    let client = Netabase::<Note>::connect(db.invite(Role::Client).await?).await?;
    let mut events = client.events();
    let slowed_down =
        async { while !matches!(events.next().await.expect("the client runs"), netabase::Event::SlowedDown { .. }) {} };
    let reads = async { while client.get_record::<Note>(1).await.is_ok() {} };
    tokio::select! {
        reported = tokio::time::timeout(DEADLINE, slowed_down) => reported.expect("the event arrives in time"),
        () = reads => panic!("a read has failed"),
    }
    assert!(db.status().await?.refused.too_fast > 0);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_shared_invite_do_not_share_their_login() -> netabase::Result<()> {
    let directory = TempDir::new().expect("a temporary directory can be created");
    let rules =
        ClientRules::new(|token: &str| token.parse::<u64>().ok()).allow_reads(|user, note: &Note| note.id == *user);
    let db = Netabase::<Note>::start().data_dir(directory.path()).listen(address()).client_rules(rules).await?;
    db.put_records([note(1), note(2)]).await?;
    let invite = db.shared_invite(Role::Reader, HOUR).await?;
    let connect = |user: &str| Netabase::<Note>::connect(invite.clone()).token(user);
    for (user, client) in [(1, connect("1").await?), (2, connect("2").await?)] {
        assert_eq!(client.query(Note::all()).await?, [note(user)]);
    }
    db.shutdown().await
}
