//! The roles of a peer in its cluster.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The role of a peer in its cluster, or the role that an invite grants.
// The order of the variants is part of an invite's bytes: add new ones at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Role {
    /// Holds a full copy and votes.
    Voter,
    /// Holds a full copy and does not vote.
    Learner,
    /// Holds no data; reads and writes through a member.
    Client,
    /// Holds no data; reads through a member, and may not write.
    Reader,
    /// A client that can also manage the cluster with the command line: invite, remove members and take backups. The rules for
    /// clients do not limit it.
    Admin,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Voter => "voter",
            Role::Learner => "learner",
            Role::Client => "client",
            Role::Reader => "reader",
            Role::Admin => "admin",
        })
    }
}

impl FromStr for Role {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let roles = [Role::Voter, Role::Learner, Role::Client, Role::Reader, Role::Admin];
        roles.into_iter().find(|role| text.eq_ignore_ascii_case(&role.to_string())).ok_or_else(|| Error::InvalidCall {
            call: "parse",
            reason: format!("`{text}` is not a role: write `voter`, `learner`, `client`, `reader` or `admin`"),
        })
    }
}
