//! D11: `apply` never fails. A refused command is an outcome, and an unreadable entry has no effect.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::harness::{Harness, item, open_session_entry, passive, put_entry, session};
use crate::command::{Command, Write};
use crate::consensus::fixture::{batch, entry_of};
use crate::consensus::message::PaxosAnswer;
use crate::error::Error;
use crate::schema::{Record, RecordId};
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::{simulated, until};

/// A record with a unique index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
struct Badge {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    name: String,
}

#[test]
fn d11_a_unique_violation_is_an_outcome_on_every_node() {
    simulated(async || {
        let cluster = Cluster::<Badge>::start(3).await.unwrap();
        cluster.node(0).put_record(Badge { id: 1, name: "ada".into() }).await.unwrap();
        for node in 0..3 {
            let refused = cluster.node(node).put_record(Badge { id: 2, name: "ada".into() }).await.unwrap_err();
            assert!(
                matches!(&refused, Error::UniqueViolation { record, index } if record == "badge" && index == "name")
            );
            assert!(!refused.may_have_happened());
            let exists = cluster.node(node).insert_record(Badge { id: 1, name: "bob".into() }).await.unwrap_err();
            assert!(matches!(exists, Error::AlreadyExists { .. }));
        }
        cluster.node(1).put_record(Badge { id: 2, name: "bob".into() }).await.unwrap();
        cluster.converged().await.unwrap();
        for node in 0..3 {
            assert_eq!(cluster.node(node).status().await.unwrap().paxos_restarts, 0);
            assert_eq!(cluster.node(node).count(Badge::all()).await.unwrap(), 2);
        }
        cluster.shutdown().await.unwrap();
    });
}

#[test]
fn d11_an_unreadable_entry_does_not_stop_the_node() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let leader = &peers[0];
        let record = RecordId::of_member::<Item, Item>();
        let unreadable = Write::Put { record, value: Bytes::from_static(&[0xff; 9]) };
        let unknown = Write::Put { record: RecordId(1), value: Bytes::from_static(b"?") };
        let nothing_there = Write::Remove { record, key: Bytes::from_static(b"not a key") };
        let write =
            |number, write: Write| Command::Execute { session: session(2), number, floor: 0, action: write.into() };
        let entries = [
            entry_of(1, Bytes::from_static(b"not a batch")),
            open_session_entry(2),
            batch(3, &[write(0, unreadable), write(1, unknown), write(2, nothing_there)]),
            entry_of(4, Bytes::new()),
            put_entry(5, session(1), 0, &item(4)),
            put_entry(6, session(2), 3, &item(5)),
        ];
        for (round, entry) in (1..).zip(&entries) {
            assert_eq!(leader.commit(round, 4, entry).await, Ok(PaxosAnswer::Committed));
        }
        until(|| harness.applied() == 6).await;
        assert_eq!(
            harness.handle().stale().get_record::<Item>(4_u64).await.unwrap(),
            None,
            "a command of an unknown session was applied"
        );
        assert_eq!(harness.handle().stale().get_record::<Item>(5_u64).await.unwrap(), Some(item(5)));
        let status = harness.handle().status().await.unwrap();
        assert_eq!((status.paxos_restarts, status.applied_round), (0, 6));
        assert!(matches!(leader.prepare(7, 4).await, Ok(PaxosAnswer::Promise(_))), "the node still votes");
    });
}
