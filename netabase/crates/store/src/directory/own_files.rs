//! The files of a data directory that its encryption covers. A user may keep other files next to them.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::{CHANGES, EVENTUAL, EVENTUAL_JOURNAL, FJALL, JOURNAL, LOCK, LOG, REDB, SLED};
use crate::sealing::{Form, HEAD_BYTES, SMALL_FILE_BYTES_MAX};

/// The folders with the files of clusters that a node has left.
pub(super) const LEFT_PREFIX: &str = "left-";
const SMALL: [&str; 5] = ["node", "node.copy", "install", "identity.key", "dht.key"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It is replaced as a whole.
    Small,
    Redb,
    Journal,
    /// That from which a store in memory starts.
    Snapshot,
    /// A start needs none, unless the file `install` exists.
    Temporary,
    /// An earlier or a damaged file, which is kept for its operator.
    SetAside,
    /// The folder of sled or fjall.
    OtherEngine,
}

#[derive(Debug)]
pub(super) struct OwnFile {
    pub(super) name: String,
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
}

impl OwnFile {
    /// Returns those of a directory, by name.
    pub(super) fn all_in(directory: &Path) -> io::Result<Vec<OwnFile>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            files.extend(kind_of(&name).map(|kind| OwnFile { name, path: entry.path(), kind }));
        }
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    pub(super) fn is_small(&self) -> bool {
        SMALL.contains(&self.name.trim_end_matches(".new"))
    }

    /// Returns all bytes of a small file, and those of any other that may be its head.
    pub(super) fn read_start(&self) -> io::Result<Vec<u8>> {
        let mut start = Vec::new();
        // Opening a pipe would block.
        if self.path.is_file() {
            let bytes_max = if self.is_small() { SMALL_FILE_BYTES_MAX } else { HEAD_BYTES as u64 };
            fs::File::open(&self.path)?.take(bytes_max).read_to_end(&mut start)?;
        }
        Ok(start)
    }

    pub(super) fn form(&self) -> io::Result<Form> {
        let start = self.read_start()?;
        Ok(if self.is_small() { Form::of_small_file(&start) } else { Form::of_large_file(&start) })
    }
}

/// Returns whether this file must not be converted without the others of its directory.
pub fn is_part_of_directory(path: &Path) -> bool {
    let kind = path.file_name().and_then(|name| kind_of(name.to_str()?));
    matches!(kind, Some(Kind::Redb | Kind::Journal | Kind::Snapshot)) && path.with_file_name(LOCK).exists()
}

fn kind_of(name: &str) -> Option<Kind> {
    let extends = |base: &str| name.strip_prefix(base).is_some_and(|rest| rest.starts_with('.'));
    let is_unfinished = [".new", ".compact", ".unfinished"].iter().any(|suffix| name.ends_with(suffix));
    Some(match name {
        REDB | EVENTUAL | CHANGES | LOG => Kind::Redb,
        JOURNAL | EVENTUAL_JOURNAL => Kind::Journal,
        "store.snapshot" => Kind::Snapshot,
        "log.new" | "snapshot.out" | "snapshot.part" | "snapshot.mark" | "snapshot.backup" | "received.backup" => {
            Kind::Temporary
        }
        _ if SMALL.contains(&name) => Kind::Small,
        _ if name.strip_suffix(".new").is_some_and(|name| SMALL.contains(&name)) => Kind::Temporary,
        _ if name.starts_with(SLED) || name.starts_with(FJALL) => Kind::OtherEngine,
        _ if [REDB, EVENTUAL, CHANGES].into_iter().any(extends) && is_unfinished => Kind::Temporary,
        _ if [REDB, EVENTUAL, CHANGES, LOG, JOURNAL, EVENTUAL_JOURNAL].into_iter().any(extends) => Kind::SetAside,
        _ if name.starts_with(LEFT_PREFIX) => Kind::SetAside,
        _ => return None,
    })
}
