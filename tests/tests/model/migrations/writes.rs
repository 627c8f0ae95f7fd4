//! Writes that race with the steps. Each adds 1 to some numbers, so their order does not matter.
//!
//! SQLite runs them after its migrations. The acknowledged ones give the lower bound of each number. Together with those whose
//! outcome is unknown, they give its upper bound.

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use netabase::testing::{Random, note, spawn};
use netabase::{Error, Netabase, Result};

use super::releases::{LAST_RELEASE, release_1, release_4, release_5, release_6};
use super::sqlite::{self, COMMON_KEYS, Tables};
use crate::Checked;

#[derive(Default)]
pub(super) struct Writes {
    started: Vec<Write>,
}

struct Write {
    /// Its effect on the tables of the last release.
    sql: String,
    /// Has `true` if the record existed.
    outcome: LocalBoxFuture<'static, Option<Result<bool>>>,
}

pub(super) struct Bounds {
    lower: Tables,
    upper: Tables,
}

impl Writes {
    pub(super) fn start_old(&mut self, db: Netabase<release_1::App>, random: &mut Random) {
        use release_1::{Account, Device, Note, User};

        let key = 1 + random.below(COMMON_KEYS);
        let login = format!("UPDATE user_device SET logins = logins + 1 WHERE id = {key};");
        match random.below(5) {
            0 => self.start(format!("UPDATE user SET visits = visits + 1 WHERE id = {key};"), async move {
                db.update_record::<User>(key, |user| user.visits += 1).await
            }),
            1 => self.start(format!("UPDATE account SET credit = credit + 1 WHERE user = {key};"), async move {
                db.update_record::<Account>(key, |account| account.credit += 1).await
            }),
            2 => self.start(login, async move { db.update_record::<Device>(key, |device| device.logins += 1).await }),
            // A write to a moved field must reach its step, or be refused.
            3 => self.start(format!("UPDATE user_device SET quota = quota + 1 WHERE user = {key};"), async move {
                db.update_record::<User>(key, |user| user.quota += 1).await
            }),
            _ => {
                // With its write to a retired type, it can commit only before the switch. So the steps must carry all of it along.
                let sql = format!(
                    "{login} UPDATE user_device SET quota = quota + 1 WHERE user = {key}; \
                     UPDATE note SET words = words + 1 WHERE id = {key}; \
                     UPDATE account SET words = words + 1 WHERE user = {key};"
                );
                self.start(sql, async move {
                    let committed = db.transaction(move |tx| async move {
                        let device = tx.update_record::<Device>(key, |device| device.logins += 1).await?;
                        if device.is_some() {
                            tx.update_record::<User>(key, |user| user.quota += 1).await?;
                            tx.update_record::<Note>(key, |note| note.words += 1).await?;
                        }
                        Ok(device)
                    });
                    Ok(committed.await?.1)
                });
            }
        }
    }

    pub(super) fn start_new(&mut self, db: Netabase<release_6::App>, random: &mut Random) {
        let key = 1 + random.below(COMMON_KEYS);
        match random.below(3) {
            // If this write overtook a step, it would erase the retired fields of the user.
            0 => self.start(format!("UPDATE user SET visits = visits + 1 WHERE id = {key};"), async move {
                db.update_record::<release_4::User>(key, |user| user.visits += 1).await
            }),
            1 => self.start(format!("UPDATE account SET words = words + 1 WHERE user = {key};"), async move {
                db.update_record::<release_6::Account>(key, |account| account.words += 1).await
            }),
            _ => self.start(format!("UPDATE user_device SET logins = logins + 1 WHERE id = {key};"), async move {
                db.update_record::<release_5::UserDevice>((key, key), |device| device.logins += 1).await
            }),
        }
    }

    fn start<R>(&mut self, sql: String, call: impl Future<Output = Result<Option<R>>> + Send + 'static) {
        let number = self.started.len();
        note(format!("write {number}: {sql}"));
        let outcome = spawn(async move {
            let outcome = call.await.map(|record| record.is_some());
            note(format!("write {number} -> {outcome:?}"));
            outcome
        });
        self.started.push(Write { sql, outcome: outcome.boxed_local() });
    }

    pub(super) async fn finish(self) -> Checked<Bounds> {
        let mut certain = String::new();
        let mut possible = String::new();
        for Write { sql, outcome } in self.started {
            match outcome.await.ok_or("a write has panicked")? {
                Ok(true) => certain += &sql,
                Err(error) if error.may_have_happened() => possible += &sql,
                Ok(false) | Err(Error::NoQuorum | Error::ShutDown | Error::Storage { .. }) => {}
                Err(Error::UpgradePending { .. } | Error::MigrationFailed { .. } | Error::SchemaMismatch { .. }) => {}
                Err(error) => return Err(format!("`{sql}` has failed: {error:?}").into()),
            }
        }

        let lower = sqlite::tables(LAST_RELEASE, &certain)?;
        let upper = sqlite::tables(LAST_RELEASE, &(certain + &possible))?;
        Ok(Bounds { lower, upper })
    }
}

impl Bounds {
    pub(super) fn check(&self, tables: &Tables) {
        for (name, lower_rows) in &self.lower {
            let rows = &tables[name];
            assert_eq!(rows.len(), lower_rows.len(), "`{name}` has {rows:?}");

            for ((row, lower), upper) in rows.iter().zip(lower_rows).zip(&self.upper[name]) {
                let is_within = |column: &String| match row[column].as_u64() {
                    None => row[column] == lower[column],
                    number => (lower[column].as_u64()..=upper[column].as_u64()).contains(&number),
                };
                assert!(lower.keys().all(is_within), "`{name}` has {row:?}, but SQLite {lower:?} to {upper:?}");
            }
        }
    }
}
