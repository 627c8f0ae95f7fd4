//! A check holds for writers whose own programs lack it, and leaves stored records alone. The model has each call with equal programs.

use netabase::store::Store;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Error, Migrations, NetabaseSchema, Record, Result, StoreKind, Text, WriteRefusal};
use serde::{Deserialize, Serialize};
use serde_json::json;

macro_rules! program {
    ($($check:meta)?) => {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
        $(#[$check])?
        pub(super) struct Account {
            #[netabase(key)]
            pub(super) id: u64,
            pub(super) name: String,
        }

        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(consistency = "eventual", merge_fields = false)]
        $(#[$check])?
        pub(super) struct Card {
            #[netabase(key, scope)]
            pub(super) id: u64,
            pub(super) name: String,
        }

        #[derive(NetabaseSchema)]
        pub(super) enum App {
            Account(Account),
            Card(Card),
        }
    };
}

mod lax {
    use super::*;

    program!();
}

mod strict {
    use super::*;

    program!(netabase(check = Self::check));

    impl Account {
        fn check(&self) -> Result<(), &str> {
            check_name(&self.name)
        }
    }

    impl Card {
        fn check(&self) -> Result<(), &str> {
            check_name(&self.name)
        }
    }

    fn check_name(name: &str) -> Result<(), &str> {
        assert_ne!(name, "panic");
        if name.starts_with("bad") { Err(name) } else { Ok(()) }
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T>, expected: &str) {
    match outcome {
        Err(Error::Batch { source, .. } | Error::UpdateFailed { source, .. }) => {
            assert_refused::<()>(Err(*source), expected)
        }
        Err(Error::CheckFailed { reason, .. }) => {
            assert!(reason.starts_with(expected) && reason.len() <= 1_024, "{reason}")
        }
        other => panic!("the check has not refused it: {other:?}"),
    }
}

fn account(id: u64, name: &str) -> lax::Account {
    lax::Account { id, name: name.into() }
}

#[test]
fn a_member_checks_the_writes_of_a_client_without_the_check() {
    Simulation::seeds(2).run(async |_| {
        let cluster = Cluster::<strict::App>::start(1).await?;
        let client = cluster.client_with::<lax::App>().await?;
        client.put_record(account(1, "good")).await?;

        assert_refused(client.put_record(account(2, "bad")).await, "bad");
        assert_refused(client.put_record(account(2, &format!("bad{}", "€".repeat(2_000)))).await, "bad€");
        assert_refused(client.put_record(account(2, "panic")).await, "its check has panicked");
        assert_refused(client.put_record(lax::Card { id: 1, name: "bad".into() }).await, "bad");
        assert_refused(client.put_records([account(3, "good"), account(4, "bad")]).await, "bad");
        assert_refused(client.update_records(lax::Account::all(), |it| it.name = "bad".into()).await, "bad");

        // The closure can handle the refusal.
        let handle = async |tx: netabase::Tx<lax::App>| {
            tx.put_record(account(5, "bad")).or_else(|_| tx.put_record(account(5, "good")))
        };
        client.transaction(handle).await?;
        assert_eq!(client.query(lax::Account::all()).await?, [1, 3, 5].map(|id| account(id, "good")));

        let tool = cluster.tool().await?;
        let mut checked =
            tool.check_records("account", &[json!({"id": 6, "name": "bad"}), json!({"id": 7, "name": ""})]).await?;
        assert!(checked[1].is_ok());
        assert_refused(checked.remove(0), "bad");
        Ok::<_, Error>(())
    });
}

#[test]
fn a_device_without_the_check_gets_its_write_back() {
    Simulation::seeds(2).run(async |_| {
        let cluster = Cluster::<strict::App>::start(1).await?;
        let device = cluster.start_device_with::<lax::App>(&Device::default(), "").await?;
        device.subscribe(1_u64).await?;
        device.synced().await?;
        let card = lax::Card { id: 1, name: "bad name".into() };
        device.put_record(card.clone()).await?;
        device.synced().await?;

        let refused = device.refused_writes::<lax::Card>().await?.remove(0);
        assert!(
            matches!(&refused.reason, WriteRefusal::Invalid { reason } if reason.ends_with("bad name")),
            "{refused:?}"
        );
        assert_eq!(refused.record, Some(card));
        assert_eq!(cluster.node(0).count(strict::Card::all()).await?, 0);
        Ok::<_, Error>(())
    });
}

/// Regression test: the record was removed, and the check then refused its undo.
#[test]
fn a_record_from_before_its_check_is_not_removed_with_a_promise_of_an_undo() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<lax::App>::start(1).await?;
        cluster
            .node(0)
            .put_records([(1, "bad"), (2, "good")].map(|(id, name)| lax::Card { id, name: name.into() }))
            .await?;
        cluster.crash(0).await;
        cluster.change_schema::<strict::App>()?;
        cluster.restart(0).await?;
        let node = cluster.node_with::<strict::App>(0);

        let typed = node.take_record::<strict::Card>(1).await.map(drop);
        let json = node.json()?.take_record("card", &json!(1)).await.map(drop);
        let of_tool = cluster.tool().await?.take_record("card", &json!(1)).await.map(drop);
        for outcome in [typed, json, of_tool] {
            assert!(
                matches!(&outcome, Err(Error::InvalidCall { reason, .. }) if reason.contains("(bad)")),
                "{outcome:?}"
            );
        }

        let removed = node.take_record::<strict::Card>(2).await?.expect("it exists");
        node.restore_record(&removed).await?;
        assert_eq!(node.count(strict::Card::all()).await?, 2);
        Ok::<_, Error>(())
    });
}

#[test]
fn stored_records_stay_readable_and_a_step_is_checked() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("store");
    Store::<lax::Account>::open(&path, StoreKind::Redb)?.put_records([account(1, "bad"), account(2, "good")])?;

    let spoil = Migrations::new().for_each("spoil", |tx, account: strict::Account| {
        tx.put_record(strict::Account { name: "bad step".into(), ..account })
    });
    let refused =
        Store::<strict::Account>::open_with_migrations(&path, StoreKind::Redb, spoil).expect_err("the step fails");
    assert!(refused.to_string().contains("bad step"), "{refused}");

    // Account 1 was invalid before, and a later step could correct it.
    let rewrite = Migrations::new().for_each("rewrite", |tx, account: strict::Account| tx.put_record(account));
    let store = Store::<strict::Account>::open_with_migrations(&path, StoreKind::Redb, rewrite)?;
    assert_eq!(store.get_record::<strict::Account>(1)?.map(|account| account.name), Some("bad".into()));
    assert_refused(store.update_record::<strict::Account>(1, |account| account.name.push('!')), "bad!");
    assert_eq!(store.update_records(strict::Account::all(), |account| account.name.clear())?, 2);
    Ok(())
}

/// Regression: the check saw each merged field as empty.
#[test]
fn a_check_sees_merged_fields_on_each_kind_of_handle() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(consistency = "eventual", merge_fields, check = is_short)]
    struct Post {
        #[netabase(key, scope)]
        id: u64,
        #[netabase(merge)]
        body: Text,
    }
    fn is_short(post: &Post) -> Result<(), &str> {
        if (1..=5).contains(&post.body.len()) { Ok(()) } else { Err("bad length") }
    }

    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<Post>::start(1).await?;
        let device = cluster.start_device(&Device::default(), "").await?;
        device.subscribe(2_u64).await?;
        for (db, id) in [cluster.node(0), cluster.client().await?, device].into_iter().zip(0..) {
            assert_refused(db.insert_record(Post { id, body: "too long".into() }).await, "bad length");
            db.insert_record(Post { id, body: "abc".into() }).await?;
            db.update_record::<Post>(id, |post| post.body.push_str("d")).await?;
            assert_refused(db.update_record::<Post>(id, |post| post.body.push_str("ef")).await, "bad length");

            let mut editor = db.open_text::<Post>(id, |post| &post.body).await?.expect("it exists");
            editor.insert(0, "xy")?;
            assert_refused(editor.close().await, "bad length");
            assert_eq!(db.get_record::<Post>(id).await?, Some(Post { id, body: "abcd".into() }));
        }
        Ok::<_, Error>(())
    });
}
