//! A bucket in memory whose requests fail on demand, for the tests of this repository.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use redb::backends::InMemoryBackend;

use crate::backup::{self, BackupPlace, Listed, NewBackup, Objects, stream_failed};
use crate::error::{Error, Result};
use crate::simulated::Random;
use crate::storage::ScratchFolder;
use crate::storage::archive::{self, RandomAccessFile};
use crate::sync::lock;

/// Its clones share the objects.
#[derive(Clone, Debug)]
pub struct Bucket(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    objects: BTreeMap<String, Bytes>,
    /// Uploads that have failed for their sender, and still arrive.
    late: Vec<(String, Bytes)>,
    random: Random,
    failures_per_thousand: u64,
    delay: Option<Range<Duration>>,
    requests: u64,
    uploaded_bytes: u64,
}

impl Bucket {
    /// The seed decides which requests fail, and how.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Bucket(Arc::new(Mutex::new(State {
            objects: BTreeMap::new(),
            late: Vec::new(),
            random: Random::new(seed),
            failures_per_thousand: 0,
            delay: None,
            requests: 0,
            uploaded_bytes: 0,
        })))
    }

    /// Returns the place for a node or a restore.
    #[must_use]
    pub fn place(&self) -> BackupPlace {
        BackupPlace::simulated(Arc::new(self.clone()))
    }

    /// Returns another bucket with the current objects, and without faults.
    #[must_use]
    pub fn copy(&self) -> Bucket {
        let copy = Bucket::new(0);
        lock(&copy.0).objects = lock(&self.0).objects.clone();
        copy
    }

    /// Lets requests fail. A failed upload is stored at once, later, or not at all. A failed deletion is done in part.
    pub fn fail(&self, per_thousand: u64) {
        lock(&self.0).failures_per_thousand = per_thousand;
    }

    /// Lets each request take a time in this range.
    pub fn delay(&self, delay: Option<Range<Duration>>) {
        lock(&self.0).delay = delay;
    }

    /// Returns the names of all objects.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        lock(&self.0).objects.keys().cloned().collect()
    }

    /// Returns the number of all requests so far.
    #[must_use]
    pub fn requests(&self) -> u64 {
        lock(&self.0).requests
    }

    /// Returns the size of all uploads so far.
    #[must_use]
    pub fn uploaded_bytes(&self) -> u64 {
        lock(&self.0).uploaded_bytes
    }
}

impl State {
    fn request(&mut self) -> Result<()> {
        self.requests += 1;
        if !self.late.is_empty() && self.random.happens(200) {
            let (name, bytes) = self.late.swap_remove(self.random.index(self.late.len()));
            self.objects.insert(name, bytes);
        }

        if self.random.happens(self.failures_per_thousand) {
            return Err(Error::Storage { reason: "the simulated bucket has failed".into(), source: None });
        }
        Ok(())
    }
}

impl Objects for Bucket {
    fn path(&self, name: &str) -> PathBuf {
        format!("bucket/{name}").into()
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        let mut state = lock(&self.0);
        state.request()?;
        let listed = state.objects.iter().filter_map(|(name, bytes)| {
            let (own_folder, name) = name.rsplit_once('/').unwrap_or(("", name));
            (own_folder == folder).then(|| Listed { name: name.to_owned(), bytes: bytes.len() as u64 })
        });
        Ok(listed.collect())
    }

    fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let mut state = lock(&self.0);
        state.request()?;
        Ok(state.objects.get(name).map(|bytes| bytes.slice(..bytes_max.min(bytes.len() as u64) as usize)))
    }

    fn open(&self, name: &str, _: &ScratchFolder, _: &dyn Fn() -> bool) -> Result<Option<RandomAccessFile>> {
        let Some(bytes) = self.read(name, u64::MAX)? else { return Ok(None) };
        let file = InMemoryBackend::new();
        archive::write(&file, 0, &bytes).map_err(stream_failed)?;
        Ok(Some(Arc::new(file)))
    }

    fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let mut state = lock(&self.0);
        state.uploaded_bytes += bytes.len() as u64;
        let result = state.request();

        let is_down = state.failures_per_thousand >= 1_000;
        match state.random.index(3) {
            _ if is_down => {}
            0 if result.is_err() => {}
            1 if result.is_err() => state.late.push((name.to_owned(), bytes)),
            _ => drop(state.objects.insert(name.to_owned(), bytes)),
        }
        result
    }

    fn put_backup(&self, name: &str, backup: NewBackup, should_continue: &dyn Fn() -> bool) -> Result<u64> {
        let (bytes, length) =
            backup::write_to(&backup.parts, Vec::new(), &backup.encryption, should_continue, stream_failed)?;
        self.put(name, bytes.into()).map(|()| length)
    }

    fn delete(&self, names: &[String]) -> Result<()> {
        let mut state = lock(&self.0);
        let result = state.request();
        for name in names {
            if result.is_ok() || state.random.happens(500) {
                state.objects.remove(name);
            }
        }
        result
    }

    fn simulated_delay(&self) -> Option<Duration> {
        let mut state = lock(&self.0);
        let delay = state.delay.clone()?;
        Some(state.random.duration(delay))
    }
}
