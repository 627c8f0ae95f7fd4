//! Imports the same rows from a SQLite file and from CSV, and prints the time and the peak memory of the command.
//!
//! A tenth of the rows are customers. The others are sales, which refer to them. Each table has a unique column, so the time of
//! SQLite includes the check of all keys, unique values and references before the first write. Each import fills a new node in
//! this process. The formats take turns in going first. Memory is measured only on Linux.
//!
//! Run it with `cargo bench -p netabase-cli --bench import -- [ROWS] [ROUNDS]`.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
const DEADLINE: Duration = Duration::from_secs(3_600);

const TABLES: &str = "
    CREATE TABLE customer (id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE, city TEXT NOT NULL);
    CREATE TABLE sale (
        id INTEGER PRIMARY KEY,
        customer INTEGER NOT NULL REFERENCES customer,
        invoice TEXT NOT NULL UNIQUE,
        weight REAL NOT NULL,
        note TEXT
    );";

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Customer {
    #[netabase(key)]
    id: u32,
    #[netabase(unique)]
    email: String,
    city: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Sale {
    #[netabase(key)]
    id: u32,
    #[netabase(references(Customer))]
    customer: u32,
    #[netabase(unique)]
    invoice: String,
    weight: f64,
    note: Option<String>,
}

#[derive(NetabaseSchema)]
enum Shop {
    Customer(Customer),
    Sale(Sale),
}

struct Rows {
    customers: u32,
    sales: u32,
}

impl Rows {
    fn sale(&self, id: u32) -> Sale {
        Sale {
            id,
            customer: id % self.customers + 1,
            invoice: format!("INV-{id:09}"),
            weight: f64::from(id % 5_000) / 100.0,
            note: id.is_multiple_of(3).then(|| format!("Ring twice, or leave it at door {}", id % 90)),
        }
    }

    fn write_files(&self, directory: &Path) -> Result {
        let sqlite = rusqlite::Connection::open(directory.join("shop.db"))?;
        sqlite.execute_batch(TABLES)?;
        sqlite.execute_batch("BEGIN")?;

        let mut csv = csv::Writer::from_path(directory.join("customer.csv"))?;
        let mut insert = sqlite.prepare("INSERT INTO customer VALUES (?, ?, ?)")?;
        for id in 1..=self.customers {
            let customer = Customer { id, email: format!("user-{id}@example.org"), city: format!("City {}", id % 500) };
            insert.execute((id, &customer.email, &customer.city))?;
            csv.serialize(customer)?;
        }
        csv.flush()?;

        let mut csv = csv::Writer::from_path(directory.join("sale.csv"))?;
        let mut insert = sqlite.prepare("INSERT INTO sale VALUES (?, ?, ?, ?, ?)")?;
        for id in 1..=self.sales {
            let sale = self.sale(id);
            insert.execute((id, sale.customer, &sale.invoice, sale.weight, &sale.note))?;
            csv.serialize(sale)?;
        }
        csv.flush()?;

        Ok(sqlite.execute_batch("COMMIT")?)
    }

    async fn assert_arrived(&self, db: &Netabase<Shop>) -> Result {
        assert_eq!(db.linearizable().count(Customer::all()).await?, u64::from(self.customers));
        assert_eq!(db.count(Sale::all()).await?, u64::from(self.sales));
        for id in (1..=self.sales).step_by(997) {
            assert_eq!(db.get_record::<Sale>(id).await?, Some(self.sale(id)));
        }
        Ok(())
    }
}

struct Format {
    name: &'static str,
    /// The arguments of each `netabase import`.
    imports: &'static [&'static str],
}

struct Usage {
    seconds: f64,
    peak_mib: f64,
}

fn peak_mib_of(process: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"))?;
    Some(kib.trim().parse::<f64>().ok()? / 1024.0)
}

/// Runs a command, and returns its peak memory in MiB. The kernel discards that figure when the process ends, so it is sampled.
async fn run(command: &mut Command) -> Result<f64> {
    let mut child = command.stdout(Stdio::null()).kill_on_drop(true).spawn()?;
    let process = child.id().ok_or("the command has no process id")?;

    let mut peak_mib = f64::NAN;
    loop {
        if let Ok(status) = tokio::time::timeout(SAMPLE_INTERVAL, child.wait()).await {
            assert!(status?.success(), "the import has failed");
            return Ok(peak_mib);
        }
        peak_mib = peak_mib_of(process).unwrap_or(peak_mib);
    }
}

async fn measure(format: &Format, rows: &Rows, files: &Path) -> Result<Usage> {
    let directory = tempfile::tempdir()?;
    let db = Netabase::<Shop>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = db.shared_invite(Role::Admin, DEADLINE).await?.to_string();

    let start = Instant::now();
    let mut peak_mib = f64::NAN;
    for arguments in format.imports {
        let mut command = Command::new(env!("CARGO_BIN_EXE_netabase"));
        command.arg("import").args(arguments.split(' ')).current_dir(files);
        command.env("NETABASE_INVITE", &invite).env_remove("NETABASE_MEMBERS_FILE").env_remove("NETABASE_PEERS");
        peak_mib = peak_mib.max(tokio::time::timeout(DEADLINE, run(&mut command)).await??);
    }
    let seconds = start.elapsed().as_secs_f64();

    rows.assert_arrived(&db).await?;
    db.shutdown().await?;
    Ok(Usage { seconds, peak_mib })
}

#[tokio::main]
async fn main() -> Result {
    let mut numbers = std::env::args().filter_map(|argument| argument.parse::<u32>().ok());
    let total = numbers.next().unwrap_or(1_000_000);
    let rounds = numbers.next().unwrap_or(2);

    let customers = total.div_ceil(10);
    let rows = Rows { customers, sales: total - customers };
    let files = tempfile::tempdir()?;
    rows.write_files(files.path())?;

    let mut formats = [
        Format { name: "CSV", imports: &["customer.csv --type customer", "sale.csv --type sale"] },
        Format { name: "SQLite", imports: &["shop.db"] },
    ];
    println!("{total} rows\nround  format  seconds  peak MiB");
    for round in 1..=rounds {
        for format in &formats {
            let Usage { seconds, peak_mib } = measure(format, &rows, files.path()).await?;
            println!("{round:>5}  {:<6} {seconds:>8.2} {peak_mib:>9.0}", format.name);
        }
        formats.reverse();
    }
    Ok(())
}
