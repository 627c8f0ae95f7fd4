//! Encrypts and decrypts existing files.

use netabase::encryption::{Converted, decrypt, encrypt};
use netabase::{Identity, Role, StoreKind};
use netabase_tests::wait_until;

use super::*;

#[tokio::test]
async fn a_killed_node_keeps_its_journaled_writes_in_both_directions() -> Result {
    let root = tempfile::tempdir()?;
    let [plain, encrypted] = ["plain", "encrypted"].map(|name| root.path().join(name));
    leave_killed_node(&plain, None).await?;
    leave_killed_node(&encrypted, Some(key(1))).await?;
    fs::write(plain.join("notes.txt"), "of the user")?;

    assert_eq!([encrypt(&plain, key(1))?, encrypt(&plain, key(1))?], [Converted::Now, Converted::Already]);
    assert!(files(&plain)?.values().all(|bytes| !has_marker(bytes)));
    assert_eq!(fs::read_to_string(plain.join("notes.txt"))?, "of the user");
    check(start(&plain).encryption_key(key(1))).await?;

    let before = files(&encrypted)?;
    assert_eq!(problem_of(decrypt(&encrypted, key(2))), KeyProblem::Wrong);
    assert_eq!(problem_of(encrypt(&encrypted, key(2))), KeyProblem::Wrong);
    assert!(files(&encrypted)? == before);
    assert_eq!([decrypt(&encrypted, key(1))?, decrypt(&encrypted, key(1))?], [Converted::Now, Converted::Already]);
    check(start(&encrypted)).await
}

#[tokio::test]
async fn a_conversion_that_is_killed_at_any_step_can_be_repeated() -> Result {
    let root = tempfile::tempdir()?;
    let dir = root.path().join("node");
    leave_killed_node(&dir, None).await?;
    let old = files(&dir)?;
    encrypt(&dir, key(1))?;
    let new = files(&dir)?;
    let changed = Vec::from_iter(new.keys().filter(|name| old[*name] != new[*name]));

    for renamed in [None, Some(0), Some(changed.len() / 2), Some(changed.len())] {
        for (index, name) in changed.iter().enumerate() {
            let is_renamed = renamed.is_some_and(|renamed| index < renamed);
            fs::write(dir.join(name), if is_renamed { &new[*name] } else { &old[*name] })?;
            if !is_renamed {
                // Before the marker, a copy can be incomplete.
                let bytes = &new[*name][..new[*name].len() / if renamed.is_some() { 1 } else { 2 }];
                fs::write(dir.join(format!("converted.{}", name.display())), bytes)?;
            }
        }
        if renamed.is_some() {
            fs::write(dir.join("converted"), "")?;
            assert!(message_of(start(&dir).encryption_key(key(1)).await).contains("repeat that call"));
        }

        assert_eq!(encrypt(&dir, key(1))?, Converted::Now);
        assert!(files(&dir)?.keys().eq(new.keys()), "{renamed:?}");
        check(start(&dir).encryption_key(key(1))).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_directory_that_cannot_be_converted_stays_as_it_is() -> Result {
    let root = tempfile::tempdir()?;
    let dir = root.path().join("node");
    let db = start(&dir).await?;
    write(&db).await?;
    assert!(message_of(encrypt(&dir, key(1))).contains("has this directory open"));
    db.shutdown().await?;

    assert!(message_of(encrypt(dir.join("log.redb"), key(1))).contains("name the directory"));
    fs::write(dir.join("eventual.redb.old"), MARKER)?;
    assert!(message_of(encrypt(&dir, key(1))).contains("`eventual.redb.old` was set aside"));
    fs::remove_file(dir.join("eventual.redb.old"))?;

    crate::damage::change_text(&dir.join("store.redb"), MARKER)?;
    let before = files(&dir)?;
    assert!(message_of(encrypt(&dir, key(1))).contains("store.redb` is damaged"));
    assert!(files(&dir)? == before);
    Ok(())
}

#[tokio::test]
async fn an_app_can_encrypt_before_each_start() -> Result {
    let root = tempfile::tempdir()?;
    let dir = root.path().join("node");
    assert_eq!([encrypt(&dir, key(1))?, encrypt(&root, key(1))?], [Converted::NoFiles; 2]);
    assert_eq!(root.path().read_dir()?.count(), 0);
    leave_killed_node(&dir, Some(key(1))).await?;

    // The start repairs this file from its copy.
    fs::write(dir.join("node"), "damaged")?;
    assert_eq!(encrypt(&dir, key(1))?, Converted::Already);
    let db = start(&dir).encryption_key(key(1)).await?;
    assert_eq!(db.count(Note::all()).await?, RECORDS);
    Ok(db.shutdown().await?)
}

#[test]
fn a_store_and_an_identity_convert_and_keep_their_contents() -> Result {
    let root = tempfile::tempdir()?;
    let [path, key_file, other] = ["notes", "node.key", "other"].map(|name| root.path().join(name));
    let store = Store::<Note>::open(&path, StoreKind::Redb)?;
    store.put_records((0..100).map(note))?;
    assert!(message_of(encrypt(&path, key(1))).contains("is open"));
    drop(store);
    let peer = Identity::load_or_create_file(&key_file)?.peer_id();

    assert_eq!([encrypt(&path, key(1))?, encrypt(&key_file, key(1))?], [Converted::Now; 2]);
    assert!(!has_marker(&fs::read(&path)?));
    assert_eq!(store_with(key(1)).open(&path, StoreKind::Redb)?.count(Note::by_writer(MARKER))?, 100);
    assert_eq!(Identity::load_or_create_encrypted_file(&key_file, key(2).previous_key(key(1)))?.peer_id(), peer);

    assert_eq!(problem_of(decrypt(&path, key(2))), KeyProblem::Wrong);
    assert_eq!([decrypt(&path, key(1))?, decrypt(&key_file, key(2))?], [Converted::Now; 2]);
    assert_eq!(Store::<Note>::open(&path, StoreKind::Redb)?.count(Note::by_writer(MARKER))?, 100);
    assert_eq!(Identity::load_or_create_file(&key_file)?.peer_id(), peer);

    fs::write(&other, MARKER)?;
    assert!(message_of(encrypt(&other, key(1))).contains("correct the path"));
    assert_eq!(files(root.path())?.len(), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_converts_one_node_at_a_time_and_keeps_its_votes() -> Result {
    let root = tempfile::tempdir()?;
    let dir = |node: usize| root.path().join(node.to_string());
    let mut nodes = vec![start(dir(0)).await?];
    for node in 1..3 {
        nodes.push(start(dir(node)).join(nodes[0].invite(Role::Voter).await?).await?);
    }

    for node in 0..3 {
        let address = nodes[node].status().await?.listen_addresses[0].to_string();
        nodes[node].clone().shutdown().await?;
        let other = &nodes[(node + 1) % 3];
        wait_until(async || other.put_record(note(node as u64)).await.is_ok()).await;

        encrypt(dir(node), key(node as u8))?;
        nodes[node] = Netabase::start().data_dir(dir(node)).listen(address).encryption_key(key(node as u8)).await?;
        let status = nodes[node].status().await?;
        assert!(status.role == Role::Voter && status.damage.is_empty(), "{status:?}");
    }
    for db in &nodes {
        wait_until(async || db.count(Note::all()).await.is_ok_and(|count| count == 3)).await;
    }
    for db in nodes {
        db.shutdown().await?;
    }
    Ok(())
}
