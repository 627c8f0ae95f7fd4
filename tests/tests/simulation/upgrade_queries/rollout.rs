//! Compares each kind of read with a scan of all records, in each phase of a rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation, limit_batches};
use netabase::{Agreed, Query, Record, RecordOf, Result, Schema};
use netabase_tests::deploy;

use super::{Converted, Old, Renamed, event, soon};

/// A query, with the keys of a record in its index.
struct Case<R: Record> {
    by: fn(Range<u64>) -> Query<R>,
    keys: fn(&R) -> Vec<u64>,
    range: Range<u64>,
}

impl<R: Program> Case<R> {
    fn query(&self) -> Query<R> {
        (self.by)(self.range.clone())
    }

    fn keys_in_range(&self, record: &R) -> BTreeSet<u64> {
        (self.keys)(record).into_iter().filter(|key| self.range.contains(key)).collect()
    }

    /// Returns the result for these records, which are sorted by key.
    fn expected(&self, all: &[R]) -> Vec<R> {
        let mut selected = Vec::from_iter(all.iter().filter(|record| !self.keys_in_range(record).is_empty()).cloned());
        selected.sort_by_key(|record| self.keys_in_range(record).pop_first());
        selected
    }
}

trait Program: Schema + RecordOf<Self> + Agreed + Clone + Debug + PartialEq {
    fn cases() -> [Case<Self>; 3];
    fn of(old: Old) -> Self;
}

impl Program for Old {
    fn cases() -> [Case<Self>; 3] {
        [
            Case { by: Self::by_at, keys: |it| vec![it.at], range: 3..7 },
            Case { by: Self::by_room, keys: |it| vec![it.room], range: 1..3 },
            Case { by: Self::by_tags, keys: |it| it.tags.clone(), range: 2..6 },
        ]
    }

    fn of(old: Old) -> Self {
        old
    }
}

impl Program for Converted {
    fn cases() -> [Case<Self>; 3] {
        [
            Case { by: Self::by_at, keys: |it| vec![it.at], range: 3_000..7_000 },
            Case { by: Self::by_room, keys: |it| vec![it.room], range: 1..3 },
            Case { by: Self::by_tags, keys: |it| it.tags.clone(), range: 2..6 },
        ]
    }

    fn of(old: Old) -> Self {
        old.into()
    }
}

impl Program for Renamed {
    fn cases() -> [Case<Self>; 3] {
        [
            Case { by: Self::by_room, keys: |it| vec![it.room], range: 3..7 },
            Case { by: |range| Self::by_hall(range.start..), keys: |it| vec![it.hall], range: 1..u64::MAX },
            Case { by: Self::by_labels, keys: |it| it.labels.clone(), range: 2..6 },
        ]
    }

    fn of(Old { id, at, room, tags }: Old) -> Self {
        Renamed { id, room: at, hall: room, labels: tags }
    }
}

async fn check_reads<R: Program>(db: &Netabase<R>) -> Result<()> {
    let all = db.linearizable().query(R::all()).await?;
    for case in R::cases() {
        let mut expected = case.expected(&all);
        assert_eq!(db.query(case.query()).await?, expected);
        assert_eq!(db.count(case.query()).await?, expected.len() as u64);
        assert_eq!(db.count(R::all().and(case.query())).await?, expected.len() as u64);
        assert_eq!(db.query(case.query().after_record(&expected[1])).await?, expected[2..]);
        let query = case.query();
        assert_eq!(db.transaction(async |tx| tx.query(query.clone()).await).await?.1, expected);

        let mut groups = BTreeMap::new();
        for key in all.iter().flat_map(|record| case.keys_in_range(record)) {
            *groups.entry(key).or_insert(0) += 1;
        }
        assert_eq!(db.count_by::<u64, R>(case.query()).await?, Vec::from_iter(groups));

        expected.sort_by_key(|record| (case.keys_in_range(record).pop_last(), record.key()));
        expected.reverse();
        let mut token = None;
        for records in expected.chunks(5) {
            let page = db.page(case.query().reverse().limit(5), token).await?;
            assert_eq!(page.records, records);
            token = page.next;
        }
        assert_eq!(token, None);
    }
    Ok(())
}

/// Writes two records, of which a watch, a transaction and a removal must find one.
async fn check_writes<R: Program>(db: &Netabase<R>) -> Result<()> {
    let [case, ..] = R::cases();
    let inside = R::of(Old { at: 50, ..event(100) });
    let key = (case.keys)(&inside)[0];
    let query = (case.by)(key..key + 1);

    let mut watch = db.watch(query.clone()).await?;
    db.put_record(R::of(Old { at: 4, ..event(2) })).await?;
    let write = db.transaction(async |tx| {
        tx.put_record(inside.clone())?;
        tx.count(query.clone()).await
    });
    assert_eq!(write.await?.1, 1, "a transaction finds its own write");
    assert_eq!(soon(watch.next()).await.flatten().expect("a change")?.key(), inside.key());
    assert_eq!(db.remove_records(query).await?, 1);
    Ok(())
}

async fn check<R: Program>(db: &Netabase<R>) -> Result<()> {
    check_writes(db).await?;
    check_reads(db).await
}

async fn roll_out<R: Program>(batch_size: usize) -> Result<()> {
    limit_batches(batch_size);
    let mut cluster = Cluster::<Old>::start(3).await?;
    cluster.node(0).put_records((0..20).map(event)).await?;
    let old_client = cluster.client().await?;
    let client = cluster.client_with::<R>().await?;
    let [case, ..] = R::cases();
    let mut live = client.live(case.query()).await?;
    check(&client).await?;

    let node = deploy::<R>(&mut cluster, 0).await?;
    for id in [20, 21] {
        check(&node).await?;
        check(&client).await?;
        check(&old_client).await?;
        // Until now, the conversion has changed no tag.
        old_client.put_record(Old { tags: vec![14], ..event(id) }).await?;
    }

    // Both clients now have a member with the new program.
    deploy::<R>(&mut cluster, 1).await?;
    cluster.stop(2).await?;
    cluster.leader().await?;
    check(&client).await?;
    check(&old_client).await?;
    old_client.shutdown().await?;

    cluster.restart(2).await?;
    let mut mixed_checks = 0;
    for id in 0.. {
        let status = node.status().await?.records.remove(0);
        node.put_record(R::of(Old { at: id % 8, ..event(id % 10) })).await?;
        check(&node).await?;
        check(&client).await?;
        if status.oldest == Some(2) {
            break;
        }
        mixed_checks += u32::from(status.active == Some(2));
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert!(mixed_checks > 0, "some reads found records of both versions");

    let mut shown = Vec::new();
    while let Some(result) = soon(live.next()).await.flatten() {
        shown = result?;
    }
    assert_eq!(shown, case.expected(&client.query(R::all()).await?));
    client.shutdown().await?;
    cluster.shutdown().await
}

/// Regression: an index counted as ready while it had the old keys.
#[test]
fn reads_are_right_while_a_conversion_changes_keys() {
    for batch_size in [8, usize::MAX] {
        Simulation::seeds(1).run(async |_| roll_out::<Converted>(batch_size).await);
    }
}

/// Regression: the queries on a renamed field failed for the whole rollout.
#[test]
fn reads_are_right_while_indexes_are_renamed() {
    for batch_size in [8, usize::MAX] {
        Simulation::seeds(1).run(async |_| roll_out::<Renamed>(batch_size).await);
    }
}
