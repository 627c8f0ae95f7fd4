//! Records that a cluster or a private network publishes, for programs without a copy.
//!
//! ```text
//! node of the publisher ── signed copies ─▶ DHT ─▶ `PublishedRecords`, or a handle of any node
//! ```

mod content;
mod marker;
mod progress;
mod providers;
mod publishing;

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

pub(super) use self::progress::Progress;
pub(super) use self::publishing::start_publishing;
use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::network::{DhtHandle, Discovery, DiscoveryInternal as _, PublisherId, RunningDiscovery, ValueKey};
use crate::schema::{Catalog, IntoKey, Key, RecordOf, Schema};

/// How long a fetch takes at most, unless another timeout is set.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the records that a cluster or a private network publishes, without belonging to it. Needs the cargo feature `dht`.
///
/// A record type with `#[netabase(publish)]` is public: nodes with [`Discovery::global`] sign its records and store copies in
/// the distributed hash table (DHT) of all these nodes. A program that has the [`PublisherId`] and the address of any node of
/// the DHT can fetch each record by its key, also while no node of the publisher runs.
///
/// ```
/// use netabase::{Discovery, NetworkKey, PublishedRecords, prelude::*};
/// # use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(consistency = "eventual", publish)]
/// struct Profile {
///     #[netabase(key)]
///     name: String,
///     text: String,
/// }
///
/// # #[tokio::main]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// // The publisher:
/// let discovery = Discovery::global::<&str>([]).dht_listen("/ip4/127.0.0.1/tcp/0");
/// let start = Netabase::<Profile>::start().private_network(NetworkKey::generate()?).discover(discovery);
/// let db = start.data_dir(directory.path()).await?;
/// db.put_record(Profile { name: "ada".into(), text: "Hello!".into() }).await?;
/// let publisher = db.publisher_id()?;
/// # while db.status().await?.dht_addresses.is_empty() { tokio::time::sleep(std::time::Duration::from_millis(5)).await }
/// let address = db.status().await?.dht_addresses[0].to_string();
///
/// // Any other program:
/// let profiles = PublishedRecords::<Profile>::open(publisher, Discovery::global([address]))?;
/// # while profiles.fetch_record::<Profile>("ada").await?.is_none() {}
/// let profile = profiles.fetch_record::<Profile>("ada").await?;
/// assert_eq!(profile.map(|profile| profile.text).as_deref(), Some("Hello!"));
/// # db.shutdown().await
/// # }
/// ```
///
/// A change arrives in the DHT after some seconds. Each copy expires after a day, so the publisher's nodes renew them every
/// hour. A removed record disappears at the latest after a day. Records of about 8,000 bytes or more are not published.
///
/// If the DHT loses records, a running publisher detects that within 5 minutes, and sends them again. It also does so after
/// its start.
///
/// A node of the DHT stores at most 2 MiB from one IP address, and each record takes about 450 bytes more than its size. In a
/// DHT of up to 20 nodes, each node gets every record. So one address can publish about 3,800 records of 100 bytes there, or
/// 275 of 7 KiB. Further records are not stored, and [`Status::published`](crate::Status::published) stays `false`.
///
/// In a larger DHT, a node renews one copy every two seconds after the first 256, so it can keep about 40,000 records published. After a node
/// was killed, the DHT may return the previous version of a record until a node of the publisher runs again. The clocks of the
/// publisher and of its readers must be right to within an hour.
pub struct PublishedRecords<S: Schema> {
    publisher: PublisherId,
    dht: DhtHandle,
    timeout: Duration,
    catalog: Catalog,
    /// Keeps the DHT node running, unless it belongs to a handle.
    _discovery: Option<RunningDiscovery>,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> PublishedRecords<S> {
    /// Starts a DHT node that only reads. It finds the others through the addresses in [`Discovery::global`], and stops when
    /// the result is dropped.
    ///
    /// # Errors
    /// - [`Error::Configuration`] if an address is invalid, or if `discovery` is not `Discovery::global`.
    /// - [`Error::Codec`] if the schema cannot be used.
    pub fn open(publisher: PublisherId, discovery: Discovery) -> Result<Self> {
        let discovery = discovery.start_dht()?;
        let dht = discovery.as_ref().and_then(RunningDiscovery::dht).ok_or_else(|| Error::Configuration {
            option: "discovery",
            reason: "published records are in the DHT: use `Discovery::global(..)`".into(),
        })?;
        Ok(PublishedRecords { _discovery: discovery, ..Self::through(dht, publisher)? })
    }

    fn through(dht: DhtHandle, publisher: PublisherId) -> Result<Self> {
        let catalog = Catalog::of::<S>()?;
        Ok(PublishedRecords { publisher, dht, timeout: FETCH_TIMEOUT, catalog, _discovery: None, schema: PhantomData })
    }

    /// Sets how long a fetch takes at most. The default is 10 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Returns the record with this key, or `None` if the DHT has none.
    ///
    /// The nodes of the DHT can return different versions. The result is the newest one with a valid signature. Some nodes may
    /// lie, and then it can be an earlier version, or `None`, but never a record that the publisher has not signed.
    ///
    /// # Errors
    /// - [`Error::Network`] if no node of the DHT answers, or if there is no result before the timeout.
    /// - [`Error::SchemaMismatch`] if the publisher has another version of the record type.
    /// - [`Error::Codec`] if the record cannot be decoded.
    pub fn fetch_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<R>> {
        let name = content::name(R::__NAME, &key.into_key().to_bytes());
        let (dht, timeout, catalog) = (self.dht.clone(), self.timeout, self.catalog.clone());
        let key = ValueKey::new(self.publisher, name);
        Answer::pending(async move {
            let Some(value) = dht.fetch(key, timeout).await? else { return Ok(None) };
            content::decode(&catalog, R::__NAME, &R::__VTABLE, value.content())?.map(R::__decode).transpose()
        })
    }
}

impl<S: Schema> fmt::Debug for PublishedRecords<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublishedRecords").field("publisher", &self.publisher).finish_non_exhaustive()
    }
}

impl<S: Schema> Netabase<S> {
    /// Returns the id under which this cluster or private network publishes its records. Needs the cargo feature `dht`.
    ///
    /// It stays the same as long as the key of the private network does. A cluster that was restored or recovered is a new one,
    /// also here.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`] on a client, which cannot publish.
    /// - [`Error::NoQuorum`] in a cluster of the first release, until its upgraded nodes have agreed on an id: retry later.
    pub fn publisher_id(&self) -> Result<PublisherId> {
        Ok(self.origin.publisher()?.id())
    }

    /// Reads published records through the DHT node of this handle, until its node or client stops. Needs the cargo feature
    /// `dht`.
    ///
    /// # Errors
    /// [`Error::Configuration`] without [`Discovery::global`].
    pub fn published_by<T: Schema>(&self, publisher: PublisherId) -> Result<PublishedRecords<T>> {
        PublishedRecords::through(self.dht()?, publisher)
    }
}
