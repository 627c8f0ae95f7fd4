//! The note of a series: to which cluster it belongs, and which one that continues. A restore follows these before any clock.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::name::is_series;
use super::objects::Objects;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::system::access::create_private_file;

pub(crate) const NOTES: &str = ".series";
/// Must be raised with every change of [`Note`] or [`Origin`] that an earlier release cannot ignore.
const FORMAT: u32 = 1;
const NOTE_BYTES_MAX: u64 = 1 << 20;
const ORIGIN_FILE: &str = "origin.json";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    format: u32,
    /// The label that its backups have. Each node of a private network has its own.
    pub(crate) cluster: String,
    /// `None` if the cluster has begun empty, or the node has joined it.
    pub(crate) origin: Option<Origin>,
}

/// From what a directory was restored or recovered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The label of the cluster that it continues.
    pub(crate) cluster: String,
    /// The series that it replaces, each with the last number that it had then.
    pub(crate) replaces: BTreeMap<String, u64>,
}

impl Note {
    pub(crate) fn new(cluster: String, origin: Option<Origin>) -> Self {
        Note { format: FORMAT, cluster, origin }
    }

    pub(crate) fn name(series: &str) -> String {
        format!("{NOTES}/{series}.json")
    }

    /// Returns the series of a name in [`NOTES`].
    pub(crate) fn series_of(name: &str) -> Option<&str> {
        name.strip_suffix(".json").filter(|series| is_series(series))
    }

    /// A note that cannot be decoded counts as missing. A restore then asks for the series.
    pub(crate) fn read(objects: &dyn Objects, series: &str) -> Result<Option<Note>> {
        let bytes = objects.read(&Note::name(series), NOTE_BYTES_MAX)?.unwrap_or_default();
        Ok(serde_json::from_slice::<Note>(&bytes).ok().filter(|note| note.format == FORMAT))
    }

    pub(crate) fn write(&self, objects: &dyn Objects, series: &str) -> Result<()> {
        let bytes = serde_json::to_vec(self).map_err(|error| Error::storage("a note cannot be encoded", error))?;
        objects.put(&Note::name(series), Bytes::from(bytes))
    }

    pub(crate) fn continues(&self) -> Option<&str> {
        Some(&self.origin.as_ref()?.cluster)
    }

    /// Returns the last number that this series had when it was replaced.
    pub(crate) fn replaced_number(&self, series: &str) -> Option<u64> {
        self.origin.as_ref()?.replaces.get(series).copied()
    }
}

impl Origin {
    pub(crate) fn of_cluster(cluster: String) -> Self {
        Origin { cluster, replaces: BTreeMap::new() }
    }

    /// The file has only hashes and numbers, so it is never encrypted.
    pub(crate) fn write(&self, data_dir: &Path) -> Result<()> {
        let path = data_dir.join(ORIGIN_FILE);
        let write = || {
            let mut file = create_private_file(&path)?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.sync_all()
        };
        write().map_err(|error| Error::storage(format!("`{}` cannot be written ({error})", path.display()), error))
    }

    /// Without the file, a restore cannot tell that this directory continues another one, and asks for the series.
    pub(crate) fn read(data_dir: &Path) -> Option<Origin> {
        let path = data_dir.join(ORIGIN_FILE);
        match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(origin) => Some(origin),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "the origin of this directory is unknown");
                None
            }
        }
    }
}
