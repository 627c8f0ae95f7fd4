//! `retyped` with the other attributes, and the changes of a type that no shape shows.

use std::collections::HashSet;
use std::time::UNIX_EPOCH;

use chrono::{DateTime, NaiveDateTime, Utc};
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use netabase_tests::test_in_simulation;
use rust_decimal::Decimal;
use serde_json::json;

use super::{StoreFile, assert_refused, records};

test_in_simulation!(nothing_is_rounded_before_the_switch_or_for_old_clients, an_old_app_shares_an_eventual_record);

records! {
    #[netabase(name = "sale")]
    struct Sale1 {
        #[netabase(key)] id: u64,
        at: NaiveDateTime,
        #[netabase(unique)] euros: u32,
        #[netabase(index)] count: u8,
        #[netabase(index(lowercase))] note: String,
        tags: HashSet<u8>,
    }

    #[netabase(name = "sale")]
    struct Sale3 {
        #[netabase(key)] id: u64,
        #[netabase(retyped(2, from = NaiveDateTime, with = |at| at.and_utc()))]
        at: DateTime<Utc>,
        #[netabase(unique, renamed(2, from = "euros"), retyped(2, from = u32, with = to_cents, back = |cents| Some(cents / 100)))]
        cents: u32,
        #[netabase(index, retyped(2, from = u8), retyped(3, from = u32))]
        count: Decimal,
        #[netabase(index(lowercase), retyped(3, from = String))]
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        #[netabase(retyped(2, from = HashSet<u8>, with = |tags| tags.into_iter().map(u64::from).collect()))]
        tags: HashSet<u64>,
        #[netabase(since = 2, retyped(3, from = u8, serde(default = "five")))]
        stars: f64,
    }

    #[netabase(name = "visit", consistency = "eventual")]
    struct LocalVisit { #[netabase(key)] id: u64, at: Option<NaiveDateTime> }

    #[netabase(name = "visit", consistency = "eventual")]
    struct Undeclared { #[netabase(key)] id: u64, at: Option<DateTime<Utc>> }

    #[netabase(name = "visit", consistency = "eventual")]
    struct Visit {
        #[netabase(key)] id: u64,
        #[netabase(retyped(2, from = Option<NaiveDateTime>, with = |at| Some(at?.and_utc())))] at: Option<DateTime<Utc>>,
    }
}

fn to_cents(euros: u32) -> u32 {
    euros * 100
}

fn five() -> u8 {
    5
}

fn old_sale(id: u8, at: DateTime<Utc>) -> Sale1 {
    Sale1 {
        id: id.into(),
        at: at.naive_utc(),
        euros: id.into(),
        count: id,
        note: "Tea".to_owned(),
        tags: (0..9).collect(),
    }
}

fn sale(id: u8, at: DateTime<Utc>) -> Sale3 {
    let note = Some("Tea".to_owned());
    Sale3 { id: id.into(), at, cents: to_cents(id.into()), count: id.into(), note, tags: (0..9).collect(), stars: 5.0 }
}

#[test]
fn a_store_converts_values_and_indexes() -> Result<()> {
    let at = DateTime::UNIX_EPOCH;
    // The new unique key of the first record is the old one of the second.
    let file = StoreFile::with([old_sale(1, at), old_sale(100, at)])?;
    let store = file.open::<Sale3>()?;

    assert_eq!(store.query(Sale3::by_cents(100))?, [sale(1, at)]);
    assert_eq!(store.query(Sale3::by_count(Decimal::TEN..))?, [sale(100, at)]);
    assert_eq!(store.count(Sale3::by_note("TEA"))?, 2);
    assert!(matches!(store.put_record(Sale3 { cents: 100, ..sale(2, at) }), Err(Error::UniqueViolation { .. })));
    Ok(())
}

async fn nothing_is_rounded_before_the_switch_or_for_old_clients() -> Result<()> {
    // The present time in a new field would wait for the switch.
    let at = DateTime::UNIX_EPOCH + netabase::testing::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    let mut cluster = Cluster::<Sale1>::start(1).tuning(netabase::Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_record(old_sale(1, at)).await?;
    cluster.stop(0).await?;
    cluster.change_schema::<Sale3>()?;
    cluster.restart(0).await?;
    let db = cluster.node_with::<Sale3>(0);
    let old = cluster.client_with::<Sale1>().await?;
    assert!(format!("{:?}", db.upgrade_plan().await?).contains("the field `count`, to its new type"));

    db.put_record(sale(2, at)).await?;
    db.json()?.put_record("sale", &json!(sale(3, at))).await?;
    assert_eq!(old.query(Sale1::all()).await?, [1, 2, 3].map(|id| old_sale(id, at)));
    assert_eq!(db.query(Sale3::by_count(Decimal::TWO)).await?, [sale(2, at)]);

    let without_old_form = [
        Sale3 { cents: 250, ..sale(2, at) },
        Sale3 { count: 256.into(), ..sale(2, at) },
        Sale3 { count: Decimal::new(25, 1), ..sale(2, at) },
        Sale3 { note: None, ..sale(2, at) },
        Sale3 { tags: [256].into(), ..sale(2, at) },
    ];
    for record in &without_old_form {
        assert!(matches!(db.put_record(record.clone()).await, Err(Error::UpgradePending { .. })), "{record:?}");
        assert!(matches!(db.json()?.put_record("sale", &json!(record)).await, Err(Error::UpgradePending { .. })));
    }
    assert_eq!(db.get_record::<Sale3>(2).await?, Some(sale(2, at)));

    db.finish_upgrade().await?;
    old.put_record(old_sale(4, at)).await?;
    assert_eq!(db.query(Sale3::by_cents(400)).await?, [sale(4, at)]);
    assert_eq!(old.query(Sale1::by_euros(4)).await?, [old_sale(4, at)]);
    // Euros must not count as cents.
    let in_euros = json!({"id": 5, "at": at, "euros": 5, "count": 5, "tags": [], "stars": 5});
    assert_refused(db.json()?.put_record("sale", &in_euros).await, &["cents"]);

    for record in without_old_form {
        db.put_record(record.clone()).await?;
        assert_refused(old.get_record::<Sale1>(2).await, &["this program cannot read"]);
        assert_refused(old.put_record(old_sale(2, at)).await, &["update this program"]);
        assert_eq!(db.get_record::<Sale3>(2).await?, Some(record));
    }
    Ok(())
}

async fn an_old_app_shares_an_eventual_record() -> Result<()> {
    let at = DateTime::UNIX_EPOCH;
    let local = |id| LocalVisit { id, at: Some(at.naive_utc()) };
    let cluster = Cluster::<Visit>::start(1).await?;
    cluster.node(0).put_record(Visit { id: 1, at: Some(at) }).await?;

    let old = cluster.start_copy_with::<LocalVisit>(&Device::default()).await?;
    old.put_record(local(2)).await?;
    old.synced().await?;
    assert_eq!(old.query(LocalVisit::all()).await?, [local(1), local(2)]);
    assert_eq!(cluster.node(0).get_record::<Visit>(2).await?, Some(Visit { id: 2, at: Some(at) }));
    Ok(())
}

#[test]
fn an_undeclared_change_is_refused_once_a_record_does_not_decode() -> Result<()> {
    let at = DateTime::UNIX_EPOCH;
    let file = StoreFile::with([LocalVisit { id: 1, at: None }])?;
    assert_eq!(file.read::<Undeclared>()?.len(), 1);

    file.open::<LocalVisit>()?.put_record(LocalVisit { id: 7, at: Some(at.naive_utc()) })?;
    for _ in 0..2 {
        assert_refused(file.open::<Undeclared>(), &["`at`", "the record 7", "retyped(2, from = "]);
    }
    assert_eq!(file.read::<Visit>()?[1], Visit { id: 7, at: Some(at) });
    Ok(())
}
