//! Outcomes of requests are kept in log order, up to the bound, and survive a restart.

use std::sync::Arc;

use super::*;
use crate::command::Applied;
use crate::storage::{MemoryEngine, Store};

fn id(n: u8) -> RequestId {
    RequestId([n; 16])
}

fn log_position(round: u64) -> LogPosition {
    LogPosition { round, position: 0 }
}

/// Executes the request in a round of its own.
fn done(store: &mut Store, requests: &mut Requests, n: u8) {
    let round = store.applied() + 1;
    let outcome = Ok(Applied::new(round, false));
    let rows = requests.record(&id(n).returning(vec![n]), log_position(round), outcome).expect("it encodes");
    let mut draft = store.draft();
    draft.write(rows);
    draft.install(round).expect("in-memory read");
}

fn known(store: &Store) -> Vec<u8> {
    let is_known = |n: &u8| {
        let recorded = recorded(&store.view(), id(*n), RequestOwner::Unknown).expect("it reads");
        recorded.is_some_and(|recorded| recorded.outcome.is_ok() && recorded.value == [*n][..])
    };
    (1..=9).filter(is_known).collect()
}

#[test]
fn the_oldest_outcomes_are_discarded_first_also_after_a_restart() {
    let engine = Arc::new(MemoryEngine::default());
    let mut store = Store::open(engine.clone()).expect("the store opens");
    let mut requests = Requests::load(&store.view(), 3).expect("it reads");
    for n in [9, 1, 5] {
        done(&mut store, &mut requests, n);
    }
    assert_eq!(known(&store), [1, 5, 9]);
    done(&mut store, &mut requests, 2);
    assert_eq!(known(&store), [1, 2, 5]);
    let flush = store.begin_flush().expect("there is something");
    drop(store.end_flush(flush.run([]).expect("the flush succeeds")).expect("a flush is running"));

    // Reopened with a smaller bound, as after a change of the limit: the surplus is discarded with the next request.
    let mut store = Store::open(engine).expect("the store opens");
    let mut requests = Requests::load(&store.view(), 2).expect("it reads");
    assert_eq!(known(&store), [1, 2, 5]);
    done(&mut store, &mut requests, 7);
    assert_eq!(known(&store), [2, 7]);
}
