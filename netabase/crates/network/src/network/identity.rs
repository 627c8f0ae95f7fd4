//! The identity of a node: its ed25519 key, and the file that stores it.
//!
//! Invariants:
//! - The file appears completely or not at all, and survives a power cut once `load_or_create` has returned.
//! - On Unix, only the owner can read a new file, and a file that others can read or write is refused; see `system::access`.
//! - An existing file is replaced only to change its encryption key.
//! - `Debug` never shows the secret key.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read, Write},
    path::Path,
};

use libp2p::{
    PeerId,
    identity::{KeyType, Keypair},
};

use crate::Error;
use crate::error::{KeyProblem, key_error};
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;
use crate::sealing::{Encryption, SmallFile};
use crate::system::access::{create_private_directories, create_private_file, exposed_mode};
use crate::system::{directory_of, sync_entry};

const LOG_TARGET: &str = "netabase::network::identity";

const TEMPORARY_SUFFIX: &str = ".new";
/// Layout of an incarnation: random bytes up to here, then the mark of the key, then a tag that authenticates both.
pub(crate) const RANDOM_BYTES: usize = 6;
const MARK_END: usize = 11;
const INCARNATION_BYTES: usize = 16;

/// Far more than a key takes: a larger file is not an identity.
const FILE_BYTES_MAX: u64 = 1024;

/// The key pair of a node. Its public half determines the peer id, by which other nodes recognise it.
///
/// Keep it with the data, and never copy it to a second running node. A member that loses its identity has to join
/// again as a new member.
///
/// ```
/// use netabase::Identity;
/// let directory = std::env::temp_dir().join(format!("netabase-identity-{}", std::process::id()));
/// let first = Identity::load_or_create(&directory)?;
/// assert_eq!(first.peer_id(), Identity::load_or_create(&directory)?.peer_id());
/// assert_ne!(first.peer_id(), Identity::generate().peer_id());
/// # std::fs::remove_dir_all(directory).unwrap();
/// # Ok::<(), netabase::Error>(())
/// ```
#[derive(Clone)]
pub struct Identity {
    keypair: Keypair,
}

impl Identity {
    /// Generates a new identity. It is not stored.
    #[must_use]
    pub fn generate() -> Self {
        let keypair = crate::entropy::secret::<32>().and_then(|secret| Keypair::ed25519_from_bytes(secret).ok());
        Identity { keypair: keypair.unwrap_or_else(Keypair::generate_ed25519) }
    }

    /// Loads the identity from the file `identity.key` in `directory`. Creates the file and the directory if they do
    /// not exist.
    ///
    /// # Errors
    /// As for [`load_or_create_file`](Self::load_or_create_file).
    pub fn load_or_create(directory: impl AsRef<Path>) -> Result<Self, Error> {
        Identity::load_or_create_file(directory.as_ref().join(Identity::FILE))
    }

    /// Loads the identity from this file, such as one that `netabase keys` has created. Creates the file and its directory if they
    /// do not exist.
    ///
    /// On Unix, only the owner may have access to the file. Its group may, too, in the two forms that Kubernetes and systemd
    /// produce: the file has the mode 440, or its directory has the same group and the setgid bit. On Windows, the file
    /// inherits the permissions of its directory, and they are not checked.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] if the file is damaged, can be read by others, or cannot be written.
    pub fn load_or_create_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        Identity::load_or_create_with(path.as_ref(), &Encryption::OFF)
    }

    /// Like [`load_or_create`](Self::load_or_create), for a directory with this encryption key. Needs the cargo feature `encryption`.
    ///
    /// # Errors
    /// As for [`load_or_create_encrypted_file`](Self::load_or_create_encrypted_file).
    #[cfg(feature = "encryption")]
    pub fn load_or_create_encrypted(directory: impl AsRef<Path>, key: impl Into<EncryptionKey>) -> Result<Self, Error> {
        Identity::load_or_create_encrypted_file(directory.as_ref().join(Identity::FILE), key)
    }

    /// Like [`load_or_create_file`](Self::load_or_create_file), for an encrypted file. `netabase encrypt` converts a plain one. Needs the
    /// cargo feature `encryption`.
    ///
    /// # Errors
    /// Those of that call, and [`Error::EncryptionKey`] if the key does not fit.
    #[cfg(feature = "encryption")]
    pub fn load_or_create_encrypted_file(path: impl AsRef<Path>, key: impl Into<EncryptionKey>) -> Result<Self, Error> {
        Identity::load_or_create_with(path.as_ref(), &key.into().into())
    }

    /// Returns the peer id, by which peers recognise this identity.
    #[must_use]
    pub fn peer_id(&self) -> PeerId {
        self.keypair.public().to_peer_id()
    }

    /// Returns the key pair, including the secret key.
    #[must_use]
    pub fn keypair(&self) -> &Keypair {
        &self.keypair
    }

    fn create(&self, path: &Path, encryption: &Encryption) -> io::Result<()> {
        let encoded = SmallFile::encode(&self.keypair.to_protobuf_encoding().map_err(io::Error::other)?, encryption)?;
        let directory = directory_of(path);
        create_private_directories(directory)?;
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(TEMPORARY_SUFFIX);
        // Left by a crash before the rename. No other node has seen that key.
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = create_private_file(temporary.as_ref())?;
        file.write_all(&encoded)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        sync_entry(path)?;
        // The directory itself may be new, so its parent is synced, too.
        if directory.parent().is_some() { sync_entry(directory) } else { Ok(()) }
    }
}

/// The methods of [`Identity`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait IdentityInternal: Sized {
    /// The name of the key in a data directory.
    const FILE: &str = "identity.key";

    fn load_or_create_with(path: &Path, encryption: &Encryption) -> Result<Self, Error>;

    /// Whether `directory` contains an identity.
    fn is_in(directory: &Path) -> bool;

    /// Makes an incarnation from random bytes. It also holds a mark of the key, which is the same in every incarnation,
    /// and a tag that only the holder of the key can compute.
    fn make_incarnation(&self, random: [u8; RANDOM_BYTES]) -> [u8; INCARNATION_BYTES];

    /// Whether this incarnation was made with this key.
    fn has_made_incarnation(&self, bytes: &[u8; INCARNATION_BYTES]) -> bool;

    /// Returns the identity with which other nodes call back the node `peer`. It follows from the mark in any
    /// incarnation of that node, so only nodes that have seen an incarnation can use it.
    fn recall_identity(peer: PeerId, incarnation: &[u8; INCARNATION_BYTES]) -> Self;

    /// Returns the secret that replaces the mark once this node has announced it. The mark has only 40 bits.
    fn recall_secret(&self) -> [u8; 32];

    fn of_recall_secret(secret: [u8; 32]) -> Self;

    /// Returns the peer ids of the nodes that call this node back, with its mark and with its secret.
    fn recallers(&self) -> [PeerId; 2];
}

impl IdentityInternal for Identity {
    fn load_or_create_with(path: &Path, encryption: &Encryption) -> Result<Self, Error> {
        match File::open(path) {
            Ok(file) => load(path, file, encryption),
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.is_symlink() => {
                Err(unusable(path, "is a link to a missing file: mount or restore that file".into()))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let identity = Identity::generate();
                identity.create(path, encryption).map_err(|error| {
                    unusable(path, format!("cannot be created ({error}): check the directory's permissions and space"))
                })?;
                // Otherwise only the next start would refuse the key, after this one has taken writes.
                if let Some(mode) = path.metadata().ok().and_then(|file| exposed_mode(path, &file)) {
                    let _ = fs::remove_file(path);
                    return Err(unusable(path, format!("would be open to others (mode {mode:03o}). {WITHOUT_MODES}")));
                }
                Ok(identity)
            }
            Err(error) => Err(unusable(path, format!("cannot be opened ({error}): check its permissions"))),
        }
    }

    fn is_in(directory: &Path) -> bool {
        directory.join(Identity::FILE).exists()
    }

    fn make_incarnation(&self, random: [u8; RANDOM_BYTES]) -> [u8; INCARNATION_BYTES] {
        let secret = self.keypair.to_protobuf_encoding().unwrap_or_default();
        let mark = blake3::derive_key("netabase mark of an identity v1", &secret);
        let mut incarnation = [0; INCARNATION_BYTES];
        incarnation[..RANDOM_BYTES].copy_from_slice(&random);
        incarnation[RANDOM_BYTES..MARK_END].copy_from_slice(&mark[..MARK_END - RANDOM_BYTES]);
        let key = blake3::derive_key("netabase incarnation of an identity v1", &secret);
        let tag = blake3::keyed_hash(&key, &incarnation[..MARK_END]);
        incarnation[MARK_END..].copy_from_slice(&tag.as_bytes()[..INCARNATION_BYTES - MARK_END]);
        incarnation
    }

    fn has_made_incarnation(&self, bytes: &[u8; INCARNATION_BYTES]) -> bool {
        self.make_incarnation(std::array::from_fn(|at| bytes[at])) == *bytes
    }

    fn recall_identity(peer: PeerId, incarnation: &[u8; INCARNATION_BYTES]) -> Self {
        let mark = &incarnation[RANDOM_BYTES..MARK_END];
        Identity::of_recall_secret(blake3::derive_key("netabase recall key v1", &[&peer.to_bytes(), mark].concat()))
    }

    fn recall_secret(&self) -> [u8; 32] {
        blake3::derive_key("netabase recall key v2", &self.keypair.to_protobuf_encoding().unwrap_or_default())
    }

    fn of_recall_secret(secret: [u8; 32]) -> Self {
        let keypair = Keypair::ed25519_from_bytes(secret).expect("any 32 bytes are an ed25519 key");
        Identity { keypair }
    }

    fn recallers(&self) -> [PeerId; 2] {
        let with_mark = Identity::recall_identity(self.peer_id(), &self.make_incarnation([0; RANDOM_BYTES]));
        [with_mark.peer_id(), Identity::of_recall_secret(self.recall_secret()).peer_id()]
    }
}

impl From<Keypair> for Identity {
    fn from(keypair: Keypair) -> Self {
        Identity { keypair }
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("peer_id", &self.peer_id()).finish_non_exhaustive()
    }
}

const WITHOUT_MODES: &str = "On a file system without modes, such as exFAT, mount it with `umask=077`, or keep the key \
                             elsewhere and pass it with `identity(..)`";

fn load(path: &Path, file: File, encryption: &Encryption) -> Result<Identity, Error> {
    let metadata =
        file.metadata().map_err(|error| unusable(path, format!("cannot be read ({error}): check the disk")))?;
    if !metadata.is_file() {
        return Err(unusable(path, "is not a file: move it away".into()));
    }
    if let Some(mode) = exposed_mode(path, &metadata) {
        return Err(unusable(
            path,
            format!(
                "can be read or written by others (mode {mode:03o}): unless they may have taken it, `chmod 600` it, or set \
                 `defaultMode: 0400` for a secret of Kubernetes. {WITHOUT_MODES}"
            ),
        ));
    }
    let mut encoded = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut encoded)
        .map_err(|error| unusable(path, format!("cannot be read ({error}): check the disk")))?;

    let file_bytes = encoded.len();
    let file = SmallFile::decode(encoded, encryption).map_err(|problem| match key_error(path, problem) {
        Error::EncryptionKey { problem: problem @ KeyProblem::Missing, reason } => Error::EncryptionKey {
            problem,
            reason: format!(
                "{reason}. A program that loads this file itself needs `Identity::load_or_create_encrypted`"
            ),
        },
        error => error,
    })?;
    // A secret of Kubernetes is read-only.
    if let Err(error) = file.change_key(path, encryption) {
        tracing::warn!(target: LOG_TARGET, path = %path.display(), %error, "an identity keeps its previous key: change that with `netabase encrypt`");
    }

    match Keypair::from_protobuf_encoding(&file.into_contents()) {
        Ok(keypair) if keypair.key_type() == KeyType::Ed25519 => Ok(Identity { keypair }),
        _ => Err(unusable(
            path,
            format!(
                "is damaged (its {file_bytes} bytes are not an ed25519 key): restore it from a copy. Without one, a \
                 member must join its cluster again, with an empty directory and a new invite"
            ),
        )),
    }
}

fn unusable(path: &Path, what: String) -> Error {
    Error::DataDirectory { reason: format!("the identity file {} {what}", path.display()).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(result: Result<Identity, Error>) -> String {
        match result {
            Err(Error::DataDirectory { reason }) => reason.into(),
            other => panic!("{other:?}"),
        }
    }

    const TEMPORARY_FILE: &str = "identity.key.new";

    #[test]
    fn an_identity_is_stored_despite_an_earlier_crash() {
        let directory = tempfile::tempdir().unwrap();
        let inner = directory.path().join("new");
        fs::create_dir(&inner).unwrap();
        fs::write(inner.join(TEMPORARY_FILE), b"half a ke").unwrap();
        let first = Identity::load_or_create(&inner).unwrap();
        assert_eq!(Identity::load_or_create(&inner).unwrap().peer_id(), first.peer_id());
        assert!(!inner.join(TEMPORARY_FILE).exists());
        let named = inner.join("below/client.key");
        let client = Identity::load_or_create_file(&named).unwrap();
        assert_eq!(Identity::load_or_create_file(&named).unwrap().peer_id(), client.peer_id());
        assert_ne!(client.peer_id(), first.peer_id());
    }

    #[test]
    fn only_the_key_holder_can_make_an_incarnation() {
        let (mine, other) = (Identity::generate(), Identity::generate());
        let incarnation = mine.make_incarnation([7; RANDOM_BYTES]);
        assert!(mine.has_made_incarnation(&incarnation) && !other.has_made_incarnation(&incarnation));
        assert_eq!(Identity::recall_identity(mine.peer_id(), &incarnation).peer_id(), mine.recallers()[0]);
        // Not even an incarnation with one changed byte is accepted.
        for at in 0..incarnation.len() {
            let mut forged = incarnation;
            forged[at] ^= 1;
            assert!(!mine.has_made_incarnation(&forged), "byte {at}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn only_the_owner_can_read_the_file() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        Identity::load_or_create(directory.path()).unwrap();
        let path = directory.path().join(Identity::FILE);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(reason(Identity::load_or_create(directory.path())).contains("chmod 600"));
    }

    #[test]
    fn a_damaged_file_is_an_error_and_stays_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let whole = {
            Identity::load_or_create(directory.path()).unwrap();
            fs::read(directory.path().join(Identity::FILE)).unwrap()
        };
        let mut flipped = whole.clone();
        flipped[40] ^= 1;
        for damaged in [Vec::new(), whole[..whole.len() - 1].to_vec(), flipped, vec![7; 4096]] {
            fs::write(directory.path().join(Identity::FILE), &damaged).unwrap();
            assert!(reason(Identity::load_or_create(directory.path())).contains("damaged"));
            assert_eq!(fs::read(directory.path().join(Identity::FILE)).unwrap(), damaged);
        }
        fs::remove_file(directory.path().join(Identity::FILE)).unwrap();
        fs::create_dir(directory.path().join(Identity::FILE)).unwrap();
        reason(Identity::load_or_create(directory.path()));
    }

    #[test]
    fn debug_does_not_show_the_secret() {
        let identity = Identity::generate();
        let secret = identity.keypair().clone().try_into_ed25519().unwrap().secret();
        let shown = format!("{identity:?}");
        assert!(shown.contains(&identity.peer_id().to_string()));
        let bytes = format!("{:?}", secret.as_ref());
        assert!(!shown.contains(&bytes[1..bytes.len() - 1]));
        assert_eq!(shown, format!("Identity {{ peer_id: PeerId(\"{}\"), .. }}", identity.peer_id()));
    }
}
