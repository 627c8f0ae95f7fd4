//! The checks of the nodes' program, which the command line does not have.

use super::*;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "item")]
struct Unchecked {
    #[netabase(key)]
    id: u64,
    price: i64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "item", check = validate)]
struct Item {
    #[netabase(key)]
    id: u64,
    price: i64,
}

fn validate(item: &Item) -> std::result::Result<(), String> {
    if item.price < 0 { Err(format!("{} is no price", item.price)) } else { Ok(()) }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_records_from_before_a_check_are_listed_until_they_are_corrected() -> Result {
    let root = tempfile::tempdir()?;
    let old = start::<Unchecked>(root.path()).await?;
    old.put_records((0..600).map(|id| Unchecked { id, price: if id % 500 == 7 { -1 } else { 1 } })).await?;
    old.shutdown().await?;

    let db = start::<Item>(root.path()).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    let listed = cli.run("check-records", "").await?;
    assert_eq!(listed.code, Some(6), "{listed:?}");
    assert_eq!(Vec::from_iter(listed.output.lines()), ["item 7  -1 is no price", "item 507  -1 is no price"]);
    cli.run("put item", r#"{"id":7,"price":-2}"#).await?.assert_failure(2, "-2 is no price");

    db.update_records(Item::all(), |item| item.price = item.price.abs()).await?;
    assert_eq!(cli.text("check-records item").await?, "");
    Ok(db.shutdown().await?)
}
