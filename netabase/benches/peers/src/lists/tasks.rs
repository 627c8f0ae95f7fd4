//! Pages that need more than one index in its order: with `then_by`, `lowercase`, `None` or groups, and in transactions.

mod netabase;
mod sqlite;

use std::path::Path;

use super::{PAGE, STATES, compare};
use crate::Result;
use crate::plan::Plan;
use crate::turns::random;

const TEAMS: u64 = 1_000;
const USERS: u64 = 10_000;
const TASKS_PER_DAY: u64 = 3;

/// The fields of a task. Its hours have no index.
struct Fields {
    id: u64,
    team: u64,
    state: u64,
    due: u64,
    hours: u64,
    assignee: Option<u64>,
    name: String,
}

impl Fields {
    fn of(id: u64) -> Fields {
        Fields {
            id,
            team: random(id, 0, TEAMS),
            state: random(id, 1, STATES),
            due: id / TASKS_PER_DAY,
            hours: random(id, 2, 100),
            assignee: (random(id, 3, 10) > 0).then(|| random(id, 4, USERS)),
            name: format!("{} {}", if id.is_multiple_of(2) { "Task" } else { "task" }, random(id, 5, 1 << 30)),
        }
    }
}

fn team_name(id: u64) -> String {
    format!("team{id}")
}

/// Each takes its values from one task.
#[derive(Clone, Copy)]
enum Read {
    DueThenHours,
    StateThenName,
    StateThenDue,
    StateThenLatest,
    AfterStateAndDue,
    ByName,
    Unassigned,
    UnassignedOfTeam,
    HoursOfFirstTeams,
    BusiestTeams,
    /// These two also change the first task of their page.
    EditNextDue,
    EditOfNamedTeam,
}

const READS: [(&str, Read); 12] = [
    ("then_by with small ties", Read::DueThenHours),
    ("then_by with large ties", Read::StateThenName),
    ("then_by in a compound index", Read::StateThenDue),
    ("then_by in two directions", Read::StateThenLatest),
    ("then_by after a record", Read::AfterStateAndDue),
    ("lowercase order", Read::ByName),
    ("page of None", Read::Unassigned),
    ("None in a compound index", Read::UnassignedOfTeam),
    ("page of groups", Read::HoursOfFirstTeams),
    ("best groups", Read::BusiestTeams),
    ("transaction with then_by", Read::EditNextDue),
    ("transaction with matching", Read::EditOfNamedTeam),
];

pub(super) async fn run(plan: &Plan, directory: &Path) -> Result<()> {
    let netabase = netabase::Tasks::open(&directory.join("tasks-netabase")).await?;
    let sqlite = sqlite::Tasks::open(&directory.join("tasks-sqlite"))?;

    let mut stored = 0;
    for tasks in [plan.lists / 10, plan.lists] {
        netabase.add(stored..tasks).await?;
        sqlite.add(stored..tasks)?;
        stored = tasks;

        println!("{tasks} tasks: the time in Netabase, the time in SQLite, and the speed as a multiple of SQLite's");
        for (name, read) in READS.into_iter().filter(|(name, _)| plan.has_row(name)) {
            let task = |number| Fields::of(random(number, 10, tasks));
            compare(
                plan,
                name,
                async |number| netabase.read(read, task(number)).await,
                |number| sqlite.read(read, &task(number)),
            )
            .await?;
        }
    }
    netabase.close().await
}
