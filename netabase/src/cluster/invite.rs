//! An invite: one line of text that lets a new node or client into a cluster (see "Joining" in `docs/internals/consensus.md`).
//!
//! ```text
//! netabase-invite- base64url( version | total length | body | signature of the inviter over everything before it )
//! ```
//!
//! Invariants:
//! - The text contains the secret, so `Debug` shows neither. The log contains only the public key that belongs to the
//!   secret.
//! - A text with any changed character is refused.
//! - The expiry is checked where an invite is presented and where it is accepted, never in `apply`, which uses no
//!   clock.

mod members_file;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_encoding::{BASE64URL_NOPAD, DecodeKind};
use libp2p::identity::{PublicKey, ed25519};
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

pub(crate) use self::members_file::MembersFile;
use super::role::Role;
use crate::clock;
use crate::command::InviteHash;
use crate::entropy;
use crate::error::{Error, Result};
use crate::network::{ClusterId, Identity};
use crate::schema::codec;

const PREFIX: &str = "netabase-invite-";
/// Must be raised with every change of [`Body`].
const VERSION: u8 = 1;
/// This bit of the version marks a shared invite.
const SHARED: u8 = 0x80;
/// The version and the total length.
const HEADER_BYTES: usize = 3;
const SIGNATURE_BYTES: usize = 64;
/// Prefix of the signed bytes, so that no other signature by this key can pass for that of an invite.
const SIGNED_AS: &[u8] = b"netabase invite v1\0";
const KEY_CONTEXT: &str = "netabase invite key v1";

/// How many members an invite names, and how many addresses of each: enough to find a member that is running.
const MEMBERS_MAX: usize = 16;
const ADDRESSES_MAX: usize = 8;
/// Enough for a DNS name, which takes up to 253 bytes.
const ADDRESS_BYTES_MAX: usize = 320;
/// The end of the year 9999, which every system's clock can represent.
const EXPIRES_AT_MS_MAX: u64 = 253_402_300_799_999;
/// The longest text that is parsed. The length in the header allows no longer one.
const TEXT_BYTES_MAX: usize = (1 << 16) * 4 / 3 + PREFIX.len() + 2;

/// Lets one new node or client into a cluster. A member creates the invite and passes it on as one string; the node or
/// client presents it when it joins or connects.
///
/// The string is a secret: anyone who has it can use it until it was used, was revoked, or has expired. It is bound to
/// the first identity that uses it, which may use it again. Only a [shared invite](crate::Netabase::shared_invite) serves many clients.
///
/// ```
/// use netabase::{Error, Invite};
/// let error = "netabase-invite-AQ".parse::<Invite>().expect_err("half of one");
/// assert!(matches!(error, Error::InvalidInvite { .. }));
/// assert!(error.to_string().contains("cut short"));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Invite {
    body: Body,
    /// The whole token, as it was signed and sent.
    bytes: Vec<u8>,
    /// The addresses that the program has added, and those from `members_file`. The text contains neither.
    peers: Vec<(PeerId, Multiaddr)>,
    remembered: Vec<(PeerId, Multiaddr)>,
    members_file: Option<PathBuf>,
}

/// The signed contents after the header.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Body {
    cluster: ClusterId,
    secret: [u8; 32],
    role: Role,
    expires_at_ms: u64,
    members: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The inviter's public key in libp2p's encoding.
    signer: Vec<u8>,
}

impl Invite {
    /// Returns the role that the invite grants.
    #[must_use]
    pub fn role(&self) -> Role {
        self.body.role
    }

    /// Returns whether any number of clients can connect with it.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.bytes.first().is_some_and(|version| version & SHARED != 0)
    }

    /// Returns whether both invites are for one cluster. A restored cluster counts as another one.
    #[must_use]
    pub fn is_for_same_cluster(&self, other: &Invite) -> bool {
        self.body.cluster == other.body.cluster
    }

    /// Returns until when the invite may be used for the first time. A shared invite cannot be used at all after that.
    #[must_use]
    pub fn expires_at(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.body.expires_at_ms)
    }

    /// Adds full addresses of members, for when those that the invite names are down or have moved. The text of the invite stays the
    /// same, so it does not contain them.
    ///
    /// The node at an address must prove that it has the key of the peer id in it. It is then trusted as a member. So take the id
    /// from a source that you trust as much as the invite.
    ///
    /// ```no_run
    /// # let (text, id) = ("", "");
    /// let invite = text.parse::<netabase::Invite>()?.with_peers([format!("/dns4/node-1.example/tcp/4001/p2p/{id}")])?;
    /// # Ok::<(), netabase::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Configuration`] if an address cannot be dialled, or does not end with a peer id.
    #[cfg(feature = "native")]
    pub fn with_peers<A: AsRef<str>>(mut self, addresses: impl IntoIterator<Item = A>) -> Result<Self> {
        for address in addresses {
            self.peers.push(crate::network::parse_peer_address("peers", address.as_ref())?);
        }
        Ok(self)
    }

    /// Lets a client or a tool store the current members in this file, and also try them at its next start. This is for shared
    /// invites: nodes, and clients with `identity_file` or `data_dir`, remember the members without it.
    ///
    /// The client signs the file. It ignores and replaces one that is damaged or was changed.
    #[cfg(feature = "native")]
    #[must_use]
    pub fn with_members_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.members_file = Some(path.into());
        self
    }
}

impl Invite {
    /// How long an invite is valid by default.
    pub(crate) const LASTS: Duration = Duration::from_secs(60 * 60);
    /// The advice for when no member answers.
    pub(crate) const ADD_PEERS: &str = if cfg!(feature = "native") {
        "add the full address of a running member with `Invite::with_peers`, or with `--peer` on the command line"
    } else {
        "ask a running member for a new invite"
    };

    fn new(body: Body, bytes: Vec<u8>) -> Self {
        Invite { body, bytes, peers: Vec::new(), remembered: Vec::new(), members_file: None }
    }

    /// Creates an invite that is signed by `identity`. It names the first 16 of `members`, with up to 8 addresses each.
    pub(crate) fn issue(
        identity: &Identity,
        cluster: ClusterId,
        role: Role,
        members: impl IntoIterator<Item = (PeerId, Vec<Multiaddr>)>,
        now: SystemTime,
        lasts: Duration,
    ) -> Result<Self> {
        let secret = entropy::secret()
            .ok_or_else(|| invalid("it cannot be created: the system provides no randomness for its secret".into()))?;
        let mut members: Vec<_> = members.into_iter().take(MEMBERS_MAX).collect();
        for (_, addresses) in &mut members {
            addresses.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
            addresses.truncate(ADDRESSES_MAX);
        }
        let expires_at_ms = unix_ms(now).saturating_add(u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
        let expires_at_ms = expires_at_ms.min(EXPIRES_AT_MS_MAX);
        let signer = identity.keypair().public().encode_protobuf();
        Self::signed(identity, Body { cluster, secret, role, expires_at_ms, members, signer })
    }

    /// Creates an invite that is valid from now on.
    #[expect(
        clippy::disallowed_methods,
        reason = "an invite expires; checked by the new node and by the member, never in `apply`"
    )]
    pub(crate) fn issue_now(
        identity: &Identity,
        cluster: ClusterId,
        role: Role,
        members: impl IntoIterator<Item = (PeerId, Vec<Multiaddr>)>,
        lasts: Duration,
    ) -> Result<Self> {
        Self::issue(identity, cluster, role, members, clock::now(), lasts)
    }

    /// Marks a new invite as shared.
    pub(crate) fn into_shared(self, identity: &Identity) -> Result<Self> {
        let body = &self.bytes[HEADER_BYTES..self.bytes.len() - SIGNATURE_BYTES];
        Ok(Invite { bytes: sign(identity, VERSION | SHARED, body)?, ..self })
    }

    /// Returns whether an invite with this expiry has expired by this machine's clock.
    pub(crate) fn has_expired(expires_at_ms: u64) -> bool {
        Invite::check_expiry_now(expires_at_ms).is_err()
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "an invite expires; checked by the new node and by the member, never in `apply`"
    )]
    pub(crate) fn check_expiry_now(expires_at_ms: u64) -> Result<()> {
        check_expiry(expires_at_ms, clock::now())
    }

    /// Fails if the invite has expired by this machine's clock.
    #[expect(
        clippy::disallowed_methods,
        reason = "an invite expires; checked by the new node and by the member, never in `apply`"
    )]
    pub(crate) fn check_now(&self) -> Result<()> {
        self.check_expiry(clock::now())
    }

    fn signed(identity: &Identity, body: Body) -> Result<Self> {
        let encoded = codec::encode(&body).map_err(|error| unsigned(&error))?;
        let bytes = sign(identity, VERSION, &encoded)?;
        Ok(Invite::new(body, bytes))
    }

    /// Returns the text of an invite with this encoded body.
    #[cfg(feature = "fuzzing")]
    pub(crate) fn text_of(identity: &Identity, body: &[u8]) -> Option<String> {
        let bytes = sign(identity, VERSION, body).ok()?;
        Some(format!("{PREFIX}{}", BASE64URL_NOPAD.encode(&bytes)))
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.body.cluster
    }

    /// Returns the identity with which the holder of the invite connects. The log contains its public key. A connection
    /// with it proves that the peer holds the invite, so members can refuse all other strangers right after the
    /// handshake.
    pub(crate) fn invite_holder(&self) -> Result<Identity> {
        key_of(&self.body.secret).map(|key| Identity::from(libp2p::identity::Keypair::from(key)))
    }

    /// Returns the public key by which the log identifies the invite.
    pub(crate) fn hash(&self) -> Result<InviteHash> {
        key_of(&self.body.secret).map(|key| key.public().to_bytes())
    }

    pub(crate) fn expires_at_ms(&self) -> u64 {
        self.body.expires_at_ms
    }

    /// Returns the members to contact, with their addresses when the invite was created, and the added and remembered ones.
    pub(crate) fn members(&self) -> Vec<(PeerId, Vec<Multiaddr>)> {
        self.members_with(&[])
    }

    /// Like `members`, but also with those in `known_members`.
    pub(crate) fn members_with(&self, known_members: &[(PeerId, Vec<Multiaddr>)]) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let mut members = self.body.members.clone();
        let further = self.peers.iter().chain(&self.remembered).map(|(peer, address)| (*peer, vec![address.clone()]));
        for (peer, mut addresses) in further.chain(known_members.iter().cloned()) {
            match members.iter_mut().find(|(known, _)| *known == peer) {
                Some((_, known)) => {
                    addresses.retain(|address| !known.contains(address));
                    known.extend(addresses);
                }
                None => members.push((peer, addresses)),
            }
        }
        members
    }

    /// Returns the addresses that the program has added.
    pub(crate) fn peers(&self) -> &[(PeerId, Multiaddr)] {
        &self.peers
    }

    /// Adds the members that the client with this identity has stored, and returns their file. `default` is its path unless the
    /// program has set one.
    pub(crate) fn load_members(&mut self, identity: &Identity, default: Option<PathBuf>) -> Option<MembersFile> {
        let file = MembersFile::new(self.members_file.clone().or(default)?, identity.clone(), self.body.cluster);
        self.remembered = file.load();
        Some(file)
    }

    /// Fails if the invite has expired at `now`.
    pub(crate) fn check_expiry(&self, now: SystemTime) -> Result<()> {
        check_expiry(self.body.expires_at_ms, now)
    }

    /// Fails if the invite is for another cluster than `ours`.
    pub(crate) fn check_cluster(&self, ours: ClusterId) -> Result<()> {
        if self.body.cluster == ours {
            return Ok(());
        }
        let theirs = self.body.cluster;
        Err(invalid(format!(
            "it is for cluster {theirs}, but this is {ours}: ask a member of {ours} for an invite, or use another \
             directory"
        )))
    }

    /// Fails if the invite is for none of `roles`, which are those that `call` accepts.
    pub(crate) fn check_role(&self, call: &str, roles: &[Role]) -> Result<()> {
        if roles.contains(&self.body.role) {
            return Ok(());
        }
        let roles: Vec<String> = roles.iter().map(ToString::to_string).collect();
        Err(invalid(format!(
            "it is for a {}, but `{call}` needs one for a {}: ask for another invite",
            self.body.role,
            roles.join(" or a ")
        )))
    }

    /// Fails if a web page can reach none of the members.
    #[cfg(any(test, target_family = "wasm"))]
    pub(crate) fn check_websocket(&self) -> Result<()> {
        use libp2p::multiaddr::Protocol;

        let mut addresses = self.body.members.iter().flat_map(|(_, addresses)| addresses);
        let is_websocket =
            |address: &Multiaddr| address.iter().any(|part| matches!(part, Protocol::Ws(_) | Protocol::Wss(_)));
        if addresses.any(is_websocket) {
            return Ok(());
        }
        Err(invalid(
            "it contains no address for web pages: let the members listen on a WebSocket address, such as \
             `/ip4/10.0.0.1/tcp/8080/ws`, then create another invite"
                .into(),
        ))
    }
}

/// Derives the key of the invite's holder from the secret.
fn key_of(secret: &[u8; 32]) -> Result<ed25519::Keypair> {
    let mut seed = blake3::derive_key(KEY_CONTEXT, secret);
    let secret = ed25519::SecretKey::try_from_bytes(&mut seed).map_err(|_| invalid(CHANGED.to_owned()))?;
    Ok(ed25519::Keypair::from(secret))
}

/// Fails if an invite has expired at `now`. Both its holder and the member that accepts it check this.
pub(crate) fn check_expiry(expires_at_ms: u64, now: SystemTime) -> Result<()> {
    let now_ms = unix_ms(now);
    if now_ms < expires_at_ms {
        return Ok(());
    }
    Err(invalid(format!(
        "it expired {} ago by the clock of this machine: ask a member for a new one, or correct the clock",
        shown(Duration::from_millis(now_ms - expires_at_ms))
    )))
}

/// Formats a duration in one unit.
fn shown(span: Duration) -> String {
    match span.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn unix_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

fn unsigned(what: &dyn fmt::Display) -> Error {
    invalid(format!("it cannot be created: {what}"))
}

/// Returns the whole token for an encoded body.
fn sign(identity: &Identity, version: u8, encoded: &[u8]) -> Result<Vec<u8>> {
    let length = HEADER_BYTES + encoded.len() + SIGNATURE_BYTES;
    let length = u16::try_from(length).map_err(|_| unsigned(&"the members' addresses are too long"))?;
    let mut bytes = [&[version], length.to_be_bytes().as_slice(), encoded].concat();
    let signature = identity.keypair().sign(&to_sign(&bytes)).map_err(|error| unsigned(&error))?;
    bytes.extend(signature);
    Ok(bytes)
}

fn to_sign(bytes: &[u8]) -> Vec<u8> {
    [SIGNED_AS, bytes].concat()
}

fn invalid(reason: String) -> Error {
    Error::InvalidInvite { reason }
}

const CHANGED: &str = "it was altered: copy the whole line again, or ask for a new invite";
const CUT_SHORT: &str = "it was cut short: copy the whole line";

impl FromStr for Invite {
    type Err = Error;

    /// Parses an invite and verifies its signature, but not its expiry. Ignores whitespace around it.
    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        let token = text.strip_prefix(PREFIX).filter(|_| text.len() <= TEXT_BYTES_MAX).ok_or_else(|| {
            invalid(format!("it is not an invite: copy the whole line, which begins with `{PREFIX}`"))
        })?;
        let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).map_err(|error| match error.kind {
            DecodeKind::Length | DecodeKind::Trailing => invalid(CUT_SHORT.into()),
            DecodeKind::Symbol | DecodeKind::Padding => invalid(CHANGED.into()),
        })?;
        let [version, length @ ..] = bytes.first_chunk::<HEADER_BYTES>().ok_or_else(|| invalid(CUT_SHORT.into()))?;
        if version & !SHARED != VERSION {
            return Err(invalid(format!(
                "it has format {version}, but this program reads format {VERSION}: use the version of Netabase that \
                 created it"
            )));
        }
        let length = usize::from(u16::from_be_bytes(*length));
        if bytes.len() < length {
            return Err(invalid(CUT_SHORT.into()));
        }
        if bytes.len() > length || length < HEADER_BYTES + SIGNATURE_BYTES {
            return Err(invalid(CHANGED.into()));
        }
        let (signed, signature) = bytes.split_at(length - SIGNATURE_BYTES);
        let body = codec::decode::<Body>(&signed[HEADER_BYTES..])
            .ok()
            .filter(|body| {
                PublicKey::try_decode_protobuf(&body.signer).is_ok_and(|key| key.verify(&to_sign(signed), signature))
            })
            .ok_or_else(|| invalid(CHANGED.into()))?;
        let bounded = body.expires_at_ms <= EXPIRES_AT_MS_MAX
            && body.members.len() <= MEMBERS_MAX
            && body.members.iter().all(|(_, addresses)| {
                addresses.len() <= ADDRESSES_MAX && addresses.iter().all(|address| address.len() <= ADDRESS_BYTES_MAX)
            });
        if !bounded {
            return Err(invalid(
                "it has too many members, too many addresses or too late an expiry: ask for another invite".into(),
            ));
        }
        Ok(Invite::new(body, bytes))
    }
}

impl fmt::Display for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        BASE64URL_NOPAD.encode_display(&self.bytes).fmt(f)
    }
}

/// Omits the secret, and the text that contains it.
impl fmt::Debug for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invite")
            .field("cluster", &self.body.cluster)
            .field("role", &self.body.role)
            .field("expires_at", &self.expires_at())
            .field("members", &self.members())
            .finish_non_exhaustive()
    }
}

/// Serializes the text, in every format.
impl Serialize for Invite {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Invite {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
