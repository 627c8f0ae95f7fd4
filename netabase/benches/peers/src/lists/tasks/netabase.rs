//! The tasks in one node of Netabase.

use std::ops::Range;
use std::path::Path;

use netabase::GroupOrder;
use netabase::SortDirection::{Ascending, Descending};
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use super::{Fields, PAGE, Read, TEAMS, team_name};
use crate::Result;
use crate::systems::netabase::wait_for_flush;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Team {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    name: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_state_due", fields(state, due)), index(name = "by_team_assignee", fields(team, assignee)))]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Team))]
    team: u64,
    #[netabase(filter)]
    state: u64,
    #[netabase(index)]
    due: u64,
    #[netabase(filter)]
    hours: u64,
    #[netabase(index)]
    assignee: Option<u64>,
    #[netabase(index(lowercase))]
    name: String,
    edits: u64,
}

#[derive(NetabaseSchema)]
enum Board {
    Team(Team),
    Task(Task),
}

fn task(Fields { id, team, state, due, hours, assignee, name }: Fields) -> Task {
    Task { id, team, state, due, hours, assignee, name, edits: 0 }
}

fn ids(tasks: &[Task]) -> Vec<u64> {
    tasks.iter().map(|task| task.id).collect()
}

pub(super) struct Tasks(Netabase<Board>);

impl Tasks {
    pub(super) async fn open(path: &Path) -> Result<Tasks> {
        let db = Netabase::<Board>::start().data_dir(path).await?;
        db.put_records((0..TEAMS).map(|id| Team { id, name: team_name(id) })).await?;
        Ok(Tasks(db))
    }

    pub(super) async fn add(&self, ids: Range<u64>) -> Result<()> {
        self.0.put_records(ids.map(Fields::of).map(task)).await?;
        wait_for_flush(&self.0).await
    }

    /// Returns the keys of the tasks, or the numbers in the result.
    pub(super) async fn read(&self, read: Read, fields: Fields) -> Result<Vec<u64>> {
        let Fields { id, team, due, .. } = fields;
        let next_due = || Task::by_due(due..).order_by(Task::by_due).then_by(Task::by_hours, Descending);
        let by_state = || Task::all().order_by(Task::by_state);
        let query = match read {
            Read::DueThenHours => next_due(),
            Read::StateThenName => by_state().then_by(Task::by_name, Ascending),
            Read::StateThenDue => by_state().then_by(Task::by_due, Ascending),
            Read::StateThenLatest => by_state().then_by(Task::by_due, Descending),
            Read::AfterStateAndDue => by_state().then_by(Task::by_due, Ascending).after_record(&task(fields)),
            Read::ByName => Task::all().order_by(Task::by_name),
            Read::Unassigned => Task::by_assignee(None).after(id),
            Read::UnassignedOfTeam => Task::by_team(team).and(Task::by_assignee(None)),
            Read::HoursOfFirstTeams => return self.hours(Task::all()).await,
            Read::BusiestTeams => return self.hours(Task::all().order_groups_by(GroupOrder::Sum).reverse()).await,
            Read::EditNextDue => return self.edit_first(next_due()).await,
            Read::EditOfNamedTeam => {
                return self.edit_first(Task::by_team(matching(Team::by_name(team_name(team))))).await;
            }
        };
        Ok(ids(&self.0.query(query.limit(PAGE)).await?))
    }

    async fn hours(&self, query: Query<Task>) -> Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for (team, totals) in self.0.totals_by::<u64, u64, _>(query.limit(PAGE), Task::by_team, Task::by_hours).await? {
            numbers.extend([team, totals.sum()?]);
        }
        Ok(numbers)
    }

    async fn edit_first(&self, query: Query<Task>) -> Result<Vec<u64>> {
        let edit = self.0.transaction(async |tx| {
            let page = tx.query(query.clone().limit(PAGE)).await?;
            tx.put_record(Task { edits: page[0].edits + 1, ..page[0].clone() })?;
            Ok(ids(&page))
        });
        Ok(edit.await?.1)
    }

    pub(super) async fn close(self) -> Result<()> {
        Ok(self.0.shutdown().await?)
    }
}
