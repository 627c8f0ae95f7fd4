//! A client with a key stays a member when its invite expires. It once could restart only in the first hour.

use netabase::testing::{in_own_process, skew_clock};
use netabase::{Error, Netabase, Role};
use netabase_tests::Note;
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_invite_works_only_for_the_client_that_has_used_it() -> netabase::Result<()> {
    if !in_own_process() {
        return Ok(());
    }
    let directory = TempDir::new().expect("a temporary directory can be created");
    let node = Netabase::<Note>::start().data_dir(directory.path().join("node")).listen("/ip4/127.0.0.1/tcp/0").await?;
    let (used, unused) = (node.invite(Role::Client).await?, node.invite(Role::Admin).await?);
    let connect = |invite, key| Netabase::<Note>::connect(invite).identity_file(directory.path().join(key));
    connect(used.clone(), "client.key").await?.shutdown().await?;

    skew_clock(2 * 3_600);
    let client = connect(used.clone(), "client.key").await?;
    client.put_record(Note::of(1)).await?;
    node.remove_member(client.peer_id()).await?;
    // The second attempt with the other key finds the file that the first one has created.
    for (invite, key) in [(&used, "other.key"), (&used, "other.key"), (&unused, "other.key"), (&used, "client.key")] {
        let refused = connect(invite.clone(), key).await;
        assert!(matches!(refused, Err(Error::InvalidInvite { .. })), "{key}: {refused:?}");
    }
    node.shutdown().await
}
