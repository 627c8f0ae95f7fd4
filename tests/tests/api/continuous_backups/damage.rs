//! Parts of a backup that are missing or damaged.

use std::path::Path;

use super::*;

/// Writes two full backups, each with one increment per note.
async fn site_with_six_notes(encryption: BackupEncryption) -> Result<Site> {
    let site = Site::new()?;
    for ids in [0..3, 3..6] {
        let db = site.start::<Note>("node").backup_encryption(encryption.clone()).await?;
        saved(&db).await;
        for id in ids {
            db.put_record(Note::of(id)).await?;
            saved(&db).await;
        }
        db.shutdown().await?;

        // The next start continues the chain, and finds its last full backup too old.
        if let [only] = &site.files("backup")?[..] {
            let (series, _) = only.to_str().and_then(|name| name.split_once("-000001-")).ok_or("no number")?;
            fs::rename(only, format!("{series}-000001-2001-01-01T00-00-00Z.backup"))?;
            let db = site.start::<Note>("node").backup_encryption(encryption.clone()).await?;
            wait_until(async || site.files("backup").is_ok_and(|files| files.len() == 2)).await;
            db.shutdown().await?;
        }
    }
    Ok(site)
}

fn flip_a_bit(path: &Path) -> Result {
    let mut bytes = fs::read(path)?;
    let at = bytes.len() - 40;
    bytes[at] ^= 1;
    Ok(fs::write(path, bytes)?)
}

#[tokio::test]
async fn each_unusable_part_gives_an_earlier_state_and_a_warning() -> Result {
    let empty = |path: &Path| Ok(fs::write(path, "")?);
    let remove = |path: &Path| Ok(fs::remove_file(path)?);
    for encryption in [BackupEncryption::none(), BackupEncryption::recipients([KEYS[0].0])?] {
        let site = site_with_six_notes(encryption).await?;
        let newest = || KEYS[0].1.parse().map(|identity| site.newest().backup_identity(identity));
        let full = site.files("backup")?.pop().ok_or("no backup")?;
        let later = Vec::from_iter(site.files("increment")?.into_iter().filter(|file| *file > full));
        let second_note = later
            .iter()
            .rev()
            .filter(|file| !file.to_string_lossy().contains(".idle."))
            .nth(1)
            .ok_or("too few increments")?;

        for spoil in [flip_a_bit, empty, remove] as [fn(&Path) -> Result; 3] {
            let intact = fs::read(second_note)?;
            spoil(second_note)?;
            let (found, restored) = site.restored_notes(newest()?).await?;
            assert!(found.len() < 6 && found == notes(found.len() as u64), "{found:?}");
            assert_eq!(restored.warnings.len(), 1, "{restored:?}");
            fs::write(second_note, intact)?;
        }

        // The increments of the first full backup lead past the second.
        for spoil in [flip_a_bit, empty] as [fn(&Path) -> Result; 2] {
            spoil(&full)?;
            let (found, restored) = site.restored_notes(newest()?).await?;
            assert!(found == notes(6) && restored.warnings[0].contains("is damaged"), "{restored:?}");
        }
        flip_a_bit(&site.files("backup")?[0])?;
        assert!(tools::restore_with(newest()?, site.path("refused")).await.is_err() && !site.path("refused").exists());
    }
    Ok(())
}

#[tokio::test]
async fn an_increment_under_the_name_of_another_is_not_applied() -> Result {
    let site = site_with_six_notes(BackupEncryption::none()).await?;
    let increments = site.files("increment")?;
    let [.., replaced, next, _] = &increments[..] else { return Err("too few increments".into()) };
    fs::copy(next, replaced)?;

    let (found, restored) = site.restored_notes(site.newest()).await?;
    assert!(found == notes(found.len() as u64) && restored.warnings[0].contains("does not continue"), "{restored:?}");
    Ok(())
}

#[tokio::test]
async fn a_node_whose_backups_were_deleted_writes_a_full_one() -> Result {
    let site = Site::new()?;
    let db = site.start::<Note>("node").await?;
    saved(&db).await;
    fs::rename(site.folder(), site.path("gone"))?;
    db.put_records(notes(2)).await?;

    wait_until(async || site.files("backup").is_ok_and(|files| !files.is_empty())).await;
    saved(&db).await;
    assert_eq!(site.restored_notes(site.newest()).await?.0, notes(2));
    Ok(())
}

#[tokio::test]
async fn a_node_that_restores_itself_from_a_damaged_part_says_so() -> Result {
    let site = site_with_six_notes(BackupEncryption::none()).await?;
    flip_a_bit(&site.files("increment")?.pop().ok_or("no increment")?)?;
    let db = site.start::<Note>("next").restore_if_empty().await?;
    assert!(backups(&db).await.failure.is_some_and(|failure| failure.contains("may lack writes")));
    Ok(())
}
