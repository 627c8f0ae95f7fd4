//! Invites, and the removal of members.

use std::time::Duration;

use libp2p::PeerId;

use super::Netabase;
use crate::cluster::{Invite, Role};
use crate::error::{Error, Result};
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Creates an invite, with which one node or client can join within an hour.
    ///
    /// The invite contains the addresses of the current members. One of them must be running when the invite is used; this
    /// node need not.
    ///
    /// Send it as text: it implements `Display` and `FromStr`. Treat it like a password. A node uses it with
    /// [`Start::join`](crate::Start::join), a client with [`Netabase::connect`].
    ///
    /// A new voter first copies all records and then receives its vote. You can add several voters at the same time:
    /// with two invites, a cluster of one becomes a cluster of three.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let db = Netabase::<Account>::start().listen("/ip4/10.0.0.1/tcp/4001").await?;
    /// println!("for a new node: {}", db.invite(Role::Voter).await?);
    /// println!("for a client: {}", db.invite(Role::Client).await?);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the cluster may still store the invite. Nobody can use it, and it expires.
    ///
    /// # Errors
    /// - [`Error::Configuration`] if no member listens on an address, so that the invite could not be used.
    /// - [`Error::InvalidCall`] on a client.
    ///
    /// Otherwise as for [`put_record`](Self::put_record). If the invite may have been created, create another one.
    pub async fn invite(&self, role: Role) -> Result<Invite> {
        let node = self.origin.node("invite")?;
        node.membership().check_reachable()?;
        node.membership().invite(role).await
    }

    /// Creates an invite for any number of clients without state: short-lived jobs, containers, web pages.
    ///
    /// These clients need no key file and do not become members, so they leave nothing in the cluster. They can work until the
    /// invite expires or you [`revoke`](Self::revoke) it. Treat the invite like a password. The cluster has at most 256 valid
    /// shared invites, and refuses one more. The clients of one invite get at most half of `NetworkLimits::connections_max`.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # async fn run(db: Netabase<Account>) -> netabase::Result<()> {
    /// let invite = db.shared_invite(Role::Client, std::time::Duration::from_secs(30 * 86_400)).await?;
    /// // In each job:
    /// let client = Netabase::<Account>::connect(invite).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the cluster may still store the invite. Nobody can use it, and it expires.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the role is that of a node, and otherwise as for [`invite`](Self::invite).
    pub async fn shared_invite(&self, role: Role, valid_for: Duration) -> Result<Invite> {
        let node = self.origin.node("shared_invite")?;
        node.membership().check_reachable()?;
        node.membership().shared_invite(role, valid_for).await
    }

    /// Returns why this member of a cluster has stopped by itself: [`Error::Storage`], [`Error::Removed`],
    /// [`Error::Quarantined`], [`Error::Superseded`] or [`Error::SchemaMismatch`]. `None` while it runs. Other kinds of handle
    /// do not stop in this way, so they always return `None`.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.origin.node("failure").ok()?.failure()
    }

    /// Revokes an invite, so that it can no longer be used to join. A member that has already used it stays. The clients of a
    /// shared invite lose their connections.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let db = Netabase::<Account>::start().listen("/ip4/10.0.0.1/tcp/4001").await?;
    /// let invite = db.invite(Role::Voter).await?;
    /// db.revoke(&invite).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a client, and otherwise as for [`put_record`](Self::put_record). Revoking an invite
    /// again does no harm.
    pub async fn revoke(&self, invite: &Invite) -> Result<()> {
        self.origin.node("revoke")?.membership().revoke(invite.hash()?).await
    }

    /// Removes a node or a client from the cluster.
    ///
    /// When this returns, the cluster no longer needs the node: a majority of the remaining voters has taken over, and
    /// you can switch the machine off. A node can remove itself; it then stops with [`Error::Removed`].
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let db = Netabase::<Account>::start().listen("/ip4/10.0.0.1/tcp/4001").await?;
    /// for member in db.status().await?.members {
    ///     if !member.connected {
    ///         db.remove_member(member.peer_id).await?;
    ///     }
    /// }
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Eventually consistent records
    /// If the node runs, the call first waits until another one has its eventually consistent writes, and fails if they are still
    /// under way after 30 s. Meanwhile the node refuses new ones with `Error::Network`, and clients use another node. It takes them
    /// again after a failure, or 10 s after the call was dropped or has timed out.
    ///
    /// The call waits up to 5 s, and then fails, if it would remove the only running source of a [first
    /// sync](crate::docs::cluster#the-first-sync).
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`] if it is not a member, if the cluster could not continue without it, or if its
    ///   eventually consistent records are still on their way to another node. Nothing was changed, and the message says what to do.
    /// - [`Error::Timeout`] if the removal takes too long. It still happens as soon as possible.
    /// - [`Error::InvalidCall`] on a client.
    ///
    /// Otherwise as for [`put_record`](Self::put_record).
    pub async fn remove_member(&self, member: PeerId) -> Result<()> {
        self.origin.node("remove_member")?.membership().remove_member(member).await
    }

    /// Makes this voter the leader, for example the one that is closest to most writers. Returns when it leads.
    ///
    /// Writes wait meanwhile, and none is lost. The choice lasts until the next election. A leader also
    /// [hands over by itself](crate::docs::consensus#handover) if its disk is slow, or if a voter cannot reach it.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # async fn lead_here(db: Netabase<Account>) -> netabase::Result<()> {
    /// let this_node = db.status().await?.peer_id;
    /// db.move_leader(this_node).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the change may still happen. It is safe to repeat the call.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`] if it is not a voter, does not answer, or lags. Nothing was changed.
    /// - [`Error::Timeout`] if it does not lead in time. The cluster continues with the old leader, or elects another one.
    /// - [`Error::NoQuorum`] if there is no leader, and [`Error::InvalidCall`] on a client.
    pub async fn move_leader(&self, to: PeerId) -> Result<()> {
        self.origin.node("move_leader")?.membership().move_leader(to).await
    }
}
