//! The rows of the table, and the nodes and clients that run them. All of these are in this process.

use std::fmt::Write;
use std::time::Duration;

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::Outcome;

/// The number of records that exist before the first call. The calls use one after the other.
const RECORDS: u64 = 500;
/// Each caller makes these calls before the measurement, so that connections are open and buffers have grown.
const WARM_UP_CALLS: u64 = 20;
const ANY_PORT: &str = "/ip4/127.0.0.1/tcp/0";
const VOTERS_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Note {
    #[netabase(key)]
    id: u64,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    id: u64,
    text: String,
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Draft(Draft),
}

type Db = Netabase<App>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Put,
    EventualPut,
    Get,
    ClientGet,
    ClientPut,
    ClusterPut,
}

impl Operation {
    pub(crate) const ALL: [Self; 6] =
        [Self::Put, Self::EventualPut, Self::Get, Self::ClientGet, Self::ClientPut, Self::ClusterPut];

    /// The operations whose single calls have counts that repeat. On a busy machine, a client's put takes so long that
    /// it often meets a timer. With many callers, the size of the batches depends on the scheduler.
    pub(crate) const GATED: [Self; 4] = [Self::Put, Self::EventualPut, Self::Get, Self::ClientGet];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put => "put, one node",
            Self::EventualPut => "eventual put",
            Self::Get => "get, one node",
            Self::ClientGet => "client's get",
            Self::ClientPut => "client's put",
            Self::ClusterPut => "put, three nodes, 256 callers",
        }
    }

    /// Returns how many calls [`Workload::run`] makes.
    pub(crate) fn calls(self) -> u64 {
        self.callers() * self.calls_per_caller()
    }

    fn callers(self) -> u64 {
        if self == Self::ClusterPut { 256 } else { 1 }
    }

    fn calls_per_caller(self) -> u64 {
        if self == Self::ClusterPut { 100 } else { 1_000 }
    }

    async fn call(self, db: &Db, number: u64) -> netabase::Result<()> {
        let id = number % RECORDS;

        match self {
            Self::Put | Self::ClientPut | Self::ClusterPut => {
                db.put_record(Note { id, text: text(RECORDS + number) }).await?;
            }
            Self::EventualPut => {
                db.put_record(Draft { id, text: text(RECORDS + number) }).await?;
            }
            Self::Get | Self::ClientGet => {
                db.get_record::<Note>(id).await?.expect("the record was stored before the first call");
            }
        }
        Ok(())
    }
}

/// The running nodes for one operation.
pub(crate) struct Workload {
    operation: Operation,
    /// The client, or else the first node.
    db: Db,
    /// The client and all nodes, in the order of their start.
    started: Vec<Db>,
    directory: TempDir,
}

impl Workload {
    pub(crate) async fn start(operation: Operation, directory: TempDir) -> Outcome<Self> {
        let node = |number: u32| Db::start().data_dir(directory.path().join(number.to_string()));

        // A read allocates once more after a flush has moved its record to the file. A timer starts that flush, so the
        // count would depend on the speed of the machine. After a shutdown, all records are in the file.
        let loader = node(0).await?;
        loader.put_records((0..RECORDS).map(|id| Note { id, text: text(id) })).await?;
        loader.put_records((0..RECORDS).map(|id| Draft { id, text: text(id) })).await?;
        loader.shutdown().await?;

        let mut started = Vec::new();
        let db = match operation {
            Operation::Put | Operation::EventualPut | Operation::Get => {
                let only = node(0).await?;
                started.push(only.clone());
                only
            }
            Operation::ClientGet | Operation::ClientPut => {
                let member = node(0).listen(ANY_PORT).await?;
                let client = Db::connect(member.invite(Role::Client).await?).await?;
                started.extend([member, client.clone()]);
                client
            }
            Operation::ClusterPut => {
                let leader = node(0).listen(ANY_PORT).await?;
                started.push(leader.clone());
                for number in 1..3 {
                    let invite = leader.invite(Role::Voter).await?;
                    started.push(node(number).listen(ANY_PORT).join(invite).await?);
                }
                tokio::time::timeout(VOTERS_TIMEOUT, wait_for_voters(&leader, 3)).await??;
                leader
            }
        };

        let workload = Workload { operation, db, started, directory };
        // These are the last records, so the calls that are counted one by one use other ones.
        workload.run_callers(RECORDS - WARM_UP_CALLS, WARM_UP_CALLS).await?;
        Ok(workload)
    }

    pub(crate) async fn call(&self, number: u64) -> Outcome {
        Ok(self.operation.call(&self.db, number).await?)
    }

    /// Makes [`Operation::calls`] calls without pauses.
    pub(crate) async fn run(&self) -> Outcome {
        self.run_callers(0, self.operation.calls_per_caller()).await
    }

    pub(crate) async fn stop(self) -> Outcome {
        for db in self.started.into_iter().rev() {
            db.shutdown().await?;
        }
        Ok(self.directory.close()?)
    }

    async fn run_callers(&self, first_number: u64, calls_per_caller: u64) -> Outcome {
        let mut callers = tokio::task::JoinSet::<netabase::Result<()>>::new();

        for caller in 0..self.operation.callers() {
            let operation = self.operation;
            let db = self.db.clone();
            let start = first_number + caller * calls_per_caller;

            callers.spawn(async move {
                for number in start..start + calls_per_caller {
                    operation.call(&db, number).await?;
                }
                Ok(())
            });
        }

        while let Some(result) = callers.join_next().await {
            result??;
        }
        Ok(())
    }
}

/// Returns 100 bytes, with one allocation.
fn text(number: u64) -> String {
    let mut text = String::with_capacity(100);
    write!(text, "{number:0100}").expect("a string accepts all text");
    text
}

async fn wait_for_voters(db: &Db, voters: usize) -> netabase::Result<()> {
    while db.status().await?.voters().count() < voters {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
