//! Stored values that are not plain bincode with a complete shape.

use netabase::prelude::*;
use netabase::{JsonQuery, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::blog::{Author, Blog, POSTS, Post};
use super::for_each_release;
use super::json::{Bill, bills};
use super::tracker::{Issue, Project, Tracker, issue, project};
use super::types::{Sale, Sku, State, sales};

#[derive(Clone, Serialize, Deserialize)]
enum MoreStates {
    #[serde(alias = "Pending")]
    Open,
    Paid(u32),
    Refunded,
}

/// `Returned` comes after the fields at which ad177f5b ends its trace.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "sale")]
struct ChangedSale<Returned> {
    #[netabase(key)]
    id: u64,
    #[serde(alias = "amount")]
    count: u8,
    state: State,
    at: chrono::NaiveDateTime,
    sku: Sku,
    #[netabase(index)]
    day: chrono::NaiveDate,
    returned: Option<Returned>,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "sale", since(2, "MoreStates::Refunded"))]
struct NextSale {
    #[netabase(key)]
    id: u64,
    #[serde(alias = "amount")]
    count: u8,
    state: MoreStates,
    at: chrono::NaiveDateTime,
    sku: Sku,
    #[netabase(index)]
    day: chrono::NaiveDate,
    returned: Option<(Sku, State)>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shape_with_untraced_parts_opens_and_is_completed() {
    for_each_release("types", async |folder| -> Result<()> {
        // The stored shape does not show this change, but the records do.
        let changed = Netabase::<ChangedSale<u8>>::start().data_dir(&folder).await.map(drop);
        assert!(matches!(changed, Err(Error::SchemaMismatch { .. })), "{changed:?}");

        let db = Netabase::<Sale>::start().data_dir(&folder).await?;
        assert_eq!(db.query(Sale::by_day(sales()[0].day)).await?, sales());
        let first = json!({
            "id": 1, "count": 2, "state": "Open", "at": "1970-01-01T00:00:00", "sku": "SKU-7", "day": "1970-01-01", "returned": null,
        });
        assert_eq!(db.json()?.query("sale", &JsonQuery::all().limit(1)).await?, [first]);
        db.put_record(sales().remove(1)).await?;
        db.remove_record::<Sale>(2).await?;
        db.shutdown().await?;

        // Now the stored shape shows it, and no record does.
        let changed = Netabase::<ChangedSale<u8>>::start().data_dir(&folder).await.map(drop);
        assert!(changed.as_ref().is_err_and(|error| error.to_string().contains("`returned")), "{changed:?}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_variant_is_added_to_such_a_shape() {
    for_each_release("types", async |folder| -> Result<()> {
        let db = Netabase::<NextSale>::start().data_dir(&folder).await?;
        let paid = db.get_record::<NextSale>(2).await?.map(|sale| sale.state);
        assert!(matches!(paid, Some(MoreStates::Paid(300))));
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_in_json_open_from_a_store_and_from_the_log() {
    for_each_release("json", async |folder| -> Result<()> {
        for (name, kind) in [("redb", StoreKind::Redb), ("memory", StoreKind::Memory)] {
            let db = Netabase::<Bill>::start().data_dir(folder.join(name)).store(kind).await?;
            assert_eq!(db.linearizable().query(Bill::by_shop("東京")).await?, bills());
            db.put_records(bills()).await?;
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn computed_keys_counters_and_references_open_from_a_store_and_from_the_log() {
    for_each_release("tracker", async |folder| -> Result<()> {
        for (name, kind) in [("redb", StoreKind::Redb), ("memory", StoreKind::Memory)] {
            let db = Netabase::<Tracker>::start().data_dir(folder.join(name)).store(kind).await?;
            assert_eq!(db.linearizable().query(Project::by_names("STORE")).await?, [project()]);
            for query in [Issue::by_title("cafe cra"), Issue::by_labels("ui"), Issue::by_project(1)] {
                assert_eq!(db.query(query).await?, [issue()]);
            }
            assert_eq!(db.create_record(issue()).await?.1.id, 3, "the number of the removed issue stays taken");
            db.remove_record::<Project>(1).await?;
            assert_eq!(db.count(Issue::all()).await?, 0);
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decided_removal_finishes_from_a_store_and_from_the_log() {
    for_each_release("removing", async |folder| -> Result<()> {
        for (name, kind) in [("redb", StoreKind::Redb), ("memory", StoreKind::Memory)] {
            let db = Netabase::<Blog>::start().data_dir(folder.join(name)).store(kind).await?;
            assert!(db.update_record::<Author>(1, |_| {}).await?.is_none(), "the update waits for the removal");

            let post = |id| Post { id, author: 2, readers: vec![2] };
            assert_eq!(db.query(Post::all()).await?, Vec::from_iter((2..=POSTS).step_by(2).map(post)));
            assert_eq!(db.create_record(post(0)).await?.1.id, POSTS + 1);
            assert_eq!(db.create_record(Author { id: 0 }).await?.1.id, 10);
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}
