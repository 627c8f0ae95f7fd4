//! Each transaction gets its turn, and all are serializable.
//!
//! Plain puts and short updates keep a few records busy on all nodes and clients, and never pause for the others. Meanwhile
//! transactions read those records, some of them for seconds, and make 1 to 200 writes. No call may fail.
//!
//! Each write stores the number of its run. A watch gives the order of the writes, in which each run must have read what it did.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Random, Simulation, note};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

const BUSY_CELLS: u64 = 4;
const CELLS: u64 = 220;
/// Its write ends the watch.
const LAST_CELL: u64 = u64::MAX;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Cell {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    shelf: u64,
    run: u64,
}

impl Cell {
    /// A busy cell changes its shelf, so it enters and leaves the result of a query.
    fn new(id: u64, run: u64) -> Cell {
        Cell { id, shelf: if id < BUSY_CELLS { run % 2 } else { 2 }, run }
    }
}

#[derive(Clone, Copy, Debug)]
enum Selection {
    Key(u64),
    KeysBelow(u64),
    RangeBelow(u64),
    Shelf(u64),
}

impl Selection {
    async fn read(self, tx: &Tx<Cell>) -> Result<Vec<Cell>> {
        Ok(match self {
            Selection::Key(id) => tx.get_record::<Cell>(id).await?.into_iter().collect(),
            Selection::KeysBelow(end) => tx.get_records::<Cell>(0..end).await?.into_iter().flatten().collect(),
            Selection::RangeBelow(end) => tx.query(Cell::range(0..end)).await?,
            Selection::Shelf(shelf) => tx.query(Cell::by_shelf(shelf)).await?,
        })
    }

    fn contains(self, cell: &Cell) -> bool {
        match self {
            Selection::Key(id) => cell.id == id,
            Selection::KeysBelow(end) | Selection::RangeBelow(end) => cell.id < end,
            Selection::Shelf(shelf) => cell.shelf == shelf,
        }
    }
}

#[derive(Debug)]
struct Work {
    selections: Vec<Selection>,
    pause: Duration,
    written: std::ops::Range<u64>,
    has_request_id: bool,
}

impl Work {
    fn draw(random: &mut Random) -> Work {
        let reads = 1 + random.below(3);
        let selection = |_| match random.below(5) {
            0 => Selection::KeysBelow(1 + random.below(CELLS)),
            1 => Selection::RangeBelow(1 + random.below(CELLS)),
            2 => Selection::Shelf(random.below(2)),
            _ => Selection::Key(random.below(BUSY_CELLS)),
        };
        let selections = (0..reads).map(selection).collect();

        let pause_ms =
            if random.happens(60) { 1_000 + random.below(2_000) } else { [0, 0, 1, 8, 150][random.index(5)] };
        let writes = [1, 2, 17, 1 + random.below(200), 200][random.index(5)];
        let first = random.below(2 * BUSY_CELLS);
        Work {
            selections,
            pause: Duration::from_millis(pause_ms),
            written: first..first + writes,
            has_request_id: random.happens(300),
        }
    }

    fn update(id: u64, has_request_id: bool) -> Work {
        Work { selections: vec![Selection::Key(id)], pause: Duration::ZERO, written: id..id + 1, has_request_id }
    }
}

struct Run {
    reads: Vec<(Selection, Vec<Cell>)>,
    writes: u64,
}

#[derive(Default)]
struct History {
    numbers: AtomicU64,
    runs: Mutex<BTreeMap<u64, Run>>,
    acknowledged: Mutex<BTreeSet<u64>>,
}

impl History {
    fn add(&self, run: Run) -> u64 {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        self.runs.lock().expect("no call has panicked").insert(number, run);
        number
    }

    fn acknowledge(&self, run: u64) {
        self.acknowledged.lock().expect("no call has panicked").insert(run);
    }

    async fn put(&self, db: &Netabase<Cell>, id: u64) -> Result<()> {
        let run = self.add(Run { reads: Vec::new(), writes: 1 });
        db.put_record(Cell::new(id, run)).await.map(|_| self.acknowledge(run))
    }

    async fn transact(&self, db: &Netabase<Cell>, work: &Work) -> Result<()> {
        let closure = |tx: Tx<Cell>| async move {
            let found = try_join_all(work.selections.iter().map(|selection| selection.read(&tx))).await?;
            if !work.pause.is_zero() {
                sleep(work.pause).await;
            }
            let reads = work.selections.iter().copied().zip(found).collect();
            let run = self.add(Run { reads, writes: work.written.end - work.written.start });
            work.written.clone().try_for_each(|id| tx.put_record(Cell::new(id, run)))?;
            Ok(run)
        };

        let id = u128::from(self.numbers.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
        let result = if work.has_request_id {
            db.request_id(id).fingerprint("contended").transaction(closure).await
        } else {
            db.transaction(closure).await
        };
        result.map(|(_, run)| self.acknowledge(run)).inspect_err(|_| note(format_args!("{work:?} has failed")))
    }

    fn check(self, written: &[Cell]) {
        let runs = self.runs.into_inner().expect("no call has panicked");
        let mut unseen = self.acknowledged.into_inner().expect("no call has panicked");
        let mut cells = BTreeMap::new();
        for of_run in written.chunk_by(|a, b| a.run == b.run) {
            let number = of_run[0].run;
            assert!(unseen.remove(&number), "run {number} was not acknowledged, or has written twice");
            assert_eq!(of_run.len() as u64, runs[&number].writes, "the writes of run {number}");
            for (selection, found) in &runs[&number].reads {
                let present = cells.values().filter(|cell| selection.contains(cell));
                assert!(present.eq(found), "run {number} has read an outdated {selection:?}");
            }
            cells.extend(of_run.iter().map(|cell| (cell.id, cell.clone())));
        }
        assert!(unseen.is_empty(), "the runs {unseen:?} were lost");
    }
}

#[test]
fn each_transaction_gets_its_turn_for_every_seed() {
    Simulation::seeds(4).time_limit(Duration::from_secs(300)).run(async |mut random| {
        let nodes = [1, 3][random.index(2)];
        let cluster = Cluster::<Cell>::start(nodes).await?;
        let mut handles = Vec::from_iter((0..nodes).map(|node| cluster.node(node)));
        handles.extend([cluster.client().await?, cluster.client().await?]);

        let delay = Duration::from_millis([3, 10, 40][random.index(3)]);
        cluster.delay_messages(delay..2 * delay);
        (0..nodes)
            .for_each(|node| cluster.delay_disk(node, Some(Duration::from_millis(10)..Duration::from_millis(20))));

        let mut watch = handles[0].watch(Cell::all()).await?;
        let mut written = Vec::new();
        let follow = async {
            while let Some(Change::Put { record, .. }) = watch.next().await.transpose()?
                && record.id != LAST_CELL
            {
                written.push(record);
            }
            Ok(())
        };
        let history = History::default();
        futures::try_join!(follow, contend(&handles, &history, &mut random))?;

        history.check(&written);
        cluster.shutdown().await
    });
}

async fn contend(handles: &[Netabase<Cell>], history: &History, random: &mut Random) -> Result<()> {
    let is_done = &AtomicBool::new(false);
    let mut busy = Vec::new();
    for _ in 0..3 + random.below(6) {
        let db = &handles[random.index(handles.len())];
        let id = random.below(BUSY_CELLS);
        let update = random.happens(500).then(|| Work::update(id, random.happens(300)));
        busy.push(async move {
            while !is_done.load(Ordering::Relaxed) {
                match &update {
                    Some(update) => history.transact(db, update).await?,
                    None => history.put(db, id).await?,
                }
            }
            Ok(())
        });
    }

    let mut callers = Vec::new();
    for _ in 0..1 + random.below(6) {
        let db = &handles[random.index(handles.len())];
        let first = Work::draw(random);
        let second = Work::draw(random);
        callers.push(async move {
            history.transact(db, &first).await?;
            history.transact(db, &second).await
        });
    }

    let callers = async { try_join_all(callers).await.map(|_| is_done.store(true, Ordering::Relaxed)) };
    futures::try_join!(try_join_all(busy), callers)?;
    handles[0].put_record(Cell::new(LAST_CELL, 0)).await.map(drop)
}
