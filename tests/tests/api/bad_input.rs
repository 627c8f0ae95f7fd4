//! Invalid input and damaged files cause an error that says what to do, and lose no data.

use std::fs;
use std::future::IntoFuture;
use std::path::Path;

use netabase::{Error, Identity, Limits, Netabase, NetabaseSchema, Record};
use netabase_tests::Note;
use serde::{Deserialize, Serialize};

/// Returns the directory of a node that stored one note.
async fn used_directory() -> netabase::Result<tempfile::TempDir> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let db = Netabase::<Note>::start().data_dir(dir.path()).await?;
    db.put_record(Note::of(1)).await?;
    db.shutdown().await?;
    Ok(dir)
}

/// Starts a node in this directory, checks that it returns an error about the directory, and returns its message.
async fn refusal_message(dir: &Path) -> String {
    match Netabase::<Note>::start().data_dir(dir).await {
        Err(error @ Error::DataDirectory { .. }) => error.to_string(),
        other => panic!("expected an error about the directory, got {other:?}"),
    }
}

/// Checks that the note still exists after the problem was solved.
async fn assert_intact(dir: &Path) {
    let db = Netabase::<Note>::start().data_dir(dir).await.expect("the directory is usable again");
    assert_eq!(db.get_record::<Note>(1).await.expect("reading works"), Some(Note::of(1)));
    db.shutdown().await.expect("the shutdown succeeds");
}

#[tokio::test]
async fn a_directory_cannot_be_opened_twice() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let db = Netabase::<Note>::start().data_dir(dir.path()).await?;
    let message = refusal_message(dir.path()).await;
    assert!(message.contains("another process") && message.contains("stop"), "{message}");
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)), "the first node still works");
    db.shutdown().await?;
    assert_intact(dir.path()).await;
    Ok(())
}

#[tokio::test]
async fn a_damaged_metadata_file_is_refused() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let metadata = dir.path().join("node");
    let good = fs::read(&metadata).expect("the metadata file exists");
    let mut bad = good.clone();
    *bad.last_mut().expect("the file is not empty") ^= 1;
    fs::remove_file(dir.path().join("node.copy")).expect("the copy can be removed");
    fs::write(&metadata, bad).expect("the file can be written");
    let message = refusal_message(dir.path()).await;
    assert!(message.contains("`node` is damaged") && message.contains("restore"), "{message}");
    fs::remove_file(&metadata).expect("the file can be removed");
    let message = refusal_message(dir.path()).await;
    assert!(message.contains("`node` is missing"), "{message}");
    fs::write(&metadata, good).expect("the file can be written");
    assert_intact(dir.path()).await;
    Ok(())
}

#[tokio::test]
async fn a_damaged_store_is_refused() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let store = dir.path().join("store.redb");
    let good = fs::read(&store).expect("the store exists");
    fs::write(&store, b"this is no database").expect("it can be written");
    let message = refusal_message(dir.path()).await;
    assert!(message.contains("damaged") || message.contains("not written by"), "{message}");
    fs::write(&store, good).expect("the file can be written");
    assert_intact(dir.path()).await;
    Ok(())
}

#[tokio::test]
async fn a_single_node_does_not_start_without_its_log() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let (log, aside) = (dir.path().join("log.redb"), dir.path().join("elsewhere"));
    fs::rename(&log, &aside).expect("the file can be moved");
    let message = refusal_message(dir.path()).await;
    assert!(message.contains("consensus log is missing") && message.contains("recover_alone("), "{message}");
    fs::rename(&aside, &log).expect("the file can be moved");
    assert_intact(dir.path()).await;
    Ok(())
}

#[tokio::test]
async fn another_nodes_directory_is_refused() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let other = Identity::generate();
    let refused = Netabase::<Note>::start().data_dir(dir.path()).identity(other).await;
    assert!(matches!(refused, Err(Error::Configuration { .. } | Error::DataDirectory { .. })), "{refused:?}");
    assert_intact(dir.path()).await;
    Ok(())
}

/// A record type with the same stored name as [`Note`] but other fields.
mod changed {
    use super::{Deserialize, NetabaseSchema, Serialize};

    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    pub(super) struct Note {
        #[netabase(key)]
        pub(super) id: u64,
        pub(super) text: String,
    }
}

#[tokio::test]
async fn another_schema_is_refused() -> netabase::Result<()> {
    let dir = used_directory().await?;
    let refused = Netabase::<changed::Note>::start().data_dir(dir.path()).await;
    assert!(matches!(refused, Err(Error::SchemaMismatch { .. })), "{refused:?}");
    assert_intact(dir.path()).await;
    Ok(())
}

#[tokio::test]
async fn an_address_in_use_is_named_in_the_error() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = taken.local_addr().expect("the port is bound").port();
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let refused = Netabase::<Note>::start().data_dir(dir.path()).listen(format!("/ip4/127.0.0.1/tcp/{port}")).await;
    match refused {
        Err(Error::Configuration { option: "listen", reason }) => {
            assert!(reason.contains(&port.to_string()), "{reason}")
        }
        other => panic!("expected an error about the address, got {other:?}"),
    }
}

#[tokio::test]
async fn a_record_above_the_limit_is_not_sent() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let limits = Limits::default().record_bytes_max(1000);
    let db = Netabase::<Note>::start().data_dir(dir.path()).limits(limits).await?;
    let large = Note { text: "x".repeat(2000), ..Note::of(1) };
    let refused = db.put_record(large.clone()).await;
    assert!(matches!(&refused, Err(Error::RecordTooLarge { bytes_max: 1000, .. })), "{refused:?}");
    let refused = db.put_records(vec![Note::of(1), Note::of(2), large, Note::of(4)]).await;
    match refused {
        Err(Error::Batch { applied: 2, index: 2, unknown: 0, source }) => {
            assert!(matches!(*source, Error::RecordTooLarge { .. }), "{source}");
        }
        other => panic!("expected the third to fail, got {other:?}"),
    }
    assert_eq!(db.count(Note::all()).await?, 2, "the records before the failed one are stored");
    db.shutdown().await
}

#[tokio::test]
async fn a_founder_list_without_this_node_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let other = Identity::generate().peer_id();
    let refused =
        Netabase::<Note>::start().data_dir(dir.path()).founders([format!("/ip4/127.0.0.1/tcp/4001/p2p/{other}")]).await;
    match refused {
        Err(Error::Configuration { option: "founders", reason }) => assert!(reason.contains("this node"), "{reason}"),
        other => panic!("expected an error about the founders, got {other:?}"),
    }
    let refused = Netabase::<Note>::start().data_dir(dir.path()).founders(["127.0.0.1:4001"]).await;
    assert!(matches!(refused, Err(Error::Configuration { option: "founders", .. })), "{refused:?}");
}

#[tokio::test]
async fn different_founder_lists_are_shown_in_the_error() -> netabase::Result<()> {
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().expect("a temporary directory can be created")).collect();
    let ports: Vec<_> = (0..3).map(|_| std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free")).collect();
    let mut addresses = Vec::new();
    let mut peers = Vec::new();
    for (dir, port) in dirs.iter().zip(&ports) {
        let peer = Identity::load_or_create(dir.path())?.peer_id();
        addresses.push((format!("/ip4/127.0.0.1/tcp/{}", port.local_addr().expect("the port is bound").port()), peer));
        peers.push(peer.to_string());
    }
    drop(ports);
    let full: Vec<String> = addresses.iter().map(|(address, peer)| format!("{address}/p2p/{peer}")).collect();
    let start = |node: usize, founders: &[String]| {
        let (address, _) = &addresses[node];
        Netabase::<Note>::start().data_dir(dirs[node].path()).listen(address).founders(founders.to_vec()).into_future()
    };
    let (one, other) = tokio::join!(start(0, &full[..2]), start(1, &full));
    for refused in [one, other] {
        match refused {
            Err(Error::Configuration { option: "founders", reason }) => {
                assert!(reason.contains(&peers[2]), "the message shows both lists: {reason}");
            }
            other => panic!("expected the difference, got {other:?}"),
        }
    }
    Ok(())
}
