//! A client that names the sessions of others.

use std::time::Duration;

use super::Cluster;
use crate::cluster::Role;
use crate::cluster::client_message::{CommandStatus, Hello, Request, ServerError, Submitted};
use crate::command::{Action, Command, NODE_NUMBER_MIN, SessionId};
use crate::error::Result;
use crate::network::{Channel, Identity};
use crate::schema::{Schema, Summary, codec};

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
        let ask = async |request| {
            let payload = codec::encode::<Request>(&request).ok()?;
            network.request(node.peer_id, Channel::Client, payload.into(), TIMEOUT).await.ok()
        };
        ask(Request::Hello(Hello { cluster: node.cluster, schema: Summary::default(), token: token.to_owned() })).await;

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
            let answer = ask(Request::Submit { commands }).await.unwrap_or_default();
            if let Ok(Ok(Submitted { settled, .. })) = codec::decode::<Result<Submitted, ServerError>>(&answer) {
                answered += settled.iter().filter(|status| **status != CommandStatus::Unknown).count();
            }
        }
        Ok(answered)
    }
}
