//! The systems to compare. Each module starts the processes of one system, and implements [`Store`](crate::load::Store) for
//! its callers.

pub(crate) mod etcd;
#[cfg(feature = "hiqlite")]
pub(crate) mod hiqlite;
pub(crate) mod http;
pub(crate) mod native_db;
pub(crate) mod netabase;
pub(crate) mod postgres;
pub(crate) mod redb;
pub(crate) mod sqlite;

use std::path::Path;

use serde::Serialize;

use crate::Result;
use crate::load::Operation;
use crate::plan::Plan;
use crate::running::Running;

/// The number of nodes of each system that replicates.
pub(crate) const NODES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum System {
    Etcd,
    Client,
    ClientFollower,
    Embedded,
    Http,
    #[cfg(feature = "hiqlite")]
    Hiqlite,
    Postgres,
    ClientAlone,
    Alone,
    Redb,
    NativeDb,
    Sqlite,
}

impl System {
    pub(crate) const ALL: &[System] = &[
        System::Etcd,
        System::Client,
        System::ClientFollower,
        System::Embedded,
        System::Http,
        #[cfg(feature = "hiqlite")]
        System::Hiqlite,
        System::Postgres,
        System::ClientAlone,
        System::Alone,
        System::Redb,
        System::NativeDb,
        System::Sqlite,
    ];

    pub(crate) fn parse(name: &str) -> Result<Self> {
        let found = System::ALL.iter().copied().find(|system| system.name() == name);
        found.ok_or_else(|| format!("unknown system `{name}`: see --help").into())
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            System::Etcd => "etcd",
            System::Client => "client",
            System::ClientFollower => "client_follower",
            System::Embedded => "embedded",
            System::Http => "http",
            #[cfg(feature = "hiqlite")]
            System::Hiqlite => "hiqlite",
            System::Postgres => "postgres",
            System::ClientAlone => "client_alone",
            System::Alone => "alone",
            System::Redb => "redb",
            System::NativeDb => "native_db",
            System::Sqlite => "sqlite",
        }
    }

    pub(crate) fn has(self, operation: Operation) -> bool {
        match operation {
            Operation::Put | Operation::LocalGet => true,
            // On a single node, they do not differ from local ones.
            Operation::LinearizableGet => !matches!(
                self,
                System::Postgres
                    | System::ClientAlone
                    | System::Alone
                    | System::Redb
                    | System::NativeDb
                    | System::Sqlite
            ),
            // A transaction of etcd, and one over HTTP, has too few records.
            Operation::Load => !matches!(self, System::Etcd | System::Http),
            Operation::Checkout => {
                matches!(
                    self,
                    System::Etcd
                        | System::Client
                        | System::ClientFollower
                        | System::Embedded
                        | System::ClientAlone
                        | System::Alone
                )
            }
            Operation::IndexedLoad => !matches!(self, System::Etcd | System::Http | System::Postgres | System::Redb),
        }
    }

    /// Returns the name and the version of the software. Fails if it is not installed.
    pub(crate) fn version(self, plan: &Plan) -> Result<(&'static str, String)> {
        let package = match self {
            System::Etcd => return Ok(("etcd", etcd::version()?)),
            System::Postgres => return Ok(("PostgreSQL", crate::postgres::version(plan)?)),
            System::Sqlite => return Ok(("SQLite", rusqlite::version().to_owned())),
            System::Client
            | System::ClientFollower
            | System::Embedded
            | System::Http
            | System::ClientAlone
            | System::Alone => "netabase",
            #[cfg(feature = "hiqlite")]
            System::Hiqlite => "hiqlite",
            System::Redb => "redb",
            System::NativeDb => "native_db",
        };
        Ok((package, built_version(package)?))
    }

    /// Starts all processes. They store their files in this directory.
    pub(crate) async fn start(self, directory: &Path, plan: &Plan) -> Result<Running> {
        match self {
            System::Etcd => etcd::start(directory).await,
            System::Client => netabase::start_with_client(directory, NODES, true).await,
            System::ClientFollower => netabase::start_with_client(directory, NODES, false).await,
            System::Embedded => netabase::start(directory).await,
            System::Http => netabase::start_with_http(directory).await,
            #[cfg(feature = "hiqlite")]
            System::Hiqlite => hiqlite::start(directory).await,
            System::Postgres => postgres::start(directory, plan).await,
            System::ClientAlone => netabase::start_with_client(directory, 1, true).await,
            System::Alone => netabase::start_alone(directory).await,
            System::Sqlite => sqlite::start(directory).await,
            System::Redb => redb::start(directory).await,
            System::NativeDb => native_db::start(directory).await,
        }
    }
}

/// Returns the version of a package that this program was built with.
fn built_version(package: &str) -> Result<String> {
    const LOCK_FILE: &str = include_str!("../Cargo.lock");
    // If there are several versions, the benchmark uses the last one directly, and the others only as a part of a database.
    let found = LOCK_FILE.rsplit_once(&format!("name = \"{package}\"\nversion = \""));
    let version = found.and_then(|(_, rest)| rest.split('"').next()).ok_or("the package is not in `Cargo.lock`")?;
    Ok(version.to_owned())
}
