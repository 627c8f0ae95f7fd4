use std::time::Duration;

use futures::poll;
use libp2p::PeerId;

use super::{IndexSource, IndexedReaders, PAUSE, READERS_MAX, ReadQueue, Reads};
use crate::error::Error;
use crate::tasks::time::Instant;

fn waiting(readers: impl IntoIterator<Item = u32>) -> Reads<u32> {
    let mut reads = Reads::default();
    readers.into_iter().for_each(|reader| reads.join(reader));
    reads
}

fn indexed(index: u64, readers: &[u32]) -> Option<IndexedReaders<u32>> {
    Some(IndexedReaders { index, readers: readers.to_vec() })
}

#[test]
fn waiting_readers_share_the_next_request() {
    let now = Instant::now();
    let mut reads = waiting([1, 2]);
    let first = reads.ask_voters(7, 40, 1, 2);
    reads.join(3);
    assert!(!reads.is_due(now), "one request at a time");
    assert_eq!(reads.len(), 3);
    assert_eq!(reads.on_voter_answer(now, first, Some(7), 7), indexed(40, &[1, 2]));
    assert!(reads.is_due(now));
    let second = reads.ask_voters(7, 41, 1, 2);
    assert_eq!(reads.on_voter_answer(now, first, Some(7), 7), None, "a late answer belongs to the first request");
    assert_eq!(reads.on_voter_answer(now, second, Some(6), 7), indexed(41, &[3]));
    assert_eq!(reads.len(), 0);
}

#[test]
fn a_majority_without_greater_ballots_confirms_readers() {
    let now = Instant::now();
    // With five voters, the leader needs two others.
    for (words, confirmed) in [
        (vec![Some(7), Some(3)], true),
        (vec![Some(8), None, Some(7), Some(0)], true),
        (vec![Some(7)], false),
        (vec![Some(7), Some(8), Some(9), None], false),
    ] {
        let mut reads = waiting([1]);
        let number = reads.ask_voters(7, 40, 2, 4);
        let served = words.iter().any(|word| reads.on_voter_answer(now, number, *word, 7).is_some());
        assert_eq!(served, confirmed, "{words:?}");
    }
    let mut reads = waiting([1]);
    let number = reads.ask_voters(7, 40, 1, 2);
    assert_eq!(reads.on_voter_answer(now, number, Some(7), 8), None, "the leader itself has promised a greater ballot");
}

#[test]
fn unconfirmed_readers_retry_in_order_after_a_pause() {
    let now = Instant::now();
    let mut reads = waiting([1, 2]);
    let number = reads.ask_voters(7, 40, 1, 2);
    reads.join(3);
    assert_eq!(reads.on_voter_answer(now, number, None, 7), None);
    assert_eq!(reads.on_voter_answer(now, number, Some(8), 7), None);
    assert_eq!((reads.is_due(now), reads.due()), (false, Some(now + PAUSE)));
    assert!(reads.is_due(now + PAUSE));
    assert_eq!(reads.on_voter_answer(now, number, Some(7), 7), None, "the request is over");
    let number = reads.ask_voters(7, 50, 1, 2);
    assert_eq!(reads.on_voter_answer(now, number, Some(7), 7), indexed(50, &[1, 2, 3]));
}

#[test]
fn another_ballot_or_leader_ends_a_request() {
    let now = Instant::now();
    let (leader, other) = (PeerId::random(), PeerId::random());
    let mut reads = waiting([1]);
    let number = reads.ask_voters(7, 40, 1, 2);
    reads.restart_unless(Some(IndexSource::Voters(7)));
    assert!(!reads.is_due(now));
    reads.restart_unless(Some(IndexSource::Voters(10)));
    assert!(reads.is_due(now), "without a pause");
    assert_eq!(reads.on_voter_answer(now, number, Some(7), 7), None);
    let number = reads.ask_leader(leader);
    assert_eq!(reads.on_voter_answer(now, number, Some(0), 0), None, "the request did not go to the voters");
    reads.restart_unless(Some(IndexSource::Leader(other)));
    assert_eq!(reads.on_index(number, 9), None);
    let number = reads.ask_leader(other);
    reads.on_request_failed(now, number - 1);
    assert_eq!(reads.on_index(number, 9), indexed(9, &[1]));
    reads.join(2);
    let number = reads.ask_leader(other);
    reads.on_request_failed(now, number);
    reads.restart_unless(None);
    assert_eq!(reads.on_index(number, 9), None);
    assert_eq!(reads.due(), Some(now + PAUSE));
}

#[test]
fn a_reader_reads_once_its_index_is_applied() {
    let mut reads = waiting([]);
    reads.wait_for_index(IndexedReaders { index: 5, readers: vec![1] });
    reads.wait_for_index(IndexedReaders { index: 3, readers: vec![2, 3] });
    reads.wait_for_index(IndexedReaders { index: 3, readers: vec![4] });
    assert_eq!(reads.on_applied(2).count(), 0);
    assert_eq!(reads.on_applied(4).collect::<Vec<_>>(), [2, 3, 4]);
    assert_eq!(reads.on_applied(u64::MAX).collect::<Vec<_>>(), [1]);
    assert_eq!(reads.len(), 0);
}

#[test]
fn timed_out_readers_are_removed_in_every_state() {
    let now = Instant::now();
    let mut reads = waiting([1, 2]);
    reads.wait_for_index(IndexedReaders { index: 5, readers: vec![3, 4] });
    let number = reads.ask_voters(7, 40, 1, 2);
    reads.join(5);
    reads.join(6);
    let mut over = reads.take(|reader| *reader % 2 == 0);
    over.sort_unstable();
    assert_eq!(over, [2, 4, 6]);
    assert_eq!(reads.take_waiting(|_| true), [5]);
    assert_eq!(reads.on_voter_answer(now + Duration::from_secs(1), number, Some(7), 7), indexed(40, &[1]));
    assert_eq!(reads.on_applied(5).collect::<Vec<_>>(), [3]);
    assert_eq!(reads.index_waiting(9), None);
}

#[tokio::test]
async fn the_queue_is_bounded_and_ends_with_the_member() {
    let (queue, inbox) = ReadQueue::new(Duration::from_secs(1));
    let mut waiting: Vec<_> = (0..READERS_MAX).map(|_| Box::pin(queue.wait())).collect();
    for reader in &mut waiting {
        assert!(poll!(reader).is_pending());
    }
    assert!(matches!(queue.wait().await, Some(Err(Error::Overloaded { limit: READERS_MAX, .. }))));
    inbox.woken().await;
    assert_eq!(inbox.take(10).len(), 10);
    // The inbox is notified again about the remaining readers.
    inbox.woken().await;
    assert_eq!(inbox.take(READERS_MAX).len(), READERS_MAX - 10);
    // When the inbox is dropped, all readers return, whether they were taken or not.
    let mut late = Box::pin(queue.wait());
    assert!(poll!(&mut late).is_pending());
    drop(inbox);
    assert!(late.await.is_none());
    assert!(queue.wait().await.is_none());
    for reader in waiting {
        assert!(reader.await.is_none());
    }
}
