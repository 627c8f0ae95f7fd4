//! Eventually consistent records: on the nodes of a private network and of a cluster, in a client's copy, and in a backup.
//!
//! A unit test in `netabase/src/handle/published/content.rs` reads the published value, which the DHT refuses for its age.

use netabase::{Netabase, NetworkKey, Record, Result, Role};
use netabase_tests::wait_until;

use super::cards::{Board, Card, NETWORK_SECRET, Profile, card, profile};
use super::edited::{DAYS, Diary, Draft, first_draft, write_day};
use super::scoped::{COUNT_MAX, TEAM, Tally, rules, tally};
use super::{ANY_PORT, address_of, for_each_release, read_text};

/// The cards to which two writers have contributed.
fn exchanged() -> Vec<Card> {
    vec![card(1, 7, &["blue", "red"], "Hello, wörld"), card(2, -1, &[], "")]
}

async fn compare(db: &Netabase<Board>, cards: &[Card]) -> Result<()> {
    assert_eq!(db.query(Card::all()).await?, cards);
    assert_eq!(db.query(Card::by_column("Ideas")).await?, cards);
    assert_eq!(db.query(Profile::all()).await?, [profile()]);
    Ok(())
}

/// Changes each merged field of card 1. The stored contributions decide what the removals remove.
async fn edit(db: &Netabase<Board>) -> Result<()> {
    let edit = |card: &mut Card| {
        card.votes.add(10);
        card.labels.remove("red");
        card.text.remove(0..1);
        card.text.insert(0, "J");
    };
    db.update_record::<Card>(1, edit).await.map(drop)
}

fn edited() -> Vec<Card> {
    vec![card(1, 17, &["blue"], "Jello, wörld"), card(2, -1, &[], "")]
}

async fn wait_for_exchange(one: &Netabase<Board>, other: &Netabase<Board>) {
    wait_until(|| async { matches!((one.content_hash().await, other.content_hash().await), (Ok(a), Ok(b)) if a == b) })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_of_a_private_network_open_and_merge() {
    for_each_release("private", |folder| async move {
        let start = |name: &str| {
            let key = NetworkKey::from_secret(NETWORK_SECRET);
            Netabase::<Board>::start().private_network(key).data_dir(folder.join(name)).listen(ANY_PORT)
        };
        let b = start("b").await?;
        compare(&b, &exchanged()).await?;
        edit(&b).await?;
        b.shutdown().await?;

        let a = start("a").await?;
        compare(&a, &exchanged()).await?;
        let b = start("b").peers([address_of(&a).await?]).await?;
        wait_for_exchange(&a, &b).await;
        for db in [a, b] {
            compare(&db, &edited()).await?;
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_a_client_opens_and_sends_its_writes() {
    for_each_release("copy", |folder| async move {
        let unsent = card(4, 1, &["offline"], "unsent");
        let connect = |invite| Netabase::<Board>::connect(invite).data_dir(folder.join("client"));
        let client = connect(read_text(&folder.join("invite")).parse()?).await?;
        let first = card(1, 107, &["blue", "red", "unsent"], "Hello, wörld!");
        compare(&client, &[first, exchanged().remove(1), unsent.clone()]).await?;
        client.shutdown().await?;

        let start = Netabase::<Board>::start().data_dir(folder.join("node")).listen(ANY_PORT);
        let node = start.clone().await?;
        assert_eq!(node.publisher_id()?.to_string(), read_text(&folder.join("publisher")));
        compare(&node, &exchanged()).await?;
        edit(&node).await?;
        // The new invite has the new address.
        let invite = node.invite(Role::Client).await?;
        let client = connect(invite.clone()).await?;
        wait_for_exchange(&node, &client).await;
        client.shutdown().await?;
        node.shutdown().await?;

        let merged = [card(1, 117, &["blue", "unsent"], "Jello, wörld!"), exchanged().remove(1), unsent];
        for db in [connect(invite).await?, start.await?] {
            compare(&db, &merged).await?;
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_with_eventual_records_is_restored() {
    for_each_release("copy", |folder| async move {
        Netabase::<Board>::restore(folder.join("backup"), folder.join("restored")).await?;
        let start = Netabase::<Board>::start().data_dir(folder.join("restored"));
        let db = start.clone().await?;
        compare(&db, &exchanged()).await?;
        edit(&db).await?;
        db.shutdown().await?;
        let db = start.await?;
        compare(&db, &edited()).await?;
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn field_times_and_patched_rows_open_and_merge() {
    for_each_release("edited", async |folder| -> Result<()> {
        let key: NetworkKey = read_text(&folder.join("key")).parse()?;
        let start = |name| Netabase::<Draft>::start().data_dir(folder.join(name)).private_network(key.clone());
        let a = start("a").listen(ANY_PORT).await?;
        let b = start("b").peers([a.network()?.listen_addresses()[0].to_string()]).await?;
        let mut merged = Draft { title: "new".to_owned(), is_sent: true, ..first_draft() };
        merged.body.insert(9, "!");
        for db in [&a, &b] {
            wait_until(|| async { db.get_record::<Draft>(1).await.is_ok_and(|it| it.as_ref() == Some(&merged)) }).await;
        }
        a.shutdown().await?;
        b.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_continues_from_a_fold() {
    for_each_release("folded", async |folder| -> Result<()> {
        let key: NetworkKey = read_text(&folder.join("key")).parse()?;
        let db = Netabase::<Diary>::start().data_dir(folder.join("a")).private_network(key).await?;
        db.update_record::<Diary>(0, |diary| write_day(diary, DAYS)).await?;
        let mut expected = Diary::default();
        (0..=DAYS).for_each(|day| write_day(&mut expected, day));
        assert_eq!(db.get_record::<Diary>(0).await?, Some(expected));
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_keeps_its_scope_its_refused_write_and_its_unsent_one() {
    for_each_release("scoped", async |folder| -> Result<()> {
        let connect = |invite| Netabase::<Tally>::connect(invite).data_dir(folder.join("device")).scoped();
        let device = connect(read_text(&folder.join("invite")).parse()?).await?;
        assert_eq!(device.query(Tally::all()).await?, [tally(TEAM, 1, 111)]);
        assert_eq!(
            device.scopes::<u64>().await?.iter().map(|it| (it.scope, it.unsent)).collect::<Vec<_>>(),
            [(TEAM, 1)]
        );
        assert_eq!(device.refused_writes::<Tally>().await?[0].record, Some(tally(TEAM, 2, COUNT_MAX + 1)));
        device.shutdown().await?;

        let node =
            Netabase::<Tally>::start().data_dir(folder.join("node")).listen(ANY_PORT).client_rules(rules()).await?;
        assert_eq!(node.query(Tally::all()).await?, [tally(TEAM, 1, 11), tally(TEAM + 1, 1, 5)]);
        node.update_record::<Tally>((TEAM, 1), |tally| tally.count.add(200)).await?;
        let device = connect(node.shared_invite(Role::Client, std::time::Duration::from_secs(600)).await?).await?;
        for db in [&node, &device] {
            wait_until(async || db.query(Tally::prefix(TEAM)).await.is_ok_and(|it| it == [tally(TEAM, 1, 311)])).await;
        }
        device.shutdown().await?;
        node.shutdown().await
    })
    .await;
}
