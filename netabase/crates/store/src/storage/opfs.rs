//! The file of a store in a browser. It is in the origin private file system (OPFS), which only pages of the same origin can
//! read.
//!
//! redb needs synchronous access to its file. Browsers offer it only in dedicated workers, and to one worker at a time.
//!
//! Invariants:
//! - Opening never returns an empty store in place of one that cannot be read. It fails if the browser offers no such file
//!   system, if another tab has the file open, and if the file is damaged.
//! - A file that was not completely created is created again. A second file, the marker, exists during the creation. redb
//!   writes the magic number last, so a file with it is complete, also if a crash of the machine has restored its marker.

mod copy;
mod engine;
mod pause;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_timer::Delay;
use js_sys::{Promise, Reflect};
use redb::StorageBackend;
use send_wrapper::SendWrapper;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    FileSystemDirectoryHandle, FileSystemFileHandle, FileSystemGetFileOptions, FileSystemReadWriteOptions,
    FileSystemSyncAccessHandle, StorageManager,
};

pub use self::copy::{CopyEngine, open_copy, remove_copy};
pub use self::engine::BrowserEngine;
use super::archive::RandomAccessFile;
use super::{Contents, RedbEngine, SharedFile, StoreError, read_start};
use crate::error::{Error, Result, key_error};
use crate::memory::Memory;
use crate::sealing::{Encryption, Head};

/// How often a locked file is tried again. The browser may close the files of a killed worker a moment after its end.
const UNLOCK_CHECKS_MAX: u32 = 50;
const UNLOCK_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The first bytes of a complete redb file.
const MAGIC: [u8; 4] = *b"redb";

/// Opens the file with this name, or creates it.
pub async fn open(name: &str, memory: &Memory, encryption: &Encryption) -> Result<BrowserEngine> {
    let directory = private_directory().await?;
    let file: RandomAccessFile = Arc::new(lock(&directory, name).await?);
    let marker = format!("{name}.unfinished");
    let is_marked = exists(&marker).await?;
    let unusable_file = |error| unusable_file(name, error);

    let is_empty = file.len().map_err(failed)? == 0;
    let is_unfinished = is_empty || is_marked && !has_magic(&file, encryption).map_err(unusable_file)?;
    if is_unfinished {
        file_handle(&directory, &marker, true).await.map_err(|error| unusable(&error))?;
        file.set_len(0).map_err(failed)?;
    }
    let engine =
        RedbEngine::open_cached(SharedFile::new(Arc::clone(&file)), memory.budget().cache_bytes(), memory, encryption);
    let engine = engine.map_err(unusable_file)?;
    if is_unfinished || is_marked {
        remove(&marker).await?;
    }
    Ok(BrowserEngine::new(engine, file))
}

fn unusable_file(name: &str, error: StoreError) -> Error {
    match error {
        StoreError::Key(problem) => key_error(name.as_ref(), problem),
        error => error.into_error(),
    }
}

fn has_magic(stored: &RandomAccessFile, encryption: &Encryption) -> Result<bool, StoreError> {
    // Without its key, an encrypted file must not count as unfinished.
    Head::read(&read_start(&**stored)?, encryption)?;

    let mut first = [0; MAGIC.len()];
    match Contents::open(Arc::clone(stored), encryption)?.file.read(0, &mut first) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        result => Ok(result.map(|()| first == MAGIC)?),
    }
}

pub async fn exists(name: &str) -> Result<bool> {
    match file_handle(&private_directory().await?, name, false).await {
        Ok(_) => Ok(true),
        Err(error) if name_of(&error) == "NotFoundError" => Ok(false),
        Err(error) => Err(unusable(&error)),
    }
}

/// Deletes a file that no worker has open.
async fn remove(name: &str) -> Result<()> {
    let removed = private_directory().await?.remove_entry(name);
    JsFuture::from(removed).await.map(drop).map_err(|error| unusable(&error))
}

/// Returns the directory that belongs to the origin of this page.
async fn private_directory() -> Result<FileSystemDirectoryHandle> {
    let property = |object: JsValue, name: &str| Reflect::get(&object, &name.into()).unwrap_or_default();
    let storage = property(property(js_sys::global().into(), "navigator"), "storage");
    if !offers(&storage, "getDirectory") {
        return Err(Error::DataDirectory {
            reason:
                "this browser offers no private file system (OPFS) here: open the page with HTTPS, or use a current \
                     browser"
                    .into(),
        });
    }
    let storage: StorageManager = storage.unchecked_into();
    settled(storage.get_directory()).await.map_err(|error| Error::DataDirectory {
        reason: format!(
            "the browser refuses to store files for this page ({}): open it in a normal window, not in a private one, and \
             allow it to store data",
            shown(&error)
        ).into(),
    })
}

/// Opens the file for this worker alone.
async fn lock(directory: &FileSystemDirectoryHandle, name: &str) -> Result<OpfsFile> {
    let file = file_handle(directory, name, true).await.map_err(|error| unusable(&error))?;
    if !offers(&file, "createSyncAccessHandle") {
        return Err(Error::DataDirectory { reason: "a store can only be opened in a dedicated worker".into() });
    }
    for _ in 0..UNLOCK_CHECKS_MAX {
        match settled(file.create_sync_access_handle()).await {
            Ok(handle) => return Ok(OpfsFile(SendWrapper::new(handle))),
            // Safari has the second name for a locked file.
            Err(error) if ["NoModificationAllowedError", "InvalidStateError"].contains(&&*name_of(&error)) => {
                Delay::new(UNLOCK_CHECK_INTERVAL).await;
            }
            Err(error) => return Err(unusable(&error)),
        }
    }
    Err(Error::DataDirectory {
        reason: format!("another tab or worker has the store `{name}` open: close it, or use it from there").into(),
    })
}

async fn file_handle(
    directory: &FileSystemDirectoryHandle,
    name: &str,
    creates: bool,
) -> std::result::Result<FileSystemFileHandle, JsValue> {
    let options = FileSystemGetFileOptions::new();
    options.set_create(creates);
    settled(directory.get_file_handle_with_options(name, &options)).await
}

/// Waits for the result of a browser function, which has this type.
async fn settled<T: JsCast>(promise: Promise) -> std::result::Result<T, JsValue> {
    JsFuture::from(promise).await.map(JsCast::unchecked_into)
}

fn offers(object: &JsValue, function: &str) -> bool {
    Reflect::has(object, &function.into()).unwrap_or(false)
}

/// A file that this worker has locked, until the file is closed or the worker ends.
///
/// redb requires `Send + Sync`. The wrapper panics in another thread than the one that opened the file, but redb starts none.
#[derive(Debug)]
struct OpfsFile(SendWrapper<FileSystemSyncAccessHandle>);

/// A wrong key fails before redb gets the file. The next attempt in this worker must find it unlocked.
impl Drop for OpfsFile {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl StorageBackend for OpfsFile {
    fn len(&self) -> io::Result<u64> {
        self.0.get_size().map(|bytes| bytes as u64).map_err(io_error)
    }

    fn read(&self, mut offset: u64, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.0.read_with_u8_array_and_options(bytes, &at(offset)).map_err(io_error)? as usize {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => (offset, bytes) = (offset + read as u64, &mut bytes[read..]),
            }
        }
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let before = self.len()?;
        let result = self.0.truncate_with_f64(bytes as f64).map_err(io_error);
        // In a private window, Chromium reports no error at the quota. redb would refuse a file that has grown only partly.
        if bytes > before && self.len()? != bytes {
            self.0.truncate_with_f64(before as f64).map_err(io_error)?;
            return result.and(Err(quota_is_full()));
        }
        result
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.flush().map_err(io_error)
    }

    fn write(&self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.0.write_with_u8_array_and_options(bytes, &at(offset)).map_err(io_error)? as usize {
                // In a private window, Chromium returns an error code as a huge count.
                written if written == 0 || written > bytes.len() => return Err(quota_is_full()),
                written => (offset, bytes) = (offset + written as u64, &bytes[written..]),
            }
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.0.close();
        Ok(())
    }
}

fn at(offset: u64) -> FileSystemReadWriteOptions {
    let options = FileSystemReadWriteOptions::new();
    options.set_at(offset as f64);
    options
}

fn quota_is_full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "the quota of the browser is used up")
}

fn io_error(error: JsValue) -> io::Error {
    let kind = match name_of(&error).as_str() {
        "QuotaExceededError" => io::ErrorKind::StorageFull,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, shown(&error))
}

fn failed(error: io::Error) -> Error {
    StoreError::Io(error).into_error()
}

fn unusable(error: &JsValue) -> Error {
    Error::DataDirectory { reason: format!("the browser cannot open the file: {}", shown(error)).into() }
}

/// Returns the name of an exception, such as `QuotaExceededError`.
fn name_of(error: &JsValue) -> String {
    text_of(error, "name")
}

fn shown(error: &JsValue) -> String {
    format!("{}: {}", name_of(error), text_of(error, "message"))
}

fn text_of(error: &JsValue, property: &str) -> String {
    Reflect::get(error, &property.into()).ok().and_then(|text| text.as_string()).unwrap_or_default()
}
