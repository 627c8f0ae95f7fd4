//! Creates the keys of the founders of a new cluster.

use std::path::Path;

use libp2p::Multiaddr;

use crate::error::{Error, Result};
use crate::network::{Identity, parse_peer_address};

/// Creates the key file `<name>.key` in `directory` for each pair of a name and an address, unless it exists. Returns the list for
/// [`Start::founders`](crate::Start::founders), in the same order. Each node loads its key with [`Identity::load_or_create_file`].
///
/// ```
/// # let keys = tempfile::tempdir().expect("a temporary directory");
/// let founders = netabase::tools::create_founders(&keys, &[("bank-0", "/dns4/bank-0.example/tcp/4001")])?;
/// let key = netabase::Identity::load_or_create_file(keys.path().join("bank-0.key"))?;
/// assert_eq!(founders, [format!("/dns4/bank-0.example/tcp/4001/p2p/{}", key.peer_id())]);
/// # Ok::<(), netabase::Error>(())
/// ```
///
/// # Errors
/// [`Error::Configuration`] if a name or an address is invalid or occurs twice. No key is created then.
/// [`Error::DataDirectory`] if a key file cannot be used or created.
pub fn create_founders(directory: impl AsRef<Path>, founders: &[(&str, &str)]) -> Result<Vec<String>> {
    let mut checked: Vec<(&str, Multiaddr)> = Vec::new();
    for &(name, address) in founders {
        check_name(name)?;
        let address = parse_address(address)?;
        // Some file systems ignore the case.
        if checked.iter().any(|(other_name, other)| other_name.eq_ignore_ascii_case(name) || *other == address) {
            return Err(invalid(format!(
                "`{name}` or {address} occurs twice: give each node its own name and address"
            )));
        }
        checked.push((name, address));
    }
    let create = |(name, address)| {
        let identity = Identity::load_or_create_file(directory.as_ref().join(format!("{name}.key")))?;
        Ok(format!("{address}/p2p/{}", identity.peer_id()))
    };
    checked.into_iter().map(create).collect()
}

/// Accepts the characters that Kubernetes allows for the files of a secret.
fn check_name(name: &str) -> Result<()> {
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    if name.starts_with(is_alphanumeric) && name.chars().all(|letter| is_alphanumeric(letter) || "-_.".contains(letter))
    {
        return Ok(());
    }
    Err(invalid(format!("`{name}` cannot name a file: use ASCII letters and digits, and between them `-`, `_` or `.`")))
}

fn parse_address(text: &str) -> Result<Multiaddr> {
    let placeholder = Identity::generate().peer_id();
    match parse_peer_address("founders", &format!("{text}/p2p/{placeholder}")) {
        // Programs separate the founders by commas.
        Ok((_, address)) if !text.contains(',') => Ok(address),
        _ => Err(invalid(format!(
            "`{text}` cannot be dialled: write the host and the port at which the other nodes reach this one, such as \
             /dns4/node-0.example/tcp/4001. QUIC and WebSocket addresses need their cargo features"
        ))),
    }
}

fn invalid(reason: String) -> Error {
    Error::Configuration { option: "founders", reason }
}
