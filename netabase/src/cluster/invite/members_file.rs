//! The file in which a client remembers the members, so that it can connect when those in its invite are down.
//!
//! ```text
//! /ip4/10.0.0.1/tcp/4001/p2p/12D3KooW…      one line for each address of each member
//! signature <base64url>                     by the client, over the id of the cluster and the lines above
//! ```
//!
//! Invariants:
//! - A client trusts the peer ids in the file like those in its invite. So it accepts only a file that it has signed itself, for
//!   this cluster.
//! - A file that is missing, damaged or cannot be written causes no error.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use data_encoding::BASE64URL_NOPAD;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use super::ADDRESSES_MAX;
use crate::entropy;
use crate::network::{ClusterId, Identity};
use crate::system::replace::Target;

/// Prefix of the signed bytes, so that no other signature by this key can pass for that of the file.
const SIGNED_AS: &[u8] = b"netabase members file v1\0";
const SIGNATURE_PREFIX: &str = "signature ";
const MEMBERS_MAX: usize = 64;
/// Enough for all these members with the longest DNS names.
const FILE_BYTES_MAX: u64 = 256 << 10;

#[derive(Debug)]
pub(crate) struct MembersFile {
    path: PathBuf,
    identity: Identity,
    cluster: ClusterId,
}

impl MembersFile {
    pub(super) fn new(path: PathBuf, identity: Identity, cluster: ClusterId) -> Self {
        MembersFile { path, identity, cluster }
    }

    /// Returns the stored addresses, each with its member.
    pub(super) fn load(&self) -> Vec<(PeerId, Multiaddr)> {
        let lines = self.read().unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, path = %self.path.display(), "ignoring the file with the members");
            }
            String::new()
        });
        let parse = |line: &str| {
            let mut address: Multiaddr = line.parse().ok()?;
            if let Some(Protocol::P2p(peer)) = address.pop() { Some((peer, address)) } else { None }
        };
        lines.lines().filter_map(parse).collect()
    }

    /// Replaces the file, unless it already has these members.
    pub(crate) fn store(&self, members: &[(PeerId, Vec<Multiaddr>)]) {
        let mut lines = String::new();
        for (peer, addresses) in members.iter().take(MEMBERS_MAX) {
            lines.extend(addresses.iter().take(ADDRESSES_MAX).map(|address| format!("{address}/p2p/{peer}\n")));
        }
        if !self.read().is_ok_and(|stored| stored == lines)
            && let Err(error) = self.write(&lines)
        {
            tracing::warn!(%error, path = %self.path.display(), "cannot store the members");
        }
    }

    /// Returns the lines before the signature, if it is valid.
    fn read(&self) -> io::Result<String> {
        let mut text = String::new();
        File::open(&self.path)?.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
        let (lines, signature) = text.rsplit_once(SIGNATURE_PREFIX).unwrap_or_default();
        let signature = BASE64URL_NOPAD.decode(signature.trim_end().as_bytes()).unwrap_or_default();
        if !self.identity.keypair().public().verify(&self.to_sign(lines), &signature) {
            return Err(io::Error::other("it is damaged, or belongs to another key or cluster"));
        }
        Ok(lines.to_owned())
    }

    /// Does not sync: the client's thread waits for this, and a lost file is harmless.
    fn write(&self, lines: &str) -> io::Result<()> {
        let signature = self.identity.keypair().sign(&self.to_sign(lines)).map_err(io::Error::other)?;
        let text = format!("{lines}{SIGNATURE_PREFIX}{}\n", BASE64URL_NOPAD.encode(&signature));
        // Several clients of a shared invite may write at the same time.
        let mut temporary = self.path.clone().into_os_string();
        temporary.push(format!(".{:016x}", u64::from_be_bytes(entropy::bytes())));
        let replacement = Target::closed(self.path.clone(), temporary.into()).begin()?;
        replacement.file().write_all(text.as_bytes())?;
        replacement.install().map(drop)
    }

    fn to_sign(&self, lines: &str) -> Vec<u8> {
        [SIGNED_AS, &self.cluster.0, lines.as_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_an_intact_file_of_this_key_and_cluster_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let (path, identity) = (directory.path().join("members"), Identity::generate());
        let file = MembersFile::new(path.clone(), identity.clone(), ClusterId([1; 16]));
        let (peer, address) = (PeerId::random(), "/dns4/db.example/tcp/4001".parse::<Multiaddr>().unwrap());
        assert_eq!(file.load(), []);
        file.store(&[(peer, vec![address.clone()])]);
        assert_eq!(file.load(), [(peer, address)]);

        assert_eq!(MembersFile::new(path.clone(), identity, ClusterId([2; 16])).load(), []);
        assert_eq!(MembersFile::new(path.clone(), Identity::generate(), ClusterId([1; 16])).load(), []);
        let text = fs::read_to_string(&path).unwrap();
        let unsigned = text.lines().next().unwrap();
        for changed in ["", unsigned, &text[..text.len() - 2], &text.replace("/4001/", "/4002/")] {
            fs::write(&path, changed).unwrap();
            assert_eq!(file.load(), [], "{changed}");
        }
    }

    #[test]
    fn a_failed_write_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("members");
        fs::create_dir(&path).unwrap();
        let file = MembersFile::new(path, Identity::generate(), ClusterId([1; 16]));
        file.store(&[(PeerId::random(), vec!["/ip4/10.0.0.1/tcp/4001".parse().unwrap()])]);
        assert_eq!((file.load(), directory.path().read_dir().unwrap().count()), (Vec::new(), 1));
    }
}
