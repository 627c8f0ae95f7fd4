//! Names, links and permissions that change while a file is replaced.

use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use tempfile::{TempDir, tempdir};

use super::*;

fn open(directory: &TempDir, text: &str) -> io::Result<Target> {
    let path = directory.path().join("file");
    fs::write(&path, text)?;
    let old = OldFile::Open(file_id(&path)?);
    Ok(Target { temporary: path.with_extension("new"), path, old, manager: Manager::User })
}

#[test]
fn a_file_that_takes_the_name_during_a_copy_stays_with_its_own_copy() -> io::Result<()> {
    let directory = tempdir()?;
    let first = open(&directory, "first")?;
    let first_copy = first.begin()?;
    fs::rename(&first.path, directory.path().join("moved"))?;
    assert!(first.check().is_err());

    let second = open(&directory, "second")?;
    let second_copy = second.begin()?;
    assert!(first_copy.install().is_err());
    assert!(first.begin().is_err());
    assert_eq!(fs::read_to_string(&second.path)?, "second");
    assert_eq!(second_copy.install()?.id, file_id(&second.path)?);
    Ok(())
}

#[test]
fn a_replaced_copy_is_not_installed() -> io::Result<()> {
    let directory = tempdir()?;
    let target = open(&directory, "old")?;
    let copy = target.begin()?;
    let _other = target.begin()?;
    assert!(copy.install().is_err());
    assert_eq!(fs::read_to_string(&target.path)?, "old");
    Ok(())
}

#[test]
fn a_mode_that_is_set_during_a_copy_stays() -> io::Result<()> {
    let directory = tempdir()?;
    let target = open(&directory, "old")?;
    let copy = target.begin()?;
    fs::set_permissions(&target.path, PermissionsExt::from_mode(0o640))?;
    copy.install()?;
    assert_eq!(target.path.metadata()?.mode() & 0o777, 0o640);
    Ok(())
}

#[test]
fn a_hard_link_protects_only_the_file_of_a_user() -> io::Result<()> {
    let directory = tempdir()?;
    let target = open(&directory, "old")?;
    let copy = target.begin()?;
    fs::hard_link(&target.path, directory.path().join("link"))?;
    assert!(copy.install().is_err());
    assert!(!target.temporary.exists());
    Target { manager: Manager::Netabase, ..target }.write(b"new")?.entry.sync()
}

#[test]
fn relative_links_are_followed_even_to_a_missing_file() -> io::Result<()> {
    let directory = tempdir()?;
    let path = |name| directory.path().join(name);
    fs::create_dir(path("disk"))?;
    symlink("disk/link", path("link"))?;
    symlink("file", path("disk/link"))?;
    for text in ["created", "replaced"] {
        Target::closed(path("link"), path("link.new")).write(text.as_bytes())?;
        assert_eq!(fs::read_to_string(path("disk/file"))?, text);
    }
    Ok(())
}

#[test]
fn a_crash_after_either_rename_leaves_one_whole_file() -> io::Result<()> {
    let directory = tempdir()?;
    let path = directory.path().join("store.redb");
    for earlier in ["the only one", "replaced"] {
        fs::write(aside(&path), earlier)?;
        assert_eq!(is_interrupted(&path), earlier != "replaced");
        recover(&path)?;
        assert_eq!(fs::read_to_string(&path)?, "the only one");
        assert!(!aside(&path).exists());
    }
    Ok(())
}
