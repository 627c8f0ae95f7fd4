//! Everyday changes of a record type: without their attribute they are refused with it, and with it they keep every record.

use std::sync::atomic::{AtomicU64, Ordering};

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::{deploy, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{StoreFile, assert_refused, plain, records};

mod old {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
    #[serde(rename_all = "snake_case")]
    pub(super) enum State {
        Open,
        Paid,
    }

    plain! {
        pub(super) struct Address { pub(super) street: String, pub(super) city: String }
        pub(super) enum Delivery { Pickup, Mail { to: Address }, #[serde(other)] Unknown }
    }

    records! {
        pub(super) struct Order {
            #[netabase(key)] pub(super) state: State,
            #[netabase(key)] pub(super) id: u64,
            pub(super) deliveries: Vec<Delivery>,
        }
    }

    pub(super) fn order(id: u64) -> Order {
        let mail = Delivery::Mail { to: Address { street: "a".into(), city: "b".into() } };
        Order { state: State::Paid, id, deliveries: vec![mail, Delivery::Unknown, Delivery::Pickup] }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
#[serde(rename_all = "snake_case")]
enum State {
    Open,
    Paid,
    PaidBack,
}

fn germany() -> String {
    "DE".to_owned()
}

plain! {
    struct Address { street: String, zip: u32, city: String, #[serde(default = "germany")] country: String }
    enum Delivery { Pickup, Mail { to: Address, express: Option<bool> }, Drone(old::Address), #[serde(other)] Unknown }
}

records! {
    #[netabase(since(2, "State::paid_back"))]
    #[netabase(since(3, "Address::zip", "Address::country", "Delivery::Drone", "Delivery::Mail::express"))]
    struct Order {
        #[netabase(key)] state: State,
        #[netabase(key)] id: u64,
        deliveries: Vec<Delivery>,
    }
}

/// Returns what `old::order` becomes, with another postal code.
fn order(id: u64, zip: u32) -> Order {
    let to = Address { street: "a".into(), zip, city: "b".into(), country: germany() };
    let deliveries = vec![Delivery::Mail { to, express: None }, Delivery::Unknown, Delivery::Pickup];
    Order { state: State::Paid, id, deliveries }
}

#[tokio::test(flavor = "multi_thread")]
async fn variants_and_nested_fields_are_added_one_node_at_a_time() -> Result<()> {
    let mut cluster = Cluster::<old::Order>::start(3).await?;
    cluster.node(0).put_record(old::order(1)).await?;
    let db = deploy::<Order>(&mut cluster, 0).await?;
    db.put_record(order(2, 0)).await?;
    assert_eq!(db.query(Order::all()).await?, [order(1, 0), order(2, 0)]);
    assert_eq!(cluster.node(1).linearizable().query(old::Order::all()).await?, [old::order(1), old::order(2)]);
    let new = [order(3, 89_073), Order { state: State::PaidBack, ..order(4, 0) }];
    for record in new.clone() {
        let written = db.put_record(record).await;
        assert!(matches!(written, Err(Error::UpgradePending { .. })), "the other nodes would lose it: {written:?}");
    }

    for host in [1, 2] {
        deploy::<Order>(&mut cluster, host).await?;
    }
    wait_until(|| async { db.status().await.is_ok_and(|status| status.records[0].oldest == Some(3)) }).await;
    db.put_records(new.clone()).await?;
    assert_eq!(db.query(Order::all()).await?, [[order(1, 0), order(2, 0)], new].concat());
    cluster.converged().await?;
    cluster.shutdown().await
}

#[test]
fn an_undeclared_change_is_refused_with_its_attribute() -> Result<()> {
    plain! {
        struct Address { street: String, zip: u32, city: String }
        enum Delivery<A> { Pickup, Mail { to: A }, #[serde(other)] Unknown }
        struct Place { street: String, town: String }
    }
    macro_rules! refused {
        ({ $($fields:tt)* } $($part:literal)*) => {{
            records! { struct Order { $($fields)* } }
            assert_refused(StoreFile::with([old::order(1)])?.open::<Order>(), &["`order`", $($part),*]);
        }};
    }
    refused!({ #[netabase(key)] state: State, #[netabase(key)] id: u64, deliveries: Vec<old::Delivery> }
        "`state`" r#"#[netabase(since(2, "State::paid_back"))]"#);
    refused!({ #[netabase(key)] state: old::State, #[netabase(key)] id: u64, deliveries: Vec<Delivery<Address>> }
        "`deliveries.Mail.to`" r#"#[netabase(since(2, "Address::zip"))]"#);
    refused!({ #[netabase(key)] state: old::State, #[netabase(key)] id: u64, deliveries: Vec<Delivery<Place>> }
        r#"add `#[serde(rename = "city")]` to its new name, `town`"#);
    refused!({ #[netabase(key)] state: old::State, #[netabase(key)] id: u64, parcels: Vec<old::Delivery> }
        r#"#[netabase(renamed(2, from = "deliveries"))]"#);
    refused!({ #[netabase(key)] state: old::State, #[netabase(key, index)] id: u64, deliveries: Vec<old::Delivery> }
        "`id` as `#[netabase(index(since = 2))]`");
    refused!({ #[netabase(key)] state: old::State, #[netabase(key)] id: u64, deliveries: serde_json::Value }
        "#[netabase(json(since = 2))]");
    Ok(())
}

#[test]
fn a_change_that_cannot_keep_the_records_is_refused_at_the_start() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
    enum Size {
        Small,
        Medium,
        Large,
    }
    plain! {
        struct Parcel { grams: u32, size: Size }
        #[serde(rename = "Size")]
        enum OtherSize { Small, Large }
    }
    records! {
        #[netabase(since(2, "Size::Medium"))]
        struct Reordered { #[netabase(key)] size: Size }
        #[netabase(since(2, "Parcel::size"))]
        struct NoDefault { #[netabase(key)] id: u64, parcel: Parcel }
        #[netabase(since(2, "Size::Large"))]
        struct Ambiguous { #[netabase(key)] id: u64, one: Size, other: OtherSize }
        #[netabase(since(2, "Parcel::weight"))]
        struct Misspelled { #[netabase(key)] id: u64, parcel: Parcel }
    }
    assert_refused(StoreFile::new().open::<Reordered>(), &["`reordered`", "`size`", "`Size::Medium`", "to the end"]);
    assert_refused(StoreFile::new().open::<NoDefault>(), &["`no_default`", "`Parcel::size`", "#[serde(default)]"]);
    assert_refused(StoreFile::new().open::<Ambiguous>(), &["`ambiguous`", "two types"]);
    assert_refused(StoreFile::new().open::<Misspelled>(), &["`misspelled`", "`Parcel::weight`", "no such"]);
}

#[test]
fn fields_are_renamed_and_indexes_added_and_removed() -> Result<()> {
    records! {
        #[netabase(name = "user", ttl = "until", index(name = "by_place", fields(town, age)))]
        struct Before {
            #[netabase(key)] number: u64,
            #[netabase(index)] town: String,
            #[netabase(index)] age: u8,
            #[netabase(index)] email: String,
            until: Option<u64>,
        }
        #[netabase(name = "user", ttl = "expires", index(name = "by_place", fields(city, age)))]
        #[netabase(index(name = "by_email_id", fields(email, id), since = 3))]
        struct After {
            #[netabase(key, renamed(2, from = "number"))] id: u64,
            #[netabase(index, renamed(2, from = "town"))] city: String,
            #[netabase(index(retired = 3))] age: u8,
            #[netabase(index(retired = 3), unique(since = 3))] email: String,
            #[netabase(renamed(2, from = "until"))] expires: Option<u64>,
        }
    }
    let before = Before { number: 1, town: "Ulm".into(), age: 30, email: "a@example.org".into(), until: None };
    let after = After { id: 1, city: "Ulm".into(), age: 30, email: "a@example.org".into(), expires: None };
    let file = StoreFile::with([before])?;
    let store = file.open::<After>()?;
    for query in [After::by_city("Ulm"), After::by_place(("Ulm", 30)), After::by_email_id(("a@example.org", 1))] {
        assert_eq!(store.query(query)?, std::slice::from_ref(&after));
    }
    assert!(matches!(store.put_record(After { id: 2, ..after }), Err(Error::UniqueViolation { .. })));
    store.verify().map(drop)
}

#[test]
fn a_record_moves_to_json_and_changes_there() -> Result<()> {
    plain! {
        struct Size { grams: u32 }
        #[serde(rename = "Size")]
        struct NewSize { grams: u32, litres: Option<u32> }
    }
    records! {
        #[netabase(name = "item")]
        struct Binary { #[netabase(key)] id: u64, note: Option<String>, size: Size }
        #[netabase(name = "item", json(since = 2))]
        struct Text { #[netabase(key)] id: u64, #[serde(skip_serializing_if = "Option::is_none")] note: Option<String>, size: Size }
        #[netabase(name = "item", json(since = 2), since(3, "Size::litres"))]
        struct Later {
            #[netabase(key)] id: u64,
            #[serde(skip_serializing_if = "Option::is_none")] note: Option<String>,
            size: NewSize,
            #[netabase(since = 3)] extra: serde_json::Value,
        }
    }
    let file = StoreFile::with([Binary { id: 1, note: None, size: Size { grams: 5 } }])?;
    assert_eq!(file.read::<Text>()?, [Text { id: 1, note: None, size: Size { grams: 5 } }]);
    assert_eq!(
        file.read::<Later>()?,
        [Later { id: 1, note: None, size: NewSize { grams: 5, litres: None }, extra: json!(null) }]
    );
    Ok(())
}

#[tokio::test]
async fn a_default_that_differs_between_two_calls_is_refused() -> Result<()> {
    fn next_token() -> u64 {
        static LAST: AtomicU64 = AtomicU64::new(0);
        LAST.fetch_add(1, Ordering::Relaxed)
    }
    records! {
        #[netabase(name = "user")]
        struct Before { #[netabase(key)] id: u64 }
        #[netabase(name = "user")]
        struct After { #[netabase(key)] id: u64, #[netabase(since = 2)] #[serde(default = "next_token")] token: u64 }
        #[netabase(consistency = "eventual")]
        struct Note { #[netabase(key)] id: u64, #[netabase(since = 2)] #[serde(default = "next_token")] token: u64 }
    }
    let directory = tempfile::tempdir().expect("a directory");
    let db = Netabase::<Before>::start().data_dir(directory.path().join("node")).await?;
    db.put_record(Before { id: 1 }).await?;
    db.shutdown().await?;
    assert_refused(
        Netabase::<After>::start().data_dir(directory.path().join("node")).await,
        &["`user`", "`token`", "constant"],
    );
    // A new device has no record yet, but may receive one.
    assert_refused(Netabase::<Note>::start().data_dir(directory.path().join("device")).await, &["`note`", "`token`"]);
    // A `Store` converts all records before the first read.
    let file = StoreFile::with([Before { id: 1 }])?;
    assert_eq!(file.read::<After>()?, file.read::<After>()?);
    Ok(())
}

#[test]
fn a_type_that_was_dropped_earlier_does_not_look_renamed() -> Result<()> {
    records! {
        struct Kept { #[netabase(key)] id: u64 }
        struct Dropped { #[netabase(key)] id: u64 }
        struct Added { #[netabase(key)] id: u64 }
    }
    #[derive(NetabaseSchema)]
    enum First {
        Kept(Kept),
        Dropped(Dropped),
    }
    #[derive(NetabaseSchema)]
    enum Third {
        Kept(Kept),
        Added(Added),
    }
    let file = StoreFile::new();
    file.open::<First>()?.put_record(Dropped { id: 1 })?;
    assert_refused(file.open::<Third>(), &["name = \"dropped\""]);
    file.open::<Kept>()?;
    file.open::<Third>().map(drop)
}
