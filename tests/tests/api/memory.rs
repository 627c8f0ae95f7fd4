//! The memory budget as a program sees it. `netabase/benches/memory` measures the process.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{MemoryStatus, Tuning};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MIB: usize = 1 << 20;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Page {
    #[netabase(key)]
    id: u64,
    title: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "page")]
struct IndexedPage {
    #[netabase(key)]
    id: u64,
    #[netabase(index(since = 2))]
    title: String,
}

/// The titles descend, and have 400 bytes.
fn page(id: u64) -> Page {
    Page { id, title: format!("{:08}", 1_000_000 - id).repeat(50) }
}

fn assert_within_parts(memory: &MemoryStatus) {
    for (name, part) in memory.parts() {
        assert!(part.used_bytes <= part.bytes_max, "{name}: {memory:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_budget_is_refused_with_the_size_that_works() -> Result {
    let directory = tempfile::tempdir()?;
    let path = |name| directory.path().join(name);
    let start =
        |bytes| Netabase::<Page>::start().data_dir(path("node")).listen("/ip4/127.0.0.1/tcp/0").memory_bytes(bytes);
    let open = |bytes| Store::<Page>::options().memory_bytes(bytes).open(path("store"), StoreKind::Redb);
    let mut errors = vec![start(64).await.unwrap_err(), open(64 * MIB - 1).unwrap_err()];
    assert_eq!(std::fs::read_dir(directory.path())?.count(), 0);

    open(64 * MIB)?;
    let db = start(64 * MIB).await?;
    let connect = Netabase::<Page>::connect(db.invite(Role::Client).await?);
    errors.push(connect.clone().memory_bytes(0).await.unwrap_err());
    let client = connect.memory_bytes(80 * MIB).await?;
    assert_eq!(client.status().await?.memory.budget_bytes, 80 << 20);

    for error in errors {
        assert!(matches!(error, Error::Configuration { option: "memory_bytes", .. }), "{error}");
        assert!(error.to_string().contains("`memory_bytes(64 << 20)`"), "{error}");
    }
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_and_the_metrics_show_the_budget_and_its_use() -> Result {
    let directory = tempfile::tempdir()?;
    let tuning = Tuning::default().cache_bytes(3 * MIB);
    let db = Netabase::<Page>::start().data_dir(directory.path()).memory_bytes(64 * MIB).tuning(tuning).await?;
    let mut buffered_bytes = 0;
    for first in (0..8_000).step_by(1_000) {
        db.put_records((first..first + 1_000).map(page)).await?;
        let memory = db.status().await?.memory;
        assert_within_parts(&memory);
        buffered_bytes = memory.write_buffer.used_bytes.max(buffered_bytes);
    }

    let memory = db.status().await?.memory;
    assert_eq!([memory.budget_bytes, memory.cache.bytes_max], [64 << 20, 3 << 20]);
    assert!(buffered_bytes > 0 && memory.cache.used_bytes > 0, "{memory:?}");

    let mut registry = Registry::default();
    db.metrics(&mut registry)?;
    let mut scrape = String::new();
    prometheus_client::encoding::text::encode(&mut scrape, &registry)?;
    for line in ["budget_bytes 67108864\n", "part_bytes{part=\"cache\"} 3145728\n", "used_bytes{part=\"queues\"} "] {
        assert!(scrape.contains(&format!("netabase_memory_{line}")), "no `{line}` in {scrape}");
    }
    Ok(db.shutdown().await?)
}

/// Its rows take 9 MB, which is more than twice the part for queries.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_index_beyond_the_budget_can_be_queried_at_once() -> Result {
    const PAGES: u64 = 8_000;
    let directory = tempfile::tempdir()?;
    let db = Netabase::<Page>::start().data_dir(directory.path()).await?;
    db.put_records((0..PAGES).map(page)).await?;
    db.shutdown().await?;

    // The trial keeps the node from building the index.
    let start = Netabase::<IndexedPage>::start().data_dir(directory.path()).memory_bytes(64 * MIB);
    let db = start.tuning(Tuning::default().upgrade_trial(true)).await?;
    let ids = async || {
        netabase::Result::<_>::Ok(Vec::from_iter(db.query(IndexedPage::by_title(..)).await?.iter().map(|page| page.id)))
    };
    assert_eq!(ids().await?, Vec::from_iter((0..PAGES).rev()));
    let memory = db.status().await?.memory;
    assert!(memory.queries.used_bytes > 0, "{memory:?}");
    assert_within_parts(&memory);

    db.remove_record::<IndexedPage>(1).await?;
    db.put_record(IndexedPage { id: 0, title: String::new() }).await?;
    assert_eq!(ids().await?, Vec::from_iter([0].into_iter().chain((2..PAGES).rev())));
    Ok(db.shutdown().await?)
}
