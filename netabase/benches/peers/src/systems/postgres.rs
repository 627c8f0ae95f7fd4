//! PostgreSQL: one server, and callers that each have a connection with prepared statements.

use std::path::Path;
use std::sync::Arc;

use tokio_postgres::{Client, Statement};

use crate::Result;
use crate::load::{Operation, Store};
use crate::plan::Plan;
use crate::postgres::{Address, Server};
use crate::process::Worker;
use crate::running::Running;
use crate::worker::Role;

const TABLE: &str = "CREATE TABLE blobs (id bigint PRIMARY KEY, value bytea NOT NULL)";
const PUT: &str = "INSERT INTO blobs VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = excluded.value";
const PUT_ALL: &str = "INSERT INTO blobs SELECT * FROM unnest($1::bigint[], $2::bytea[])
                       ON CONFLICT (id) DO UPDATE SET value = excluded.value";

#[derive(Clone)]
pub(crate) struct Handle {
    address: Address,
    client: Arc<Client>,
    put: Statement,
    put_all: Statement,
    get: Statement,
}

pub(crate) async fn start(directory: &Path, plan: &Plan) -> Result<Running> {
    let callers_max = plan.callers(Operation::Put).iter().copied().max().unwrap_or(1);
    let Server { process, address } = Server::start(plan, directory, callers_max).await?;
    address.connect().await?.batch_execute(TABLE).await?;

    Running::new(vec![process], vec![Worker::start(&Role::PostgresClient(address))?]).await
}

impl Handle {
    pub(crate) async fn connect(address: Address) -> Result<Handle> {
        let client = address.connect().await?;
        let put = client.prepare(PUT).await?;
        let put_all = client.prepare(PUT_ALL).await?;
        let get = client.prepare(super::sqlite::GET).await?;
        Ok(Handle { address, client: Arc::new(client), put, put_all, get })
    }
}

/// Each statement is a transaction of its own, so a call takes one round trip.
impl Store for Handle {
    async fn for_caller(&self) -> Result<Handle> {
        Handle::connect(self.address.clone()).await
    }

    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.client.execute(&self.put, &[&id.cast_signed(), &value]).await?;
        Ok(())
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        let ids: Vec<_> = records.iter().map(|(id, _)| id.cast_signed()).collect();
        let values: Vec<_> = records.iter().map(|(_, value)| value).collect();
        self.client.execute(&self.put_all, &[&ids, &values]).await?;
        Ok(())
    }

    async fn get(&self, id: u64, _linearizable: bool) -> Result<Option<Vec<u8>>> {
        let row = self.client.query_opt(&self.get, &[&id.cast_signed()]).await?;
        Ok(row.map(|row| row.try_get(0)).transpose()?)
    }
}
