//! Wrong, missing and changed keys.

use netabase::tools::{Inspector, examine_encrypted};
use netabase::{Identity, NetworkKey, Role, StoreKind};
use netabase_tests::DEADLINE;

use super::*;

/// Otherwise a voter would discard its log.
#[tokio::test]
async fn a_key_that_does_not_fit_is_no_damage_and_changes_no_file() -> Result {
    let root = tempfile::tempdir()?;
    let [encrypted, plain] = ["encrypted", "plain"].map(|name| root.path().join(name));
    leave_killed_node(&encrypted, Some(key(1))).await?;
    leave_killed_node(&plain, None).await?;
    let before = [files(&encrypted)?, files(&plain)?];

    // With an identity of its own, a start does not read that of the directory.
    for start_in in [|dir| start(dir), |dir| start(dir).identity(Identity::generate())] {
        assert_eq!(problem_of(start_in(&encrypted).await), KeyProblem::Missing);
        assert_eq!(problem_of(start_in(&encrypted).encryption_key(key(2)).await), KeyProblem::Wrong);
        assert_eq!(problem_of(start_in(&plain).encryption_key(key(1)).await), KeyProblem::NotEncrypted);
    }
    assert_eq!(problem_of(Inspector::open(&encrypted).await), KeyProblem::Missing);
    assert_eq!(problem_of(examine_encrypted(None, &encrypted, key(2), DEADLINE).await), KeyProblem::Wrong);
    assert_eq!(problem_of(Identity::load_or_create(&encrypted)), KeyProblem::Missing);
    assert_eq!(problem_of(Identity::load_or_create_encrypted(&plain, key(1))), KeyProblem::NotEncrypted);

    let inspector = Inspector::open_encrypted_as::<Records>(&encrypted, key(1)).await?;
    for name in ["note", "memo"] {
        assert_eq!(inspector.records().count(name, &Default::default()).await?, RECORDS);
    }
    assert_eq!(inspector.verify(|_| ()).await?.findings, []);
    drop(inspector);

    assert!([files(&encrypted)?, files(&plain)?] == before);
    check(start(&encrypted).encryption_key(key(1))).await
}

/// With that key, a thief could fetch all records.
#[tokio::test]
async fn a_plain_identity_in_an_encrypted_directory_is_refused() -> Result {
    let dir = tempfile::tempdir()?;
    let identity = Identity::load_or_create(&dir)?;
    assert_eq!(
        problem_of(start(&dir).identity(identity.clone()).encryption_key(key(1)).await),
        KeyProblem::NotEncrypted
    );

    netabase::encryption::encrypt(&dir, key(1))?;
    assert!(message_of(Identity::load_or_create(&dir)).contains("`Identity::load_or_create_encrypted`"));
    assert_eq!(Identity::load_or_create_encrypted(&dir, key(1))?.peer_id(), identity.peer_id());
    Ok(())
}

/// A kill leaves the first files with the new key, and the others with the old one.
#[tokio::test]
async fn a_change_of_the_key_rewrites_only_heads_and_continues_after_a_kill() -> Result {
    let root = tempfile::tempdir()?;
    let dir = root.path().join("node");
    leave_killed_node(&dir, Some(key(1))).await?;
    let old = files(&dir)?;

    netabase::encryption::encrypt(&dir, key(2).previous_key(key(1)))?;
    let new = files(&dir)?;
    for (name, bytes) in old.iter().filter(|(_, bytes)| bytes.len() > 8_192) {
        assert!(new[name][..8_192] != bytes[..8_192] && new[name][8_192..] == bytes[8_192..], "{name:?}");
    }

    for (name, bytes) in old.iter().step_by(2) {
        fs::write(dir.join(name), bytes)?;
    }
    let halfway = files(&dir)?;
    for one_key in [key(1), key(2)] {
        assert_eq!(problem_of(start(&dir).encryption_key(one_key).await), KeyProblem::Wrong);
    }
    assert!(files(&dir)? == halfway);

    check(start(&dir).encryption_key(key(2).previous_key(key(1)))).await?;
    assert_eq!(problem_of(start(&dir).encryption_key(key(1)).await), KeyProblem::Wrong);
    check(start(&dir).encryption_key(key(2))).await
}

#[test]
fn a_store_checks_and_changes_its_key() -> Result {
    let root = tempfile::tempdir()?;
    let path = root.path().join("notes");
    store_with(key(1)).open(&path, StoreKind::Redb)?.put_record(note(1))?;
    let before = fs::read(&path)?;

    assert_eq!(problem_of(Store::<Note>::open(&path, StoreKind::Redb)), KeyProblem::Missing);
    let message = message_of(store_with(key(2)).open(&path, StoreKind::Redb));
    assert!(message.contains("notes`: it is encrypted with another key"), "{message}");
    assert!(fs::read(&path)? == before && !has_marker(&before));

    drop(store_with(key(2).previous_key(key(1))).open(&path, StoreKind::Redb)?);
    assert_eq!(problem_of(store_with(key(1)).open(&path, StoreKind::Redb)), KeyProblem::Wrong);
    assert_eq!(store_with(key(2)).open(&path, StoreKind::Redb)?.get_record::<Note>(1)?, Some(note(1)));
    Ok(())
}

#[tokio::test]
async fn a_copy_needs_its_key_except_to_be_erased() -> Result {
    let root = tempfile::tempdir()?;
    let [node, copy] = ["node", "copy"].map(|name| root.path().join(name));
    let db = start(&node).encryption_key(key(9)).await?;
    let connect = Netabase::<Records>::connect(db.invite(Role::Client).await?).data_dir(&copy);
    let client = connect.clone().encryption_key(key(1)).await?;
    client.put_record(memo(1)).await?;
    client.shutdown().await?;
    db.shutdown().await?;

    assert_eq!(problem_of(connect.clone().await), KeyProblem::Missing);
    assert_eq!(problem_of(connect.clone().encryption_key(key(2)).await), KeyProblem::Wrong);
    let client = connect.encryption_key(key(2).previous_key(key(1))).await?;
    assert_eq!(client.get_record::<Memo>(1).await?, Some(memo(1)));
    client.shutdown().await?;

    assert!(message_of(Netabase::<Records>::erase_copy(&node).await).contains("no copy of a client"));
    Netabase::<Records>::erase_copy(&copy).await?;
    assert_eq!(Vec::from_iter(files(&copy)?.into_keys()), [Path::new("lock")]);
    Ok(())
}

#[tokio::test]
async fn sled_and_fjall_refuse_a_key_before_they_create_a_file() -> Result {
    let root = tempfile::tempdir()?;
    let path = root.path().join("data");
    for kind in [StoreKind::Sled, StoreKind::Fjall] {
        let of_node = message_of(start(&path).store(kind).encryption_key(key(1)).await);
        for message in [of_node, message_of(store_with(key(1)).open(&path, kind))] {
            assert!(message.contains("use `StoreKind::Redb`") && !path.exists(), "{message}");
        }
    }
    Ok(())
}

#[test]
fn no_debug_output_has_a_key() -> Result {
    let private = Netabase::<Memo>::start().private_network(NetworkKey::generate()?).encryption_key(key(171));
    let restore = netabase::Restore::file("backup").encryption_key(key(171)).backup_identity(identity()?);
    let shown = format!("{private:?} {:?} {restore:?} {:?}", store_with(key(171)), identity()?).to_uppercase();
    assert!(["171, 171", "ABAB", &IDENTITY[16..30]].iter().all(|secret| !shown.contains(secret)), "{shown}");
    assert!(!message_of(BackupEncryption::recipients([IDENTITY])).contains(&IDENTITY[16..30]));
    Ok(())
}
