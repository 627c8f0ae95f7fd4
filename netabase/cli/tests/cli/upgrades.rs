//! Checks and finishes the trial of a new program.

use std::path::Path;

use netabase::prelude::*;
use netabase::{Error, Schema, Tuning};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Cli, Result, start};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user")]
struct OldUser {
    #[netabase(key)]
    id: u64,
    email: String,
    boss: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key)]
    id: u64,
    #[netabase(unique(since = 2))]
    email: String,
    #[netabase(references(User, since = 2))]
    boss: Option<u64>,
}

async fn trial<S: Schema>(dir: &Path, users: &[(u64, &str, Option<u64>)]) -> Result<Netabase<S>> {
    let old = start::<OldUser>(dir).await?;
    for &(id, email, boss) in users {
        old.put_record(OldUser { id, email: email.into(), boss }).await?;
    }
    old.shutdown().await?;
    Ok(start(dir).tuning(Tuning::default().upgrade_trial(true)).await?)
}

#[tokio::test]
async fn a_trial_finishes_after_its_records_are_corrected() -> Result {
    let dir = tempfile::tempdir()?;
    let db = trial::<User>(dir.path(), &[(1, "ada", None), (2, "ada", None), (3, "eve", Some(9))]).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    cli.fails("check-upgrade", 1, "the keys 1 and 2 have the same value in the unique index `email`").await?;
    cli.fails("finish-upgrade", 1, "a trial when you finish it").await?;
    cli.fails("count user --index email --equals ada", 2, "finish the upgrade first").await?;
    cli.text(r#"put user {"id":2,"email":"bob","boss":null}"#).await?;
    cli.fails("check-upgrade", 1, "store a `User` with the key 9").await?;
    cli.text(r#"put user {"id":9,"email":"joe","boss":null}"#).await?;

    let checked = cli.json("check-upgrade").await?.remove(0);
    assert_eq!((&checked["checked"], &checked["plan"][0]["records"]), (&json!(true), &json!(4)));
    assert!(cli.text("status").await?.contains("1, 2 is pending"));
    assert_eq!(cli.text("finish-upgrade").await?, "The new schema is in use.");
    assert_eq!(cli.json("finish-upgrade").await?, [json!({"finished": true})]);
    assert!(!cli.text("status").await?.contains("pending"));

    db.shutdown().await?;
    assert!(matches!(start::<OldUser>(dir.path()).await, Err(Error::SchemaMismatch { .. })));
    Ok(())
}

#[tokio::test]
async fn the_old_program_returns_after_a_check_and_a_refused_finish() -> Result {
    let dir = tempfile::tempdir()?;
    let db = trial::<User>(dir.path(), &[(1, "ada", None)]).await?;
    let plan = Cli::of(&db, Role::Admin).await?.text("check-upgrade").await?;
    assert!(
        plan.contains("adds the unique index `by_email`") && plan.ends_with("No record prevents the upgrade."),
        "{plan}"
    );
    for command in ["check-upgrade", "finish-upgrade"] {
        Cli::of(&db, Role::Client).await?.fails(command, 1, "admin").await?;
    }
    db.shutdown().await?;

    let old = start::<OldUser>(dir.path()).await?;
    assert_eq!(old.count(OldUser::all()).await?, 1);
    Ok(old.shutdown().await?)
}

/// Regression: after the switch, `get` printed an unconverted value, which `put` then stored with its new meaning.
#[tokio::test]
async fn records_have_their_new_form_before_they_are_converted() -> Result {
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "user", version = 2, from = OldUser)]
    struct WithDomain {
        #[netabase(key)]
        id: u64,
        email: String,
    }
    impl From<OldUser> for WithDomain {
        fn from(OldUser { id, email, .. }: OldUser) -> Self {
            WithDomain { id, email: email + "@example.org" }
        }
    }

    let dir = tempfile::tempdir()?;
    let db = trial::<WithDomain>(dir.path(), &[(1, "ada", None)]).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    cli.text("finish-upgrade").await?;
    for command in ["get user 1", "query user", "export"] {
        assert!(cli.text(command).await?.contains("ada@example.org"), "{command}");
    }
    Ok(db.shutdown().await?)
}

/// Regression: the export left the record out, and ended like a complete one.
#[tokio::test]
async fn an_export_names_an_eventual_record_that_cannot_be_converted() -> Result {
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(consistency = "eventual")]
    struct Price {
        #[netabase(key)]
        id: u64,
        euros: u8,
    }
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "price", consistency = "eventual", version = 2, from = Price)]
    struct InCents {
        #[netabase(key)]
        id: u64,
        cents: u8,
    }
    impl From<Price> for InCents {
        fn from(Price { id, euros }: Price) -> Self {
            InCents { id, cents: euros.checked_mul(100).expect("a bug in the conversion") }
        }
    }

    let dir = tempfile::tempdir()?;
    let old = start::<Price>(dir.path()).await?;
    old.put_record(Price { id: 7, euros: 3 }).await?;
    old.shutdown().await?;

    let db = start::<InCents>(dir.path()).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    cli.fails("export", 1, "the record 7 cannot be converted").await?;
    db.remove_record::<InCents>(7).await?;
    cli.text("export").await?;
    Ok(db.shutdown().await?)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user")]
struct UserWithCredit {
    #[netabase(key)]
    id: u64,
    email: String,
    boss: Option<u64>,
    #[netabase(since = 2)]
    credit: u32,
}

#[tokio::test]
async fn the_patch_of_an_old_script_keeps_a_new_field() -> Result {
    let dir = tempfile::tempdir()?;
    let db = trial::<UserWithCredit>(dir.path(), &[(1, "ada", Some(2))]).await?;
    db.finish_upgrade().await?;
    db.update_record::<UserWithCredit>(1, |user| user.credit = 50).await?;
    let cli = Cli::of(&db, Role::Client).await?;

    assert_eq!(cli.text(r#"patch user 1 {"email":"eve"}"#).await?, "Changed.");
    assert_eq!(cli.run("patch user 1", r#"{"boss": null}"#).await?.output, "Changed.\n");
    cli.fails(r#"patch user 2 {"email":"bob"}"#, 3, "there is no").await?;
    cli.fails(r#"patch user 1 {"emial":"bob"}"#, 2, "emial").await?;
    cli.fails(r#"patch user 1 {"id":2}"#, 2, "key").await?;

    let patched = UserWithCredit { id: 1, email: "eve".into(), boss: None, credit: 50 };
    assert_eq!(db.linearizable().query(UserWithCredit::all()).await?, [patched]);
    Ok(db.shutdown().await?)
}
