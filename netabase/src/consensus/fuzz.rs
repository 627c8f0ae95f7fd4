//! Fuzz targets for the messages of voters. Decoding never panics, decoded messages survive a round trip, and the guard
//! handles every message.

use std::fmt::Debug;

use bytes::Bytes;
use libp2p::PeerId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::checkpoint::{Checkpoint, CheckpointComparison};
use super::guard::{Guard, OPEN_ROUNDS_MAX, ROUNDS_AHEAD};
use super::id::{Ballot, Epoch, Incarnation, Round, Voters};
use super::log::LastSeen;
use super::message::{
    Accepted, Condition, Envelope, ForwardAnswer, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage,
    HeartbeatRequest, InquiryAnswer, JoinAnswer, JoinRequest, LeaderRequest, PaxosAnswer, PaxosRequest, Recall,
    SyncAnswer, SyncRequest,
};
use crate::cluster::{Admission, Founder, Genesis, Inquiry};
use crate::cluster::{Stall, StallCause};
use crate::command::{EncodedCommand, Entry};
use crate::machine::{SnapshotId, Sum};
use crate::network::ClusterId;
use crate::schema::{RecordId, Summary, codec};

pub(crate) use super::log::fuzz as log;
pub(crate) use super::snapshot_files::is_next_chunk;

/// The number of message kinds.
pub(crate) const KINDS: u8 = 8;

const APPLIED: Round = 10;
const ENTRY_BYTES_MAX: usize = 1 << 10;

/// Decodes a message of this kind. Returns the entries and commands that pass the guard.
pub(crate) fn message(kind: u8, bytes: &[u8]) -> (Vec<Entry>, Vec<Bytes>) {
    let (mut entries, mut commands) = (Vec::new(), Vec::new());
    match kind % KINDS {
        0 => entries.extend(within(bytes).and_then(request)),
        1 => entries.extend(within(bytes).into_iter().flat_map(answer)),
        2 => drop(plain::<HeartbeatMessage<HeartbeatRequest>>(bytes)),
        3 => {
            if let Some(HeartbeatMessage::JoinAnswer(answer)) = plain::<HeartbeatMessage<HeartbeatAnswer>>(bytes)
                && let JoinAnswer::Admitted(admission) = *answer
            {
                let _ = admission.genesis.voters();
            }
        }
        4 => {
            if let Some(ForwardRequest::Commands(forwarded)) = within(bytes) {
                commands.extend(forwarded.into_iter().filter(|bytes| EncodedCommand::check(bytes.clone()).is_ok()));
            }
        }
        5 => drop(within::<ForwardAnswer>(bytes)),
        6 => drop(within::<SyncRequest>(bytes)),
        _ => {
            if let Some(SyncAnswer::Rows { rows, .. }) = within(bytes) {
                entries.extend(rows.into_iter().map(|row| row.entry));
            }
        }
    }
    entries.retain(|entry| voters_guard(|guard| guard.entry(entry)).is_ok());
    (entries, commands)
}

/// Returns voters that are the same in every run.
fn peers() -> Vec<PeerId> {
    let key = |byte: u8| libp2p::identity::Keypair::ed25519_from_bytes([byte; 32]).expect("any 32 bytes are a key");
    [1, 2, 3].map(|byte| key(byte).public().to_peer_id()).to_vec()
}

fn voters_guard<T>(look: impl FnOnce(&Guard<'_>) -> T) -> T {
    thread_local! {
        static VOTERS: Voters = Voters::new(peers());
    }
    VOTERS.with(|voters| look(&Guard { voters, applied: APPLIED, ballot: 7, entry_bytes_max: ENTRY_BYTES_MAX }))
}

fn request(request: PaxosRequest) -> Option<Entry> {
    let (round, ballot, entry) = match request {
        PaxosRequest::Prepare { round, ballot } | PaxosRequest::CommitById { round, ballot, .. } => {
            (round, ballot, None)
        }
        PaxosRequest::Propose { round, ballot, entry } | PaxosRequest::Commit { round, ballot, entry } => {
            (round, ballot, Some(entry))
        }
    };
    let sender = |voters: &Voters| voters.owner(ballot).copied();
    let passes = voters_guard(|guard| {
        let from = sender(guard.voters).expect("three voters own every ballot");
        guard.request(&from, round, ballot).is_ok()
    });
    assert!(!passes || (ballot > 0 && round <= APPLIED + ROUNDS_AHEAD));
    entry.filter(|_| passes)
}

fn answer(answer: PaxosAnswer) -> Vec<Entry> {
    match answer {
        PaxosAnswer::Promise(rows) => {
            let passes = voters_guard(|guard| guard.promise(5, 9, &rows).is_ok());
            assert!(!passes || (rows.len() <= OPEN_ROUNDS_MAX && rows.iter().all(|row| row.ballot <= 9)));
            rows.into_iter().filter(|_| passes).map(|row| row.entry).collect()
        }
        PaxosAnswer::Converged { entry, .. } => entry.into_iter().collect(),
        _ => Vec::new(),
    }
}

fn plain<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    let message: T = codec::decode(bytes).ok()?;
    let again = codec::encode(&message).expect("a decoded message can be encoded");
    assert_eq!(codec::decode::<T>(&again).expect("an encoded message can be decoded"), message);
    Some(message)
}

fn within<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    plain::<Envelope<T>>(bytes).map(|envelope| envelope.body)
}

/// Returns one message of each shape, with its kind.
pub(crate) fn seeds(entry: &Entry, commands: Vec<Bytes>) -> Vec<(u8, Vec<u8>)> {
    let (round, ballot, id) = (11, 8 as Ballot, entry.id);
    let entry = || entry.clone();
    let row = || Accepted { round, ballot, entry: entry() };
    let snapshot = SnapshotId { round: 12, hash: [4; 32], bytes: 1 << 21 };
    let life = Some(Incarnation([3; 16]));
    let me = peers()[0].to_bytes();
    let schema = Summary::from_versions(&[("note", 1, "abcd"), ("note", 2, "ef01")]);
    let greeting = Greeting {
        cluster: ClusterId([1; 16]),
        epoch: Epoch(2),
        incarnation: Incarnation([2; 16]),
        start: 12,
        schema: schema.clone(),
        is_eventual: [(crate::schema::RecordId(5), true)].into(),
        record_bytes_max: 1 << 20,
        counted: 5,
        remembered: life,
        seen: Some(LastSeen { incarnation: Incarnation([3; 16]), start: 11, durable: 9 }),
        applied: 10,
        has_rules: true,
    };
    let records = [(RecordId::named("note"), 1)].into();
    let founder = |peer| Founder { peer, incarnation: Incarnation([2; 16]) };
    let founders = peers().into_iter().map(founder).collect();
    let genesis = Genesis { cluster: ClusterId([1; 16]), founders, records };
    let address = "/ip4/10.0.0.1/tcp/4710".parse().expect("a valid address");
    let admission = Admission { genesis, peers: vec![(peers()[0], vec![address])], applied: 10 };
    let inquiry = Inquiry {
        incarnation: Incarnation([2; 16]),
        founders: peers(),
        schema: schema.clone(),
        record_bytes_max: 1 << 20,
    };
    let join_request =
        JoinRequest { cluster: ClusterId([1; 16]), member: me.clone(), schema, record_bytes_max: Some(1 << 20) };
    let checkpoint = Checkpoint { round: 8, sum: Sum::default() };
    let mut seeds = Vec::new();
    let mut add = |kind: u8, bytes: Result<Vec<u8>, codec::CodecError>| seeds.push((kind, bytes.expect("it is valid")));
    add(0, sealed(PaxosRequest::Prepare { round, ballot }));
    add(0, sealed(PaxosRequest::Propose { round, ballot, entry: entry() }));
    add(0, sealed(PaxosRequest::Commit { round, ballot, entry: entry() }));
    add(0, sealed(PaxosRequest::CommitById { round, ballot, id }));
    add(1, sealed(PaxosAnswer::Promise(vec![row(), Accepted { round: 12, ..row() }])));
    add(1, sealed(PaxosAnswer::Supplanted { ballot }));
    add(1, sealed(PaxosAnswer::Converged { ballot, entry: Some(entry()) }));
    add(2, codec::encode(&HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(greeting))));
    add(2, codec::encode(&HeartbeatMessage::<HeartbeatRequest>::JoinRequest(Box::new(join_request))));
    add(
        2,
        codec::encode(&HeartbeatMessage::InEpoch(envelope(HeartbeatRequest::Heartbeat {
            ballot,
            decided: 10,
            synced_by_all_round: 9,
            comparison: Some(CheckpointComparison::Agreed(checkpoint)),
            synced_rounds: vec![9, 8, 9],
        }))),
    );
    add(
        2,
        codec::encode(&HeartbeatMessage::InEpoch(envelope(HeartbeatRequest::TransferLeadership {
            ballot,
            decided: 10,
        }))),
    );
    add(
        3,
        codec::encode(&HeartbeatMessage::InEpoch(envelope(HeartbeatAnswer::Heartbeat {
            promised: 8,
            applied: 10,
            durable: 9,
            checkpoints: vec![checkpoint],
            clock_ms: 1_795_000_000_000,
        }))),
    );
    let recall = Recall { admission: admission.clone(), incarnation: Incarnation([2; 16]), is_led: true };
    add(2, codec::encode(&HeartbeatMessage::<HeartbeatRequest>::Inquiry(Box::new(inquiry.clone()))));
    add(2, codec::encode(&HeartbeatMessage::<HeartbeatRequest>::Recall(Box::new(recall))));
    add(3, codec::encode(&HeartbeatMessage::<HeartbeatAnswer>::InquiryAnswer(Box::new(InquiryAnswer::New(inquiry)))));
    add(3, codec::encode(&HeartbeatMessage::<HeartbeatAnswer>::JoinAnswer(Box::new(JoinAnswer::Admitted(admission)))));
    add(
        3,
        codec::encode(&HeartbeatMessage::<HeartbeatAnswer>::JoinAnswer(Box::new(JoinAnswer::Invalid(
            "it is used".into(),
        )))),
    );
    add(4, sealed(ForwardRequest::Commands(commands)));
    add(4, sealed(ForwardRequest::Operator(LeaderRequest::CheckLeave(peers()[0]))));
    add(5, sealed(ForwardAnswer::NotLeader));
    add(5, sealed(ForwardAnswer::Refused { reason: "it is the last".into() }));
    add(6, sealed(SyncRequest::Rows { from: 11, bytes_max: 1 << 20 }));
    add(6, sealed(SyncRequest::Chunk { id: snapshot, offset: 1 << 20 }));
    add(7, sealed(SyncAnswer::Rows { rows: vec![row()], through: 11 }));
    add(7, sealed(SyncAnswer::Snapshot(snapshot)));
    add(7, sealed(SyncAnswer::Chunk { bytes: Bytes::from_static(b"piece"), hash: [6; 32] }));

    let node = libp2p::PeerId::from_bytes(&me).expect("it is the id of a peer");
    let stalls = vec![Stall { node, cause: StallCause::OpenRound { round: 11 } }];
    let probe = HeartbeatRequest::Probe(Condition { reached_voters: 0b101, stalls, ..Condition::default() });
    add(2, codec::encode(&HeartbeatMessage::InEpoch(envelope(probe))));
    add(4, sealed(ForwardRequest::Operator(LeaderRequest::MoveTo(node))));
    add(7, sealed(SyncAnswer::UnderWay));
    add(7, sealed(SyncAnswer::Removed { as_of: 12 }));
    seeds
}

fn envelope<T>(body: T) -> Envelope<T> {
    Envelope { cluster: ClusterId([1; 16]), epoch: Epoch(2), incarnation: Incarnation([2; 16]), start: 12, body }
}

fn sealed<T: Serialize>(body: T) -> Result<Vec<u8>, codec::CodecError> {
    codec::encode(&envelope(body))
}
