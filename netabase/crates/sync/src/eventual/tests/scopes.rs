//! How a member numbers the writes of a scope.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::eventual::local_copy::{CopyRole, LocalCopy, RowOutcome};
use crate::eventual::row::{Content, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::schema::{Catalog, Counter, Key as _, Record, RecordId, merge};
use crate::storage::MemoryEngine;
use crate::{NetabaseSchema, clock};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Tally {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    count: Counter,
}

#[test]
fn a_member_that_repeats_a_write_for_its_scope_does_not_beat_the_next_one() -> Result<()> {
    let first = HybridTime::of_clock(clock::now_ms());
    for writer in [1, u64::MAX / 2, u64::MAX - (1 << 50)].map(WriterId) {
        let copy = LocalCopy::open(Arc::new(MemoryEngine::default()), &Catalog::of::<Tally>()?, usize::MAX)?;
        let mut copy = copy.with_role(CopyRole::Member);
        let mut batch = copy.begin();
        for sequence in 1..=20 {
            let written = Tally { team: 1, title: sequence.to_string(), ..Tally::default() };
            let value = merge::plain(&written.__encode()?.into()).expect("it has plain fields");
            let content = Content::PlainFields { generation: Generation::default(), value };
            let timestamp = Timestamp { time: HybridTime(first.0 + sequence), writer };
            let row =
                Row::new(RecordId::named(Tally::NAME), written.key().to_bytes().into(), timestamp, sequence, content);
            assert_eq!(batch.merge(&row)?, RowOutcome::Stored);
        }
        let repeated = batch.install()?.pop().expect("the member has repeated the writes");
        assert!(repeated.timestamp.writer > writer && repeated.timestamp.time.0 == first.0 + 20, "{repeated:?}");
    }
    Ok(())
}
