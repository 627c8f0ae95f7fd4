//! Who can read the files that Netabase creates. With the usual umask, all users once could read records and backups.
#![cfg(target_os = "linux")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::in_own_process;
use netabase::tools::Inspector;
use netabase::{Identity, StoreKind};
use netabase_tests::Note;
use rustix::process::{Uid, geteuid, umask};

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const MINUTE: Duration = Duration::from_secs(60);

fn assert_private_contents(directory: &Path) -> Result {
    for entry in directory.read_dir()? {
        let path = entry?.path();
        assert_eq!(path.metadata()?.mode() & 0o777, if path.is_dir() { 0o700 } else { 0o600 }, "{path:?}");
        // sled and fjall create the files in these directories.
        if path.is_dir() && !path.ends_with("rows") && !path.ends_with("fjall") {
            assert_private_contents(&path)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn new_files_are_for_their_owner_alone() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    umask(rustix::fs::Mode::empty());
    for store in [StoreKind::Redb, StoreKind::Sled, StoreKind::Fjall, StoreKind::Memory] {
        let root = tempfile::tempdir()?;
        let path = |name| root.path().join(name);
        Identity::load_or_create(path("keys/node"))?;
        let db =
            Netabase::<Note>::start().data_dir(path("a/b/data")).store(store).listen("/ip4/127.0.0.1/tcp/0").await?;
        db.put_record(Note::of(1)).await?;

        db.backup(path("of-node")).await?;
        fs::write(path("repeated.unfinished"), "left by a killed process")?;
        db.backup(path("repeated")).await?;
        let invite = db.shared_invite(Role::Admin, 60 * MINUTE).await?.with_members_file(path("members"));
        let client = Inspector::connect(&invite, MINUTE).await?;
        client.backup(path("of-client"), |_| ()).await?;
        client.disconnect().await;
        db.shutdown().await?;
        if store != StoreKind::Memory {
            Inspector::open(path("a/b/data")).await?.backup(path("of-directory"), |_| ()).await?;
        }
        Netabase::<Note>::restore_with(netabase::Restore::reader(fs::File::open(path("of-node"))?), path("c/restored"))
            .await?;

        assert!(path("members").exists());
        assert_private_contents(root.path())?;
    }
    Ok(())
}

#[tokio::test]
async fn an_existing_directory_keeps_its_mode() -> Result {
    let root = tempfile::tempdir()?;
    fs::set_permissions(&root, Permissions::from_mode(0o755))?;
    Netabase::<Note>::start().data_dir(root.path()).await?.shutdown().await?;
    assert_eq!(root.path().metadata()?.mode() & 0o777, 0o755);
    assert_private_contents(root.path())
}

/// The start once failed there with "use a directory on a local disk".
#[tokio::test]
async fn a_node_works_below_a_directory_that_it_cannot_list() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let parent = tempfile::tempdir()?;
    // Modes do not apply to root. The threads of the node inherit this user.
    if geteuid().is_root() {
        std::os::unix::fs::chown(&parent, Some(65_534), None)?;
        rustix::thread::set_thread_uid(Uid::from_raw(65_534))?;
    }
    let start = || Netabase::<Note>::start().data_dir(parent.path().join("data"));
    fs::set_permissions(&parent, Permissions::from_mode(0o300))?;
    assert!(parent.path().read_dir().is_err());
    let db = start().await?;
    db.put_record(Note::of(1)).await?;
    db.backup(parent.path().join("backup")).await?;
    db.shutdown().await?;

    fs::set_permissions(&parent, Permissions::from_mode(0o100))?;
    let db = start().await?;
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)));
    db.shutdown().await?;
    Ok(fs::set_permissions(&parent, Permissions::from_mode(0o700))?)
}
