//! The tasks in SQLite, with the same indexes, a descending one, and statistics for its planner.

use std::ops::Range;
use std::path::Path;

use rusqlite::{Connection, Params, params};

use super::{Fields, PAGE, Read, TEAMS, team_name};
use crate::Result;
use crate::lists::sqlite::{connect, numbers, tidy_up};

const SCHEMA: &str = "
    CREATE TABLE team (id INTEGER PRIMARY KEY, name TEXT UNIQUE);
    CREATE TABLE task (id INTEGER PRIMARY KEY, team INTEGER, state INTEGER, due INTEGER, hours INTEGER, assignee INTEGER,
        name TEXT COLLATE NOCASE, edits INTEGER);
    CREATE INDEX by_team ON task (team);
    CREATE INDEX by_due ON task (due);
    CREATE INDEX by_assignee ON task (assignee);
    CREATE INDEX by_name ON task (name);
    CREATE INDEX by_state_due ON task (state, due);
    CREATE INDEX by_state_latest ON task (state, due DESC);
    CREATE INDEX by_team_assignee ON task (team, assignee);";

const NEXT_DUE: &str = "WHERE due >= ? ORDER BY due, hours DESC, id";

type TaskRow = (i64, i64, i64, i64, i64, Option<i64>, String, i64);

pub(super) struct Tasks(Connection);

impl Tasks {
    pub(super) fn open(path: &Path) -> Result<Tasks> {
        let connection = connect(path, SCHEMA)?;
        let transaction = connection.unchecked_transaction()?;
        for id in 0..TEAMS {
            transaction.execute("INSERT INTO team VALUES (?, ?)", params![id as i64, team_name(id)])?;
        }
        transaction.commit()?;
        Ok(Tasks(connection))
    }

    pub(super) fn add(&self, ids: Range<u64>) -> Result<()> {
        let transaction = self.0.unchecked_transaction()?;
        for Fields { id, team, state, due, hours, assignee, name } in ids.map(Fields::of) {
            let [id, team, state, due, hours] = [id, team, state, due, hours].map(u64::cast_signed);
            let task = params![id, team, state, due, hours, assignee.map(u64::cast_signed), name];
            transaction.prepare_cached("INSERT INTO task VALUES (?, ?, ?, ?, ?, ?, ?, 0)")?.execute(task)?;
        }
        transaction.commit()?;
        tidy_up(&self.0)
    }

    pub(super) fn read(&self, read: Read, task: &Fields) -> Result<Vec<u64>> {
        let [id, team, state, due] = [task.id, task.team, task.state, task.due].map(u64::cast_signed);
        match read {
            Read::DueThenHours => self.page(NEXT_DUE, [due]),
            Read::StateThenName => self.page("ORDER BY state, name, id", []),
            Read::StateThenDue => self.page("ORDER BY state, due, id", []),
            Read::StateThenLatest => self.page("ORDER BY state, due DESC, id", []),
            Read::AfterStateAndDue => {
                self.page("WHERE (state, due, id) > (?, ?, ?) ORDER BY state, due, id", [state, due, id])
            }
            Read::ByName => self.page("ORDER BY name, id", []),
            Read::Unassigned => self.page("WHERE assignee IS NULL AND id > ? ORDER BY id", [id]),
            Read::UnassignedOfTeam => self.page("WHERE team = ? AND assignee IS NULL ORDER BY id", [team]),
            Read::HoursOfFirstTeams => self.hours("team"),
            Read::BusiestTeams => self.hours("2 DESC, team DESC"),
            Read::EditNextDue => self.edit_first(NEXT_DUE, [due]),
            Read::EditOfNamedTeam => {
                self.edit_first("WHERE team = (SELECT id FROM team WHERE name = ?) ORDER BY id", [team_name(task.team)])
            }
        }
    }

    fn page(&self, clauses: &str, parameters: impl Params) -> Result<Vec<u64>> {
        let mut statement = self.0.prepare_cached(&format!("SELECT * FROM task {clauses} LIMIT {PAGE}"))?;
        let rows = statement.query_map(parameters, |row| TaskRow::try_from(row).map(|(id, ..)| id as u64))?;
        Ok(rows.collect::<rusqlite::Result<_>>()?)
    }

    fn hours(&self, order: &str) -> Result<Vec<u64>> {
        numbers(&self.0, &format!("SELECT team, SUM(hours) FROM task GROUP BY team ORDER BY {order} LIMIT {PAGE}"), [])
    }

    fn edit_first(&self, clauses: &str, parameters: impl Params) -> Result<Vec<u64>> {
        let transaction = self.0.unchecked_transaction()?;
        let ids = self.page(clauses, parameters)?;
        transaction.prepare_cached("UPDATE task SET edits = edits + 1 WHERE id = ?")?.execute([ids[0] as i64])?;
        transaction.commit()?;
        Ok(ids)
    }
}
