//! The arguments of the benchmark.

use std::path::PathBuf;
use std::time::Duration;

use crate::Result;
use crate::growth::Growth;
use crate::load::Operation;
use crate::systems::System;
use crate::tpcc::Workload;

/// Explains all arguments.
pub(crate) const HELP: &str = "\
Compares Netabase with other databases. Without arguments, it takes about two hours.

  --short          one turn with 3 seconds per measurement: about 10 minutes
  --only NAME,…    these systems: etcd, client, client_follower, embedded, http, postgres, client_alone,
                   alone, redb, native_db, sqlite, and hiqlite with the cargo feature of that name
  --puts, --checkouts, --gets, --loads, --idle
                   only these measurements
  --callers N,…    these numbers of callers (1,16,64,256)
  --seconds N      the time of each measurement (10 for gets, 20 for the others)
  --turns N        how often to measure each system (5)
  --dir DIR        where to store the databases (./target); must be on a disk, not in memory
  --postgres DIR   where the programs of PostgreSQL are (the newest in /usr/lib/postgresql, or PATH)
  --json FILE      write all results to a file
  --svg FILE       draw the puts per second

  --growth N       instead: load N records of 100 bytes into one node of Netabase, kill it, and restart it
  --random         with random keys instead of ascending ones
  --fjall          with the engine fjall instead of redb

  --tracker N      instead: pages of N issues in Netabase, SQLite and native_db, a removal, and live queries

  --lists N        instead: the queries of a list page in Netabase and SQLite, with N articles and a tenth of that
  --shop N         instead: the writes of a shop with N orders in Netabase and SQLite, for 3 seconds in each turn
  --rows NAME;…    only the rows with these names

  --tpcc N         instead: a workload modelled on TPC-C with N warehouses in Netabase, SQLite and PostgreSQL
                   (no official result); also takes --callers (16), --seconds (15), --turns, and --rows with node,
                   client or postgres
  --items N        with this number of items (100000)
  --customers N    with this number of customers per district (3000)
  --calls N        with this number of transactions in each turn of the single caller (2000)
  --seed N         with this seed for the data and the calls (1)";

/// The parts of the benchmark to run, and where its output goes.
pub(crate) struct Plan {
    pub(crate) systems: Vec<System>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) idle: bool,
    callers: Option<Vec<usize>>,
    seconds: Option<usize>,
    pub(crate) turns: usize,
    pub(crate) dir: PathBuf,
    pub(crate) postgres: Option<PathBuf>,
    pub(crate) json: Option<PathBuf>,
    pub(crate) svg: Option<PathBuf>,
    pub(crate) growth: Growth,
    pub(crate) tracker: u64,
    pub(crate) lists: u64,
    pub(crate) shop: u64,
    pub(crate) tpcc: Workload,
    rows: Vec<String>,
}

impl Plan {
    /// Returns `None` if the user asks for help.
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Option<Plan>> {
        let mut short = false;
        let (mut seconds, mut turns) = (None, None);
        let mut plan = Plan {
            systems: System::ALL.to_vec(),
            operations: Vec::new(),
            idle: false,
            callers: None,
            seconds: None,
            turns: 0,
            dir: "target".into(),
            postgres: None,
            json: None,
            svg: None,
            growth: Growth::default(),
            tracker: 0,
            lists: 0,
            shop: 0,
            tpcc: Workload::default(),
            rows: Vec::new(),
        };
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("`{argument}` needs a value"));
            match argument.as_str() {
                "--help" | "-h" => return Ok(None),
                "--short" => short = true,
                "--puts" => plan.operations.extend(Operation::PUTS),
                "--checkouts" => plan.operations.push(Operation::Checkout),
                "--gets" => plan.operations.extend(Operation::GETS),
                "--loads" => plan.operations.extend(Operation::LOADS),
                "--idle" => plan.idle = true,
                "--only" => plan.systems = value()?.split(',').map(System::parse).collect::<Result<_>>()?,
                "--callers" => plan.callers = Some(value()?.split(',').map(positive).collect::<Result<_>>()?),
                "--seconds" => seconds = Some(positive(&value()?)?),
                "--turns" => turns = Some(positive(&value()?)?),
                "--dir" => plan.dir = value()?.into(),
                "--postgres" => plan.postgres = Some(value()?.into()),
                "--json" => plan.json = Some(value()?.into()),
                "--svg" => plan.svg = Some(value()?.into()),
                "--growth" => plan.growth.records = positive(&value()?)? as u64,
                "--tracker" => plan.tracker = positive(&value()?)? as u64,
                "--lists" => plan.lists = positive(&value()?)? as u64,
                "--shop" => plan.shop = positive(&value()?)? as u64,
                "--tpcc" => plan.tpcc.warehouses = positive_u32(&value()?)?,
                "--items" => plan.tpcc.items = positive_u32(&value()?)?,
                "--customers" => plan.tpcc.customers_per_district = positive_u32(&value()?)?,
                "--calls" => plan.tpcc.calls_per_turn = positive_u32(&value()?)?,
                "--seed" => plan.tpcc.seed = positive_u32(&value()?)?,
                "--rows" => plan.rows = value()?.split(';').map(str::to_owned).collect(),
                "--random" => plan.growth.random = true,
                "--fjall" => plan.growth.fjall = true,
                other => return Err(format!("unknown argument `{other}`: see --help").into()),
            }
        }
        if plan.operations.is_empty() && !plan.idle {
            (plan.operations, plan.idle) = (Operation::all(), true);
        }
        plan.seconds = seconds.or(short.then_some(3));
        plan.turns = turns.unwrap_or(if short { 1 } else { 5 });
        Ok(Some(plan))
    }

    /// Returns the numbers of callers for an operation. A load has one.
    pub(crate) fn callers(&self, operation: Operation) -> &[usize] {
        if Operation::LOADS.contains(&operation) { &[1] } else { self.callers.as_deref().unwrap_or(&[1, 16, 64, 256]) }
    }

    /// Returns the time of one measurement. It must be far longer than a flush of the store.
    pub(crate) fn time(&self, operation: Operation) -> Duration {
        let default = if Operation::GETS.contains(&operation) { 10 } else { 20 };
        Duration::from_secs(self.seconds.unwrap_or(default) as u64)
    }

    /// Returns how long `--shop` repeats one kind of write in each turn.
    pub(crate) fn turn_time(&self) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(3) as u64)
    }

    /// Returns the numbers of concurrent callers for `--tpcc`.
    pub(crate) fn tpcc_callers(&self) -> &[usize] {
        self.callers.as_deref().unwrap_or(&[16])
    }

    /// Returns how long the concurrent callers of `--tpcc` run.
    pub(crate) fn tpcc_time(&self) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(15) as u64)
    }

    pub(crate) fn has_row(&self, name: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|row| row == name)
    }

    /// Creates a directory for the files of one turn.
    pub(crate) fn new_directory(&self) -> Result<tempfile::TempDir> {
        Ok(tempfile::Builder::new().prefix("netabase-peers-").tempdir_in(&self.dir)?)
    }
}

fn positive_u32(text: &str) -> Result<u32> {
    u32::try_from(positive(text)?).map_err(|_| format!("`{text}` is too large: use at most {}", u32::MAX).into())
}

fn positive(text: &str) -> Result<usize> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(format!("`{text}` is not a positive number").into()),
    }
}
