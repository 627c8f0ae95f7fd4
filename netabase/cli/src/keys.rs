//! The commands and the options that need a key. A key always comes from a file, since other users can read the arguments of a process.

use std::path::Path;

use netabase::encryption::{self, BackupEncryption, Converted, EncryptionKey};
use serde_json::json;

use crate::arguments::Options;
use crate::failure::{Failure, Result};
use crate::output;

impl Options {
    pub(crate) fn encryption_key(&self) -> Result<Option<EncryptionKey>> {
        let Some(path) = &self.encryption_key_file else { return Ok(None) };
        let key = EncryptionKey::read_file(path)?;
        Ok(Some(match &self.previous_key_file {
            Some(path) => key.previous_key(EncryptionKey::read_file(path)?),
            None => key,
        }))
    }

    fn required_key(&self) -> Result<EncryptionKey> {
        let missing = "name the key with `--encryption-key-file FILE`. `openssl rand -hex 32` prints a new one";
        self.encryption_key()?.ok_or_else(|| Failure::Usage(missing.into()))
    }
}

/// Returns `None` if the user has not chosen.
pub(crate) fn backup_encryption(recipients: &[String], is_plain: bool) -> Result<Option<BackupEncryption>> {
    if recipients.is_empty() {
        return Ok(is_plain.then(BackupEncryption::none));
    }
    Ok(Some(BackupEncryption::recipients(recipients)?))
}

pub(crate) fn encrypt(path: &Path, options: &Options) -> Result {
    let key = options.required_key()?;
    let progress = output::progress("encrypting");
    let is_converted = is_converted_now(encryption::encrypt(path, key)?, path)?;
    drop(progress);

    let text = if is_converted {
        "Encrypted. Start your program with `encryption_key`. Earlier backups and other copies stay plain, and a recovery \
         tool may still find the plain files on this disk."
    } else if options.previous_key_file.is_some() {
        "All files have the new key."
    } else {
        "It was encrypted already, and has this key."
    };
    options.print(&json!({"converted": is_converted}), || text.into())
}

pub(crate) fn decrypt(path: &Path, options: &Options) -> Result {
    let key = options.required_key()?;
    let progress = output::progress("decrypting");
    let is_converted = is_converted_now(encryption::decrypt(path, key)?, path)?;
    drop(progress);

    let text =
        if is_converted { "Decrypted. Start your program without `encryption_key`." } else { "It was not encrypted." };
    options.print(&json!({"converted": is_converted}), || text.into())
}

fn is_converted_now(converted: Converted, path: &Path) -> Result<bool> {
    if converted == Converted::NoFiles {
        return Err(Failure::Usage(format!("`{}` has no files of Netabase: correct the path", path.display())));
    }
    Ok(converted == Converted::Now)
}
