//! The modes of key files. A node in a Kubernetes pod with `fsGroup` once refused its own key at the second start.
#![cfg(unix)]

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use netabase::{Error, Identity, Netabase};
use netabase_tests::Note;

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

/// Changes the modes as the kubelet does each time that it mounts a writable volume.
fn apply_fs_group(path: &Path) -> io::Result<()> {
    let metadata = path.metadata()?;
    let added = if metadata.is_dir() { 0o2770 } else { 0o660 };
    fs::set_permissions(path, Permissions::from_mode(metadata.permissions().mode() | added))?;
    if metadata.is_dir() { path.read_dir()?.try_for_each(|entry| apply_fs_group(&entry?.path())) } else { Ok(()) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarts_with_the_modes_of_fs_group() -> Result {
    let volume = tempfile::tempdir()?;
    let start = || Netabase::<Note>::start().data_dir(volume.path().join("data"));
    let db = start().await?;
    let peer_id = db.peer_id();
    db.put_record(Note::of(1)).await?;
    db.shutdown().await?;

    apply_fs_group(volume.path())?;
    let db = start().await?;
    assert_eq!((db.peer_id(), db.get_record::<Note>(1).await?), (peer_id, Some(Note::of(1))));
    Ok(db.shutdown().await?)
}

#[test]
fn a_group_may_use_a_key_only_as_a_secret_or_in_its_own_directory() -> Result {
    let directory = tempfile::tempdir()?;
    Identity::load_or_create(directory.path())?;
    for (directory_mode, key_mode, is_accepted) in [
        (0o755, 0o400, true),
        (0o755, 0o440, true),
        (0o755, 0o640, false),
        (0o775, 0o660, false),
        (0o755, 0o444, false),
        (0o2775, 0o640, true),
        (0o2775, 0o660, true),
        (0o2775, 0o664, false),
        (0o2775, 0o662, false),
        (0o2775, 0o444, false),
    ] {
        fs::set_permissions(directory.path(), Permissions::from_mode(directory_mode))?;
        fs::set_permissions(directory.path().join("identity.key"), Permissions::from_mode(key_mode))?;
        match Identity::load_or_create(directory.path()) {
            Ok(_) if is_accepted => {}
            Err(Error::DataDirectory { reason }) if !is_accepted && reason.contains("chmod 600") => {}
            result => panic!("{key_mode:o} in {directory_mode:o}: {result:?}"),
        }
    }
    Ok(())
}
