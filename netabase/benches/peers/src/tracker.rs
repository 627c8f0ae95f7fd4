//! `--tracker N`: pages of issues in Netabase, SQLite and native_db, a large removal, and many live queries.
//!
//! All three run in this process, with the same issues, a cache of 256 MiB and one caller.

mod native_db;
mod netabase;
mod sqlite;

use std::ops::Range;
use std::time::Duration;

use crate::Result;
use crate::plan::Plan;
use crate::turns::{median_times, random};

const PAGE: usize = 20;
const PROJECTS: u64 = 1_000;
const LABELS: u64 = 50;
const WORDS: u64 = 2_000;
/// How long one kind of page is read in each turn.
const TURN: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
enum Index {
    Label,
    ProjectAndPriority,
    Word,
}

/// The page with one value of an index that follows an issue. For a project, that issue has the priority 0.
#[derive(Clone, Copy)]
struct Page {
    index: Index,
    value: u64,
    after: Option<u64>,
}

fn label(number: u64) -> String {
    format!("label-{number}")
}

/// No word begins with another one.
fn word(number: u64) -> String {
    format!("word{number:04}")
}

/// The fields of an issue, with numbers for its labels and words.
struct Fields {
    id: u64,
    project: u64,
    priority: u8,
    labels: [u64; 2],
    words: [u64; 5],
}

impl Fields {
    fn of(id: u64) -> Fields {
        Fields {
            id,
            project: random(id, 0, PROJECTS),
            priority: random(id, 1, 4) as u8,
            labels: [2, 3].map(|salt| random(id, salt, LABELS)),
            words: [4, 5, 6, 7, 8].map(|salt| random(id, salt, WORDS)),
        }
    }

    fn title(&self) -> String {
        self.words.map(word).join(" ")
    }
}

struct Systems {
    netabase: netabase::Issues,
    sqlite: sqlite::Issues,
    native_db: native_db::Issues,
}

impl Systems {
    async fn add(&self, ids: Range<u64>) -> Result<()> {
        self.netabase.add(ids.clone()).await?;
        self.sqlite.add(ids.clone())?;
        self.native_db.add(ids)
    }

    async fn page(&self, system: usize, page: Page) -> Result<Vec<u64>> {
        match system {
            0 => self.netabase.page(page).await,
            1 => self.sqlite.page(page),
            _ => self.native_db.page(page),
        }
    }

    /// Returns the median over the turns of the mean time of a page, for each system.
    async fn measure(&self, turns: usize, page: impl Fn(u64) -> Page) -> Result<[Duration; 3]> {
        for number in 0..20 {
            let expected = self.page(1, page(number)).await?;
            if expected.is_empty()
                || self.page(0, page(number)).await? != expected
                || self.page(2, page(number)).await? != expected
            {
                return Err("the systems return different pages".into());
            }
        }
        median_times(turns, TURN, async |system, number| self.page(system, page(number)).await.map(drop)).await
    }
}

pub(crate) async fn run(plan: &Plan) -> Result<()> {
    let directory = plan.new_directory()?;
    let systems = Systems {
        netabase: netabase::Issues::open(&directory.path().join("netabase")).await?,
        sqlite: sqlite::Issues::open(&directory.path().join("sqlite"))?,
        native_db: native_db::Issues::open(&directory.path().join("native_db"))?,
    };
    let mut stored = 0;
    for issues in [plan.tracker / 10, plan.tracker] {
        systems.add(std::mem::replace(&mut stored, issues)..issues).await?;
        println!("{issues} issues: a page of {PAGE} in Netabase, SQLite and native_db");
        for (index, values) in [(Index::Label, LABELS), (Index::ProjectAndPriority, PROJECTS), (Index::Word, WORDS)] {
            for (position, is_first) in [("first", true), ("later", false)] {
                let after = |number| (!is_first).then(|| random(number, 10, issues / 2));
                let page = |number| Page { index, value: random(number, 9, values), after: after(number) };
                println!(
                    "  {:<28} {:>10.1?}",
                    format!("{index:?}, {position}"),
                    systems.measure(plan.turns, page).await?
                );
            }
        }
    }
    systems.netabase.measure_live_queries(plan.turns).await?;
    systems.netabase.measure_removal().await
}
