//! Writes and reads the format of age.

#![allow(deprecated, reason = "X25519 recipients are the only ones of age 1.2 and earlier")]

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::str::FromStr;
use std::sync::{Arc, Mutex};
use std::{fmt, fs};

use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, Encryptor, IdentityFile, pq, x25519};
use redb::StorageBackend;

use crate::entropy;
use crate::error::{Error, ErrorInternal as _, KeyProblem, Result};
use crate::sealing::{Encryption, EncryptionKey};
use crate::storage::archive::RandomAccessFile;
use crate::sync::lock;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Recipients {
    all: Vec<Arc<dyn age::Recipient + Send + Sync>>,
    is_post_quantum: bool,
    /// As they were given, without a throwaway one.
    texts: BTreeSet<String>,
}

impl Recipients {
    pub(super) fn parse(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        let invalid = |reason: String| Error::Configuration { option: "backup_encryption", reason };
        let mut classic: Vec<Arc<dyn age::Recipient + Send + Sync>> = Vec::new();
        let mut post_quantum: Vec<Arc<dyn age::Recipient + Send + Sync>> = Vec::new();
        let texts = Vec::from_iter(texts.into_iter().map(|text| text.as_ref().trim().to_owned()));
        for (number, text) in (1..).zip(&texts) {
            if let Ok(recipient) = text.parse::<x25519::Recipient>() {
                classic.push(Arc::new(recipient));
            } else if let Ok(recipient) = text.parse::<pq::Recipient>() {
                post_quantum.push(Arc::new(recipient));
            } else {
                // The text may be a secret key.
                return Err(invalid(format!(
                    "recipient {number} is no public key of age: pass what `age-keygen -y FILE` prints"
                )));
            }
        }

        let texts = BTreeSet::from_iter(texts);
        match (classic.is_empty(), post_quantum.is_empty()) {
            (false, true) => Ok(Recipients { all: classic, is_post_quantum: false, texts }),
            (true, false) => Ok(Recipients { all: post_quantum, is_post_quantum: true, texts }),
            (true, true) => Err(invalid("it has no recipient: name at least one".into())),
            (false, false) => Err(invalid("age cannot mix `age1pq…` with other recipients: use one kind".into())),
        }
    }

    /// Adds a recipient with whose identity the writer can verify its backup. That identity is never stored.
    pub(crate) fn with_throwaway(&self) -> (Recipients, BackupIdentity) {
        let mut recipients = self.clone();
        let identity: Box<dyn age::Identity + Send + Sync> = if self.is_post_quantum {
            let identity = pq::Identity::generate();
            recipients.all.push(Arc::new(identity.to_public()));
            Box::new(identity)
        } else {
            let identity = x25519::Identity::generate();
            recipients.all.push(Arc::new(identity.to_public()));
            Box::new(identity)
        };
        (recipients, BackupIdentity(Arc::new([identity])))
    }

    /// Returns a random key for a temporary file with the same records. That key is never stored.
    pub(crate) fn temporary_encryption(&self) -> io::Result<Encryption> {
        let key = entropy::secret().ok_or_else(|| io::Error::other("the operating system provides no random bytes"))?;
        Ok(EncryptionKey::from(key).into())
    }

    pub(crate) fn encrypt<W: Write>(&self, writer: W) -> io::Result<AgeWriter<W>> {
        let recipients = self.all.iter().map(|recipient| &**recipient as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        encryptor.wrap_output(Counted { writer, bytes: 0 }).map(AgeWriter)
    }

    #[cfg(feature = "paxos")]
    pub(super) fn fingerprint(&self) -> [u8; 32] {
        blake3::hash(String::from_iter(self.texts.iter().cloned()).as_bytes()).into()
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recipients").field("count", &self.texts.len()).finish_non_exhaustive()
    }
}

pub(crate) struct AgeWriter<W>(StreamWriter<Counted<W>>);

impl<W: Write> AgeWriter<W> {
    pub(crate) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    /// Returns the writer, and how many bytes it has got.
    pub(crate) fn finish(self) -> io::Result<(W, u64)> {
        self.0.finish().map(|counted| (counted.writer, counted.bytes))
    }
}

struct Counted<W> {
    writer: W,
    bytes: u64,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// The secret keys with which a restore reads an encrypted backup. Needs the cargo feature `age`.
///
/// It is parsed from the text of a file that `age-keygen` has written. `Debug` does not show it. Cheap to clone.
#[derive(Clone)]
pub struct BackupIdentity(Arc<[Box<dyn age::Identity + Send + Sync>]>);

impl BackupIdentity {
    /// Reads a file that `age-keygen` has written. It may have several keys.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the file cannot be read, or has anything else.
    pub fn read_file(path: impl AsRef<Path>) -> Result<Self> {
        let file = fs::File::open(&path).map_err(|error| {
            // The path may be a secret key that was passed by mistake.
            invalid_identity(&format!("its file cannot be read ({error}): correct the path or the permissions"))
        })?;
        BackupIdentity::read(io::BufReader::new(file))
    }

    fn read(text: impl io::BufRead) -> Result<Self> {
        let keys = IdentityFile::from_buffer(text).ok().and_then(|file| file.into_identities().ok());
        let keys = keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
            invalid_identity(
                "it is no identity of age: use the file that `age-keygen` has written, with `AGE-SECRET-KEY-…`",
            )
        })?;
        Ok(BackupIdentity(keys.into()))
    }

    pub(super) fn decrypt(&self, file: RandomAccessFile, name: &Path) -> Result<RandomAccessFile> {
        let name = name.display();
        let open = || -> Result<DecryptedFile, DecryptError> {
            let keys = self.0.iter().map(|key| &**key as &dyn age::Identity);
            let mut reader = Decryptor::new(FileReader { length: file.len()?, file, at: 0 })?.decrypt(keys)?;
            Ok(DecryptedFile { length: reader.seek(SeekFrom::End(0))?, reader: Mutex::new(reader) })
        };
        match open() {
            Ok(decrypted) => Ok(Arc::new(decrypted)),
            Err(DecryptError::NoMatchingKeys) => Err(Error::EncryptionKey {
                problem: KeyProblem::Wrong,
                reason: format!(
                    "the backup `{name}` is encrypted for another identity: pass that of one of its recipients"
                ),
            }),
            Err(error) => Err(Error::storage(
                format!("the backup `{name}` is damaged or ends early ({error}): use another copy of it"),
                error,
            )),
        }
    }
}

impl FromStr for BackupIdentity {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        BackupIdentity::read(text.as_bytes())
    }
}

impl fmt::Debug for BackupIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupIdentity").finish_non_exhaustive()
    }
}

fn invalid_identity(reason: &str) -> Error {
    Error::Configuration { option: "backup_identity", reason: reason.to_owned() }
}

struct FileReader {
    file: RandomAccessFile,
    length: u64,
    at: u64,
}

impl Read for FileReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let bytes = self.length.saturating_sub(self.at).min(out.len() as u64) as usize;
        if bytes > 0 {
            self.file.read(self.at, &mut out[..bytes])?;
        }
        self.at += bytes as u64;
        Ok(bytes)
    }
}

impl Seek for FileReader {
    fn seek(&mut self, place: SeekFrom) -> io::Result<u64> {
        let at = match place {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::Current(offset) => self.at.checked_add_signed(offset),
            SeekFrom::End(offset) => self.length.checked_add_signed(offset),
        };
        self.at = at.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

/// Can only be read.
struct DecryptedFile {
    reader: Mutex<StreamReader<FileReader>>,
    length: u64,
}

impl StorageBackend for DecryptedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        let mut reader = lock(&self.reader);
        let read = reader.seek(SeekFrom::Start(at)).and_then(|_| reader.read_exact(out));
        read.map_err(
            |error| if error.kind() == ErrorKind::InvalidData { crate::storage::changed_part(at) } else { error },
        )
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

impl fmt::Debug for DecryptedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DecryptedFile")
    }
}
