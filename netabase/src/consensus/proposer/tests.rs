//! Tests the leader's queue: when it opens rounds, and how it handles the result of each append.

use bytes::Bytes;

use super::*;
use crate::command::{Batch, Command, EntryIds, SessionId, Write};
use crate::schema::RecordId;

fn leading() -> Proposer {
    let mut proposer = Proposer::new(&Memory::default());
    proposer.lead();
    proposer
}

fn entries() -> EntryFactory {
    EntryFactory::new(EntryIds::new([7; 16]))
}

fn command(number: u64, bytes: usize) -> EncodedCommand {
    let write = Write::Put { record: RecordId(1), value: Bytes::from(vec![0; bytes]) };
    Command::Execute { session: SessionId { round: 1, position: 0 }, number, floor: 0, action: write.into() }.encode()
}

/// Returns the numbers of the commands in an entry.
fn numbers(proposal: &Proposal) -> Vec<u64> {
    let batch = Batch::decode(&proposal.entry.body).unwrap();
    let number = |command: &Command| match command {
        Command::Execute { number, .. } => *number,
        other => panic!("not a write: {other:?}"),
    };
    batch.commands.iter().map(number).collect()
}

/// Queues just enough commands for another round, and opens it.
fn open_round(proposer: &mut Proposer, now: Instant, entries: &EntryFactory) -> Proposal {
    let enough = (proposer.open() * BATCH_COMMANDS_MIN).max(1);
    push(proposer, 0..enough as u64);
    proposer.next(now, entries).expect("there are enough commands for a round")
}

fn push(proposer: &mut Proposer, numbers: std::ops::Range<u64>) {
    let commands: Vec<EncodedCommand> = numbers.map(|number| command(number, 10)).collect();
    proposer.push(commands.into_iter()).unwrap();
}

#[test]
fn queued_commands_become_one_entry() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    assert!(proposer.next(now, &entries).is_none());
    push(&mut proposer, 0..3);
    push(&mut proposer, 3..5);
    let proposal = proposer.next(now, &entries).unwrap();
    assert_eq!(numbers(&proposal), [0, 1, 2, 3, 4]);
    assert!(proposer.next(now, &entries).is_none());
    assert_eq!(proposer.open(), 1);
    assert!(proposer.on_appended(now, proposal.number, AppendOutcome::Chosen(1)));
    assert_eq!((proposer.open(), proposer.queued.used_bytes()), (0, 0));
}

/// Each open round raises the number of commands that the next one needs. A large command is enough by itself. If no
/// round is open, one command is enough.
#[test]
fn each_open_round_needs_more_queued_commands() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    open_round(&mut proposer, now, &entries);
    let second = BATCH_COMMANDS_MIN as u64;
    push(&mut proposer, 0..second - 1);
    assert!(proposer.next(now, &entries).is_none());
    push(&mut proposer, second - 1..second);
    assert_eq!(numbers(&proposer.next(now, &entries).unwrap()).len(), BATCH_COMMANDS_MIN);
    proposer.push(std::iter::once(command(0, BATCH_BYTES_MIN))).unwrap();
    assert!(proposer.next(now, &entries).is_some());
    push(&mut proposer, 0..1);
    assert!(proposer.next(now, &entries).is_none());
    for number in 0..3 {
        assert!(proposer.on_appended(now, number, AppendOutcome::Chosen(number)));
    }
    assert!(proposer.next(now, &entries).is_some());
}

#[test]
fn at_most_a_window_of_rounds_is_open() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    let mut tickets = Vec::new();
    for _ in 0..WINDOW {
        tickets.push(open_round(&mut proposer, now, &entries));
    }
    push(&mut proposer, 1_000..1_300);
    assert!(proposer.next(now, &entries).is_none());
    assert_eq!(proposer.oldest(now + Duration::from_secs(3)), Duration::from_secs(3));
    assert!(proposer.on_appended(now, tickets[4].number, AppendOutcome::Chosen(5)));
    let waited: Vec<u64> = (1_000..1_300).collect();
    assert_eq!(numbers(&proposer.next(now, &entries).unwrap()), waited, "they were queued meanwhile");
    assert!(proposer.next(now, &entries).is_none());
}

#[test]
fn commands_that_were_not_chosen_are_proposed_first() {
    for appended in [AppendOutcome::Railroaded, AppendOutcome::Converged] {
        let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
        push(&mut proposer, 0..3);
        let proposal = proposer.next(now, &entries).unwrap();
        push(&mut proposer, 3..5);
        assert!(proposer.on_appended(now, proposal.number, appended));
        let again = proposer.next(now, &entries).unwrap();
        assert_eq!(numbers(&again), [0, 1, 2, 3, 4]);
        assert_ne!(again.entry.id, proposal.entry.id, "an id is never used for two entries");
        assert!(proposer.on_appended(now, proposal.number, appended), "a repeated result has no effect");
        assert!(proposer.next(now, &entries).is_none());
    }
}

#[test]
fn a_failed_round_is_retried_immediately_then_with_pauses() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    push(&mut proposer, 0..1);
    let proposal = proposer.next(now, &entries).unwrap();
    assert!(proposer.on_appended(now, proposal.number, AppendOutcome::NoQuorum), "it still leads");
    let mut at = now;
    for pause in [50, 100, 200, 400, 800, 1_000, 1_000] {
        assert_eq!(proposer.retry_at(), Some(at));
        assert!(at == now || proposer.next(at - Duration::from_millis(1), &entries).is_none());
        let closing = proposer.next(at, &entries).unwrap();
        assert_eq!(numbers(&closing), [0_u64; 0], "a no-op: the command is in the round that failed");
        assert!(proposer.next(at, &entries).is_none(), "one at a time");
        assert!(proposer.on_appended(at, closing.number, AppendOutcome::NoQuorum));
        at += Duration::from_millis(pause);
    }
    let closing = proposer.next(at, &entries).unwrap();
    // The no-op got a new round, so every round below it is decided.
    assert!(proposer.on_appended(at, closing.number, AppendOutcome::Chosen(9)));
    assert_eq!(proposer.retry_at(), None);
    assert!(proposer.next(at + RETRY_MAX, &entries).is_none());
}

#[test]
fn a_no_op_that_loses_its_round_closes_one_round() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    for _ in 0..2 {
        open_round(&mut proposer, now, &entries);
    }
    for number in 0..2 {
        assert!(proposer.on_appended(now, number, AppendOutcome::NoQuorum));
    }
    for left in [1, 0] {
        let closing = proposer.next(now, &entries).unwrap();
        assert!(proposer.on_appended(now, closing.number, AppendOutcome::Railroaded));
        assert_eq!(proposer.failed_rounds, left);
    }
    assert_eq!(proposer.retry_at(), None);
}

/// A retry was due while every round was open, so the member looped without a pause.
#[test]
fn no_retry_is_due_while_no_round_is_free() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    let failed_rounds = open_round(&mut proposer, now, &entries);
    let mut open = Vec::new();
    for _ in 1..WINDOW {
        open.push(open_round(&mut proposer, now, &entries));
    }
    assert!(proposer.on_appended(now, failed_rounds.number, AppendOutcome::NoQuorum));
    assert_eq!(proposer.retry_at(), Some(now));
    proposer.next(now, &entries).unwrap();
    assert_eq!(proposer.open(), WINDOW);
    assert_eq!(proposer.retry_at(), None);
    assert!(proposer.on_appended(now, open[0].number, AppendOutcome::Chosen(3)));
    assert!(proposer.retry_at().is_some());
}

#[test]
fn a_lost_append_ends_the_leadership() {
    for appended in [AppendOutcome::Lost, AppendOutcome::InstanceEnded] {
        let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
        push(&mut proposer, 0..1);
        let first = proposer.next(now, &entries).unwrap();
        let second = open_round(&mut proposer, now, &entries);
        push(&mut proposer, 2..3);
        assert!(!proposer.on_appended(now, first.number, appended));
        proposer.step_down();
        assert!(proposer.next(now, &entries).is_none());
        assert_eq!(proposer.open(), 1, "the open append still returns");
        assert!(proposer.on_appended(now, second.number, AppendOutcome::Chosen(2)));
        assert_eq!(proposer.open(), 0);
        proposer.reset();
        assert_eq!(proposer.oldest(now), Duration::ZERO);
    }
}

/// An append failed after its leader had stepped down, and left a retry that was due forever. The member looped without
/// a pause.
#[test]
fn failed_rounds_are_left_to_the_next_leader() {
    let (mut proposer, entries, now) = (leading(), entries(), Instant::now());
    let proposal = open_round(&mut proposer, now, &entries);
    proposer.step_down();
    assert!(proposer.on_appended(now, proposal.number, AppendOutcome::NoQuorum));
    assert_eq!(proposer.retry_at(), None);
    proposer.lead();
    assert!(proposer.next(now, &entries).is_none());
}

#[test]
fn the_queue_is_bounded_and_takes_all_commands_or_none() {
    let mut proposer = leading();
    push(&mut proposer, 0..QUEUE_COMMANDS as u64 - 1);
    let two = [command(0, 1), command(1, 1)];
    assert_eq!(proposer.push(two.iter().cloned()), Err(ProposerFull));
    assert_eq!(proposer.queue.len(), QUEUE_COMMANDS - 1);
    assert_eq!(proposer.push(two[..1].iter().cloned()), Ok(()));
    assert_eq!(proposer.push(two[..1].iter().cloned()), Err(ProposerFull));

    let mut proposer = leading();
    let large = command(0, proposer.queued.bytes_max() + 1);
    assert_eq!(proposer.push(std::iter::once(large.clone())), Ok(()));
    assert_eq!(proposer.push(std::iter::once(large)), Err(ProposerFull));
    proposer.step_down();
    assert_eq!(proposer.queued.used_bytes(), 0);
}

#[test]
fn the_callers_of_a_chosen_round_share_the_next_one() {
    let (mut proposer, entries, start) = (leading(), entries(), Instant::now());
    let first = open_round(&mut proposer, start, &entries);
    push(&mut proposer, 1..3);
    let now = start + Duration::from_millis(2);
    proposer.on_appended(now, first.number, AppendOutcome::Chosen(1));
    assert!(proposer.next(now, &entries).is_none());
    assert_eq!(proposer.delayed_until(), Some(now + Duration::from_millis(1)));
    push(&mut proposer, 3..4);
    assert_eq!(numbers(&proposer.next(now, &entries).unwrap()), [1, 2, 3]);
    assert_eq!(proposer.delayed_until(), None);
}
