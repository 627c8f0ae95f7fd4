//! Encrypts a file that is only replaced as a whole: the metadata of a node, or a private key.
//!
//! ```text
//! "netabase" | checksum of the rest 32 | the byte 200 | one copy of the head | the sealed contents
//! ```
//! The first three parts are those of the file `node`. So 0.1.5 and earlier report an unknown format, and no damage.

use std::io;
use std::path::Path;

use super::head::COPY_BYTES;
use super::{Encryption, Form, Head};
use crate::error::KeyProblem;
use crate::system::replace::Target;

/// Far more than any such file takes.
pub const SMALL_FILE_BYTES_MAX: u64 = 16 << 20;

const MAGIC: &[u8; 8] = b"netabase";
/// Stands in the place of the format of the node metadata.
const ENCRYPTED: u8 = 200;
/// The first bytes of an ed25519 key in the encoding of libp2p.
const PLAIN_IDENTITY: [u8; 4] = [8, 1, 18, 64];
const ASSOCIATED: &[u8] = b"whole file";

/// What such a file has.
#[derive(Debug, PartialEq, Eq)]
pub enum SmallFile {
    Plain(Vec<u8>),
    Decrypted {
        contents: Vec<u8>,
        /// `false` if it has the previous key.
        is_current: bool,
    },
    /// Only if the encryption is on.
    Damaged,
}

impl SmallFile {
    /// Returns the bytes for a file with these contents.
    pub fn encode(contents: &[u8], encryption: &Encryption) -> io::Result<Vec<u8>> {
        let Some(key) = encryption.key() else { return Ok(contents.to_vec()) };
        let head = Head::random(key)?;

        let mut body = [&[ENCRYPTED][..], &head.encode_copy()?].concat();
        head.cipher.seal(ASSOCIATED, contents, &mut body)?;
        Ok([&MAGIC[..], blake3::hash(&body).as_bytes(), &body].concat())
    }

    pub fn decode(file: Vec<u8>, encryption: &Encryption) -> Result<Self, KeyProblem> {
        let body = match checked_body(&file) {
            Some([ENCRYPTED, body @ ..]) => body,
            _ if !encryption.is_on() => return Ok(SmallFile::Plain(file)),
            _ if Form::of_small_file(&file) == Form::Plain => return Err(KeyProblem::NotEncrypted),
            _ => return Ok(SmallFile::Damaged),
        };

        let Some(head) = Head::read_copy(body, encryption)? else { return Ok(SmallFile::Damaged) };
        Ok(match head.cipher.open(ASSOCIATED, &mut body[COPY_BYTES..].to_vec()) {
            Some(contents) => SmallFile::Decrypted { contents: contents.to_vec(), is_current: head.is_current },
            None => SmallFile::Damaged,
        })
    }

    /// Returns no bytes for a damaged file. Its reader detects that like any other damage.
    pub fn into_contents(self) -> Vec<u8> {
        match self {
            SmallFile::Plain(contents) | SmallFile::Decrypted { contents, .. } => contents,
            SmallFile::Damaged => Vec::new(),
        }
    }

    /// Replaces the file if it has the previous key, atomically and durably.
    pub fn change_key(&self, path: &Path, encryption: &Encryption) -> io::Result<()> {
        let SmallFile::Decrypted { contents, is_current: false } = self else { return Ok(()) };
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".new");

        let target = Target::closed(path.to_owned(), temporary.into());
        target.write(&SmallFile::encode(contents, encryption)?)?.entry.sync()
    }
}

impl Form {
    pub fn of_small_file(file: &[u8]) -> Self {
        match checked_body(file) {
            Some([ENCRYPTED, ..]) => Form::Encrypted,
            Some(_) => Form::Plain,
            None if file.starts_with(&PLAIN_IDENTITY) => Form::Plain,
            None => Form::Unknown,
        }
    }
}

fn checked_body(file: &[u8]) -> Option<&[u8]> {
    let (checksum, body) = file.strip_prefix(MAGIC)?.split_first_chunk::<32>()?;
    (blake3::hash(body) == *checksum).then_some(body)
}
