//! For whom a member submits a command. Only members write this, from protocol level 4 on.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

/// The hash of a user's name, of a token, or of the peer id of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OwnerId(pub [u8; 16]);

impl OwnerId {
    pub fn of(kind: &str, name: &[u8]) -> OwnerId {
        let mut hasher = blake3::Hasher::new_derive_key("netabase owner v1");
        let hash = hasher.update(kind.as_bytes()).update(&[0]).update(name).finalize();
        OwnerId(std::array::from_fn(|at| hash.as_bytes()[at]))
    }

    pub fn tag(self) -> UserTag {
        NonZeroU32::new(u32::from_be_bytes(std::array::from_fn(|at| self.0[at]))).unwrap_or(NonZeroU32::MIN)
    }
}

/// Counts what a user holds in a shared table. It grants no right, so two users may have the same one.
pub type UserTag = NonZeroU32;

/// A user of the rules for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Equal to `token` if the rules cannot name their users.
    pub user: OwnerId,
    pub token: OwnerId,
    /// Equal to `token` for a caller over HTTP.
    pub client: OwnerId,
}

/// To whom a request id belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RequestOwner {
    /// In the command of a client, and below protocol level 4.
    #[default]
    Unknown,
    /// All handles that no rules limit.
    Trusted,
    User(Login),
}

impl RequestOwner {
    pub fn of(login: Option<Login>) -> RequestOwner {
        login.map_or(RequestOwner::Trusted, RequestOwner::User)
    }

    pub(crate) fn login(self) -> Option<Login> {
        if let RequestOwner::User(login) = self { Some(login) } else { None }
    }
}
