//! Rules belong to the cluster: a node that starts without them serves only admins.

use std::path::Path;
use std::time::Duration;

use netabase::http::Api;
use netabase::prelude::*;
use netabase::{Cause, ClientRules, Tuning};
use netabase_tests::machine::{Machine, addresses_of, shut_down, start_all};
use netabase_tests::{Draft, Note, free_port, wait_until};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);

/// The token is the id of the only note that its user may read. Nobody may write.
fn rules() -> ClientRules<Note, u64> {
    ClientRules::new(|token: &str| token.parse().ok()).allow_reads(|user: &u64, note: &Note| note.id == *user)
}

async fn connect(invite: &Invite, token: &str) -> netabase::Result<Netabase<Note>> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(5));
    Netabase::connect(invite.clone()).token(token).tuning(tuning).await
}

/// Returns the ids of the notes that a new client of the user 1 gets.
async fn readable(invite: &Invite) -> netabase::Result<Vec<u64>> {
    let client = connect(invite, "1").await?;
    let notes = client.query(Note::all()).await?;
    client.shutdown().await?;
    Ok(notes.iter().map(|note| note.id).collect())
}

#[track_caller]
fn assert_rules_are_missing<T: std::fmt::Debug>(result: netabase::Result<T>) {
    let Err(Error::Network { reason }) = &result else { panic!("{result:?}") };
    assert_eq!(reason.cause(), Some(&Cause::RulesMissing), "{reason}");
}

/// Such a replica once ignored all tokens, so each user who reached it read and removed everything.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_without_the_rules_serves_only_admins() -> Result {
    let machines = Machine::several(2);
    let server = machines[0].start().client_rules(rules()).await?;
    server.put_records([1, 2].map(Note::of)).await?;
    let replica = machines[1].start().join(server.invite(Role::Learner).await?).await?;
    let users = replica.shared_invite(Role::Client, HOUR).await?;
    let admins = replica.shared_invite(Role::Admin, HOUR).await?;

    // Each client chooses a node.
    for _ in 0..10 {
        assert_eq!(readable(&users).await?, [1]);
    }
    let refused = connect(&users, "no number").await;
    assert!(matches!(refused, Err(Error::NotAuthorized { .. })), "{refused:?}");
    let api = Api::new(replica.json()?).with_client_rules();
    assert!(matches!(api, Err(Error::Configuration { option: "client_rules", .. })), "{api:?}");

    server.shutdown().await?;
    assert_rules_are_missing(connect(&users, "1").await);
    connect(&admins, "").await?.shutdown().await?;

    // Its own files say so, without any peer.
    replica.shutdown().await?;
    let replica = machines[1].start().without_waiting().await?;
    assert_rules_are_missing(connect(&users, "1").await);

    replica.shutdown().await?;
    let replica = machines[1].start().client_rules(rules()).without_waiting().await?;
    connect(&users, "1").await?.shutdown().await?;
    Ok(replica.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_with_rules_takes_all_users_from_the_others() -> Result {
    let machines = Machine::several(3);
    let founders = addresses_of(&machines);
    let mut nodes = start_all(&machines, &founders).await?;
    nodes[0].put_records([1, 2].map(Note::of)).await?;
    let users = nodes[0].shared_invite(Role::Client, HOUR).await?;
    let running = connect(&users, "1").await?;
    assert_eq!(running.linearizable().count(Note::all()).await?, 2);

    for machine in &machines {
        nodes.remove(0).shutdown().await?;
        nodes.push(machine.start().founders(founders.clone()).client_rules(rules()).await?);

        wait_until(async || matches!(running.count(Note::all()).await, Ok(1))).await;
        assert!(matches!(running.put_record(Note::of(3)).await, Err(Error::NotAuthorized { .. })));
        assert_eq!(readable(&users).await?, [1]);
    }
    Ok(shut_down([running].into_iter().chain(nodes)).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_needs_its_rules_or_their_explicit_removal() -> Result {
    let root = tempfile::tempdir()?;
    let (backup, restored) = (root.path().join("backup"), root.path().join("restored"));
    let start = |directory: &Path| Netabase::<Note>::start().data_dir(directory).listen("/ip4/127.0.0.1/tcp/0");
    let original = start(&root.path().join("original")).client_rules(rules()).await?;
    original.put_records([1, 2].map(Note::of)).await?;
    original.backup(&backup).await?;
    original.shutdown().await?;
    Netabase::<Note>::restore(&backup, &restored).await?;

    let node = start(&restored).await?;
    assert_eq!(node.count(Note::all()).await?, 2);
    assert_rules_are_missing(connect(&node.shared_invite(Role::Client, HOUR).await?, "1").await);
    node.shutdown().await?;

    let both = start(&restored).client_rules(rules()).without_client_rules().await;
    assert!(matches!(both, Err(Error::Configuration { option: "without_client_rules", .. })), "{both:?}");

    let node = start(&restored).without_client_rules().await?;
    assert_eq!(readable(&node.shared_invite(Role::Client, HOUR).await?).await?, [1, 2]);
    node.shutdown().await?;

    let node = start(&restored).client_rules(rules()).await?;
    assert_eq!(readable(&node.shared_invite(Role::Client, HOUR).await?).await?, [1]);
    Ok(node.shutdown().await?)
}

/// A copy from before the rules exchanges records with each node, and greets none for that.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_the_rules_exchanges_nothing_with_a_copy() -> Result {
    let (root, address) = (tempfile::tempdir()?, format!("/ip4/127.0.0.1/tcp/{}", free_port()));
    let start = || Netabase::<Draft>::start().data_dir(root.path().join("node")).listen(&address);
    let node = start().await?;
    let invite = node.invite(Role::Client).await?;
    let connect = || Netabase::<Draft>::connect(invite.clone()).data_dir(root.path().join("app"));
    connect().await?.shutdown().await?;
    node.shutdown().await?;
    start().client_rules(ClientRules::new(|_: &str| Some(()))).await?.shutdown().await?;

    let node = start().await?;
    node.put_record(Draft { id: 1 }).await?;
    let app = connect().await?;
    app.put_record(Draft { id: 2 }).await?;
    // An audit uses the same channel as the exchange, and names the nodes that refuse it.
    wait_until(async || app.audit().await.is_ok_and(|audit| audit.skipped == [node.peer_id()])).await;
    assert_eq!((app.count(Draft::all()).await?, node.count(Draft::all()).await?), (1, 1));
    node.shutdown().await?;

    let node = start().without_client_rules().await?;
    for db in [&app, &node] {
        wait_until(async || matches!(db.count(Draft::all()).await, Ok(2))).await;
    }
    app.shutdown().await?;
    Ok(node.shutdown().await?)
}
