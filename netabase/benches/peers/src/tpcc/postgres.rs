//! The tables in PostgreSQL, through one connection with prepared statements.

mod transactions;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use netabase::RecordOf;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row, Statement};

use super::callers::{Caller, Failure, Outcome};
use super::conditions::{DistrictRecords, Source};
use super::input::{Answer, Call, Transaction};
use super::population::Destination;
use super::sql::{INDEXES, Table};
use super::tables::{Customer, District, History, Item, NewOrder, Order, OrderLine, Records, Stock, Warehouse};
use crate::postgres::Address;
use crate::{Result, describe};

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

pub(super) struct Postgres {
    client: Arc<Client>,
    statements: HashMap<&'static str, Statement>,
}

impl Postgres {
    pub(super) async fn connect(address: &Address) -> Result<Postgres> {
        Ok(Postgres { client: Arc::new(address.connect().await?), statements: HashMap::new() })
    }

    pub(super) async fn create_tables(&self) -> Result<()> {
        for table in [
            definition::<Warehouse>(),
            definition::<District>(),
            definition::<Customer>(),
            definition::<History>(),
            definition::<Order>(),
            definition::<NewOrder>(),
            definition::<OrderLine>(),
            definition::<Item>(),
            definition::<Stock>(),
        ] {
            self.client.batch_execute(&format!("CREATE TABLE {table}")).await?;
        }
        Ok(self.client.batch_execute(INDEXES).await?)
    }

    /// Collects the statistics for the query planner. Without the vacuum, autovacuum would run during a measurement.
    pub(super) async fn analyze(&self) -> Result<()> {
        Ok(self.client.batch_execute("VACUUM ANALYZE").await?)
    }

    async fn run_and_commit(&mut self, call: &Call) -> Result<Answer> {
        // A transaction that writes locks the rows that it depends on. One that only reads needs a snapshot instead.
        let begin = match call.transaction {
            Transaction::OrderStatus(_) | Transaction::StockLevel { .. } => {
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
            }
            _ => "BEGIN ISOLATION LEVEL READ COMMITTED",
        };

        // The first statement follows `BEGIN` without waiting for its answer, which saves a round trip.
        let client = Arc::clone(&self.client);
        let (began, answer) = tokio::join!(biased; client.batch_execute(begin), transactions::run(self, call));
        began?;

        let end = if matches!(answer, Ok(Answer::Committed(_))) { "COMMIT" } else { "ROLLBACK" };
        client.batch_execute(end).await?;
        answer
    }

    async fn execute(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<()> {
        self.rows(sql, parameters).await.map(drop)
    }

    async fn row(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<Row> {
        let row = self.optional_row(sql, parameters).await?;
        row.ok_or_else(|| format!("a row is missing for `{sql}`").into())
    }

    async fn optional_row(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<Option<Row>> {
        Ok(self.rows(sql, parameters).await?.pop())
    }

    async fn rows(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<Vec<Row>> {
        if !self.statements.contains_key(sql) {
            self.statements.insert(sql, self.client.prepare(sql).await?);
        }
        Ok(self.client.query(&self.statements[sql], parameters).await?)
    }

    /// Returns the records that fulfil a condition, in the order of their keys.
    async fn records<T: Table>(&self, condition: &str) -> Result<Vec<T>> {
        let sql = format!("SELECT * FROM {} WHERE {condition} ORDER BY {}", T::SQL_NAME, T::KEY_COLUMNS.join(", "));
        self.client.query(&sql, &[]).await?.iter().map(T::from_postgres_row).collect()
    }
}

impl Caller for Postgres {
    async fn transact(&mut self, call: &Call, runs: &AtomicU32) -> Outcome {
        runs.fetch_add(1, Ordering::Relaxed);
        let outcome = self.run_and_commit(call).await;

        // Only a lost connection hides whether a transaction has committed.
        outcome.map_err(|error| Failure { message: describe(&*error), may_have_happened: self.client.is_closed() })
    }
}

impl Destination for Postgres {
    async fn store<R: Table + RecordOf<Records>>(&mut self, records: impl IntoIterator<Item = R>) -> Result<()> {
        let sink = self.client.copy_in(&format!("COPY {} FROM STDIN BINARY", R::SQL_NAME)).await?;
        let mut writer = pin!(BinaryCopyInWriter::new(sink, &R::postgres_types()));
        for record in records {
            writer.as_mut().write_raw(record.into_postgres_row()).await?;
        }
        writer.finish().await?;
        Ok(())
    }
}

impl Source for Postgres {
    const NAME: &str = "PostgreSQL";

    async fn all<T: Table>(&self) -> Result<Vec<T>> {
        self.records("true").await
    }

    async fn district_records(&self, district: District) -> Result<DistrictRecords> {
        let condition = format!("warehouse_id = {} AND district_id = {}", district.warehouse_id, district.id);
        Ok(DistrictRecords {
            district,
            customers: self.records(&condition).await?,
            orders: self.records(&condition).await?,
            new_order_ids: self.records::<NewOrder>(&condition).await?.iter().map(|new| new.order_id).collect(),
            lines: self.records(&condition).await?,
        })
    }
}

/// Returns the name and the columns of a table, for `CREATE TABLE`.
fn definition<T: Table>() -> String {
    let names = T::KEY_COLUMNS.iter().chain(T::OTHER_COLUMNS);
    let columns: Vec<_> = names.zip(T::postgres_types()).map(|(name, kind)| format!("{name} {kind}")).collect();
    format!("{} ({}, PRIMARY KEY ({}))", T::SQL_NAME, columns.join(", "), T::KEY_COLUMNS.join(", "))
}
