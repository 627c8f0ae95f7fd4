//! Every attribute of serde, and the types of the usual crates. Each cell is written, read, shown as JSON and written from
//! JSON: first as the record itself, and then, after an upgrade of three nodes, inside the next version of that record.
//!
//! The oracle is serde_json: a value that survives its round trip must be stored. Any other value may be refused instead.

mod attributes;
mod libraries;

use std::fmt::Debug;

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{RecordOf, Result, Schema};
use netabase_tests::{deploy, wait_until};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

#[derive(Clone, Copy, PartialEq)]
enum Expected {
    /// The JSON is that of serde_json.
    Same,
    /// In bincode, the JSON follows the table of `JsonRecords`, such as bytes in hex. In JSON it is that of serde_json.
    Binary,
    /// The JSON differs from that of serde_json in both versions.
    Other,
    /// Every write is refused, with the path of this field and this cause.
    Refused(&'static str, &'static str),
}

/// Declares a record type for each cell, its next version, and a test that runs all of them. After the name of a cell come the
/// `netabase` attributes of both versions.
macro_rules! cells {
    ($test:ident: $(
        $name:ident [$($first:ident)?] [$($next:ident)?] $(#[$attribute:meta])* { $($fields:tt)* }
        $({ $($value:tt)* })+ => $expected:expr;
    )*) => {
        crate::records! { $(
            $(#[netabase($first)])? $(#[$attribute])*
            struct $name { #[netabase(key)] id: u64, $($fields)* }
        )* }

        mod next {
            crate::records! { $(
                #[netabase(version = 2, from = super::$name $(, $next)?)]
                pub(super) struct $name { #[netabase(key)] pub(super) id: u64, pub(super) inner: super::$name }
            )* }
            $(impl From<super::$name> for $name {
                fn from(inner: super::$name) -> Self {
                    Self { id: inner.id, inner }
                }
            })*

            #[derive(netabase::NetabaseSchema)]
            pub(super) enum Cells { $($name($name),)* }
        }

        #[derive(netabase::NetabaseSchema)]
        enum Cells { $($name($name),)* }

        #[tokio::test(flavor = "multi_thread")]
        async fn $test() -> netabase::Result<()> {
            use crate::matrix::{Cell, Expected::*, upgrade};
            let cells: Vec<Box<dyn Cell<Cells, next::Cells>>> = vec![$({
                let mut values = vec![$($name { id: 0, $($value)* }),+];
                values.iter_mut().zip(1..).for_each(|(value, id)| value.id = id);
                let next: Vec<next::$name> = values.iter().cloned().map(Into::into).collect();
                Box::new((values, next, $expected))
            }),*];
            let cluster = netabase::testing::Cluster::<Cells>::start(3).await?;
            upgrade(cluster, cells).await
        }
    };
}
use cells;

type Faults<'f> = std::pin::Pin<Box<dyn Future<Output = Vec<String>> + 'f>>;

trait Cell<S: Schema, T: Schema> {
    fn first<'c>(&'c self, db: &'c Netabase<S>) -> Faults<'c>;
    fn next<'c>(&'c self, db: &'c Netabase<T>) -> Faults<'c>;
}

trait Value<S: Schema>: RecordOf<S> + Clone + Debug + PartialEq + Serialize + DeserializeOwned {}

impl<S: Schema, R: RecordOf<S> + Clone + Debug + PartialEq + Serialize + DeserializeOwned> Value<S> for R {}

impl<S: Schema, T: Schema, First: Value<S>, Next: Value<T>> Cell<S, T> for (Vec<First>, Vec<Next>, Expected) {
    fn first<'c>(&'c self, db: &'c Netabase<S>) -> Faults<'c> {
        Box::pin(faults(db, &self.0, self.2, false))
    }

    fn next<'c>(&'c self, db: &'c Netabase<T>) -> Faults<'c> {
        Box::pin(faults(db, &self.1, if self.2 == Expected::Binary { Expected::Same } else { self.2 }, true))
    }
}

async fn upgrade<S: Schema, T: Schema>(mut cluster: Cluster<S>, cells: Vec<Box<dyn Cell<S, T>>>) -> Result<()> {
    let (mut faults, db) = (Vec::new(), cluster.node(cluster.leader().await?));
    for cell in &cells {
        faults.extend(cell.first(&db).await);
    }
    drop(db);
    for host in 0..3 {
        deploy::<T>(&mut cluster, host).await?;
    }
    for db in (0..3).map(|host| cluster.node_with::<T>(host)) {
        let is_converted = |record: &netabase::RecordStatus| record.oldest == Some(2) || record.stuck.is_some();
        wait_until(|| async { db.status().await.is_ok_and(|status| status.records.iter().all(is_converted)) }).await;
    }
    // This compares the states of the nodes.
    cluster.converged().await?;
    let db = cluster.node_with::<T>(cluster.leader().await?);
    for cell in &cells {
        faults.extend(cell.next(&db).await);
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    cluster.converged().await?;
    cluster.shutdown().await
}

async fn faults<S: Schema, R: Value<S>>(
    db: &Netabase<S>,
    values: &[R],
    expected: Expected,
    is_next: bool,
) -> Vec<String> {
    let mut faults = Vec::new();
    let read = async || db.query(R::all()).await.map_err(|error| error.to_string());
    if is_next && !matches!(expected, Expected::Refused(..)) && read().await.as_deref() != Ok(values) {
        faults.push(format!("{values:?} were converted to {:?}", read().await));
    }
    for (position, value) in values.iter().enumerate() {
        let oracle = serde_json::to_string(value).ok();
        let survives =
            oracle.as_ref().is_some_and(|json| serde_json::from_str::<R>(json).is_ok_and(|read| read == *value));
        let written = db.put_record(value.clone()).await.map(drop);
        let is_read = async || read().await.is_ok_and(|read| read.get(position) == Some(value));
        let fault = match (expected, written) {
            (Expected::Refused(path, cause), written) => refusal_fault(R::NAME, (path, cause), survives, written),
            (_, Err(error)) => Some(error.to_string()),
            _ if !is_read().await => Some(format!("it is read as {:?}", read().await)),
            _ => {
                // A `Value` cannot hold the widest integers.
                let of_serde = serde_json::to_value(value).ok().filter(|_| survives);
                let oracle = oracle.filter(|_| expected == Expected::Same);
                let records = db.json().expect("the schema is valid");
                match rewrite_as_json(records, R::NAME, position + 1, oracle, of_serde).await {
                    Ok(()) if is_read().await => None,
                    Ok(()) => Some(format!("after a write from JSON it is {:?}", read().await)),
                    Err(fault) => Some(fault),
                }
            }
        };
        faults.extend(fault.map(|fault| format!("{value:?}: {fault}")));
    }
    faults
}

fn refusal_fault(record: &str, (path, cause): (&str, &str), survives: bool, written: Result<()>) -> Option<String> {
    let Err(error) = written else { return Some("it was not refused".to_owned()) };
    let message = error.to_string();
    let is_complete = [&format!("`{record}`"), &format!("{path}`"), cause].iter().all(|part| message.contains(part));
    // One attribute is the most that such a value may need.
    let has_way = !survives || message.contains("add `#[netabase(json(since = ");
    (!is_complete || !has_way).then_some(message)
}

/// Reads a record as JSON, and writes that JSON after removing the record. Then does the same with the JSON of serde.
async fn rewrite_as_json(
    records: netabase::JsonRecords,
    name: &str,
    id: usize,
    oracle: Option<String>,
    of_serde: Option<serde_json::Value>,
) -> std::result::Result<(), String> {
    let shown = records.get_record(name, &json!(id)).await.map_err(|error| error.to_string())?.unwrap_or_default();
    let oracle = oracle.map(|json| serde_json::from_str::<serde_json::Value>(&json).expect("it is JSON"));
    if shown.get("unreadable").is_some() || oracle.as_ref().is_some_and(|oracle| *oracle != shown) {
        return Err(format!("it is shown as {shown}, and serde_json has {}", oracle.unwrap_or_default()));
    }

    for written in [shown].into_iter().chain(of_serde) {
        records.remove_record(name, &json!(id)).await.map_err(|error| error.to_string())?;
        records.put_record(name, &written).await.map_err(|error| format!("{written} is refused: {error}"))?;
    }
    Ok(())
}
