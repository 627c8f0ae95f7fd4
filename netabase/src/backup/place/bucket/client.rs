//! Sends the requests to a bucket from threads that may block.

use std::error::Error as _;
use std::io::{self, ErrorKind};
use std::time::Duration;
use std::{fmt, iter};

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore as _};
use object_store::path::Path as Key;
use object_store::{ClientConfigKey, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{self, Runtime};

use crate::backup::place::invalid;
use crate::error::{Error, ErrorInternal as _, Result};

/// A request has this time, and that for its bytes on the slowest link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// A node retries by itself later, and reports the failure meanwhile.
const RETRIES: usize = 4;

pub(super) struct Client {
    pub(super) store: AmazonS3,
    prefix: Key,
    /// The runtime of the program may lack sockets, or have ended. `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl Client {
    pub(super) fn new(url: &str, settings: &[(String, String)]) -> Result<Self> {
        let path = url.strip_prefix("s3://").unwrap_or_default();
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let is_name =
            !bucket.is_empty() && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        // The URL may have credentials by mistake, so the message does not repeat it.
        let Some(prefix) = Key::parse(prefix).ok().filter(|prefix| is_name && !prefix.as_ref().contains('?')) else {
            return Err(invalid(
                "the URL is invalid: write it like `s3://BUCKET/PREFIX`, and set the rest in the environment".into(),
            ));
        };

        let store = builder(settings)?.with_bucket_name(bucket).build();
        let store = store.map_err(|error| invalid(format!("the settings of `{url}` are invalid: {error}")))?;
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::storage("the client of the bucket cannot be started", error))?;
        Ok(Client { store, prefix, runtime: Some(runtime) })
    }

    pub(super) fn key(&self, name: &str) -> Key {
        self.prefix.parts().chain(Key::from(name).parts()).collect()
    }

    /// Waits for a request that moves up to this many bytes.
    pub(super) fn request<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        let timeout = REQUEST_TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let runtime = self.runtime.as_ref().ok_or(ErrorKind::NotConnected)?;
        match runtime.block_on(async { tokio::time::timeout(timeout, request).await }) {
            Ok(result) => result.map_err(|error| into_io(&error)),
            Err(_) => Err(io::Error::new(ErrorKind::TimedOut, format!("no answer within {} s", timeout.as_secs()))),
        }
    }

    pub(super) fn put(&self, key: &Key, bytes: Bytes) -> io::Result<()> {
        self.request(bytes.len() as u64, self.store.put(key, bytes.into())).map(drop)
    }

    pub(super) async fn list_page(
        &self,
        folder: &str,
        prefix: &str,
        first: Option<&str>,
        page_token: Option<String>,
    ) -> object_store::Result<PaginatedListResult> {
        let folder = self.key(folder);
        let in_folder =
            |name: &str| if folder.as_ref().is_empty() { name.to_owned() } else { format!("{folder}/{name}") };
        let offset = first.filter(|_| page_token.is_none()).map(in_folder);
        let options =
            PaginatedListOptions { offset, delimiter: Some("/".into()), page_token, ..PaginatedListOptions::default() };
        self.store.list_paginated(Some(&in_folder(prefix)), options).await
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // A plain drop would panic within a task.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The store has the credentials.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

fn builder(settings: &[(String, String)]) -> Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::from_env();
    for (name, value) in settings {
        let key = name.to_ascii_lowercase().parse();
        let key =
            key.map_err(|_| invalid(format!("the setting `{name}` is unknown: use a name such as AWS_REGION")))?;
        builder = builder.with_config(key, value);
    }

    for endpoint in [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint] {
        let Some(endpoint) = builder.get_config_value(&endpoint) else { continue };
        if endpoint.starts_with("http://") {
            builder = builder.with_allow_http(true);
        } else if !endpoint.starts_with("https://") {
            return Err(invalid("AWS_ENDPOINT_URL is no URL: write it like `https://storage.example`".into()));
        }
    }

    // Its own limit of 30 s would end each large request on a slow link.
    let builder = builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), "1day");
    Ok(builder.with_retry(RetryConfig { max_retries: RETRIES, ..RetryConfig::default() }))
}

fn into_io(error: &object_store::Error) -> io::Error {
    let kind =
        if matches!(error, object_store::Error::NotFound { .. }) { ErrorKind::NotFound } else { ErrorKind::Other };
    // The last cause is the answer of the service, or the error of the socket. The others repeat the request.
    let cause = iter::successors(error.source(), |cause| (*cause).source()).last();
    let text = cause.map_or_else(|| error.to_string(), ToString::to_string);
    io::Error::new(kind, Vec::from_iter(text.split_whitespace()).join(" "))
}
