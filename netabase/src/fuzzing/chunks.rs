//! A snapshot that arrives in pieces, with wrong pieces, restarts and power cuts. It must be built exactly if all of
//! its bytes have arrived and are correct.

use std::sync::Arc;

use super::archive::{pack, valid_file};
use super::input::Input;
use super::sample::{CLUSTER, SESSION, catalog, entry, execute, flush, founders, note, open, put};
use crate::cluster::Epoch;
use crate::command::Command;
use crate::consensus::fuzz::is_next_chunk;
use crate::consensus::{Incoming, Installation};
use crate::machine::{CHUNK_BYTES, SnapshotId};
use crate::node::fuzz::Receiver;
use crate::storage::MemoryEngine;
use crate::testing::Unsynced;

const OPERATIONS_MAX: usize = 40;

thread_local! {
    static LARGE: (SnapshotId, Vec<u8>) = large();
}

/// Returns a snapshot of three pieces, since a large record, its index row and its change are in it.
fn large() -> (SnapshotId, Vec<u8>) {
    let mut machine = open(Arc::new(MemoryEngine::default()));
    machine.apply(1, &entry(&[Command::Open { nonce: [1; 16] }])).expect("reads cannot fail");
    assert_eq!(SESSION.round, 1);
    let command = execute(1, 1, put(&note(1, "large", &[3; 800_000])).into());
    machine.apply(2, &entry(&[command])).expect("reads cannot fail");
    flush(&mut machine);

    let (id, bytes) = pack(&machine);
    assert_eq!(bytes.len().div_ceil(CHUNK_BYTES), 3);
    (id, bytes)
}

pub fn chunks(data: &[u8]) {
    let mut input = Input::new(data);
    let (id, bytes) = if input.byte() % 8 == 7 { LARGE.with(Clone::clone) } else { valid_file() };
    let mut receiver = Receiver::new(CLUSTER, catalog(), founders());
    let mut incoming: Option<(SnapshotId, Box<dyn Incoming>)> = None;
    // The bytes that were accepted for the current snapshot, and every state of a part file so far: a power cut may
    // undo a removal.
    let mut accepted = (id, Vec::new());
    let mut all_accepted: Vec<(SnapshotId, Vec<u8>)> = Vec::new();
    for _ in 0..OPERATIONS_MAX {
        if input.is_empty() {
            return;
        }
        match input.byte() % 10 {
            0 => {
                let id = offered(id, &mut input);
                if let Ok(begun) = receiver.files().receive(id) {
                    let kept = receiver.part();
                    assert_eq!(begun.received(), kept.len() as u64);
                    assert!(begun.received() <= id.bytes);
                    let was_accepted = all_accepted.iter().any(|(of, bytes)| *of == id && bytes.starts_with(&kept));
                    assert!(kept.is_empty() || was_accepted, "resumed with bytes that were never accepted");
                    accepted = (id, kept);
                    incoming = Some((id, begun));
                }
            }
            choice @ 1..=5 => {
                let Some((id, begun)) = &mut incoming else { continue };
                let piece = piece(choice, &bytes, begun.received(), &mut input);
                let hash = *blake3::hash(&piece).as_bytes();
                if is_next_chunk(*id, begun.received(), &piece, &hash) && begun.append(&piece).is_ok() {
                    accepted.1.extend_from_slice(&piece);
                    assert_eq!(begun.received(), accepted.1.len() as u64);
                    all_accepted.push(accepted.clone());
                }
            }
            6 => incoming = None,
            7 => {
                incoming = None;
                receiver.files().discard().expect("writes cannot fail");
                accepted.1.clear();
            }
            8 => {
                incoming = None;
                let unsynced = match input.byte() % 3 {
                    0 => Unsynced::Lost,
                    1 => Unsynced::Kept,
                    _ => Unsynced::Torn { seed: u64::from(input.byte()) },
                };
                receiver.disks.power_cut(unsynced);
                receiver = receiver.restarted(CLUSTER);
            }
            _ => {
                incoming = None;
                let right = accepted.0 == id && receiver.part() == bytes;
                let built = receiver.files().build(accepted.0);
                assert_eq!(built.is_ok(), right, "{built:?}");
                if right {
                    return check_installed(&receiver, id);
                }
            }
        }
    }
}

/// Returns the snapshot that a peer offers: mostly the right one.
fn offered(id: SnapshotId, input: &mut Input<'_>) -> SnapshotId {
    match input.byte() % 8 {
        0 => SnapshotId { round: input.number(), ..id },
        1 => SnapshotId { hash: [input.byte(); 32], ..id },
        2 => SnapshotId { bytes: input.number(), ..id },
        3 => SnapshotId { bytes: u64::from(input.byte()), ..id },
        _ => id,
    }
}

fn piece(choice: u8, bytes: &[u8], here: u64, input: &mut Input<'_>) -> Vec<u8> {
    let from = usize::try_from(here).unwrap_or(usize::MAX).min(bytes.len());
    let mut piece = bytes[from..bytes.len().min(from.saturating_add(CHUNK_BYTES))].to_vec();
    match choice {
        // The right bytes.
        1..=3 => {}
        // The right length, with a wrong byte.
        4 => {
            let at = input.below(piece.len());
            if let Some(byte) = piece.get_mut(at) {
                *byte ^= input.byte();
            }
        }
        // Any length.
        _ => {
            piece.truncate(input.below(CHUNK_BYTES));
            piece.extend_from_slice(input.block());
        }
    }
    piece
}

fn check_installed(receiver: &Receiver, id: SnapshotId) {
    let installation = Installation { round: id.round, epoch: Epoch(0), chosen: 0, ballot: 0, rebuilds: false };
    let machine = receiver.files().install(installation).expect("the snapshot was built");
    assert_eq!(machine.applied(), id.round);
    let hash = machine.state().hash().expect("reads cannot fail");
    drop(machine);
    receiver.files().finish().expect("writes cannot fail");
    assert_eq!(receiver.open().state().hash().expect("reads cannot fail"), hash);
}
