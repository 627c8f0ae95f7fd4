//! Peers that are not founders: the nodes answer none of their messages.

use bytes::Bytes;
use libp2p::Multiaddr;

use super::cluster::AttackedCluster;
use super::voter::FounderCredentials;
use crate::command::{BatchBuilder, Command, Entry, EntryId};
use crate::consensus::message::{Accepted, ForwardRequest, HeartbeatRequest, PaxosAnswer, PaxosRequest, SyncRequest};
use crate::consensus::tests::fake_voter::encoded_greeting;
use crate::network::{self, Channel, Identity, NetworkConfig, NetworkEvent, NetworkLimits, Sockets};
use crate::testing::isolated::isolated;

const CONNECTIONS: usize = 3;

/// Returns every message that could do harm, as the true voter would send it.
pub(super) fn inputs(credentials: &FounderCredentials, round: u64) -> Vec<(&'static str, Channel, Bytes)> {
    let mut batch = BatchBuilder::new();
    assert!(batch.push(&Command::Open { nonce: [8; 16] }.encode()));
    let entry = Entry { id: EntryId::from_bytes([8; 24]), body: batch.finish() };
    let ballot = credentials.own_ballot_above(1_000);
    let paxos = |request: PaxosRequest| (Channel::Paxos, credentials.wrap(request).encode().unwrap());
    let row = Accepted { round, ballot, entry: entry.clone() };
    let open = Command::Open { nonce: [8; 16] }.encode().as_bytes().clone();
    [
        ("a greeting", (Channel::Heartbeat, encoded_greeting(credentials.greeting()))),
        ("a prepare", paxos(PaxosRequest::Prepare { round, ballot })),
        (
            "a prepare under the greatest ballot",
            paxos(PaxosRequest::Prepare { round, ballot: credentials.own_greatest_ballot() }),
        ),
        ("a poll", paxos(PaxosRequest::Prepare { round, ballot: 0 })),
        ("a proposal", paxos(PaxosRequest::Propose { round, ballot, entry: entry.clone() })),
        ("a far proposal", paxos(PaxosRequest::Propose { round: round + 10_000_000, ballot, entry: entry.clone() })),
        ("a commit", paxos(PaxosRequest::Commit { round, ballot, entry: entry.clone() })),
        ("a far commit", paxos(PaxosRequest::Commit { round: round + 10_000_000, ballot, entry: entry.clone() })),
        ("a commit by id", paxos(PaxosRequest::CommitById { round, ballot, id: entry.id })),
        ("an answer", (Channel::Paxos, credentials.wrap(PaxosAnswer::Promise(vec![row])).encode().unwrap())),
        (
            "a heartbeat",
            (
                Channel::Heartbeat,
                credentials.pulse(HeartbeatRequest::Heartbeat {
                    ballot,
                    decided: round,
                    synced_by_all_round: round,
                    comparison: None,
                    synced_rounds: Vec::new(),
                }),
            ),
        ),
        ("a pre-vote request", (Channel::Heartbeat, credentials.pulse(HeartbeatRequest::PreVote))),
        ("a command", (Channel::Forward, credentials.wrap(ForwardRequest::Commands(vec![open])).encode().unwrap())),
        (
            "a request for rows",
            (Channel::Sync, credentials.wrap(SyncRequest::Rows { from: 1, bytes_max: 1 << 20 }).encode().unwrap()),
        ),
    ]
    .into_iter()
    .map(|(what, (channel, bytes))| (what, channel, bytes))
    .collect()
}

/// Connects strangers at the address with these protocols. They send the messages of the true voter, but prove another identity.
async fn strangers_over(cluster: &mut AttackedCluster, protocols: &str) {
    let applied = cluster.applied().await;
    for place in [0, 1] {
        let peer = cluster.peers()[place];
        let listening = cluster.nodes[place].status().await.unwrap().listen_addresses;
        let is_wanted = |address: &Multiaddr| address.protocol_stack().eq(protocols.split('/'));
        let address = listening.into_iter().find(is_wanted).unwrap();
        for _ in 0..CONNECTIONS {
            let inputs = inputs(&cluster.voter.credentials, applied + 1);
            let config = NetworkConfig {
                keypair: Identity::generate().keypair().clone(),
                listen: Vec::new(),
                peers: vec![(peer, vec![address.clone()])],
                key: None,
                limits: NetworkLimits::default(),
                sockets: Sockets::System,
            };
            let (network, mut events, driver) = network::start(config).await.unwrap();
            let driver = tokio::spawn(driver);
            let mut connections = 0;
            while connections < 3 {
                match events.recv().await.unwrap() {
                    NetworkEvent::Connected(_) => {
                        connections += 1;
                        let asked = inputs.iter().map(|(what, channel, bytes)| {
                            let answer =
                                network.request(peer, *channel, bytes.clone(), std::time::Duration::from_secs(5));
                            async move { (what, answer.await) }
                        });
                        for (what, answer) in futures::future::join_all(asked).await {
                            assert!(answer.is_err(), "a stranger's {what} was answered over {protocols}");
                        }
                    }
                    NetworkEvent::Disconnected(_) => {}
                    NetworkEvent::Request(request) => panic!("a stranger received a request: {request:?}"),
                }
            }
            driver.abort();
            cluster.assert_works_after(&format!("a stranger over {protocols}")).await;
        }
    }
}

#[test]
fn strangers_over_tcp_are_refused() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        strangers_over(&mut cluster, "ip4/tcp").await;
        cluster.end().await;
    });
}

#[test]
fn strangers_over_websocket_are_refused() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        strangers_over(&mut cluster, "ip4/tcp/ws").await;
        cluster.end().await;
    });
}

#[test]
fn strangers_over_quic_are_refused() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        strangers_over(&mut cluster, "ip4/udp/quic-v1").await;
        cluster.end().await;
    });
}
