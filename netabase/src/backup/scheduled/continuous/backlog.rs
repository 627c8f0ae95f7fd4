//! The bytes of the increments that wait for their upload. The first ones stay in memory, and the others go to a file without a name.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Weak;

use bytes::Bytes;

use crate::backup::format::has_room_for_copy;
use crate::directory::Disk;
use crate::memory::STEP_BYTES;
use crate::storage::StoreError;
use crate::storage::archive::{self, RandomAccessFile};

const FILE_BYTES_MAX: u64 = 256 << 20;
/// More than a day with the default delay.
const INCREMENTS_MAX: usize = 10_000;

pub(super) struct Backlog {
    disk: Weak<dyn Disk>,
    bodies: VecDeque<Body>,
    memory_bytes: usize,
    file: Option<RandomAccessFile>,
    file_bytes: u64,
}

enum Body {
    InMemory(Bytes),
    InFile(Range<u64>),
}

impl Backlog {
    pub(super) fn new(disk: Weak<dyn Disk>) -> Self {
        Backlog { disk, bodies: VecDeque::new(), memory_bytes: 0, file: None, file_bytes: 0 }
    }

    /// Without room, the rows stay in the collectors.
    pub(super) fn has_room(&self) -> bool {
        let has_file_room = || {
            let is_spare =
                |disk: &dyn Disk| disk.scratch_folder().is_some() && has_room_for_copy(disk, self.file_bytes);
            self.file_bytes < FILE_BYTES_MAX && self.disk.upgrade().is_some_and(|disk| is_spare(&*disk))
        };
        self.bodies.len() < INCREMENTS_MAX && (self.memory_bytes < STEP_BYTES || has_file_room())
    }

    pub(super) fn push(&mut self, bytes: Bytes) {
        if self.memory_bytes >= STEP_BYTES {
            match self.write(&bytes) {
                Ok(range) => return self.bodies.push_back(Body::InFile(range)),
                // No further increment is made until the memory has room again.
                Err(_) => self.file_bytes = FILE_BYTES_MAX,
            }
        }
        self.memory_bytes += bytes.len();
        self.bodies.push_back(Body::InMemory(bytes));
    }

    fn write(&mut self, bytes: &[u8]) -> Result<Range<u64>, StoreError> {
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let folder = self.disk.upgrade().and_then(|disk| disk.scratch_folder());
                none.insert(folder.ok_or(io::Error::from(io::ErrorKind::NotFound))?.create_contents()?)
            }
        };
        let range = self.file_bytes..self.file_bytes + bytes.len() as u64;
        archive::write(&**file, range.start, bytes)?;
        self.file_bytes = range.end;
        Ok(range)
    }

    pub(super) fn first(&self) -> io::Result<Bytes> {
        match (self.bodies.front(), &self.file) {
            (Some(Body::InMemory(bytes)), _) => Ok(bytes.clone()),
            (Some(Body::InFile(range)), Some(file)) => {
                let mut bytes = vec![0; (range.end - range.start) as usize];
                file.read(range.start, &mut bytes)?;
                Ok(bytes.into())
            }
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(super) fn pop(&mut self) {
        if let Some(Body::InMemory(bytes)) = self.bodies.pop_front() {
            self.memory_bytes -= bytes.len();
        }
        if self.bodies.iter().all(|body| matches!(body, Body::InMemory(_))) {
            self.file = None;
            self.file_bytes = 0;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Backlog::new(self.disk.clone());
    }
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backlog").field("increments", &self.bodies.len()).finish_non_exhaustive()
    }
}
