//! Pushes with patches.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Text;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::local_copy::LocalCopy;
use crate::eventual::message::Request;
use crate::eventual::patch::Patch;
use crate::eventual::pushed::Pushed;
use crate::eventual::row::Row;
use crate::schema::{Catalog, Key, Record, RecordId, codec, merge};
use crate::storage::{MemoryEngine, RowsExt};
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
    let stored = stored.map_or(empty, |(_, value)| value);
    let (_, value) = merge::update(&stored, changed, |page| Ok(page.__encode()?.into()))?;
    let mut batch = copy.begin();
    batch.write(&Write::Put { record, value })?.expect("the write is valid");
    batch.install()
}

/// Regression: each keystroke sent all the text that its writer had inserted.
#[test]
fn a_keystroke_sends_few_bytes_in_a_long_text() -> Result<()> {
    let mut random = Random::new(1);
    let prose: String = (0..10_000).map(|_| format!("{} ", random.below(9_999))).collect();
    for text in [prose, "some words".repeat(5_000)] {
        let (mut copy, mut sent, mut received) = (open()?, Pushed::default(), Pushed::default());
        let (rows, nothing) = (edit(&mut copy, |body| body.push_str(&text))?, open()?.views().view());
        assert!(sent.shorten(&rows).is_none());
        received.restore(Request::Push { rows }, &nothing);
        for key in 0..60 {
            let at = random.index(text.len() - 100);
            let rows = edit(&mut copy, |body| match key % 3 {
                0 => body.push_str("x"),
                1 => body.insert(at, "x"),
                _ => body.remove(at..at + 1),
            })?;
            let request = sent.shorten(&rows).expect("the previous contribution was pushed");
            let bytes = codec::encode(&request).expect("it can be encoded").len();
            assert!(bytes <= 200, "keystroke {key}: {bytes} bytes");
            assert!(matches!(received.restore(request, &nothing), Request::Push { rows: found } if found == rows));
        }
    }
    Ok(())
}

#[test]
fn a_patch_needs_the_previous_contribution() -> Result<()> {
    let (mut copy, mut sent) = (open()?, Pushed::default());
    let mut pushes = Vec::new();
    for text in [
        "some words".repeat(100),
        "a second part, which only the later contributions have".to_owned(),
        "two".to_owned(),
    ] {
        let before = copy.views().view();
        let rows = edit(&mut copy, |body| body.push_str(&text))?;
        pushes.push((before, codec::encode(&sent.shorten(&rows)).expect("it can be encoded"), rows));
    }
    let (_, request, rows) = &pushes[2];
    let restored = pushes.iter().map(|(stored, ..)| {
        let request = codec::decode::<Option<Request>>(request).ok().flatten().expect("it has a patch");
        matches!(Pushed::default().restore(request, stored), Request::Push { rows: found } if found == *rows)
    });
    assert!(restored.eq([false, false, true]), "with no contribution, with an older one, and with the previous one");
    Ok(())
}

#[test]
fn a_patch_gives_the_new_bytes_or_nothing() {
    for seed in 0..200 {
        let mut random = Random::new(seed);
        let old: Vec<u8> = (0..random.index(300)).map(|_| random.below(1 + seed % 4) as u8).collect();
        let mut new = old.clone();
        for _ in 0..random.index(4) {
            let at = random.index(new.len() + 1);
            new.splice(at..new.len().min(at + random.index(30)), vec![random.below(5) as u8; random.index(30)]);
        }
        let new = Bytes::from(new);
        let patch = Patch::between(&old, &new);
        assert_eq!(patch.apply(&old, new.len()), Some(new.clone()), "seed {seed}");
        assert!(new.is_empty() || patch.apply(&old, new.len() - 1).is_none(), "seed {seed}");
        let mut damaged = codec::encode(&patch).expect("it can be encoded");
        let at = random.index(damaged.len());
        damaged[at] ^= 1 << random.index(8);
        let applied = codec::decode::<Patch>(&damaged).ok().and_then(|patch| patch.apply(&old, 1_000));
        assert!(applied.is_none_or(|applied| applied == new), "seed {seed}");
    }
}
