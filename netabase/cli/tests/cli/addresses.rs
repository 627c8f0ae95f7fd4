//! An invite that was printed on the first node once was useless without that node, although two of three were running.

use super::*;

fn full_address(node: &Netabase<Bank>) -> Result<String> {
    Ok(node.network()?.listen_addresses().first().ok_or("the node does not listen")?.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invite_outlasts_the_nodes_that_it_names() -> Result {
    let mut cluster = Cluster::start(1, 1).await?;
    for node in 1..3 {
        let invite = cluster.nodes[0].invite(Role::Voter).await?;
        cluster.nodes.push(start(&cluster.path(node)).join(invite).await?);
    }
    let (file, members_file) = (cluster.path("admin.invite"), cluster.path("admin.invite.members"));
    std::fs::write(&file, cluster.cli.invite.as_ref().ok_or("no invite")?)?;
    let (with_text, with_file) = (&cluster.cli, Cli { invite: Some(file.display().to_string()), dir: None });
    assert_eq!(with_file.json("members").await?.len(), 3);
    let (first, second) = (full_address(&cluster.nodes[0])?, full_address(&cluster.nodes[1])?);
    let with_members_file = format!("count account --members-file {}", cluster.path("elsewhere").display());
    with_text.text(&with_members_file).await?;
    cluster.stop(0).await?;

    assert_eq!(with_text.text(&with_members_file).await?, "1");
    assert_eq!(with_file.text("count account").await?, "1");
    let failed = with_text.run("count account --timeout 300ms", "").await?;
    failed.assert_failure(4, first.split_once("/p2p/").ok_or("no id")?.0);
    failed.assert_failure(4, "`--peer`");
    assert_eq!(with_text.text(&format!("count account --peer {first},{second}")).await?, "1");

    // The node at an address must have the key of the id in it.
    let (place, _) = second.split_once("/p2p/").ok_or("no id")?;
    let other_id = cluster.nodes[2].peer_id();
    with_text.fails(&format!("count account --timeout 1s --peer {place}/p2p/{other_id}"), 4, place).await?;
    with_text.fails(&format!("count account --peer {place}"), 2, "does not end with /p2p/").await?;
    // The file is signed, so another user who can write it cannot add a node.
    std::fs::write(&members_file, format!("{second}\n{}", std::fs::read_to_string(&members_file)?))?;
    let failed = with_file.run("count account --timeout 300ms", "").await?;
    failed.assert_failure(4, "`--peer`");
    assert!(!failed.errors.contains(&cluster.nodes[1].peer_id().to_string()), "{failed:?}");
    // One call with an address repairs it.
    with_file.text(&format!("count account --peer {second}")).await?;
    assert_eq!(with_file.text("count account").await?, "1");
    Ok(())
}
