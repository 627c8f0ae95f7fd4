//! Hand-written conversions of eventual records lose no value.

use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use netabase::{Result, Tuning};
use netabase_tests::{deploy, impl_from, open_app, record, scoped};

netabase_tests::test_in_simulation!(
    a_later_from_keeps_the_guard_of_a_retired_field,
    updates_in_a_trial_keep_what_a_from_drops,
    an_old_app_removes_nothing_by_a_field_that_a_from_drops,
);

async fn a_later_from_keeps_the_guard_of_a_retired_field() -> Result<()> {
    scoped!(First() { #[netabase(index)] seen: u8 });
    scoped!(Second() { #[netabase(index, retired = 2)] #[serde(skip)] seen: u8 });
    scoped!(Third(version = 3, from = Second, into = Second) { rank: u8 });
    impl_from!(Second => Third, |old| Third { id: old.id, rank: 0 });
    impl_from!(Third => Second, |new| Second { id: new.id, seen: 0 });

    let mut cluster = Cluster::<First>::start(1).await?;
    let db = deploy::<Third>(&mut cluster, 0).await?;
    db.put_record(Third { id: 1, rank: 1 }).await?;
    for old in [cluster.client_with::<First>().await?, open_app(&cluster, &Device::default()).await?] {
        assert!(old.remove_records(First::by_seen(..5)).await.is_err());
        old.shutdown().await?;
    }
    assert_eq!(db.count(Third::all()).await?, 1);
    cluster.shutdown().await
}

async fn an_old_app_removes_nothing_by_a_field_that_a_from_drops() -> Result<()> {
    scoped!(Old() { #[netabase(index)] seen: u8, #[netabase(filter)] is_paid: bool, #[netabase(index)] state: String, #[netabase(index)] is_red: bool });
    scoped!(New(version = 2, from = Old, into = Old) { is_done: bool, colour: String });
    impl_from!(Old => New, |old| {
        New { id: old.id, is_done: old.state == "done", colour: if old.is_red { "red" } else { "" }.into() }
    });
    impl_from!(New => Old, |new| {
        Old {
            id: new.id,
            seen: 0,
            is_paid: false,
            state: if new.is_done { "done" } else { "open" }.into(),
            is_red: new.colour == "red",
        }
    });

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<New>(&mut cluster, 0).await?;
    for has_copy in [false, true] {
        db.put_record(New { id: 1, is_done: true, colour: "red".into() }).await?;
        let old =
            if has_copy { open_app(&cluster, &Device::default()).await? } else { cluster.client_with::<Old>().await? };
        for query in [Old::by_seen(..5), Old::all().and(Old::by_is_paid(false)), Old::by_state("done")] {
            assert!(old.remove_records(query).await.is_err_and(|error| error.to_string().contains("by their keys")));
        }
        assert_eq!(old.remove_records(Old::range(1..=1)).await?, 1);
        old.shutdown().await?;
    }
    cluster.shutdown().await
}

async fn updates_in_a_trial_keep_what_a_from_drops() -> Result<()> {
    macro_rules! check {
        ($consistency:literal) => {{
            record!(Old(name = "order", consistency = $consistency) { fax: u8, count: u8, total: u8 });
            record!(New(name = "order", consistency = $consistency, version = 2, from = Old, into = Old) { count: u8 });
            impl_from!(Old => New, |Old { id, count, .. }| New { id, count });
            impl_from!(New => Old, |New { id, count }| Old { id, fax: 0, count, total: count * 10 });

            let mut cluster = Cluster::<Old>::start(1).tuning(Tuning::default().upgrade_trial(true)).await?;
            cluster.node(0).put_records([1, 2].map(|id| Old { id, fax: 9, count: 1, total: 10 })).await?;
            for db in [deploy::<New>(&mut cluster, 0).await?, cluster.client_with::<New>().await?] {
                db.update_record::<New>(1, |order| order.count += 1).await?;
                db.put_record(New { id: 2, count: 3 }).await?;
            }
            let old = deploy::<Old>(&mut cluster, 0).await?;
            let updated = Old { id: 1, fax: 9, count: 3, total: 30 };
            let replaced = Old { id: 2, fax: 0, ..updated };
            assert_eq!(old.query(Old::all()).await?, [updated, replaced]);
            cluster.shutdown().await
        }};
    }
    check!("linearizable")?;
    check!("eventual")
}
