//! Backups for recipients of age, and those of encrypted files.

use std::io::Cursor;
use std::process::Command;
use std::time::Duration;

use netabase::tools::{self, Inspector};
use netabase::{Restore, Role, StoreKind};
use netabase_tests::{DEADLINE, wait_until};

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns the backups of a node by each way to write one.
async fn backups_of_a_node(root: &Path) -> Result<Vec<Vec<u8>>> {
    let [dir, folder] = ["node", "scheduled"].map(|name| root.join(name));
    leave_killed_node(&dir, Some(key(1))).await?;
    let db = start(&dir).encryption_key(key(1)).backup_encryption(recipients()?).backups(&folder, HOUR, 1).await?;
    wait_until(async || db.status().await.is_ok_and(|status| status.backups.is_some_and(|it| it.last.is_some()))).await;

    let mut sizes = vec![db.backup(folder.join("own")).await?.bytes];
    let mut streams = vec![db.backup_to(Vec::new()).await?];
    let admin = Inspector::connect(&db.shared_invite(Role::Admin, HOUR).await?, DEADLINE).await?;
    let admin = admin.backup_encryption(recipients()?);
    sizes.push(admin.backup(folder.join("remote"), |_| ()).await?.bytes);
    streams.push(admin.backup_to(Vec::new(), |_| ()).await?);
    admin.disconnect().await;
    db.shutdown().await?;

    let stopped = Inspector::open_encrypted(&dir, key(1)).await?.backup_encryption(recipients()?);
    sizes.push(stopped.backup(folder.join("stopped"), |_| ()).await?.bytes);

    let files = files(&folder)?;
    assert_eq!(["own", "remote", "stopped"].map(|name| files[Path::new(name)].len() as u64), sizes[..]);
    assert!(streams.iter().all(|(backup, bytes)| backup.bytes == bytes.len() as u64));
    Ok(files.into_values().chain(streams.into_iter().map(|(_, bytes)| bytes)).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_backup_is_encrypted_and_restores() -> Result {
    let root = tempfile::tempdir()?;
    let backups = backups_of_a_node(root.path()).await?;
    assert_eq!(backups.len(), 6);

    for (number, backup) in backups.into_iter().enumerate() {
        assert!(backup.starts_with(b"age-encryption.org/v1\n") && !has_marker(&backup), "{number}");
        let [file, dir] = ["backup", "restored"].map(|name| root.path().join(format!("{name}-{number}")));
        fs::write(&file, &backup)?;

        let source = if number % 2 == 0 { Restore::file(file) } else { Restore::reader(Cursor::new(backup)) };
        let restore = source.backup_identity(identity()?).encryption_key(key(2));
        if number < 3 {
            Netabase::<Records>::restore_with(restore, &dir).await?;
        } else {
            tools::restore_with(restore, &dir).await?;
        }
        assert!(files(&dir)?.values().all(|bytes| !has_marker(bytes)), "{number}");
        check(start(&dir).encryption_key(key(2))).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_that_gets_recipients_does_not_wait_for_its_interval() -> Result {
    let root = tempfile::tempdir()?;
    let [dir, folder] = ["node", "scheduled"].map(|name| root.path().join(name));
    let has_only = |magic: &[u8]| {
        let is_complete = |name: &PathBuf| name.extension().is_some_and(|it| it == "backup");
        files(&folder).is_ok_and(|files| {
            files.len() == 1 && files.iter().all(|(name, bytes)| is_complete(name) && bytes.starts_with(magic))
        })
    };

    for (encryption, magic) in [(BackupEncryption::none(), &b"netabase backup"[..]), (recipients()?, b"age-encryption")]
    {
        let db = start(&dir).backups(&folder, HOUR, 1).backup_encryption(encryption).await?;
        wait_until(async || has_only(magic)).await;
        db.shutdown().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs the program `age`: `.ci/run` runs it"]
async fn the_program_age_decrypts_a_backup_and_encrypts_one() -> Result {
    let root = tempfile::tempdir()?;
    let path = |name| root.path().join(name);
    let age = |arguments: &[&str]| Command::new("age").args(arguments).current_dir(&root).status();
    let db = start(path("node")).backup_encryption(recipients()?).await?;
    write(&db).await?;
    db.backup(path("backup")).await?;
    db.shutdown().await?;

    fs::write(path("identity"), IDENTITY)?;
    assert!(age(&["--decrypt", "--identity", "identity", "--output", "plain", "backup"])?.success());
    Netabase::<Records>::restore(path("plain"), path("first")).await?;
    check(start(path("first"))).await?;

    assert!(age(&["--recipient", RECIPIENT, "--output", "again", "plain"])?.success());
    let restore = Restore::file(path("again")).backup_identity(BackupIdentity::read_file(path("identity"))?);
    Netabase::<Records>::restore_with(restore, path("second")).await?;
    check(start(path("second"))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_node_writes_a_plain_backup_only_if_the_caller_says_so() -> Result {
    let root = tempfile::tempdir()?;
    let [dir, folder] = ["node", "backups"].map(|name| root.path().join(name));
    let encrypted = start(&dir).encryption_key(key(1));
    let mut refusals = vec![message_of(encrypted.clone().backups(&folder, HOUR, 1).await)];
    assert!(!dir.exists());

    fs::create_dir(&folder)?;
    let db = encrypted.clone().await?;
    write(&db).await?;
    let admin = Inspector::connect(&db.shared_invite(Role::Admin, HOUR).await?, DEADLINE).await?;
    refusals.push(message_of(db.backup(folder.join("own")).await));
    refusals.push(message_of(db.backup_to(Vec::new()).await));
    refusals.push(message_of(admin.backup(folder.join("remote"), |_| ()).await));
    let admin = admin.backup_encryption(BackupEncryption::none());
    assert!(has_marker(&admin.backup_to(Vec::new(), |_| ()).await?.1));
    admin.disconnect().await;
    db.shutdown().await?;

    refusals.push(message_of(Inspector::open_encrypted(&dir, key(1)).await?.backup_to(Vec::new(), |_| ()).await));
    assert!(refusals.iter().all(|message| message.contains("`BackupEncryption::none()`")), "{refusals:?}");
    assert!(files(&folder)?.is_empty());

    let db = encrypted.backup_encryption(BackupEncryption::none()).await?;
    assert!(has_marker(&db.backup_to(Vec::new()).await?.1));
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_restore_tells_a_wrong_identity_from_a_damaged_backup() -> Result {
    const OTHER: &str = "AGE-SECRET-KEY-1ZAT4AWFD93HZM58FJV8AG7JCC8N4836VXN0FS53GWK0UMXZZ9KGSSMACHC";
    let root = tempfile::tempdir()?;
    let dir = root.path().join("restored");
    let db = start(root.path().join("node")).backup_encryption(recipients()?).await?;
    db.put_record(Note::sized(1, 200_000)).await?;
    let (_, backup) = db.backup_to(Vec::new()).await?;
    db.shutdown().await?;

    let source = |bytes: &[u8]| Restore::reader(Cursor::new(bytes.to_vec()));
    let restore = async |source| Netabase::<Records>::restore_with(source, &dir).await;
    assert_eq!(problem_of(restore(source(&backup)).await), KeyProblem::Missing);
    assert_eq!(problem_of(restore(source(&backup).backup_identity(OTHER.parse()?)).await), KeyProblem::Wrong);

    let mut changed = backup.clone();
    changed[100_000] ^= 1;
    for damaged in [&changed[..], &backup[..backup.len() - 1], &backup[..30]] {
        let message = message_of(restore(source(damaged).backup_identity(identity()?)).await);
        assert!(message.contains("is damaged") && !dir.exists(), "{message}");
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_of_a_store_has_its_key_or_its_recipients() -> Result {
    let root = tempfile::tempdir()?;
    let path = |name| root.path().join(name);
    let store = store_with(key(1)).open(path("notes"), StoreKind::Redb)?;
    store.put_records((0..RECORDS).map(note))?;
    store.backup(path("with-key"))?;
    drop(store);
    store_with(key(1))
        .backup_encryption(recipients()?)
        .open(path("notes"), StoreKind::Redb)?
        .backup(path("for-age"))?;
    assert!(files(root.path())?.values().all(|bytes| !has_marker(bytes)));

    let restored = store_with(key(2)).restore(path("for-age"), &identity()?, path("restored"))?;
    assert_eq!(restored.count(Note::by_writer(MARKER))?, RECORDS);
    assert!(!has_marker(&fs::read(path("restored"))?));
    assert!(message_of(store_with(key(2)).restore(path("for-age"), &identity()?, path("notes"))).contains("exists"));

    let sources = [("a", Restore::file(path("with-key"))), ("b", Restore::file(path("for-age")))];
    for (dir, source) in sources {
        Netabase::<Note>::restore_with(source.backup_identity(identity()?).encryption_key(key(1)), path(dir)).await?;
        let db = Netabase::<Note>::start().data_dir(path(dir)).encryption_key(key(1)).await?;
        assert_eq!(db.count(Note::by_writer(MARKER)).await?, RECORDS);
        db.shutdown().await?;
    }
    Ok(())
}
