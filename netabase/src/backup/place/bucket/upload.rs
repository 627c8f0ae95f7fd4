//! Sends a stream of unknown length to one object. The object exists only after [`Upload::finish`].

use std::io::{self, Write};
use std::sync::Arc;

use object_store::path::Path as Key;
use object_store::{MultipartUpload, ObjectStoreExt as _};

use super::client::Client;

const PART_BYTES: usize = 8 << 20;
/// S3 takes 10,000 parts. Those after this number are larger, so that an object can have 187 GiB.
const SMALL_PARTS_MAX: usize = 8_000;
const LARGE_PART_BYTES: usize = 8 * PART_BYTES;
/// The service may take minutes to join many parts. A request of this size gets that time.
const JOIN_BYTES: u64 = PART_BYTES as u64;

pub(super) struct Upload {
    client: Arc<Client>,
    key: Key,
    part: Vec<u8>,
    sent_parts: usize,
    /// A small object needs none.
    multipart: Option<Box<dyn MultipartUpload>>,
}

impl Upload {
    pub(super) fn new(client: Arc<Client>, key: Key) -> Self {
        Upload { client, key, part: Vec::new(), sent_parts: 0, multipart: None }
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        if self.multipart.is_none() {
            return self.client.put(&self.key, std::mem::take(&mut self.part).into());
        }
        self.send_part()?;
        if let Some(multipart) = &mut self.multipart {
            self.client.request(JOIN_BYTES, multipart.complete())?;
        }
        self.multipart = None;
        Ok(())
    }

    fn part_bytes(&self) -> usize {
        if self.sent_parts < SMALL_PARTS_MAX { PART_BYTES } else { LARGE_PART_BYTES }
    }

    fn send_part(&mut self) -> io::Result<()> {
        let multipart = match &mut self.multipart {
            Some(multipart) => multipart,
            none => none.insert(self.client.request(0, self.client.store.put_multipart(&self.key))?),
        };
        let part = std::mem::take(&mut self.part);
        self.client.request(part.len() as u64, multipart.put_part(part.into()))?;
        self.sent_parts += 1;
        Ok(())
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == self.part_bytes() {
            self.send_part()?;
        }
        let taken = bytes.len().min(self.part_bytes() - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Only the last part may be small, so this sends nothing.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // Otherwise the service keeps the parts, and charges for them.
        if let Some(multipart) = &mut self.multipart
            && let Err(error) = self.client.request(0, multipart.abort())
        {
            tracing::warn!(%error, key = %self.key, "the parts of an unfinished backup remain in the bucket");
        }
    }
}
