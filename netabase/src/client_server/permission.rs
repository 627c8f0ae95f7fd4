//! The permissions of a client, which follow from its role in the log.

use serde::{Deserialize, Serialize};

use super::message::ServerError;
use crate::command::MemberRole;

/// The permission of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Permission {
    Read,
    Write,
    Admin,
}

impl Permission {
    /// Returns `None` for nodes: they read their own records, and reach the leader on another channel.
    pub(super) fn of(role: MemberRole) -> Option<Permission> {
        match role {
            MemberRole::Client => Some(Permission::Write),
            MemberRole::Reader => Some(Permission::Read),
            MemberRole::Admin => Some(Permission::Admin),
            MemberRole::Voter | MemberRole::Learner => None,
        }
    }

    pub(super) fn check_admin(self) -> Result<(), ServerError> {
        match self {
            Permission::Admin => Ok(()),
            Permission::Read | Permission::Write => Err(ServerError::NotAuthorized {
                reason: "only an admin manages the cluster: connect with an invite for an admin".into(),
            }),
        }
    }

    pub(super) fn check_write(self) -> Result<(), ServerError> {
        match self {
            Permission::Write | Permission::Admin => Ok(()),
            Permission::Read => Err(ServerError::NotAuthorized {
                reason: "this client is a reader: connect with an invite for a client to write".into(),
            }),
        }
    }
}
