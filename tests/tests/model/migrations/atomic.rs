//! An upgrade must do what SQLite does with the same migrations in one transaction: all of them, or nothing.
//!
//! Each seed draws records, some of which violate later constraints or make a step fail. It then goes to random later releases, with
//! kills in the rehearsal and in the steps. After a refusal, the old program must read all its records, and corrects them.

mod places;
mod releases;
mod sqlite;

use netabase::Error;
use netabase::testing::{Random, Simulation, limit_batches, note};

pub(super) use self::places::Place;
use self::places::Site;
use self::releases::{LAST_RELEASE, with_release};
use self::sqlite::Sqlite;
use crate::Checked;

pub(super) fn check(place: Place, seeds: u64) {
    for run in Simulation::seeds(seeds).runs(async |random| run(place, random).await) {
        assert!(run.failure.is_none(), "{run}");
    }
}

async fn run(place: Place, mut random: Random) -> Checked {
    limit_batches([2, 3, usize::MAX][random.index(3)]);
    let mut sqlite = Sqlite::with_random_records(&mut random)?;
    let mut site = Site::new(place, &mut random).await?;
    let mut release = 1;
    with_release!(release, site.load(&sqlite.tables()?))?;

    while release < LAST_RELEASE {
        let next = release + 1 + random.index(LAST_RELEASE - release);
        let expected = sqlite.migrate(release, next);
        note(format!("from release {release} to {next}, for which SQLite returns {expected:?}"));

        match (with_release!(next, site.upgrade(&mut random))?, expected) {
            (Ok(tables), Ok(())) => {
                assert_eq!(tables, sqlite.tables()?, "after the upgrade");
                release = next;
            }
            (Err(Error::MigrationFailed { .. } | Error::ConversionStuck { .. }), Err(_)) => {
                assert_eq!(with_release!(release, site.dump())?, sqlite.tables()?, "after the refusal");
                sqlite.correct()?;
                with_release!(release, site.load(&sqlite.tables()?))?;
            }
            (ours, theirs) => return Err(format!("the upgrade returns {ours:?}, and SQLite {theirs:?}").into()),
        }
    }
    site.close().await
}
