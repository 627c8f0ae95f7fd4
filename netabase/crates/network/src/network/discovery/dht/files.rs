//! Reads and replaces the files of a DHT node. It can work without them, so a failure is only logged.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use crate::system::replace::Target;

const LOG_TARGET: &str = "netabase::network::discovery::dht::saved_nodes";

/// Returns the text of a file, up to this size. A file that cannot be read counts as empty.
pub(super) fn read(path: &Path, bytes_max: u64) -> String {
    let mut bytes = Vec::new();
    match fs::File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(target: LOG_TARGET, %error, path = %path.display(), "cannot read a file of the DHT");
        }
        _ => {}
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Replaces the file. After a power failure it has this text or an earlier one.
pub(super) fn replace(path: &Path, text: &str) {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    if let Err(error) = Target::closed(path.to_owned(), temporary.into()).write(text.as_bytes()) {
        tracing::warn!(target: LOG_TARGET, %error, path = %path.display(), "cannot write a file of the DHT");
    }
}
