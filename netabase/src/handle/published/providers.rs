//! Which nodes have something that belongs to a record, such as a large file.

use libp2p::{Multiaddr, PeerId};

use super::{FETCH_TIMEOUT, content};
use crate::error::{Error, Overload, Result};
use crate::handle::{Answer, Netabase};
use crate::network::DhtHandle;
use crate::schema::{IntoKey, Key, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Announces that this node has something that belongs to a record, such as a large file. Other nodes and clients of the same
    /// network find it with [`providers`](Self::providers). How they get the file is up to your program. Needs the cargo feature
    /// `dht`.
    ///
    /// The record need not exist. A node can provide up to 64 records, and stops when it shuts down: call this again after a
    /// start. Strangers cannot read which record it is.
    ///
    /// ```no_run
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Video { #[netabase(key)] id: u64 }
    /// # async fn example(db: Netabase<Video>, other: Netabase<Video>) -> netabase::Result<()> {
    /// db.start_providing::<Video>(7).await?;
    /// for (peer, addresses) in other.providers::<Video>(7).await? {
    ///     println!("{peer} at {addresses:?} has the video");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Configuration`] without `Discovery::global`.
    /// - [`Error::Overloaded`] if the node already provides 64 records.
    /// - [`Error::InvalidCall`] on a client.
    pub fn start_providing<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<()> {
        let name = content::name(R::__NAME, &key.into_key().to_bytes());
        let dht = self.origin.check_node("start_providing").and_then(|()| self.dht());
        Answer::pending(async move {
            if dht?.start_providing(name).await? {
                return Ok(());
            }
            Err(Error::Overloaded { cause: Overload::Queue, limit: DhtHandle::PROVIDED_MAX })
        })
    }

    /// Ends [`start_providing`](Self::start_providing) for this record. Other nodes may still find this one for up to half an
    /// hour.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a client, and [`Error::Configuration`] without `Discovery::global`.
    pub fn stop_providing<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<()> {
        let name = content::name(R::__NAME, &key.into_key().to_bytes());
        let dht = self.origin.check_node("stop_providing").and_then(|()| self.dht());
        Answer::pending(async move { dht?.stop_providing(name).await })
    }

    /// Returns the other nodes that have called [`start_providing`](Self::start_providing) for this record, each with the
    /// addresses of its main network. Takes at most 10 seconds.
    ///
    /// # Errors
    /// [`Error::Configuration`] without `Discovery::global`, and [`Error::Network`] if no node of the DHT answers.
    pub fn providers<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<Vec<(PeerId, Vec<Multiaddr>)>> {
        let name = content::name(R::__NAME, &key.into_key().to_bytes());
        let dht = self.dht();
        Answer::pending(async move { Ok(dht?.providers(name, FETCH_TIMEOUT).await?.into_iter().collect()) })
    }

    /// Returns the DHT node of this handle.
    pub(super) fn dht(&self) -> Result<DhtHandle> {
        let dht = self.origin.network().dht().cloned();
        dht.ok_or_else(|| Error::Configuration {
            option: "discover",
            reason: "this call needs the DHT: start with `Discovery::global(..)`".into(),
        })
    }
}
