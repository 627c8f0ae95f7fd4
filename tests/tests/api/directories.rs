//! Directories of earlier releases can still be opened.
//!
//! `fixtures/directory-5` has version 5 of the node metadata file. Its node stored notes 1 and 2, was shut down, stored
//! note 41 and was killed, so note 41 is only in the log. The directory was created with `netabase-test-node`. Never
//! create it again: for a new format, add another directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use netabase::{Netabase, Record, StoreKind};
use netabase_tests::{Note, NoteV2};

const WRITTEN: [u64; 3] = [1, 2, 41];

/// Returns a copy of the directory, so that the test does not change the original.
fn copy_of(name: &str) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a temporary directory can be created");
    let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name);
    for file in fs::read_dir(original).expect("the directory is in the repository") {
        let file = file.expect("the entry can be read");
        let target = copy.path().join(file.file_name());
        fs::copy(file.path(), &target).expect("the file can be copied");
        // Git does not store that only the owner may read the key file.
        fs::set_permissions(target, fs::Permissions::from_mode(0o600)).expect("the owner can change the permissions");
    }
    copy
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_directory_is_readable_by_old_and_new_programs() -> netabase::Result<()> {
    let dir = copy_of("directory-5");
    let db = Netabase::<Note>::start().data_dir(dir.path()).store(StoreKind::Redb).await?;
    for id in WRITTEN {
        assert_eq!(db.get_record::<Note>(id).await?, Some(Note::of(id)), "note {id}");
    }
    assert_eq!(db.count(Note::all()).await?, 3);
    assert_eq!(db.query(Note::by_writer("writer 9")).await?, [Note::of(41)]);
    db.put_record(Note::of(5)).await?;
    db.shutdown().await?;

    let later = Netabase::<NoteV2>::start().data_dir(dir.path()).await?;
    for id in WRITTEN {
        assert_eq!(later.get_record::<NoteV2>(id).await?, Some(NoteV2::from(Note::of(id))), "note {id}");
    }
    later.put_record(NoteV2::from(Note::of(80))).await?;
    let status = later.status().await?;
    assert_eq!((status.records[0].newest, status.records[0].active), (2, Some(2)), "{:?}", status.records);
    later.shutdown().await
}
