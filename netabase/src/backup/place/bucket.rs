//! Objects in a bucket of S3, or of a service with its interface.
//!
//! The signature of a request covers its bytes, so the service refuses a damaged upload, and no backup is downloaded to check it.

mod client;
mod upload;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use self::client::Client;
use self::upload::Upload;
use super::objects::{Listed, NewBackup, Objects};
use crate::backup::encryption::FileWriter;
use crate::backup::format;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::storage::archive::RandomAccessFile;
use crate::storage::{ScratchFolder, StoreError};

/// S3 lists and deletes this many objects per request.
const PAGE_OBJECTS: usize = 1_000;
/// The approximate size of the answer with such a page.
const PAGE_BYTES: u64 = 400 * PAGE_OBJECTS as u64;

#[derive(Debug)]
pub(super) struct Bucket {
    url: String,
    client: Arc<Client>,
}

impl Bucket {
    pub(super) fn new(url: &str, settings: &[(String, String)]) -> Result<Self> {
        let client = Arc::new(Client::new(url, settings)?);
        Ok(Bucket { url: url.trim_end_matches('/').to_owned(), client })
    }

    /// Passes the bytes of an object to `take`, for as long as that returns `true`. Returns whether the object exists.
    ///
    /// It asks for no range, since some servers answer that with a status which object_store refuses.
    fn download(&self, name: &str, mut take: impl FnMut(&[u8]) -> Result<bool>) -> Result<bool> {
        let mut chunks = match self.client.request(0, self.client.store.get(&self.client.key(name))) {
            Ok(object) => object.into_stream(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(self.unusable(error)),
        };
        while let Some(chunk) = self.client.request(0, chunks.try_next()).map_err(|error| self.unusable(error))? {
            if !take(&chunk)? {
                break;
            }
        }
        Ok(true)
    }

    fn list_pages(&self, folder: &str, prefix: &str, first: Option<&str>) -> Result<Vec<Listed>> {
        let mut listing = Vec::new();
        let mut next_page = None;
        loop {
            let page = self.client.request(PAGE_BYTES, self.client.list_page(folder, prefix, first, next_page));
            let page = page.map_err(|error| self.unusable(error))?;
            for object in page.result.objects {
                listing.extend(
                    object.location.filename().map(|name| Listed { name: name.to_owned(), bytes: object.size }),
                );
            }
            next_page = page.page_token;
            if next_page.is_none() {
                return Ok(listing);
            }
        }
    }

    fn unusable(&self, error: io::Error) -> Error {
        let remedy = "check the network, that the bucket exists, and the variables AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and \
                      AWS_SECRET_ACCESS_KEY";
        Error::Storage { reason: format!("the bucket `{}` cannot be used ({error}): {remedy}", self.url), source: None }
    }
}

impl Objects for Bucket {
    fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.url.clone().into() } else { format!("{}/{name}", self.url).into() }
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        self.list_pages(folder, "", None)
    }

    fn list_from(&self, prefix: &str, first: &str) -> Result<Vec<Listed>> {
        self.list_pages("", prefix, Some(first))
    }

    fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let mut bytes = Vec::new();
        let exists = self.download(name, |chunk| {
            bytes.extend_from_slice(chunk);
            Ok(bytes.len() as u64 <= bytes_max)
        })?;
        bytes.truncate(usize::try_from(bytes_max).unwrap_or(usize::MAX));
        Ok(exists.then(|| bytes.into()))
    }

    fn open(
        &self,
        name: &str,
        scratch: &ScratchFolder,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Option<RandomAccessFile>> {
        let copy = scratch.create_contents().map_err(StoreError::into_error)?;
        let mut writer = FileWriter::buffered(Arc::clone(&copy));
        let unwritten = |error| {
            Error::storage(
                format!("the copy of a backup cannot be written to `{}` ({error})", scratch.path.display()),
                error,
            )
        };
        let exists = self.download(name, |chunk| {
            if !should_continue() {
                return Err(Error::ShutDown);
            }
            writer.write_all(chunk).map(|()| true).map_err(unwritten)
        })?;
        writer.flush().map_err(unwritten)?;
        Ok(exists.then_some(copy))
    }

    fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.client.put(&self.client.key(name), bytes).map_err(|error| self.unusable(error))
    }

    fn put_backup(&self, name: &str, backup: NewBackup, should_continue: &dyn Fn() -> bool) -> Result<u64> {
        let NewBackup { parts, encryption } = backup;
        let upload = Upload::new(Arc::clone(&self.client), self.client.key(name));
        let (upload, bytes) =
            format::write_to(&parts, upload, &encryption, should_continue, |error| self.unusable(error))?;
        // The stores can reuse their space from here on.
        drop(parts);

        upload.finish().map_err(|error| self.unusable(error))?;
        Ok(bytes)
    }

    fn delete(&self, names: &[String]) -> Result<()> {
        let mut result = Ok(());
        for names in names.chunks(PAGE_OBJECTS) {
            let keys = Vec::from_iter(names.iter().map(|name| Ok(self.client.key(name))));
            let deleted = async {
                let results: Vec<_> = self.client.store.delete_stream(stream::iter(keys).boxed()).collect().await;
                let mut errors = results.into_iter().filter_map(Result::err);
                errors.find(|error| !matches!(error, object_store::Error::NotFound { .. })).map_or(Ok(()), Err)
            };
            result = result.and(self.client.request(PAGE_BYTES, deleted));
        }
        result.map_err(|error| Error::Storage {
            reason: format!("old backups in `{}` cannot be deleted ({error}): allow the node to delete them", self.url),
            source: None,
        })
    }
}
