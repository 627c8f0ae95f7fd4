//! The edit of an old app keeps the values that it cannot see, or it is refused. `types/old_edits` has the table of such edits.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use netabase::{Counter, Result};
use netabase_tests::{deploy, impl_from, open_app, plain, scoped, wait_until};

netabase_tests::test_in_simulation!(
    an_old_client_cannot_clear_a_list_that_it_sees_in_part,
    a_device_gets_such_an_edit_back_also_after_its_update,
    an_edit_of_another_field_keeps_nested_values_next_to_a_new_variant,
    an_ambiguous_edit_of_a_list_comes_back_on_each_kind_of_copy,
);

scoped!(OnePhone() { phone: Option<u8> });
scoped!(Phones(version = 2, from = OnePhone, into = OnePhone) { phones: Vec<u8> });
impl_from!(OnePhone => Phones, |old| Phones { id: old.id, phones: Vec::from_iter(old.phone) });
impl_from!(Phones => OnePhone, |new| OnePhone { id: new.id, phone: new.phones.first().copied() });

async fn an_old_client_cannot_clear_a_list_that_it_sees_in_part() -> Result<()> {
    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Phones>(&mut cluster, 0).await?;
    db.put_records([Phones { id: 1, phones: vec![1, 2, 3] }, Phones { id: 2, phones: vec![1] }]).await?;

    let old = cluster.client_with::<OnePhone>().await?;
    old.put_record(OnePhone { id: 2, phone: None }).await?;
    let refusal = old.put_record(OnePhone { id: 1, phone: None }).await.expect_err("two numbers are unseen");

    assert!(refusal.to_string().contains("`phones`"), "{refusal}");
    let expected = [Phones { id: 1, phones: vec![1, 2, 3] }, Phones { id: 2, phones: vec![] }];
    assert_eq!(db.query(Phones::all()).await?, expected);
    cluster.shutdown().await
}

async fn a_device_gets_such_an_edit_back_also_after_its_update() -> Result<()> {
    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Phones>(&mut cluster, 0).await?;
    for is_sent_by_old_app in [true, false] {
        db.put_record(Phones { id: 1, phones: vec![1, 2] }).await?;
        let device = Device::default();
        let old = open_app::<OnePhone>(&cluster, &device).await?;
        cluster.take_offline(&device);
        db.put_record(Phones { id: 1, phones: vec![1, 2, 3] }).await?;
        tokio::time::sleep(Duration::from_secs(60)).await;
        old.put_record(OnePhone { id: 1, phone: None }).await?;
        if is_sent_by_old_app {
            cluster.heal();
            old.synced().await?;
            assert_eq!(old.query(OnePhone::all()).await?, [OnePhone { id: 1, phone: Some(1) }]);
        }
        old.shutdown().await?;

        cluster.heal();
        let app = open_app::<Phones>(&cluster, &device).await?;
        assert_eq!(db.query(Phones::all()).await?, [Phones { id: 1, phones: vec![1, 2, 3] }]);

        let [refused] = &app.refused_writes::<Phones>().await?[..] else { panic!("one write is refused") };
        assert_eq!(refused.record, Some(Phones { id: 1, phones: vec![] }));
        let refusal = app.retry_refused_write(refused.id).await.expect_err("only the user knows what was meant");
        assert!(refusal.to_string().contains("`phones`"), "{refusal}");
        app.shutdown().await?;
    }
    cluster.shutdown().await
}

/// Regression: the record had no form in the old version, so the edit erased the new field of each step.
async fn an_edit_of_another_field_keeps_nested_values_next_to_a_new_variant() -> Result<()> {
    plain! {
        #[serde(rename = "State")]
        enum OldState { Open }
        enum State { Open, Later }

        #[serde(rename = "Step")]
        struct OldStep { id: u8 }
        struct Step { id: u8, owner: u8 }
    }
    scoped!(Old(merge_fields) { title: u8, state: OldState, steps: Vec<OldStep> });
    scoped!(New(merge_fields, since(2, "Step::owner"), since(2, "State::Later")) {
        title: u8, state: State, steps: Vec<Step>
    });

    let mut cluster = Cluster::<New>::start(1).await?;
    let db = cluster.node(0);
    let stored = New { id: 1, title: 0, state: State::Open, steps: vec![Step { id: 5, owner: 7 }] };
    db.put_record(stored.clone()).await?;
    let device = Device::default();
    let old = open_app::<Old>(&cluster, &device).await?;

    cluster.take_offline(&device);
    db.update_record::<New>(1, |task| task.state = State::Later).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    old.update_record::<Old>(1, |task| task.title = 1).await?;
    cluster.heal();

    wait_until(async || old.scopes::<u64>().await.is_ok_and(|scopes| scopes[0].unsent == 0)).await;
    assert_eq!(db.query(New::all()).await?, [New { title: 1, state: State::Later, ..stored }]);
    cluster.shutdown().await
}

/// Regression: Tom got the allergy of Eve, whom he had replaced.
async fn an_ambiguous_edit_of_a_list_comes_back_on_each_kind_of_copy() -> Result<()> {
    plain! {
        #[serde(rename = "Guest")]
        struct OldGuest { name: char }
        struct Guest { name: char, allergy: u8 }
    }
    scoped!(Old() { guests: Vec<OldGuest>, #[netabase(merge)] likes: Counter });
    scoped!(New(since(2, "Guest::allergy")) { guests: Vec<Guest>, #[netabase(merge)] likes: Counter });

    for sender in ["old device", "updated device", "old copy"] {
        let cluster = Cluster::<New>::start(1).await?;
        let db = cluster.node(0);
        let stored = New { id: 1, guests: vec![Guest { name: 'E', allergy: 7 }], likes: 3.into() };
        db.insert_record(stored.clone()).await?;

        let device = Device::default();
        let old = match sender {
            "old copy" => cluster.start_copy_with::<Old>(&device).await?,
            _ => open_app::<Old>(&cluster, &device).await?,
        };
        old.synced().await?;
        old.pause_sync()?;
        old.update_record::<Old>(1, |dinner| dinner.guests[0].name = 'T').await?;
        if sender != "updated device" {
            old.resume_sync()?;
            old.synced().await?;
        }
        old.shutdown().await?;

        // A full copy gets no write back, so its node lists it.
        let app = if sender == "old copy" { db.clone() } else { open_app::<New>(&cluster, &device).await? };
        tokio::time::sleep(Duration::from_secs(15)).await;
        for handle in [&db, &app] {
            assert_eq!(handle.query(New::all()).await?, std::slice::from_ref(&stored), "{sender}");
        }
        let refused = app.refused_writes::<New>().await?;
        let guests = Vec::from_iter(refused.into_iter().flat_map(|write| write.record).flat_map(|it| it.guests));
        assert_eq!(guests, [Guest { name: 'T', allergy: 0 }], "{sender}");
        cluster.shutdown().await?;
    }
    Ok(())
}
