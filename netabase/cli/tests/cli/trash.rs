//! Moves and the trash, through the command line, the console and the HTTP API.

use serde_json::json;

use super::web::{Site, send};
use super::*;

async fn with_post() -> Result<Cluster> {
    let cluster = Cluster::start(1, 0).await?;
    cluster.cli.text(&format!("put post {POST}")).await?;
    Ok(cluster)
}

async fn stored(cluster: &Cluster) -> Result<Vec<(i32, String)>> {
    Ok(cluster.nodes[0].query(Post::all()).await?.into_iter().map(|post| (post.number, post.body.into())).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_moves_lists_and_restores() -> Result {
    let cluster = with_post().await?;
    let cli = &cluster.cli;
    cli.text(r#"move post ["7",-1] {"number":2}"#).await?;
    assert_eq!(stored(&cluster).await?, [(2, "Hello".into())]);
    assert!(cli.json("trash post").await?.is_empty(), "a move leaves nothing in the trash");

    cli.text(r#"rm post ["7",2]"#).await?;
    assert_eq!(cli.json("trash post").await?[0]["body"], "Hello");
    cli.text(r#"trash post --restore ["7",2]"#).await?;
    assert_eq!(stored(&cluster).await?, [(2, "Hello".into())]);

    cli.fails(r#"trash post --restore ["7",3]"#, 2, "the trash has no").await?;
    cli.fails("trash account", 2, "no merged fields").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_moves_and_the_console_restores() -> Result {
    let cluster = with_post().await?;
    for (site, from) in Site::both(&cluster.nodes[0], false).await?.iter().zip([-1, 0]) {
        let cookie = site.cookie().await?;
        let to = from + 1;
        let request = format!("POST move/post/%5B%227%22,{from}%5D");
        for status in [204, 404] {
            assert_eq!(site.api(&request, &[], json!({"number": to})).await?.status, status);
        }

        cluster.nodes[0].remove_records(Post::all()).await?;
        let page = send(&site.address, "GET /db/trash?type=post", &[&cookie], "").await?.text().await?;
        assert!(page.contains("Hello") && page.contains("Restore"), "{page}");
        let restore = format!("POST /db/trash?type=post&key=%5B%227%22,{to}%5D");
        let origin = format!("origin: http://{}", site.address);
        for _click in 0..2 {
            assert_eq!(send(&site.address, &restore, &[&cookie, &origin], "").await?.status, 303);
        }
        assert_eq!(stored(&cluster).await?, [(to, "Hello".into())]);
    }
    Ok(())
}
