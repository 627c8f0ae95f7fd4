//! `update_records` with many records, large ones and other writers. The model has its queries on each kind of handle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Result, Role, StoreKind};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = validate)]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    rank: u64,
    views: u64,
    text: String,
}

fn validate(post: &Post) -> Result<(), &'static str> {
    if post.text == "spam" { Err("spam") } else { Ok(()) }
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Card {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    rank: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Seat {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    position: u64,
    #[netabase(references(Self))]
    first: Option<u64>,
}

#[derive(NetabaseSchema)]
enum App {
    Seat(Seat),
    Post(Post),
    Card(Card),
}

fn posts(count: u64, bytes: usize) -> impl Iterator<Item = Post> {
    (0..count).map(move |id| Post { id, rank: id, views: 0, text: "x".repeat(bytes) })
}

async fn node_and_client() -> Result<(tempfile::TempDir, [Netabase<App>; 2])> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = Netabase::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let client = Netabase::connect(node.invite(Role::Client).await?).await?;
    Ok((directory, [node, client]))
}

#[tokio::test(flavor = "multi_thread")]
async fn many_records_change_once_and_keep_the_updates_of_other_writers() -> Result<()> {
    const POSTS: u64 = 5_000;
    let (_directory, [db, _]) = node_and_client().await?;
    db.put_records(posts(POSTS, 1_000)).await?;

    let has_ended = Arc::new(AtomicBool::new(false));
    let writers = [1, 7_919, 0].map(|stride| {
        let db = db.clone();
        let has_ended = Arc::clone(&has_ended);
        tokio::spawn(async move {
            let mut views = 0;
            while !has_ended.load(Ordering::Relaxed) {
                db.update_record::<Post>(views * stride % POSTS, |post| post.views += 1).await?;
                views += 1;
            }
            Ok::<_, Error>(views)
        })
    });
    // Each change moves its record ahead in the index of the query.
    assert_eq!(db.update_records(Post::by_rank(..), |post| post.rank += POSTS).await?, POSTS);
    has_ended.store(true, Ordering::Relaxed);

    let mut views = 0;
    for writer in writers {
        views += writer.await.expect("no writer panics")?;
    }
    let stored = db.query(Post::all()).await?;
    assert!(stored.iter().all(|post| post.rank == post.id + POSTS));
    assert_eq!(stored.iter().map(|post| post.views).sum::<u64>(), views);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_another_writer_has_taken_out_of_the_query_stays() -> Result<()> {
    let (_directory, [db, _]) = node_and_client().await?;
    db.put_records(posts(2, 0)).await?;
    db.put_records((0..2).map(|id| Card { id, rank: id })).await?;

    // The first run of each closure lets the other writer go first.
    let other = db.clone();
    let is_first = AtomicBool::new(true);
    let change = move |post: &mut Post| {
        if is_first.swap(false, Ordering::Relaxed) {
            wait_for(other.put_record(Post { id: 1, rank: 50, ..post.clone() }));
        }
        post.rank += 100;
    };
    assert_eq!(db.update_records(Post::by_rank(..10), change).await?, 1);
    assert_eq!(Vec::from_iter(db.query(Post::all()).await?.iter().map(|post| post.rank)), [100, 50]);

    let other = db.clone();
    let change = move |card: &mut Card| {
        if card.id == 1 {
            wait_for(other.put_record(Card { id: 1, rank: 50 }));
        }
        card.rank += 100;
    };
    assert_eq!(db.update_records(Card::by_rank(..10), change).await?, 1);
    assert_eq!(Vec::from_iter(db.query(Card::all()).await?.iter().map(|card| card.rank)), [100, 50]);
    db.shutdown().await
}

fn wait_for<T>(write: impl Future<Output = Result<T>>) {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(write)).expect("the write succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_may_grow_beyond_the_limit_of_a_transaction() -> Result<()> {
    let (_directory, handles) = node_and_client().await?;
    for db in &handles {
        db.put_records(posts(40, 0)).await?;
        assert_eq!(db.update_records(Post::all(), |post| post.text += &"x".repeat(100_000)).await?, 40);
        assert!(db.query(Post::all()).await?.iter().all(|post| post.text.len() == 100_000));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_selects_in_the_order_of_the_query_before_any_change() -> Result<()> {
    let (_directory, handles) = node_and_client().await?;
    for db in &handles {
        db.put_records((0..1_000).map(|id| Card { id, rank: 1_000 - id })).await?;
        assert_eq!(db.update_records(Card::by_rank(..).limit(600), |card| card.rank += 300).await?, 600);
        for card in db.query(Card::all()).await? {
            assert_eq!(card.rank, if card.id < 400 { 1_000 } else { 1_300 } - card.id);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_on_one_queue_each_fill_their_limit() -> Result<()> {
    let (_directory, [node, client]) = node_and_client().await?;
    node.put_records(posts(100, 0)).await?;
    let claim = |db: &Netabase<App>| db.update_records(Post::by_rank(..100).limit(10), |post| post.rank += 100);

    assert_eq!(tokio::try_join!(claim(&node), claim(&node), claim(&client))?, (10, 10, 10));
    node.caught_up().await?;
    assert_eq!(node.count(Post::by_rank(100..200)).await?, 30);
    node.shutdown().await
}

async fn seats(db: &Netabase<App>) -> Result<()> {
    db.put_record(Seat { id: 0, position: 1, first: None }).await?;
    db.put_records((1..1_500).map(|id| Seat { id, position: id + 1, first: Some(0) })).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_takes_the_unique_values_that_earlier_ones_have_freed() -> Result<()> {
    let (_directory, [db, _]) = node_and_client().await?;
    seats(&db).await?;
    assert_eq!(db.update_records(Seat::all(), |seat| seat.position -= 1).await?, 1_500);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_its_own_steps_could_change_is_refused_before_any_change() -> Result<()> {
    let (_directory, [db, _]) = node_and_client().await?;
    seats(&db).await?;
    let query = || Seat::by_first(matching(Seat::by_position(1)));
    let refused = db.update_records(query(), |seat| seat.position += 10_000).await;
    assert!(matches!(refused, Err(Error::InvalidCall { .. })), "{refused:?}");

    // The advice.
    let keys = Vec::from_iter(db.query(query()).await?.iter().map(|seat| seat.id));
    assert_eq!(db.update_records(Seat::range(any_of(keys)), |seat| seat.position += 10_000).await?, 1_499);
    assert_eq!(db.count(Seat::by_position(10_000..20_000)).await?, 1_499);
    db.shutdown().await
}

fn rank_first_or_spoil(post: &mut Post) {
    post.rank = 0;
    if post.id == 19_000 {
        post.text = "spam".into();
    }
}

#[track_caller]
fn changed_before(error: Error) -> u64 {
    match error {
        Error::UpdateFailed { changed, unknown: 0, key: Some(key), source } if key == "19000" => {
            assert!(matches!(*source, Error::CheckFailed { .. }), "{source}");
            changed
        }
        other => panic!("another error: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_has_the_key_and_says_how_many_records_have_changed() -> Result<()> {
    let (directory, [db, _]) = node_and_client().await?;
    db.put_records(posts(20_000, 0)).await?;
    let error = db.update_records(Post::all(), rank_first_or_spoil).await.expect_err("one is refused");
    assert_eq!(changed_before(error), db.count(Post::by_rank(0)).await?);

    let store = Store::<Post>::open(directory.path().join("posts"), StoreKind::Redb)?;
    store.put_records(posts(20_000, 0))?;
    let error = store.update_records(Post::all(), rank_first_or_spoil).expect_err("one is refused");
    assert_eq!(changed_before(error), store.count(Post::by_rank(0))?);
    db.shutdown().await
}
