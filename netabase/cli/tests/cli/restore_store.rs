//! A restore turns the file of a `Store` into the directory of a node.

use std::time::SystemTime;

use netabase::Migrations;
use netabase::store::Store;

use super::*;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "order")]
struct FirstOrder {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(unique)]
    code: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Order {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(unique)]
    code: String,
    #[netabase(since = 2)]
    fee: u32,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "expires")]
struct Offer {
    #[netabase(key)]
    id: u64,
    expires: SystemTime,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Review {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    stars: u64,
    text: String,
}

#[derive(NetabaseSchema)]
enum Shop {
    Order(Order),
    Offer(Offer),
    Review(Review),
}

fn order(code: &str) -> Order {
    Order { id: 0, code: code.into(), fee: 0 }
}

/// A second run would add the fee again.
fn steps() -> Migrations<Shop> {
    Migrations::<Shop>::new().for_each("add the fee", |tx, order: Order| {
        tx.update_record::<Order>(order.id, |order| order.fee += 5)?;
        Ok(())
    })
}

/// Leaves order 1 in version 1, and the number 2 used up.
fn write_first_release(path: &Path, kind: StoreKind) -> Result {
    let store = Store::<FirstOrder>::open(path, kind)?;
    for code in ["a", "b"] {
        store.create_record(FirstOrder { id: 0, code: code.into() })?;
    }
    store.remove_record::<FirstOrder>(2)?;
    Ok(())
}

async fn start_two(dir: &Path) -> Result<[Netabase<Shop>; 2]> {
    let first = start(dir).migrations(steps()).await?;
    let second =
        start(&dir.with_file_name("second")).migrations(steps()).join(first.invite(Role::Voter).await?).await?;
    tokio::time::timeout(DEADLINE, second.caught_up()).await??;
    Ok([first, second])
}

async fn stop(nodes: [Netabase<Shop>; 2]) -> Result {
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

fn restore_command(store: &Path, dir: &Path) -> String {
    format!("restore {} {}", store.display(), dir.display())
}

async fn assert_refused<S: Schema>(store: &Path, dir: &Path, message: &str) {
    let error = Netabase::<S>::restore(store, dir).await.expect_err("the restore is refused");
    assert!(error.to_string().contains(message), "{error}");
    assert!(!dir.exists());
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::disallowed_methods, reason = "expiry times are on the wall clock")]
async fn a_cluster_continues_a_store_of_each_engine() -> Result {
    for kind in [StoreKind::Redb, StoreKind::Sled, StoreKind::Fjall] {
        let source = tempfile::tempdir()?;
        let path = source.path().join("shop");
        write_first_release(&path, kind)?;
        let store = Store::open_with_migrations(&path, kind, steps())?;
        store.put_record(Offer { id: 1, expires: SystemTime::now() + HOUR })?;
        store.put_record(Offer { id: 2, expires: SystemTime::now() })?;
        drop(store);
        let before = files(source.path())?;

        let root = tempfile::tempdir()?;
        let dir = root.path().join("node");
        Cli::default().text(&restore_command(&path, &dir)).await?;
        assert!(files(source.path())? == before, "{kind:?} has changed");

        let [first, second] = start_two(&dir).await?;
        assert_eq!(second.query(Order::all()).await?, [Order { id: 1, fee: 5, ..order("a") }]);
        assert_eq!(second.create_record(order("c")).await?.1.id, 3);
        assert!(matches!(second.create_record(order("a")).await, Err(Error::UniqueViolation { .. })));
        assert_eq!(second.count(Offer::all()).await?, 1);
        assert!(first.json()?.history_start("order").await? > 3, "the writes of the store have no history");
        Cli::of(&first, Role::Admin).await?.text("verify").await?;
        stop([first, second]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn eventual_records_need_the_call_and_reach_other_nodes() -> Result {
    let root = tempfile::tempdir()?;
    let path = root.path().join("shop");
    let dir = root.path().join("node");
    let reviews = Vec::from_iter((0..100).map(|id| Review { id, stars: id % 5, text: "x".repeat(4_000) }));
    Store::open_with_migrations(&path, StoreKind::Redb, steps())?.put_records(reviews.clone())?;

    Cli::default().fails(&restore_command(&path, &dir), 2, "call `Netabase::restore`").await?;
    Netabase::<Shop>::restore(&path, &dir).await?;

    let [first, second] = start_two(&dir).await?;
    assert!(second.query(Review::all()).await? == reviews);
    assert_eq!(first.count(Review::by_stars(4)).await?, 20);
    Cli::of(&first, Role::Admin).await?.text("verify").await?;
    stop([first, second]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_program_migrates_the_backup_of_an_open_store() -> Result {
    let root = tempfile::tempdir()?;
    let [path, backup, dir] = ["shop", "backup", "node"].map(|name| root.path().join(name));
    write_first_release(&path, StoreKind::Redb)?;
    let store = Store::<FirstOrder>::open(&path, StoreKind::Redb)?;
    assert_refused::<Shop>(&path, &dir, &path.display().to_string()).await;

    store.backup(&backup)?;
    Netabase::<Shop>::restore_with(netabase::Restore::reader(std::fs::File::open(backup)?), &dir).await?;
    let nodes = start_two(&dir).await?;
    assert_eq!(nodes[1].query(Order::all()).await?, [Order { id: 1, fee: 5, ..order("a") }]);
    stop(nodes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_no_node_can_continue_is_refused_until_it_is_corrected() -> Result {
    let root = tempfile::tempdir()?;
    let path = root.path().join("shop");
    let dir = root.path().join("node");
    write_first_release(&path, StoreKind::Redb)?;
    let open = |steps| Store::<Shop>::open_with_migrations(&path, StoreKind::Redb, steps);

    // The rehearsal passes.
    let has_run = std::sync::OnceLock::new();
    let failing = Migrations::<Shop>::new()
        .for_each("add the fee", move |_, _: Order| has_run.set(()).or(Err(Error::abort("no fee"))));
    assert!(matches!(open(failing), Err(Error::MigrationFailed { .. })));
    assert_refused::<Shop>(&path, &dir, "has not finished an upgrade").await;

    open(steps())?.put_record(Review { id: 1, stars: 1, text: "x".repeat(16 << 20) })?;
    assert_refused::<Shop>(&path, &dir, "a `review` in the `Store` has").await;
    open(steps())?.remove_record::<Review>(1)?;

    // The program may lack only the types without records.
    assert_refused::<Offer>(&path, &dir, "without `order`").await;
    Netabase::<Order>::restore(&path, &dir).await?;
    let node = start::<Order>(&dir).await?;
    assert_eq!(node.count(Order::all()).await?, 1);
    Ok(node.shutdown().await?)
}
