//! Makes a key from bytes, or from a file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use zeroize::Zeroizing;

use super::EncryptionKey;
use crate::error::{Error, Result};
use crate::sealing::Cipher;

/// Far more than a key takes.
const FILE_BYTES_MAX: usize = 256;
/// Those of a key, in its shortest usual text.
const BASE64_DIGITS: usize = 43;

impl EncryptionKey {
    /// Reads a file with 64 hexadecimal digits, as `openssl rand -hex 32` prints them, or with 32 random bytes.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the file cannot be read, or has anything else, such as a password.
    pub fn read_file(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        let invalid = |reason| Error::Configuration { option: "encryption_key", reason };

        // With room for all of it, the buffer leaves no copy behind.
        let mut contents = Zeroizing::new(Vec::with_capacity(2 * FILE_BYTES_MAX));
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut contents));
        if let Err(error) = read {
            // A message must not repeat a key that was passed in the place of a path.
            let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
            let is_key = path.to_str().is_some_and(|name| name.len() >= BASE64_DIGITS && name.bytes().all(is_digit));
            let file = if is_key { "with this name".to_owned() } else { format!("`{}`", path.display()) };
            return Err(invalid(format!(
                "the key file {file} cannot be read ({error}): correct its path or its permissions"
            )));
        }

        parse(&contents).map(EncryptionKey::from).ok_or_else(|| {
            invalid(format!(
                "`{}` has neither 64 hexadecimal digits nor 32 random bytes: name the right file. `openssl rand -hex 32` prints a new key",
                path.display()
            ))
        })
    }
}

fn parse(contents: &[u8]) -> Option<[u8; 32]> {
    // Random bytes are never all printable. Such a file has a password, or a key of half the length.
    let is_text = contents.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    if !is_text {
        return contents.try_into().ok();
    }

    let digits: &[u8; 64] = contents.trim_ascii().try_into().ok()?;
    let value = |digit: u8| char::from(digit).to_digit(16).map(|value| value as u8);
    let mut key = [0; 32];
    for (byte, pair) in key.iter_mut().zip(digits.chunks(2)) {
        *byte = value(pair[0])? << 4 | value(pair[1])?;
    }
    Some(key)
}

impl From<[u8; 32]> for EncryptionKey {
    /// The bytes must be random, or come from a function for passwords such as Argon2.
    fn from(bytes: [u8; 32]) -> Self {
        EncryptionKey { current: Cipher::new(bytes), previous: Vec::new() }
    }
}

impl From<&EncryptionKey> for EncryptionKey {
    fn from(key: &EncryptionKey) -> Self {
        key.clone()
    }
}
