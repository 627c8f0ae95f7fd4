//! `--shop N`: the writes of a shop, in one node of Netabase and in SQLite.
//!
//! Both run in this process, with the same orders, indexes and references. Each write is synced before its call returns.

mod netabase;
mod sqlite;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::Result;
use crate::growth::disk_bytes;
use crate::plan::Plan;
use crate::turns::{median, median_times, print_row, random};
use crate::usage::written_bytes;

const SHOPS: u64 = 4;
const CUSTOMERS: u64 = 10_000;
const STATES: u8 = 5;
const NOTES: u64 = 10_000;
const TEXT_BYTES: usize = 80;
const QUIET_PUTS: u64 = 120;
const CALLERS: u64 = 32;
/// The node may give disk space back during this time.
const REST: Duration = Duration::from_secs(60);

/// The fields of an order. Its price has no index.
struct Fields {
    customer: u64,
    state: u8,
    price: u32,
    text: String,
}

impl Fields {
    fn of(number: u64) -> Fields {
        Fields {
            customer: random(number, 0, CUSTOMERS),
            state: random(number, 1, STATES.into()) as u8,
            price: random(number, 2, 10_000) as u32,
            text: format!("{number:TEXT_BYTES$}"),
        }
    }
}

#[derive(Clone, Copy)]
enum Write {
    /// Replaces an order.
    Put,
    /// Reads an order, and raises its price.
    Update,
    Create,
    /// Adds the price to the revenue of a shop and to the total of a customer, and creates the order.
    Checkout,
    /// Replaces an eventually consistent record without an index.
    EventualPut,
}

const WRITES: [(&str, Write, u64); 8] = [
    ("put", Write::Put, 1),
    ("update", Write::Update, 1),
    ("create", Write::Create, 1),
    ("checkout", Write::Checkout, 1),
    ("eventual put", Write::EventualPut, 1),
    ("put, 32 callers", Write::Put, CALLERS),
    ("create, 32 callers", Write::Create, CALLERS),
    ("checkout, 32 callers", Write::Checkout, CALLERS),
];

struct Systems {
    netabase: netabase::Orders,
    sqlite: sqlite::Orders,
    /// The keys from 1 to this have an order.
    orders: u64,
}

pub(crate) async fn run(plan: &Plan) -> Result<()> {
    let directory = plan.new_directory()?;
    let [netabase_files, sqlite_files] = ["netabase", "sqlite"].map(|name| directory.path().join(name));
    let systems = Systems {
        netabase: netabase::Orders::open(&netabase_files).await?,
        sqlite: sqlite::Orders::open(&sqlite_files)?,
        orders: plan.shop,
    };

    println!(
        "{} orders: the time for one in Netabase and in SQLite, and the speed as a multiple of SQLite's",
        plan.shop
    );
    print_row("load", systems.load(plan.turns).await?);
    if plan.has_row("disk") {
        print_disk_space(&netabase_files, &sqlite_files).await?;
    }
    if plan.has_row("written") {
        systems.print_written_bytes().await?;
    }
    for (name, write, callers) in WRITES.into_iter().filter(|(name, ..)| plan.has_row(name)) {
        print_row(name, systems.write(plan, write, callers).await?);
    }
    systems.netabase.check_revenue().await?;
    if plan.has_row("removal") {
        print_row("removal by query", systems.remove(plan.turns).await?);
    }
    systems.netabase.close().await
}

async fn print_disk_space(netabase: &Path, sqlite: &Path) -> Result<()> {
    tokio::time::sleep(REST).await;
    let netabase = disk_bytes(netabase)? as f64 / 1e6;
    let sqlite = disk_bytes(sqlite)? as f64 / 1e6;
    println!("  {:<32} {netabase:>7.0} MB {sqlite:>7.0} MB {:>10.2} times its size", "disk", netabase / sqlite);
    Ok(())
}

impl Systems {
    /// Each turn adds its share of the orders.
    async fn load(&self, turns: usize) -> Result<[Duration; 2]> {
        let mut times = [Vec::new(), Vec::new()];
        let turns = turns as u64;
        for turn in 0..turns {
            let ids = 1 + self.orders * turn / turns..1 + self.orders * (turn + 1) / turns;
            let orders = (ids.end - ids.start).max(1) as u32;

            let began = Instant::now();
            self.netabase.load(ids.clone()).await?;
            times[0].push(began.elapsed() / orders);
            self.netabase.wait_for_flush().await?;

            let began = Instant::now();
            self.sqlite.load(ids)?;
            times[1].push(began.elapsed() / orders);
        }
        Ok(times.map(median))
    }

    /// SQLite has one writer at a time, so further callers would only wait for its connection.
    async fn write(&self, plan: &Plan, write: Write, callers: u64) -> Result<[Duration; 2]> {
        let mut times = [Vec::new(), Vec::new()];
        for turn in 0..plan.turns as u64 {
            let first = turn << 48;
            times[0].push(self.netabase.write_for(plan.turn_time(), write, callers, self.orders, first).await?);
            self.netabase.wait_for_flush().await?;

            let call = async |_, number| self.sqlite.write(write, self.orders, first + number);
            times[1].extend(median_times::<1>(1, plan.turn_time(), call).await?);
        }
        Ok(times.map(median))
    }

    /// Makes one put per second. SQLite writes only during its calls, and Netabase at any time.
    async fn print_written_bytes(&self) -> Result<()> {
        let before = written_bytes()?;
        let mut sqlite = 0;
        for number in (0..QUIET_PUTS).map(|put| u64::MAX / 2 + put) {
            self.netabase.write(Write::Put, self.orders, number).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            let between = written_bytes()?;
            self.sqlite.write(Write::Put, self.orders, number)?;
            sqlite += written_bytes()? - between;
        }

        let [netabase, sqlite] =
            [written_bytes()? - before - sqlite, sqlite].map(|bytes| (bytes / QUIET_PUTS) as f64 / 1e3);
        println!("  {:<32} {netabase:>7.0} KB {sqlite:>7.0} KB {:>10.2} times its bytes", "written", netabase / sqlite);
        Ok(())
    }

    /// Each turn removes the orders of one state.
    async fn remove(&self, turns: usize) -> Result<[Duration; 2]> {
        let mut times = [Vec::new(), Vec::new()];
        for state in (0..STATES).take(turns) {
            let began = Instant::now();
            let removed = self.netabase.remove(state).await?;
            times[0].push(began.elapsed() / removed.max(1) as u32);
            self.netabase.wait_for_flush().await?;

            let began = Instant::now();
            let removed = self.sqlite.remove(state)?;
            times[1].push(began.elapsed() / removed.max(1) as u32);
        }
        Ok(times.map(median))
    }
}

/// Returns the key of the order that the write with this number changes.
fn order_id(number: u64, orders: u64) -> u64 {
    1 + random(number, 3, orders)
}

fn shop_id(number: u64) -> u64 {
    random(number, 4, SHOPS)
}

fn note_id(number: u64) -> u64 {
    random(number, 5, NOTES)
}
