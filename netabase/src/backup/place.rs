//! The folder or the bucket that has scheduled backups, and what it contains.
//!
//! ```text
//! .series/5c1f0e7a9b3d2c48.json                  the cluster of a series, and from which one it was restored
//! .series/running.json                           the claim of a node that restores itself, or its last state
//! netabase-5c1f0e7a9b3d2c48-000017-….backup      all rows
//! netabase-5c1f0e7a9b3d2c48-000018-….increment   the rows that have changed
//! ```
//! Invariants:
//! - An object is complete when it has its name, and only the claim ever changes.
//! - The names and the notes are plain. So a node needs no key to find its last backup, and no state of its own.

#[cfg(feature = "s3")]
mod bucket;
mod choice;
mod claim;
mod folder;
mod inventory;
mod name;
mod note;
mod objects;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) use self::choice::{Choice, Wanted};
pub(crate) use self::claim::{HeldClaim, LastState, NewClaim, Predecessor};
use self::folder::Folder;
pub(crate) use self::inventory::{Inventory, Object, Series};
pub(crate) use self::name::{Kind, Name};
pub(crate) use self::note::{NOTES, Note, Origin};
#[cfg(feature = "testing")]
pub(crate) use self::objects::Listed;
pub(crate) use self::objects::{NewBackup, Objects, Place};
use crate::error::{Error, Result};

/// Without the slashes, so that a URL with a typing error does not become a folder.
const S3_SCHEME: &str = "s3:";

/// A folder or a bucket for [scheduled backups](crate::Start::backups). Each path converts to it, and so does `s3://bucket/prefix`.
///
/// A bucket needs the cargo feature `s3`. It takes its settings from the environment:
///
/// | Variable | Meaning |
/// | --- | --- |
/// | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` | The credentials. Without them, it uses the role of the pod, the task or the instance. It does not read `~/.aws` |
/// | `AWS_REGION` | The default is `us-east-1` |
/// | `AWS_ENDPOINT_URL` | Another service than that of Amazon, such as `https://storage.example` |
///
/// The credentials must allow a node to list, read, write and delete below the prefix. A restore only lists and reads.
#[derive(Clone)]
pub struct BackupPlace {
    location: Location,
    settings: Vec<(String, String)>,
}

#[derive(Clone, Debug)]
enum Location {
    Path(PathBuf),
    #[cfg(feature = "testing")]
    Simulated(Arc<dyn Objects>),
}

impl<P: AsRef<Path>> From<P> for BackupPlace {
    fn from(path: P) -> Self {
        BackupPlace { location: Location::Path(path.as_ref().to_owned()), settings: Vec::new() }
    }
}

impl BackupPlace {
    /// Replaces an environment variable for this bucket. The call that gets the place fails if the name is unknown.
    ///
    /// ```
    /// let place = netabase::BackupPlace::from("s3://backups/shop").setting("AWS_REGION", "eu-north-1");
    /// # drop(place);
    /// ```
    #[must_use]
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.push((name.into(), value.into()));
        self
    }

    #[cfg(feature = "testing")]
    pub(crate) fn simulated(objects: Arc<dyn Objects>) -> Self {
        BackupPlace { location: Location::Simulated(objects), settings: Vec::new() }
    }

    /// Checks the values, but does not access the place. `data_dir` is that of the node that writes there.
    pub(crate) fn open(&self, data_dir: Option<&Path>) -> Result<Place> {
        match &self.location {
            Location::Path(path) => self.open_path(path, data_dir).map(Place::new),
            #[cfg(feature = "testing")]
            Location::Simulated(objects) => Ok(Place::new(Arc::clone(objects))),
        }
    }

    fn open_path(&self, path: &Path, data_dir: Option<&Path>) -> Result<Arc<dyn Objects>> {
        let Some(text) = path.to_str() else {
            return Err(invalid(format!("`{}` is not valid UTF-8: choose another folder", path.display())));
        };
        if text.starts_with(S3_SCHEME) {
            #[cfg(feature = "s3")]
            return Ok(Arc::new(bucket::Bucket::new(text, &self.settings)?));
            #[cfg(not(feature = "s3"))]
            return Err(invalid(format!("`{text}` is a bucket: enable the cargo feature `s3` of `netabase`")));
        }
        if is_url(path) {
            return Err(invalid(
                "the URL is not supported: name a folder, or `s3://BUCKET/PREFIX` with the server in AWS_ENDPOINT_URL"
                    .into(),
            ));
        }
        if let Some((name, _)) = self.settings.first() {
            return Err(invalid(format!(
                "`{text}` is a folder: remove the setting `{name}`, or name `s3://BUCKET/PREFIX`"
            )));
        }
        Ok(Arc::new(Folder::new(path, data_dir)?))
    }
}

/// The values of the settings may be secret.
impl fmt::Debug for BackupPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupPlace").field("location", &self.location).finish_non_exhaustive()
    }
}

pub(crate) fn is_url(path: &Path) -> bool {
    // A single letter is a drive of Windows.
    let is_scheme = |scheme: &str| scheme.len() > 1 && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
    path.to_str().and_then(|text| text.split_once("://")).is_some_and(|(scheme, _)| is_scheme(scheme))
}

pub(crate) fn invalid(reason: String) -> Error {
    Error::Configuration { option: "backups", reason }
}
