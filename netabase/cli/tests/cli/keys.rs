//! The keys and the list of founders for a new cluster.

use std::net::TcpListener;

use netabase::Identity;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_starts_from_the_keys_and_the_printed_founders() -> Result {
    let root = tempfile::tempdir()?;
    let keys = root.path().join("keys");
    let reserved =
        [(); 3].map(|()| TcpListener::bind("127.0.0.1:0")).into_iter().collect::<std::io::Result<Vec<_>>>()?;
    let (mut call, mut addresses) = (format!("keys {}", keys.display()), Vec::new());
    for (node, listener) in reserved.iter().enumerate() {
        addresses.push(format!("/ip4/127.0.0.1/tcp/{}", listener.local_addr()?.port()));
        call.push_str(&format!(" bank-{node}={}", addresses[node]));
    }
    let founders = Cli::default().text(&call).await?;
    drop(reserved);

    let start = async |node: usize| {
        let identity = Identity::load_or_create_file(keys.join(format!("bank-{node}.key")))?;
        let start = Netabase::<Bank>::start().data_dir(root.path().join(node.to_string())).identity(identity);
        start.listen(&addresses[node]).founders(founders.split(',')).await
    };
    let (first, _second, third) = tokio::try_join!(start(0), start(1), start(2))?;
    first.put_record(account(1)).await?;
    assert_eq!(third.linearizable().get_record::<Account>(1).await?, Some(account(1)));
    assert_eq!(third.status().await?.members.len(), 3);
    Ok(())
}

#[tokio::test]
async fn keys_are_never_overwritten() -> Result {
    let (root, cli) = (tempfile::tempdir()?, Cli::default());
    let one = format!("keys {} a=/dns4/a.example/tcp/4001", root.path().display());
    let two = format!("{one} b=/dns4/b.example/tcp/4001");
    let (founder, before) = (cli.text(&one).await?, files(root.path())?);
    assert_eq!(cli.text(&one).await?, founder);
    assert_eq!(files(root.path())?, before);
    assert_eq!(cli.json(&two).await?[0]["founders"][0], founder);

    let key = root.path().join("b.key");
    std::fs::write(&key, "half a key")?;
    cli.fails(&two, 1, "is damaged").await?;
    assert_eq!(std::fs::read_to_string(&key)?, "half a key");
    #[cfg(unix)]
    {
        std::fs::remove_file(&key)?;
        std::os::unix::fs::symlink(root.path().join("unmounted/b.key"), &key)?;
        cli.fails(&two, 1, "is a link to a missing file").await?;
        assert!(key.is_symlink());
    }
    Ok(())
}

#[tokio::test]
async fn a_wrong_founder_creates_no_key() -> Result {
    let root = tempfile::tempdir()?;
    for (second, message) in [
        ("/dns4/b.example/tcp/4001", "NAME=ADDRESS"),
        ("../b=/dns4/b.example/tcp/4001", "cannot name a file"),
        ("b=b.example:4001", "cannot be dialled"),
        ("b=/ip4/0.0.0.0/tcp/4001", "cannot be dialled"),
        ("b=/dns4/b,c/tcp/4001", "cannot be dialled"),
        ("A=/dns4/b.example/tcp/4001", "twice"),
        ("b=/dns4/a.example/tcp/4001", "twice"),
    ] {
        let call = format!("keys {} a=/dns4/a.example/tcp/4001 {second}", root.path().join("keys").display());
        Cli::default().fails(&call, 2, message).await?;
        assert!(files(root.path())?.is_empty(), "{second}");
    }
    Ok(())
}
