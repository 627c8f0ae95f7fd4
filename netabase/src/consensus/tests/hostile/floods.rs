//! Messages that are too many, too large or undecodable, on every channel.

use bytes::Bytes;
use futures::stream::{self, StreamExt};

use super::cluster::AttackedCluster;
use crate::command::{COMMANDS_MAX, Command, SessionId, Write, owned_entry_bytes_max};
use crate::consensus::message::{Accepted, ForwardAnswer, ForwardRequest, SyncAnswer, SyncRequest};
use crate::consensus::tests::fake_voter::{HostileAnswer, NodeRequest, decode_body};
use crate::network::Channel;
use crate::schema::RecordId;
use crate::testing::isolated::{isolated, isolated_simulation};

#[test]
fn undecodable_bytes_are_refused_on_every_channel() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        let mut pattern = 1_u32;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            pattern = pattern.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (pattern >> 24) as u8
        })
        .take(60_000)
        .collect();
        for channel in Channel::ALL {
            for bytes in [&noise[..0], &noise[..1], &noise[..], &[0; 40], &[0xff; 40_000], &[1; 500]] {
                let answers = cluster.voter.ask_both(channel, Bytes::copy_from_slice(bytes)).await;
                assert_eq!(answers, [None, None], "{channel:?}, {} bytes", bytes.len());
            }
            cluster.assert_works_after(&format!("noise on {channel:?}")).await;
        }
        // A frame above the limit of its channel closes the connection, and the voter opens another one.
        for channel in [Channel::Heartbeat, Channel::Forward] {
            let bytes = if channel == Channel::Heartbeat { 100 << 10 } else { 8 << 20 };
            cluster.voter.ask_both(channel, vec![0; bytes].into()).await;
            cluster.assert_works_after(&format!("a frame over the limit on {channel:?}")).await;
            cluster.voter.wait_until_greeted().await;
        }
        cluster.end().await;
    });
}

fn put(session: SessionId, value_bytes: usize) -> Bytes {
    let write = Write::Put { record: RecordId(1), value: vec![1; value_bytes].into() };
    Command::Execute { session, number: u64::MAX, floor: u64::MAX, action: write.into() }.encode().as_bytes().clone()
}

#[test]
fn invalid_forwarded_commands_are_refused() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        let session = SessionId { round: u64::MAX, position: u32::MAX };
        let fits = owned_entry_bytes_max(1 << 20);
        let open = Command::Open { nonce: [1; 16] }.encode().as_bytes().clone();
        for (what, refused, commands) in [
            ("nothing", false, Vec::new()),
            ("commands that do not decode", true, vec![Bytes::from_static(b"\xff\xff")]),
            ("one that does not decode among others", true, vec![open.clone(), Bytes::new(), open.clone()]),
            ("too many", true, vec![open.clone(); COMMANDS_MAX + 1]),
            ("one far over the limit", true, vec![put(session, 2 << 20)]),
            ("one just over the limit", true, vec![Bytes::from([&put(session, 0)[..], &vec![1; fits]].concat())]),
            ("one as large as an entry", true, vec![exactly(session, fits)]),
            ("one of an unknown session", false, vec![put(session, 10)]),
            ("the end of an unknown session", false, vec![Command::Close { session }.encode().as_bytes().clone()]),
            ("a record that does not decode", false, vec![put(SessionId { round: 1, position: 0 }, 100)]),
        ] {
            let leader = cluster.leader().await;
            let payload = cluster.voter.credentials.wrap(ForwardRequest::Commands(commands)).encode().unwrap();
            for (place, answer) in cluster.voter.ask_both(Channel::Forward, payload).await.into_iter().enumerate() {
                let answer: ForwardAnswer = decode_body(&answer.expect("the node answers"));
                if place == leader && cluster.leader().await == leader {
                    let taken = answer == ForwardAnswer::Taken;
                    assert_eq!(taken, !refused, "{what}: {answer:?}");
                } else {
                    assert!(answer != ForwardAnswer::Taken || place != leader, "{what}: {answer:?}");
                }
            }
            cluster.assert_works_after(&format!("forwarded: {what}")).await;
        }
        cluster.end().await;
    });
}

/// Returns a command of this many bytes.
fn exactly(session: SessionId, bytes: usize) -> Bytes {
    put(session, bytes - put(session, 0).len())
}

#[test]
fn a_flood_of_forwarded_commands_does_not_stop_writes() {
    isolated(async || {
        let mut cluster = AttackedCluster::over_sockets().await;
        let commands = vec![put(SessionId { round: 1, position: 0 }, 10); COMMANDS_MAX];
        let payload = cluster.voter.credentials.wrap(ForwardRequest::Commands(commands)).encode().unwrap();
        let leader = cluster.peers()[cluster.leader().await];
        let asked = stream::iter(0..16).map(|_| cluster.voter.ask(leader, Channel::Forward, payload.clone()));
        asked.buffer_unordered(30).collect::<Vec<_>>().await;
        cluster.assert_works_after("sixteen times as many commands as fit into an entry").await;
        cluster.end().await;
    });
}

#[test]
fn impossible_catch_up_requests_and_answers_do_no_harm() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (from, bytes_max) in [(0, 0), (0, u64::MAX), (u64::MAX, u64::MAX), (u64::MAX / 2, 1), (1, u64::MAX), (1, 0)]
        {
            let payload = cluster.voter.credentials.wrap(SyncRequest::Rows { from, bytes_max }).encode().unwrap();
            for answer in cluster.voter.ask_both(Channel::Sync, payload).await {
                let SyncAnswer::Rows { rows, .. } = decode_body(&answer.expect("the node answers")) else {
                    panic!("no rows")
                };
                assert!(rows.iter().zip(0..).all(|(row, after)| row.round == from + after));
            }
            cluster.assert_works_after(&format!("a page from {from} of {bytes_max} bytes")).await;
        }
        let entry =
            crate::command::Entry { id: crate::command::EntryId::from_bytes([3; 24]), body: vec![1; 2 << 20].into() };
        let rows = |rounds: Vec<u64>| -> Vec<Accepted> {
            rounds.into_iter().map(|round| Accepted { round, ballot: u64::MAX, entry: entry.clone() }).collect()
        };
        for (what, rows) in
            [("no rows, but a huge last round", rows(vec![])), ("other rounds", rows(vec![0, u64::MAX]))]
        {
            // A node asks for rows only if it believes that it lags, so the greeting claims a large applied round.
            cluster.voter.answer_with(move |credentials, asked| match asked {
                NodeRequest::Sync(_) => Some(HostileAnswer::Payload(
                    credentials
                        .wrap(SyncAnswer::Rows { rows: rows.clone(), through: u64::MAX / 2 - 1 })
                        .encode()
                        .unwrap(),
                )),
                _ => None,
            });
            let mut claim = cluster.voter.credentials.greeting();
            claim.applied = 1 << 40;
            cluster.voter.greet_both(claim).await;
            cluster.assert_works_after("a greeting that claims missing rounds").await;
            cluster.voter.depose(cluster.applied().await + 1).await;
            cluster.assert_works_after(&format!("pages of {what}")).await;
        }
        cluster.end().await;
    });
}
