//! Parts of a record whose type serde does not show, such as the inside of a tagged enum.

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{Counter, JsonQuery, Result, Set};
use netabase_tests::{deploy, test_in_simulation, wait_until};
use serde_json::json;

use super::{StoreFile, assert_refused, plain, records};

test_in_simulation!(nodes_agree_on_a_variant_that_only_one_of_them_knows);

const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";
const LONG: std::time::Duration = std::time::Duration::from_secs(600);

plain! {
    #[serde(tag = "type")]
    enum Payment { Cash, Card { digits: String } }
    #[serde(tag = "type")]
    enum MorePayments { Voucher, Cash, Card { digits: String, bank: Option<String> } }
    #[serde(tag = "type")]
    enum RenamedField { Cash, Card { number: Option<String> } }
    #[serde(tag = "type")]
    enum AliasedField { Cash, Card { #[serde(alias = "digits")] number: Option<String> } }
}

records! {
    #[netabase(name = "order")]
    struct Order<P> { #[netabase(key)] id: u64, #[netabase(index)] shop: u8, payment: P }
}

fn order<P>(id: u64, payment: P) -> Order<P> {
    Order { id, shop: 3, payment }
}

#[test]
fn a_program_that_would_lose_a_part_of_a_record_is_refused() -> Result<()> {
    records! {
        #[netabase(name = "order", since(2, "Payment::number"))]
        struct Declared { #[netabase(key)] id: u64, #[netabase(index)] shop: u8, payment: AliasedField }
        #[netabase(name = "order", since(2, "Payment::number"))]
        struct WithoutAlias { #[netabase(key)] id: u64, #[netabase(index)] shop: u8, payment: RenamedField }
    }
    let file = StoreFile::with([order(1, Payment::Cash), order(2, Payment::Card { digits: "0000".into() })])?;
    assert_refused(file.open::<Order<RenamedField>>(), &["`order`", "`payment.digits`", "the record 2", "since(2"]);
    assert_eq!(
        file.read::<Order<MorePayments>>()?[1].payment,
        MorePayments::Card { digits: "0000".into(), bank: None }
    );

    file.open::<Order<MorePayments>>()?.put_record(order(3, MorePayments::Voucher))?;
    assert_refused(file.open::<Order<Payment>>(), &["`payment.type`", "unknown variant `Voucher`", "the record 3"]);
    file.open::<Order<MorePayments>>()?.remove_record::<Order<MorePayments>>(3)?;
    assert_refused(file.open::<WithoutAlias>(), &["`payment.digits`"]);
    assert_eq!(file.read::<Declared>()?[1].payment, AliasedField::Card { number: Some("0000".into()) });
    Ok(())
}

#[test]
fn a_record_is_indexed_by_the_value_that_is_read() -> Result<()> {
    records! {
        #[netabase(json)]
        struct Visit {
            #[netabase(key)] id: u64,
            #[netabase(index)] #[serde(with = "chrono::serde::ts_seconds")] at: chrono::DateTime<chrono::Utc>,
        }
    }
    let visit = |ms| Visit { id: 1, at: chrono::DateTime::from_timestamp_millis(ms).expect("a time") };
    let file = StoreFile::with([visit(1_500)])?;
    assert_eq!(file.open::<Visit>()?.query(Visit::by_at(visit(1_000).at))?, [visit(1_000)]);
    Ok(())
}

async fn nodes_agree_on_a_variant_that_only_one_of_them_knows() -> Result<()> {
    let mut cluster = Cluster::<Order<Payment>>::start(3).await?;
    let db = deploy::<Order<MorePayments>>(&mut cluster, 0).await?;
    db.put_record(order(1, MorePayments::Voucher)).await?;
    cluster.converged().await?;
    let db = cluster.node(1);
    assert_eq!(db.count(Order::<Payment>::by_shop(3)).await?, 1);
    assert_refused(db.get_record::<Order<Payment>>(1).await, &["`order`", "`payment.type`", "`Voucher`"]);
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tool_without_the_types_reads_and_writes_records_in_json() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    let db = Netabase::<Order<Payment>>::start().data_dir(directory.path()).listen(LOOPBACK).await?;
    let tool = netabase::tools::Inspector::connect(&db.shared_invite(Role::Admin, LONG).await?, LONG).await?;
    let (records, id) = (tool.records(), u64::MAX.to_string());
    let card = json!({"id": id, "shop": 3, "payment": {"type": "Card", "digits": "0000"}});
    records.put_records("order", vec![card.clone()]).await?;
    assert_eq!(
        db.query(Order::<Payment>::by_shop(3)).await?,
        [order(u64::MAX, Payment::Card { digits: "0000".into() })]
    );
    assert_eq!(records.query("order", &JsonQuery::index("shop").equals(json!(3))).await?, [card]);
    let cheque = json!({"id": 1, "shop": 3, "payment": {"type": "Cheque"}});
    assert_refused(records.put_record("order", &cheque).await, &["`payment.type`", "expected `Cash` or `Card`"]);
    db.shutdown().await
}

#[tokio::test]
async fn merged_fields_work_in_json_and_are_checked() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
    enum Flag {
        Spam,
        #[serde(skip)]
        Draft,
        Pinned,
        Hidden,
    }
    records! {
        #[netabase(consistency = "eventual")]
        struct Post {
            #[netabase(key)] id: u64,
            #[netabase(merge)] likes: Counter,
            body: serde_json::Value,
            #[netabase(merge)] flags: Set<Flag>,
        }
    }
    let directory = tempfile::tempdir().expect("a directory");
    let db = Netabase::<Post>::start().data_dir(directory.path()).await?;
    db.json()?.put_record("post", &json!({"id": 1, "likes": 2, "body": [1]})).await?;
    db.update_record::<Post>(1, |post| post.likes.add(1)).await?;
    db.update_record::<Post>(1, |post| _ = post.flags.insert(Flag::Spam)).await?;
    for flag in [Flag::Draft, Flag::Pinned] {
        assert_refused(db.update_record::<Post>(1, move |post| _ = post.flags.insert(flag.clone())).await, &["`post`"]);
    }
    assert_eq!(
        db.json()?.get_record("post", &json!(1)).await?,
        Some(json!({"id": 1, "likes": 3, "body": [1], "flags": ["Spam"]}))
    );
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_refuses_what_it_would_not_read_whole() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    let db = Netabase::<Order<Payment>>::start().data_dir(directory.path()).listen(LOOPBACK).await?;
    let client = Netabase::<Order<MorePayments>>::connect(db.invite(Role::Client).await?).await?;
    let card = |bank: Option<&str>| order(1, MorePayments::Card { digits: "0000".into(), bank: bank.map(Into::into) });
    assert_refused(client.put_record(card(Some("a"))).await, &["`payment.bank`", "update the nodes"]);
    let in_transaction = client.transaction(|tx| async move { tx.put_record(order(2, MorePayments::Voucher)) }).await;
    assert_refused(in_transaction, &["`Voucher`", "update the nodes"]);
    client.put_record(card(None)).await?;
    assert_eq!(db.count(Order::<Payment>::all()).await?, 1);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_shows_a_new_variant_once_it_is_updated() -> Result<()> {
    records! {
        #[netabase(consistency = "eventual")]
        struct Bill<P> { #[netabase(key)] id: u64, payment: P }
    }
    let (directory, key) = (tempfile::tempdir().expect("a directory"), netabase::NetworkKey::generate()?);
    let dir = |name| directory.path().join(name);
    let new = Netabase::<Bill<MorePayments>>::start()
        .data_dir(dir("new"))
        .private_network(key.clone())
        .listen(LOOPBACK)
        .await?;
    let payments =
        [MorePayments::Cash, MorePayments::Voucher, MorePayments::Card { digits: "0".into(), bank: Some("a".into()) }];
    let bills: Vec<_> = (1..).zip(payments).map(|(id, payment)| Bill { id, payment }).collect();
    new.put_records(bills.clone()).await?;

    let old = Netabase::<Bill<Payment>>::start().data_dir(dir("old")).private_network(key.clone());
    let old = old.peers([new.network()?.listen_addresses()[0].to_string()]).await?;
    wait_until(|| async { old.status().await.is_ok_and(|status| status.unread_records == 2) }).await;
    assert_eq!(old.query(Bill::<Payment>::all()).await?, [Bill { id: 1, payment: Payment::Cash }]);
    assert_refused(old.put_record(Bill { id: 3, payment: Payment::Cash }).await, &["update this program"]);
    old.shutdown().await?;
    new.shutdown().await?;

    let updated = Netabase::<Bill<MorePayments>>::start().data_dir(dir("old")).private_network(key).await?;
    assert_eq!((updated.query(Bill::<MorePayments>::all()).await?, updated.status().await?.unread_records), (bills, 0));
    updated.shutdown().await
}
