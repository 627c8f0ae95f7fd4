//! The kinds of large work.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Identity, Schema, Start};

use crate::Outcome;
use crate::gauge::Gauge;
use crate::records::*;

/// Together 200 MB, which the log keeps for the absent node.
const ATTACHMENTS: u64 = 1_000;
/// The most records that a query may sort.
const SORTED_RECORDS: usize = 100_000;
const SORTS: usize = 4;
const UPDATERS: u64 = 32;
const WAIT_MAX: Duration = Duration::from_secs(900);

pub(crate) struct Work {
    gauge: Gauge,
    budget_mib: usize,
    records: u64,
    directory: PathBuf,
    step_began: Instant,
    exceeded: Vec<&'static str>,
}

impl Work {
    pub(crate) fn new(gauge: Gauge, budget_mib: usize, records: u64, directory: &Path) -> Self {
        let directory = directory.to_owned();
        Work { gauge, budget_mib, records, directory, step_began: Instant::now(), exceeded: Vec::new() }
    }

    pub(crate) async fn run(mut self) -> Outcome {
        let db = self.node::<Shop>("first").listen("/ip4/127.0.0.1/tcp/0").await?;
        self.write_and_read(&db).await?;
        self.serve_another_node(&db).await?;
        db.shutdown().await?;

        self.add_an_index().await?;
        self.migrate_and_remove().await?;
        self.start_child(&["store"], "a `Store`").await?;
        self.finish()
    }

    pub(crate) async fn run_child(mut self, task: &[&str]) -> Outcome {
        match task {
            ["store"] => self.use_a_store()?,
            ["snapshot", invite] => {
                let db = self.node::<Shop>("second").join(invite.parse()?).await?;
                wait_until(async || Ok(db.count(Order::all()).await? == self.records)).await?;
                wait_until(async || Ok(db.count(Note::all()).await? == self.records)).await?;
                db.shutdown().await?;
                self.report("receiving a snapshot and notes");
            }
            _ => {
                let db = self.node::<Shop>("second").await?;
                wait_until(async || Ok(db.count(Attachment::all()).await? == ATTACHMENTS)).await?;
                db.shutdown().await?;
                self.report("catching up on records of 200 KB");
            }
        }
        self.finish()
    }

    async fn write_and_read(&mut self, db: &Netabase<Shop>) -> Outcome {
        db.put_records((0..self.records).map(order)).await?;
        self.report("a load");

        db.put_records((0..self.records).map(note)).await?;
        self.report("an eventual load");

        let records = self.records;
        db.put_records((0..records / 4).map(move |number| Order { score: 0, ..order(mix(number) % records) })).await?;
        let update = async |caller| {
            for number in (caller..records / 20).step_by(UPDATERS as usize) {
                db.update_record(id(number), |order: &mut Order| order.score += 1).await?;
            }
            Ok::<(), Error>(())
        };
        try_join_all((0..UPDATERS).map(update)).await?;
        self.report("updates");

        let sort = async |_| {
            let mut sorted = db.stream(Order::all().order_by(Order::by_score).reverse().limit(SORTED_RECORDS / 20));
            while sorted.next().await.transpose()?.is_some() {}
            db.query(Order::all().order_by(Order::by_score).offset(SORTED_RECORDS - 20).limit(20)).await
        };
        try_join_all((0..SORTS).map(sort)).await?;
        self.report("sorted queries");

        let backup = self.directory.join("backup");
        db.backup(&backup).await?;
        std::fs::remove_file(backup)?;
        self.report("a backup");
        Ok(())
    }

    async fn serve_another_node(&mut self, db: &Netabase<Shop>) -> Outcome {
        let invite = db.invite(Role::Learner).await?.to_string();
        self.start_child(&["snapshot", &invite], "receiving a snapshot").await?;
        self.report("sending them");

        db.put_records((0..ATTACHMENTS).map(attachment)).await?;
        self.report("a load of records of 200 KB");
        self.start_child(&["catch-up"], "catching up").await?;
        self.report("sending them");

        db.remove_member(Identity::load_or_create(self.directory.join("second"))?.peer_id()).await?;
        Ok(std::fs::remove_dir_all(self.directory.join("second"))?)
    }

    async fn add_an_index(&mut self) -> Outcome {
        let db = self.node::<ShopV2>("first").await?;
        wait_until(async || {
            assert_eq!(db.query(OrderV2::by_shop(7)).await?.len() as u64, self.records / 1_000);
            is_converted(&db).await
        })
        .await?;
        db.shutdown().await?;
        self.report("a new index, queried at once");
        Ok(())
    }

    async fn migrate_and_remove(&mut self) -> Outcome {
        let db = self.node::<ShopV3>("first").migrations(fill_titles()).await?;
        wait_until(async || is_converted(&db).await).await?;
        self.report("a migration step");

        let removed = db.remove_records(OrderV3::by_customer(..CUSTOMERS / 2)).await?;
        assert!(removed.abs_diff(self.records / 2) < self.records / 20);
        self.report("removing half");

        // It returns when all files are rewritten.
        db.forget_history().await?;
        self.report("a compaction");
        Ok(db.shutdown().await?)
    }

    fn use_a_store(&mut self) -> Outcome {
        let path = self.directory.join("store.redb");
        let store = Store::<Order>::options().memory_bytes(self.budget_mib << 20).open(path, StoreKind::Redb)?;
        store.put_records((0..self.records).map(order))?;
        store.backup(self.directory.join("store.backup"))?;
        self.report("a load and a backup of a `Store`");
        Ok(())
    }

    fn node<S: Schema>(&self, name: &str) -> Start<S> {
        Netabase::start().data_dir(self.directory.join(name)).memory_bytes(self.budget_mib << 20)
    }

    async fn start_child(&mut self, task: &[&str], name: &'static str) -> Outcome {
        let mut child = Command::new(std::env::current_exe()?);
        child.args(["child", &self.budget_mib.to_string(), &self.records.to_string()]).arg(&self.directory).args(task);
        if !tokio::task::spawn_blocking(move || child.status()).await??.success() {
            self.exceeded.push(name);
        }
        Ok(())
    }

    fn report(&mut self, name: &'static str) {
        let peak_mib = self.gauge.take_peak_mib();
        println!("{name:<36}{peak_mib:>10.0}{:>10.0}", self.step_began.elapsed().as_secs_f64());
        self.step_began = Instant::now();
        if peak_mib > self.budget_mib as f64 {
            self.exceeded.push(name);
        }
    }

    fn finish(self) -> Outcome {
        if self.exceeded.is_empty() {
            return Ok(());
        }
        Err(format!("failed, or above the budget: {}", self.exceeded.join("; ")).into())
    }
}

async fn is_converted<S: Schema>(db: &Netabase<S>) -> netabase::Result<bool> {
    Ok(db.status().await?.records.iter().all(|record| record.oldest.is_none_or(|oldest| oldest == record.newest)))
}

async fn wait_until(condition: impl AsyncFn() -> netabase::Result<bool>) -> Outcome {
    let deadline = Instant::now() + WAIT_MAX;
    while !condition().await? {
        if Instant::now() > deadline {
            return Err("the work does not end".into());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}
