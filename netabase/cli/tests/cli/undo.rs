//! The steps of "Undo a removal" in the manual.

use netabase::prelude::*;

use super::{Account, Cli, Cluster, POST, Result, account};

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_is_listed_planned_and_undone() -> Result {
    let cluster = Cluster::start(1, 9).await?;
    let Cluster { cli, nodes, .. } = &cluster;
    let example = async |record_type| -> Result<String> {
        let list = cli.text(&format!("undo {record_type}")).await?;
        Ok(format!("undo {record_type} {}", list.split('`').nth(1).ok_or("no example")?))
    };
    cli.text(&format!("put post {POST}")).await?;
    cli.text("rm-all post --yes").await?;
    cli.text(&format!("{} --yes", example("post").await?)).await?;
    assert_eq!(cli.text("query post --json").await?, POST);

    cli.text("rm-all account --yes").await?;
    let undo = example("account").await?;
    assert_eq!(cli.json(&undo).await?[0]["groups"][0]["records"], 9);
    assert_eq!(nodes[0].count(Account::all()).await?, 0);
    Cli::of(&nodes[0], Role::Client).await?.fails(&undo, 1, "admin").await?;
    cli.fails("undo account 9-1", 2, "the first and the last").await?;
    cli.fails("undo account 1", 2, "no such removal").await?;
    cli.fails("undo account 1-99999", 2, "the last round").await?;

    // Between the plan and its execution, account 0 takes the address of account 1.
    nodes[0].put_record(Account { id: 0, ..account(1) }).await?;
    let confirmed = format!("{undo} --yes");
    cli.fails(&confirmed, 2, "1 of the records cannot be restored").await?;
    let changed = Account { balance: 7, ..account(0) };
    nodes[0].put_record(changed.clone()).await?;
    assert!(cli.text(&confirmed).await?.contains("left alone: written since"));
    assert!(nodes[0].query(Account::all()).await?.into_iter().eq([changed].into_iter().chain((1..9).map(account))));

    assert_eq!(cli.run("history account 1", "").await?.errors, "");
    nodes[0].forget_history().await?;
    let history = cli.run("history account 1", "").await?;
    assert!(history.code == Some(0) && history.errors.contains("The history was cut"), "{history:?}");
    cli.fails(&confirmed, 2, "the history begins at round").await
}
