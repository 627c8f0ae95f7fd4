//! Compactions, rewrites of the log and snapshots replace files. They once dropped links and access lists, and overwrote other stores.
#![cfg(target_os = "linux")]

use std::fs::{self, File, Permissions};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::in_own_process;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::process::{Resource, Rlimit, Uid, setrlimit};
use serde::{Deserialize, Serialize};
use tempfile::tempdir;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const ACCESS_LIST: &str = "system.posix_acl_access";
const NOBODY: u32 = 65_534;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Doc {
    #[netabase(key)]
    id: u64,
    body: String,
}

fn docs(ids: Range<u64>) -> impl Iterator<Item = Doc> {
    ids.map(|id| Doc { id, body: "x".repeat(60_000) })
}

fn open(path: &Path) -> Result<Store<Doc>> {
    Ok(Store::open(path, StoreKind::Redb)?)
}

fn inode(path: &Path) -> Result<u64> {
    Ok(path.metadata()?.ino())
}

/// Makes a compaction due. Returns whether another file has the name afterwards.
fn is_compacted(store: &Store<Doc>, path: &Path) -> Result<bool> {
    let before = inode(path)?;
    store.put_records(docs(0..50))?;
    store.remove_records(Doc::range(1..))?;
    Ok(inode(path)? != before)
}

/// Does what `setfacl -m u:1234:rw` does with mode 600.
fn set_list(path: &Path, name: &str) -> Result {
    // The version, and then the owner, the user, the group, the mask and the others.
    let list = [2_u32, 0x6_0001, !0, 0x6_0002, 1_234, 0x4, !0, 0x6_0010, !0, 0x20, !0];
    Ok(setxattr(path, name, &list.map(u32::to_le_bytes).concat(), XattrFlags::empty())?)
}

#[derive(Debug, PartialEq)]
struct Access {
    owner: u32,
    group: u32,
    mode: u32,
    list: Vec<u8>,
}

fn access(path: &Path) -> Result<Access> {
    let file = path.metadata()?;
    let mut list = [0; 256];
    let bytes = getxattr(path, ACCESS_LIST, &mut list).unwrap_or(0);
    Ok(Access { owner: file.uid(), group: file.gid(), mode: file.mode(), list: list[..bytes].to_vec() })
}

#[test]
fn a_store_keeps_its_access_list_and_inherits_none() -> Result {
    let root = tempdir()?;
    let path = root.path().join("docs");
    let store = open(&path)?;
    for (listed, name) in [(root.path(), "system.posix_acl_default"), (&path, ACCESS_LIST)] {
        set_list(listed, name)?;
        let before = access(&path)?;
        assert!(is_compacted(&store, &path)?);
        assert_eq!(access(&path)?, before);
    }
    Ok(())
}

#[test]
fn a_renamed_store_leaves_the_store_with_its_old_name_alone() -> Result {
    let root = tempdir()?;
    let [current, moved] = ["current", "moved"].map(|name| root.path().join(name));
    let old = open(&current)?;
    fs::rename(&current, &moved)?;
    open(&current)?.put_records(docs(100..160))?;
    assert!(!is_compacted(&old, &current)?);

    drop(old);
    assert_eq!(open(&current)?.count(Doc::all())?, 60);
    assert_eq!(open(&moved)?.count(Doc::all())?, 1);
    Ok(())
}

#[test]
fn a_store_is_created_and_compacted_through_a_link() -> Result {
    let root = tempdir()?;
    let [link, file] = ["link", "file"].map(|name| root.path().join(name));
    symlink("file", &link)?;
    assert!(is_compacted(&open(&link)?, &file)?);
    assert!(link.is_symlink());
    Ok(())
}

#[test]
fn a_short_run_finishes_the_compaction() -> Result {
    let root = tempdir()?;
    let path = root.path().join("docs");
    let store = open(&path)?;
    store.put_records(docs(0..520))?;
    let before = inode(&path)?;
    store.remove_records(Doc::range(..200))?;
    drop(store);
    assert_eq!(inode(&path)?, before, "the rest is more than one write copies");

    let store = open(&path)?;
    store.put_records(docs(0..1))?;
    assert_ne!(inode(&path)?, before);
    assert_eq!(store.count(Doc::all())?, 321);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_a_node_keep_their_links_and_access_lists() -> Result {
    let root = tempdir()?;
    let other_disk = tempfile::tempdir_in("/dev/shm")?;
    let start = |name| Netabase::<Doc>::start().data_dir(root.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
    let voter = start("voter").await?;
    start("linked").join(voter.invite(Role::Learner).await?).await?.shutdown().await?;

    let mut links = Vec::new();
    for (name, disk) in [("node", &root), ("log.redb", &root), ("store.redb", &other_disk)] {
        let link = root.path().join("linked").join(name);
        let file = disk.path().join(name);
        fs::copy(&link, &file)?;
        fs::remove_file(&link)?;
        symlink(&file, &link)?;
        set_list(&file, ACCESS_LIST)?;
        links.push((link, File::open(&file)?, access(&file)?));
    }

    voter.put_records(docs(0..3)).await?;
    let linked = start("linked").rebuild(1).await?;
    assert_eq!(linked.count(Doc::all()).await?, 3);
    voter.forget_history().await?;
    linked.shutdown().await?;

    for (link, old, before) in links {
        assert!(link.is_symlink(), "{link:?}");
        assert_ne!(inode(&link)?, old.metadata()?.ino(), "{link:?}");
        assert_eq!(access(&link)?, before, "{link:?}");
    }
    assert_eq!(other_disk.path().read_dir()?.count(), 2, "the store, and the one before the rebuild");
    Ok(voter.shutdown().await?)
}

/// The rewrite once closed the log and could not open it again. Each put then failed with "the disk is full".
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_free_descriptors_keeps_writing() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let root = tempdir()?;
    let db = Netabase::<Doc>::start().data_dir(root.path()).await?;
    setrlimit(Resource::Nofile, Rlimit { current: Some(128), maximum: Some(128) })?;
    let connections = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));

    // The first attempt to rewrite the log comes after two seconds.
    let mut erasure = Box::pin(db.forget_history());
    assert!(tokio::time::timeout(std::time::Duration::from_secs(4), &mut erasure).await.is_err());
    db.put_records(docs(0..1)).await?;

    drop(connections);
    erasure.await?;
    Ok(db.shutdown().await?)
}

#[tokio::test]
#[ignore = "needs root to change users: `.ci/run` runs it"]
async fn a_store_keeps_its_owner_and_a_node_works_with_files_of_its_group() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let root = tempdir()?;
    let path = root.path().join("docs");
    let store = open(&path)?;
    chown(&path, Some(1_234), Some(1_234))?;
    let before = access(&path)?;
    assert!(is_compacted(&store, &path)?);
    assert_eq!(access(&path)?, before);

    // As `fsGroup` of Kubernetes leaves a volume. The next user keeps the group of this one.
    let start = || Netabase::<Doc>::start().data_dir(root.path());
    start().await?.shutdown().await?;
    fs::set_permissions(&root, Permissions::from_mode(0o2770))?;
    for entry in root.path().read_dir()? {
        fs::set_permissions(entry?.path(), Permissions::from_mode(0o660))?;
    }
    rustix::thread::set_thread_uid(Uid::from_raw(NOBODY))?;
    assert!(!is_compacted(&store, &path)?);

    let db = start().await?;
    db.forget_history().await?;
    let log = access(&root.path().join("log.redb"))?;
    assert_eq!((log.owner, log.mode & 0o777), (NOBODY, 0o660));
    Ok(db.shutdown().await?)
}

/// The node pruned the rounds that only its open store had, and the doctor found no fault.
#[tokio::test]
async fn a_node_with_a_replaced_store_says_so_and_keeps_its_log() -> Result {
    let dir = tempdir()?;
    let store = dir.path().join("store.redb");
    let copy = dir.path().join("copy");
    let start = || Netabase::<Doc>::start().data_dir(dir.path());
    start().await?.shutdown().await?;
    fs::copy(&store, &copy)?;

    let db = start().await?;
    fs::rename(&copy, &store)?;
    db.put_records(docs(0..50)).await?;
    let findings = db.inspector()?.overview().await?.findings;
    assert!(findings.iter().any(|finding| finding.problem.contains("`store.redb`")), "{findings:?}");
    let error = db.forget_history().await.expect_err("the log must stay").to_string();
    assert!(error.contains("take a backup before you stop it"), "{error}");
    db.shutdown().await?;

    let db = start().await?;
    assert_eq!(db.count(Doc::all()).await?, 50);
    Ok(db.shutdown().await?)
}
