//! Sends random values of each kind of field through CSV, JSON Lines, HTTP and the form of the console.
//!
//! Each type is in a record of its own, and next to all others: once in bincode if it can be, and once in JSON.

mod console;
mod values;

use std::fmt::Debug;

use netabase::testing::Random;
use netabase::{Agreed, RecordOf};
use serde_json::json;

use self::values::{Fields, visit_types};
use super::web::Site;
use super::*;

const RECORDS: u64 = 6;

/// A record type whose fields get random values.
trait Sample: RecordOf<Fields> + Agreed + Clone + Debug + PartialEq + Serialize {
    fn sample(id: u64, random: &mut Random) -> Self;
}

struct World {
    db: Netabase<Fields>,
    cli: Cli,
    random: Random,
    /// One that shows the released forms, and one with `--readable`.
    sites: [Site; 2],
    _root: TempDir,
}

impl World {
    async fn start() -> Result<World> {
        let (_, random) = Random::from_environment();
        let root = tempfile::tempdir()?;
        let db = start::<Fields>(root.path()).await?;
        let sites = [Site::served(&db, false).await?, Site::served(&db, true).await?];
        Ok(World { cli: Cli::of(&db, Role::Admin).await?, db, random, sites, _root: root })
    }

    async fn fill<R: Sample>(&mut self) -> Result<Vec<R>> {
        let records: Vec<R> = (0..RECORDS).map(|id| R::sample(id, &mut self.random)).collect();
        self.db.put_records(records.clone()).await?;
        Ok(records)
    }

    /// Returns the records as the member shows them, to compare them without their types.
    async fn stored(&self, name: &str) -> Result<Vec<Value>> {
        self.db.caught_up().await?;
        Ok(self.db.json()?.query(name, &netabase::JsonQuery::all()).await?)
    }

    async fn clear(&self, name: &str) -> Result {
        assert_eq!(self.db.json()?.remove_records(name, &netabase::JsonQuery::all()).await?, RECORDS);
        Ok(())
    }

    /// Takes the stored records out in each way, and puts them back. `of_serde` has them as serde_json writes them.
    async fn move_in_each_way(&mut self, name: &str, of_serde: Option<Vec<Value>>) -> Result {
        let expected = self.stored(name).await?;
        let is_readable = self.random.happens(500);
        let option = if is_readable { " --readable" } else { "" };
        let site = &self.sites[usize::from(is_readable)];

        let csv = self.cli.text(&format!("export {name} --csv{option}")).await?;
        let mut shown = Vec::new();
        let mut forms = Vec::new();
        for id in 0..RECORDS {
            shown.push(site.get(&format!("records/{name}/{id}")).await?);
            forms.push(console::read_form(site, name, id).await?);
        }
        let lines = |records: &[Value]| records.iter().map(|record| format!("{record}\n")).collect::<String>();

        for file in [csv, lines(&shown)].into_iter().chain(of_serde.as_deref().map(lines)) {
            self.clear(name).await?;
            let outcome = self.cli.run(&format!("import --type {name}"), &file).await?;
            assert_eq!(self.stored(name).await?, expected, "{name} from {file}: {outcome:?}");
        }
        for records in [shown].into_iter().chain(of_serde) {
            self.clear(name).await?;
            for (id, record) in records.iter().enumerate() {
                let answer = site.api(&format!("PUT records/{name}/{id}"), &[], record).await?;
                assert!(answer.status == 200, "{record}: {}", answer.text().await?);
            }
            assert_eq!(self.stored(name).await?, expected, "{name} over HTTP");
        }

        self.clear(name).await?;
        for form in forms {
            console::submit_as_new(site, form).await?;
        }
        assert_eq!(self.stored(name).await?, expected, "{name} through the console");
        Ok(())
    }
}

async fn round_trip<R: Sample>(world: &mut World) -> Result {
    let records = world.fill::<R>().await?;
    // A `Value` cannot hold the widest integers, and serde_json loses some values, such as infinity.
    let of_serde = serde_json::to_value(&records).ok().filter(|_| !values::LOST_BY_SERDE.contains(&R::NAME));
    world.move_in_each_way(R::NAME, of_serde.and_then(|json| json.as_array().cloned())).await?;
    assert_eq!(world.db.linearizable().query(R::all()).await?, records);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_type_returns_equal_through_each_form() -> Result {
    let mut world = World::start().await?;
    visit_types!(round_trip, &mut world);
    Ok(world.db.shutdown().await?)
}

async fn fill<R: Sample>(world: &mut World) -> Result {
    world.fill::<R>().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js and npm: `.ci/run` runs it"]
async fn each_record_matches_its_json_schema_and_its_typescript_type() -> Result {
    let mut world = World::start().await?;
    visit_types!(fill, &mut world);

    let mut apis = Vec::new();
    for site in &world.sites {
        let mut records = serde_json::Map::new();
        for known in world.db.json()?.types()? {
            records.insert(known.name.clone(), site.get(&format!("records/{}", known.name)).await?);
        }
        apis.push(json!({"document": site.get("openapi.json").await?, "pages": records}));
    }

    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("apis.json"), json!(apis).to_string())?;
    std::fs::write(directory.path().join("records.d.ts"), netabase::typescript::<Fields>()?)?;
    std::fs::write(directory.path().join("check.mjs"), include_str!("forms/check.mjs"))?;
    let script = "npm install --silent --no-audit --no-fund --prefix . ajv@8.17.1 ajv-formats@3.0.1 typescript@5.9.3 && node check.mjs";
    assert!(Command::new("sh").args(["-c", script]).current_dir(&directory).status().await?.success());
    Ok(world.db.shutdown().await?)
}
