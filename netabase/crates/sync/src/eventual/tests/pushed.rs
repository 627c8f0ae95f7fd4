//! Keystrokes, which are pushed and stored as patches.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Text;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::LocalCopy;
use crate::eventual::message::Request;
use crate::eventual::patches::RecentContributions;
use crate::eventual::row::Row;
use crate::memory::Memory;
use crate::schema::{Catalog, Key, Record, RecordId, codec, merge};
use crate::storage::{Engine, MemoryEngine, RowsExt, Snapshot, StoreError};
use crate::testing::Random;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Page {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

fn open() -> Result<LocalCopy> {
    LocalCopy::open(Arc::new(MemoryEngine::default()), &Catalog::of::<Page>()?, usize::MAX)
}

/// Changes the text of a page, which is created if necessary, and returns the rows to push.
fn edit(copy: &mut LocalCopy, change: impl FnOnce(&mut Text)) -> Result<Vec<Row>> {
    let record = RecordId::named(Page::NAME);
    let stored = copy.views().view().record(record, &Page::__VTABLE, &7_u64.to_bytes())?;
    let empty = Page { id: 7, body: Text::default() }.__encode()?.into();
    let changed = |mut page: Page| {
        change(&mut page.body);
        Ok(page)
    };
    let basis = stored.as_ref().map_or(Basis::Nothing, |(_, value)| Basis::Stored(value.clone()));
    let stored = stored.map_or(empty, |(_, value)| value);
    let merge::Update { value, .. } = merge::update(&stored, changed, |page| Ok(page.__encode()?.into()))?;
    let mut batch = copy.begin();
    batch.write(&basis, &Write::Put { record, value })?.expect("the write is valid");
    batch.install()
}

fn recent() -> RecentContributions {
    RecentContributions::new(1, &Memory::default())
}

fn shorten(sent: &mut RecentContributions, mut rows: Vec<Row>) -> Request {
    let patches = sent.shorten_all(&mut rows, |_| true);
    Request::Push { rows, patches }
}

fn restore(received: &mut RecentContributions, request: Request, stored: &crate::storage::View) -> Option<Vec<Row>> {
    let Request::Push { rows, patches } = request else { panic!("{request:?} is no push") };
    received.restore_all(rows, &patches, stored)
}

/// Regression: each keystroke sent all the text that its writer had inserted.
#[test]
fn a_keystroke_sends_few_bytes_in_a_long_text() -> Result<()> {
    let mut random = Random::new(1);
    let prose: String = (0..10_000).map(|_| format!("{} ", random.below(9_999))).collect();
    for text in [prose, "some words".repeat(5_000)] {
        let (mut copy, mut sent, mut received) = (open()?, recent(), recent());
        let (rows, nothing) = (edit(&mut copy, |body| body.push_str(&text))?, open()?.views().view());
        assert_eq!(restore(&mut received, shorten(&mut sent, rows.clone()), &nothing), Some(rows));
        for key in 0..60 {
            let at = random.index(text.len() - 100);
            let rows = edit(&mut copy, |body| match key % 3 {
                0 => body.push_str("x"),
                1 => body.insert(at, "x"),
                _ => body.remove(at..at + 1),
            })?;
            let request = shorten(&mut sent, rows.clone());
            let bytes = codec::encode(&request).expect("it can be encoded").len();
            assert!(bytes <= 200, "keystroke {key}: {bytes} bytes");
            assert_eq!(restore(&mut received, request, &nothing), Some(rows));
        }
    }
    Ok(())
}

#[test]
fn a_patch_needs_the_previous_contribution() -> Result<()> {
    let (mut copy, mut sent) = (open()?, recent());
    let mut pushes = Vec::new();
    for text in [
        "some words".repeat(100),
        "a second part, which only the later contributions have".to_owned(),
        "two".to_owned(),
    ] {
        let before = copy.views().view();
        let rows = edit(&mut copy, |body| body.push_str(&text))?;
        pushes.push((before, codec::encode(&shorten(&mut sent, rows.clone())).expect("it can be encoded"), rows));
    }
    let (_, request, rows) = &pushes[2];
    let restored = pushes.iter().map(|(stored, ..)| {
        let request = codec::decode(request).expect("it was encoded");
        restore(&mut recent(), request, stored).as_ref() == Some(rows)
    });
    assert!(restored.eq([false, false, true]), "with no contribution, with an older one, and with the previous one");
    Ok(())
}

/// Counts the bytes that are written.
#[derive(Debug, Default)]
struct Disk(MemoryEngine, AtomicUsize);

impl Engine for Disk {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.0.snapshot()
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        let count = |row: &(Bytes, Option<Bytes>)| {
            self.1.fetch_add(row.0.len() + row.1.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        };
        self.0.write(&mut rows.inspect(count), sync)
    }
}

#[test]
fn a_keystroke_stores_few_bytes_in_a_long_text() -> Result<()> {
    let (mut random, disk) = (Random::new(1), Arc::new(Disk::default()));
    let open = || LocalCopy::open(disk.clone(), &Catalog::of::<Page>()?, usize::MAX);
    let (mut copy, mut text) = (open()?, (0..10_000).map(|_| format!("{} ", random.below(9_999))).collect::<String>());
    edit(&mut copy, |body| body.push_str(&text))?;
    copy.flush()?;
    for key in 0..20 {
        if key == 10 {
            copy = open()?;
        }
        let (at, before) = (random.index(text.len()), disk.1.load(Ordering::Relaxed));
        text.insert(at, 'x');
        edit(&mut copy, |body| body.insert(at, "x"))?;
        copy.flush()?;
        let bytes = disk.1.load(Ordering::Relaxed) - before;
        assert!(bytes < 2_000, "keystroke {key}: {bytes} bytes");
    }
    edit(&mut open()?, |body| assert!(*body == text.as_str())).map(drop)
}
