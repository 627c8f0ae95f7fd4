//! Makes each kind of write through each kind of handle, in each phase of an upgrade. `upgrade_writes.txt` has the results.

use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Record, RecordOf, Result, Schema, Tuning};
use netabase_tests::{deploy, impl_from};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

/// One version of the record type. Prices are in cents.
trait Product: Record<Key: From<u64>> + RecordOf<Self> + Schema + Clone + Serialize + DeserializeOwned {
    fn key_for(id: u64) -> <Self as Record>::Key {
        id.into()
    }
    fn price(&self) -> u64;
    /// Sets the price, and counts the edit.
    fn edited(&self, price: u64) -> Self;
}

/// Declares the old version and two new ones. Their index of `code` can make the check fail.
macro_rules! upgrades {
    ($module:ident, $consistency:literal, $key:meta, $index:ident) => {
        mod $module {
            use super::*;

            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(name = "product", consistency = $consistency)]
            pub(super) struct Old {
                #[$key]
                id: u64,
                code: u64,
                edits: u8,
                euros: u64,
                fax: bool,
            }

            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(name = "product", consistency = $consistency)]
            pub(super) struct Declared {
                #[$key]
                id: u64,
                #[netabase($index(since = 2))]
                code: u64,
                edits: u8,
                #[netabase(renamed(2, from = "euros"))]
                whole: u64,
                #[netabase(retired = 2)]
                #[serde(skip)]
                fax: bool,
                #[netabase(since = 2)]
                fraction: u64,
            }

            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(name = "product", consistency = $consistency, version = 2, from = Old, into = Old)]
            pub(super) struct Converted {
                #[$key]
                id: u64,
                #[netabase($index)]
                code: u64,
                edits: u8,
                cents: u64,
            }

            impl_from!(Old => Converted, |Old { id, code, edits, euros, .. }| {
                Converted { id, code, edits, cents: euros * 100 }
            });
            impl_from!(Converted => Old, |Converted { id, code, edits, cents }| {
                Old { id, code, edits, euros: cents / 100, fax: false }
            });

            impl Product for Old {
                fn price(&self) -> u64 {
                    self.euros * 100
                }
                fn edited(&self, price: u64) -> Self {
                    Self { euros: price / 100, edits: self.edits + 1, ..*self }
                }
            }

            impl Product for Declared {
                fn price(&self) -> u64 {
                    self.whole * 100 + self.fraction
                }
                fn edited(&self, price: u64) -> Self {
                    Self { whole: price / 100, fraction: price % 100, edits: self.edits + 1, ..*self }
                }
            }

            impl Product for Converted {
                fn price(&self) -> u64 {
                    self.cents
                }
                fn edited(&self, price: u64) -> Self {
                    Self { cents: price, edits: self.edits + 1, ..*self }
                }
            }
        }
    };
}

upgrades!(agreed, "linearizable", netabase(key), unique);
upgrades!(eventual, "eventual", netabase(key, scope), index);

#[test]
fn agreed_declared() {
    check_table::<agreed::Old, agreed::Declared>("agreed, declared");
}

#[test]
fn agreed_converted() {
    check_table::<agreed::Old, agreed::Converted>("agreed, converted");
}

#[test]
fn eventual_declared() {
    check_table::<eventual::Old, eventual::Declared>("eventual, declared");
}

#[test]
fn eventual_converted() {
    check_table::<eventual::Old, eventual::Converted>("eventual, converted");
}

/// The simulated time in which copies and devices exchange their writes.
const SYNC: Duration = Duration::from_secs(3);

/// One cell of a table for one handle. It has a record of its own.
#[derive(Clone, Copy, Debug)]
struct Case {
    id: u64,
    phase: &'static str,
    handle: &'static str,
    price: u64,
    call: &'static str,
    expected: &'static str,
}

fn read_table(title: &str) -> Vec<Case> {
    let lines = include_str!("upgrade_writes.txt").lines().skip_while(|line| *line != title).skip(1);
    let mut rows = lines.take_while(|line| !line.is_empty()).map(|line| Vec::from_iter(line.split('|').map(str::trim)));
    let header = rows.next().expect("the table exists");

    let mut cases = Vec::new();
    for row in rows {
        assert_eq!(row.len(), header.len(), "{row:?}");
        let price = row[2].parse().expect("the third column has a price");
        for phase in row[0].split(", ") {
            for handle in row[1].split(", ") {
                for (&call, &expected) in header.iter().zip(&row).skip(3).filter(|(_, cell)| **cell != "-") {
                    cases.push(Case { id: cases.len() as u64, phase, handle, price, call, expected });
                }
            }
        }
    }
    cases
}

fn check_table<Old: Product, New: Product>(title: &str) {
    let mut cases = read_table(title);
    let database = |case: &Case| (case.phase, case.handle == "store");
    cases.sort_by_key(|case| (database(case), case.handle));

    Simulation::seeds(1).run(async |_| -> Result<()> {
        let mut differences = Vec::new();
        for cases in cases.chunk_by(|one, other| database(one) == database(other)) {
            let cells = match cases[0].handle {
                "store" => run_in_store::<Old, New>(cases)?,
                _ => run_in_cluster::<Old, New>(cases[0].phase, cases).await?,
            };
            let wrong = cases.iter().zip(cells).filter(|(case, cell)| case.expected != cell);
            differences.extend(wrong.map(|(case, cell)| format!("{case:?} gives `{cell}`")));
        }
        assert!(differences.is_empty(), "{title}:\n{}", differences.join("\n"));
        Ok(())
    });
}

fn old_record<Old: Product>(case: &Case) -> Old {
    let code = if case.phase.starts_with("failed") { 0 } else { case.id };
    let fields = json!({"id": case.id, "code": code, "edits": 0, "euros": 3, "fax": true});
    serde_json::from_value(fields).expect("the old version has these fields")
}

/// Describes a write. `written` is the price that the writer has read back, and `stored` is the record in the end.
fn cell(written: Result<u64>, stored: Option<impl Product>) -> String {
    let fields = json!(stored);
    match (written, stored) {
        (Err(Error::UpgradePending { .. }), _) if fields["edits"] == 0 => "pending".to_owned(),
        (Err(Error::ConversionStuck { .. }), _) if fields["edits"] == 0 => "stuck".to_owned(),
        (Err(Error::Codec { .. }), _) if fields["edits"] == 0 => "refused".to_owned(),
        (Err(error), _) => format!("{error:?}, and {fields}"),
        (Ok(price), None) => format!("{price} hidden"),
        (Ok(price), _) if fields["edits"] == 0 => format!("{price} waits"),
        (Ok(_), Some(stored)) if fields["fax"] == false => format!("{} no fax", stored.price()),
        (Ok(_), Some(stored)) => stored.price().to_string(),
    }
}

fn run_in_store<Old: Product, New: Product>(cases: &[Case]) -> Result<Vec<String>> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("products");
    Store::<Old>::open(&file, StoreKind::Redb)?.put_records(cases.iter().map(old_record::<Old>))?;

    let store = Store::<New>::open(&file, StoreKind::Redb)?;
    let write = |&Case { id, price, call, .. }: &Case| {
        let read = || store.get_record::<New>(New::key_for(id)).map(|record| record.expect("each case has a record"));
        let edit = |record: &mut New| *record = record.edited(price);
        match call {
            "put" => store.put_record(read()?.edited(price)).map(drop)?,
            "update" => store.update_record(New::key_for(id), edit).map(drop)?,
            _ => panic!("a store has no call `{call}`"),
        }
        Ok(read()?.price())
    };
    let results = cases.iter().zip(Vec::from_iter(cases.iter().map(write)));
    results.map(|(case, written)| Ok(cell(written, store.get_record::<New>(New::key_for(case.id))?))).collect()
}

async fn run_in_cluster<Old: Product, New: Product>(phase: &str, cases: &[Case]) -> Result<Vec<String>> {
    let nodes = if matches!(phase, "mixed" | "failed") { 3 } else { 1 };
    let tuning = Tuning::default().upgrade_trial(phase.ends_with("trial"));
    let mut cluster = Cluster::<Old>::start(nodes).tuning(tuning).await?;
    cluster.node(0).put_records(Vec::from_iter(cases.iter().map(old_record::<Old>))).await?;

    match phase {
        "old node" | "old trial" => {}
        "mixed" => {
            deploy::<New>(&mut cluster, 0).await?;
            deploy::<New>(&mut cluster, 1).await?;
            // Clients then use a new node.
            cluster.stop(2).await?;
        }
        "trial" | "switched" => deploy::<New>(&mut cluster, 0).await?.check_upgrade().await?,
        "failed" | "failed trial" => {
            for node in 0..nodes {
                deploy::<New>(&mut cluster, node).await?;
            }
            assert!(matches!(cluster.node_with::<New>(0).check_upgrade().await, Err(Error::ConversionStuck { .. })));
        }
        _ => panic!("there is no phase `{phase}`"),
    }

    let mut results = Vec::new();
    for cases in cases.chunk_by(|one, other| one.handle == other.handle) {
        if let Some(handle) = cases[0].handle.strip_prefix("old ") {
            // The records get cents that the old program cannot see. That does not count as an edit.
            let node = cluster.node_with::<New>(0);
            for case in cases {
                let mut fields = json!(read(&node, case.id).await?.edited(350));
                fields["edits"] = json!(0);
                node.json()?.put_record("product", &fields).await?;
            }
            results.extend(write_through::<Old>(&cluster, handle, cases).await?);
        } else {
            results.extend(write_through::<New>(&cluster, cases[0].handle, cases).await?);
        }
    }

    if phase != "switched" {
        deploy::<Old>(&mut cluster, 0).await?;
    }
    let mut cells = Vec::new();
    for (case, written) in cases.iter().zip(results) {
        cells.push(match phase {
            "switched" => cell(written, cluster.node_with::<New>(0).get_record::<New>(New::key_for(case.id)).await?),
            _ => cell(written, cluster.node(0).get_record::<Old>(Old::key_for(case.id)).await?),
        });
    }
    cluster.shutdown().await?;
    Ok(cells)
}

async fn write_through<P: Product>(
    cluster: &Cluster<impl Schema>,
    handle: &str,
    cases: &[Case],
) -> Result<Vec<Result<u64>>> {
    let db = match handle {
        "node" => cluster.node_with::<P>(0),
        "client" => cluster.client_with().await?,
        "copy" => cluster.start_copy_with(&Device::default()).await?,
        "device" => cluster.start_device_with(&Device::default(), "").await?,
        _ => panic!("there is no handle `{handle}`"),
    };
    if handle == "device" {
        for case in cases {
            db.subscribe(case.id).await?;
        }
    }
    sleep(SYNC).await;

    let mut results = Vec::new();
    for case in cases {
        results.push(write(&db, *case).await);
    }
    sleep(SYNC).await;
    if handle != "node" {
        db.shutdown().await?;
    }
    Ok(results)
}

async fn read<P: Product>(db: &Netabase<P>, id: u64) -> Result<P> {
    Ok(db.get_record::<P>(P::key_for(id)).await?.expect("each case has a record"))
}

/// Makes the call of a case, and reads the price back.
async fn write<P: Product>(db: &Netabase<P>, Case { id, price, call, .. }: Case) -> Result<u64> {
    let edit = move |record: &mut P| *record = record.edited(price);
    let before = read(db, id).await?;
    let after = before.edited(price);
    let mut patch = json!(after);
    patch.as_object_mut().expect("a record is an object").retain(|name, value| json!(before)[name] != *value);

    match call {
        "put" => db.put_record(after).await.map(drop)?,
        "update" => db.update_record(P::key_for(id), edit).await.map(drop)?,
        "JSON put" => db.json()?.put_record("product", &json!(after)).await.map(drop)?,
        "JSON update" => db.json()?.update_record("product", &json!(id), &patch).await.map(drop)?,
        _ => panic!("there is no call `{call}`"),
    }
    Ok(read(db, id).await?.price())
}
