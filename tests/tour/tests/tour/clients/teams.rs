//! A login that reads records.

use netabase::testing::Cluster;
use netabase::{ClientRules, Record as _, Result};
use netabase_tests::boards::{Boards, Grant};
use netabase_tests::test_in_simulation;

test_in_simulation!(members_see_the_records_of_their_teams);

async fn members_see_the_records_of_their_teams() -> Result<()> {
    let rules = ClientRules::<Boards, Vec<String>>::new_with(|user, records| {
        Ok(Some(records.query(Grant::prefix(user))?.into_iter().map(|grant| grant.board).collect()))
    });
    let rules = rules.allow_reads::<Grant>(|boards, grant| boards.contains(&grant.board));
    let cluster = Cluster::<Boards>::start(1).client_rules(rules).await?;
    let node = cluster.node(0);
    let team = [Grant::of("ada", "red", true), Grant::of("bob", "red", true)];
    node.put_record(team[1].clone()).await?;

    let ada = cluster.client_with_token("ada").await?;
    let mut live = ada.live(Grant::all()).await?;
    assert_eq!(live.next().await.transpose()?, Some(Vec::new()));
    node.put_record(team[0].clone()).await?;
    assert_eq!(live.next().await.transpose()?, Some(team.to_vec()));

    node.remove_record::<Grant>(("ada", "red")).await?;
    assert_eq!(ada.query(Grant::all()).await?, []);
    assert_eq!(live.next().await.transpose()?, Some(Vec::new()));
    cluster.shutdown().await
}
