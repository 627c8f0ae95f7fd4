//! A client that names the sessions of others.

use std::time::Duration;

use super::Cluster;
use crate::cluster::Role;
use crate::cluster::client_message::{CommandStatus, Hello, Submit, Submitted};
use crate::cluster::rpc::ask_once;
use crate::command::{Action, Command, NODE_NUMBER_MIN, SessionId};
use crate::error::Result;
use crate::network::Identity;
use crate::schema::{Schema, Summary};

const TIMEOUT: Duration = Duration::from_secs(5);

impl<S: Schema> Cluster<S> {
    /// Sends an empty transaction with the highest numbers in each session whose id a user can guess. Returns how many of these the log
    /// has answered.
    ///
    /// # Errors
    /// As [`Cluster::client`].
    #[doc(hidden)]
    pub async fn forge_sessions(&self, host: usize, token: &str) -> Result<usize> {
        let peer = Identity::generate().peer_id();
        self.admit(peer, Role::Client).await?;
        let node = self.running(host);
        node.confirm_reads().await?;

        let (network, _events) = self.fabric().join(peer);
        let hello = Hello {
            cluster: node.cluster(),
            schema: Summary::default(),
            token: token.to_owned(),
            has_stored_key: false,
            earlier_user: None,
        };
        ask_once(&network, node.peer_id(), hello, TIMEOUT).await;

        let mut answered = 0;
        for number in [NODE_NUMBER_MIN - 1, u64::MAX] {
            let sessions =
                (0..=node.view()?.applied()).flat_map(|round| [0, 1].map(|position| SessionId { round, position }));
            let execute = |session| Command::Execute {
                session,
                number,
                floor: number,
                action: Action::Transact(Default::default()),
            };
            let commands = sessions.map(|session| execute(session).encode().as_bytes().clone()).collect();
            let submit = Submit { commands, ended_leases: Vec::new() };
            if let Some(Ok(Submitted { settled, .. })) = ask_once(&network, node.peer_id(), submit, TIMEOUT).await {
                answered += settled.iter().filter(|status| **status != CommandStatus::Unknown).count();
            }
        }
        Ok(answered)
    }
}
