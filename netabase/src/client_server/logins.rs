//! The clients that are logged in. Any other one reads and writes nothing.

use std::time::Duration;

use libp2p::PeerId;

use crate::cluster::client_message::{Hello, Permission, ServerError, TokenHash, token_hash};
use crate::collections::HashMap;
use crate::error::Cause;
use crate::rights::{Access, Gate, LoginError};
use crate::tasks::time::Instant;

/// How long a client stays logged in after its last greeting. Clients greet their member every half second.
pub(super) const LOGIN_DURATION: Duration = Duration::from_secs(10);
const OTHER_USER: &str = "this token belongs to another user than the copy: shut the copy down, and connect with the `data_dir` \
                          and the `user` of that account";

pub(super) struct Logins {
    has_rules: bool,
    users: HashMap<PeerId, (Access, TokenHash, Instant)>,
}

impl Logins {
    pub(super) fn new(gate: &Gate) -> Self {
        Logins { has_rules: gate.has_rules(), users: HashMap::default() }
    }

    /// Checks the token of a greeting.
    pub(super) fn log_in(
        &mut self,
        now: Instant,
        gate: &Gate,
        client: PeerId,
        hello: &Hello,
    ) -> Result<(), ServerError> {
        let token = &hello.token;
        let hash = token_hash(token);
        let access = match self.users.remove(&client) {
            Some((earlier, earlier_hash, _)) if earlier_hash == hash => earlier.renewed(),
            _ => gate.log_in(token, client),
        };
        let access = access.map_err(|error| match error {
            LoginError::Failed(error) => ServerError::from(error),
            _ => ServerError::NotAuthorized { reason: Cause::LoginRefused.into() },
        })?;
        if access.named_user().zip(hello.earlier_user).is_some_and(|(user, earlier)| user != earlier) {
            return Err(ServerError::NotAuthorized { reason: OTHER_USER.into() });
        }

        if self.has_rules {
            self.users.insert(client, (access, hash, now + LOGIN_DURATION));
        }
        Ok(())
    }

    pub(super) fn access(&self, now: Instant, client: PeerId, permission: Permission) -> Result<Access, ServerError> {
        match self.users.get(&client) {
            _ if !self.has_rules || permission == Permission::Admin => Ok(Access::UNLIMITED),
            Some((access, _, until)) if *until > now => Ok(access.clone()),
            _ => Err(ServerError::Elsewhere { reason: "this client is not logged in".into() }),
        }
    }

    /// Returns `None` if the client has not logged in, and so is not limited.
    pub(super) fn token(&self, client: PeerId) -> Option<TokenHash> {
        self.users.get(&client).map(|(_, token, _)| *token)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.users.retain(|_, (.., until)| *until > now);
    }
}
