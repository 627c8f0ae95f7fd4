//! The releases in SQL. Foreign keys are checked at the commit, as SQLite advises for migrations.

use netabase::testing::{Random, note};
use rusqlite::Connection;

use crate::Checked;
use crate::migrations::sqlite::{Tables, tables_of};

const RELEASES: [&str; 6] = [
    "PRAGMA foreign_keys = ON;
     CREATE TABLE folder (id PRIMARY KEY, name);
     CREATE TABLE note (id PRIMARY KEY, folder, size);
     CREATE TABLE tag (id PRIMARY KEY, note);
     CREATE TABLE user (id PRIMARY KEY, email, born);",
    "DELETE FROM folder WHERE name = 'Archive';
     UPDATE note SET size = size + 1, folder = iif(size > 0 AND folder NOT IN (SELECT id FROM folder), 1, folder);",
    "ALTER TABLE note RENAME folder TO old;
     ALTER TABLE note ADD folder REFERENCES folder ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED;
     UPDATE note SET folder = old;
     ALTER TABLE note DROP old;
     DELETE FROM folder WHERE id = 4;",
    "ALTER TABLE user ADD year CHECK (year > 0);
     UPDATE user SET email = lower(email), year = CAST(born AS INTEGER);
     DELETE FROM note WHERE size > 7;
     UPDATE tag SET note = NULL WHERE id > 1 AND note NOT IN (SELECT id FROM note);",
    "CREATE UNIQUE INDEX by_email ON user (email);
     ALTER TABLE tag RENAME note TO old;
     ALTER TABLE tag ADD note REFERENCES note ON DELETE SET NULL DEFERRABLE INITIALLY DEFERRED;
     UPDATE tag SET note = old;
     ALTER TABLE tag DROP old;",
    "INSERT INTO folder VALUES (9, 'Welcome');
     DELETE FROM folder WHERE id = 2;",
];

pub(super) struct Sqlite(Connection);

impl Sqlite {
    /// Folder 6 and note 9 are missing. Folder 1 always stays.
    pub(super) fn with_random_records(random: &mut Random) -> Checked<Sqlite> {
        let mut rows = vec!["folder VALUES (1, 'Inbox')".to_owned()];
        for id in 2..=5 {
            rows.push(format!("folder VALUES ({id}, '{}')", if random.happens(300) { "Archive" } else { "Work" }));
        }
        for id in 1..=8 {
            rows.push(format!("note VALUES ({id}, {}, {})", 1 + random.below(6), random.below(10)));
        }
        for id in 1..=5 {
            rows.push(format!("tag VALUES ({id}, {})", 1 + random.below(9)));
        }
        for id in 1..=5 {
            let email = if random.happens(100) { format!("U{}", 1 + random.below(5)) } else { format!("u{id}") };
            rows.push(format!("user VALUES ({id}, '{email}', '{}')", if random.happens(50) { "" } else { "1990" }));
        }
        note(rows.join("; "));

        let sqlite = Connection::open_in_memory()?;
        sqlite.execute_batch(RELEASES[0])?;
        rows.iter().try_for_each(|row| sqlite.execute_batch(&format!("INSERT INTO {row}")))?;
        Ok(Sqlite(sqlite))
    }

    pub(super) fn migrate(&mut self, from: usize, to: usize) -> rusqlite::Result<()> {
        let transaction = self.0.transaction()?;
        transaction.execute_batch(&RELEASES[from..to].concat())?;
        transaction.commit()
    }

    /// Makes the records fit all releases.
    pub(super) fn correct(&self) -> rusqlite::Result<()> {
        self.0.execute_batch(
            "UPDATE note SET folder = 1 WHERE folder NOT IN (SELECT id FROM folder WHERE name != 'Archive');
             UPDATE tag SET note = NULL WHERE id = 1 OR note NOT IN (SELECT id FROM note);
             UPDATE user SET email = 'U' || id, born = '1991';",
        )
    }

    pub(super) fn tables(&self) -> Checked<Tables> {
        tables_of(&self.0)
    }
}
