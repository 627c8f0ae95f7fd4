//! `--lists N`: the queries of a list page, in one node of Netabase and in SQLite.
//!
//! Both run in this process, with the same articles and indexes, a cache of 256 MiB and one caller.

mod netabase;
mod sales;
mod sqlite;
mod tasks;

use std::time::Duration;

use crate::Result;
use crate::plan::Plan;
use crate::turns::{median_times, print_row, random};

const PAGE: usize = 20;
const RANGE: u64 = 100;
const FOLLOWED: u64 = 500;
const AUTHORS: u64 = 10_000;
const STATES: u64 = 5;
const SCORES: u64 = 10_000;
/// Each title has one of the common words, and three of the rare ones.
const COMMON_WORDS: u64 = 4;
const RARE_WORDS: u64 = 20_000;
const BODY_BYTES: usize = 80;
/// How long one kind of read is repeated in each turn.
const TURN: Duration = Duration::from_millis(400);

/// The fields of an article. Its score has no index.
struct Fields {
    id: u64,
    author: u64,
    state: u8,
    score: u32,
    title: String,
    body: String,
}

impl Fields {
    fn of(id: u64) -> Fields {
        let rare = [4, 5, 6].map(|salt| rare_word(random(id, salt, RARE_WORDS)));
        Fields {
            id,
            author: random(id, 0, AUTHORS),
            state: random(id, 1, STATES) as u8,
            score: random(id, 2, SCORES) as u32,
            title: format!("{} {}", common_word(random(id, 3, COMMON_WORDS)), rare.join(" ")),
            body: "b".repeat(BODY_BYTES),
        }
    }
}

fn common_word(number: u64) -> String {
    format!("common{number}")
}

/// No word begins with another one.
fn rare_word(number: u64) -> String {
    format!("rare{number:05}")
}

enum Read {
    Get(u64),
    /// The newest page of an author.
    Page(u64),
    Range(u64),
    CountAll,
    NewestWithTotal,
    /// The newest page of these authors.
    Feed(Vec<u64>),
    StateAndAuthor(u8, u64),
    AuthorAndState(u64, u8),
    Words(String),
    /// All articles with a score.
    Scan(u32),
    CountState(u8),
}

/// The keys of the articles that a read has returned, and the result of its count.
#[derive(Default, PartialEq)]
struct Found {
    ids: Vec<u64>,
    count: u64,
}

/// Returns the read with this number, among so many articles.
type MakeRead = fn(u64, u64) -> Read;

const READS: [(&str, MakeRead); 12] = [
    ("get", |number, articles| Read::Get(random(number, 10, articles))),
    ("page", |number, _| Read::Page(author(number))),
    ("range", |number, articles| Read::Range(random(number, 10, articles - RANGE))),
    ("count of all", |_, _| Read::CountAll),
    ("newest with a total", |_, _| Read::NewestWithTotal),
    ("feed", |number, _| Read::Feed((0..FOLLOWED).map(|other| author(number * FOLLOWED + other)).collect())),
    ("state and author", |number, _| Read::StateAndAuthor(state(number), author(number))),
    ("author and state", |number, _| Read::AuthorAndState(author(number), state(number))),
    ("common and rare word", |number, _| Read::Words(words(number).join(" "))),
    ("rare and common word", |number, _| Read::Words(words(number).into_iter().rev().collect::<Vec<_>>().join(" "))),
    ("scan", |number, _| Read::Scan(random(number, 10, SCORES) as u32)),
    ("count of one state", |number, _| Read::CountState(state(number))),
];

fn author(number: u64) -> u64 {
    random(number, 11, AUTHORS)
}

fn state(number: u64) -> u8 {
    random(number, 12, STATES) as u8
}

fn words(number: u64) -> [String; 2] {
    [common_word(random(number, 13, COMMON_WORDS)), rare_word(random(number, 14, RARE_WORDS))]
}

pub(crate) async fn run(plan: &Plan) -> Result<()> {
    if plan.lists < 10 * AUTHORS {
        return Err(format!("`--lists` needs at least {} articles", 10 * AUTHORS).into());
    }
    let directory = plan.new_directory()?;
    let netabase = netabase::Articles::open(&directory.path().join("netabase")).await?;
    let sqlite = sqlite::Articles::open(&directory.path().join("sqlite"))?;

    let mut stored = 0;
    for articles in [plan.lists / 10, plan.lists] {
        netabase.add(stored..articles).await?;
        sqlite.add(stored..articles)?;
        stored = articles;

        println!(
            "{articles} articles: the time in Netabase, the time in SQLite, and the speed as a multiple of SQLite's"
        );
        for (name, make_read) in READS.into_iter().filter(|(name, _)| plan.has_row(name)) {
            let read = |number| make_read(number, articles);
            compare(plan, name, async |number| netabase.read(&read(number)).await, |number| sqlite.read(&read(number)))
                .await?;
        }
    }
    println!(
        "longest pause of a timer of 1 ms on the thread that scans: {:.1?}",
        netabase.longest_pause_during_scan().await?
    );
    netabase.close().await?;
    sales::run(plan, directory.path()).await?;
    tasks::run(plan, directory.path()).await
}

/// Checks that both systems give the same results, and prints their times.
async fn compare<T: Default + PartialEq>(
    plan: &Plan,
    name: &str,
    netabase: impl AsyncFn(u64) -> Result<T>,
    sqlite: impl Fn(u64) -> Result<T>,
) -> Result<()> {
    let mut is_empty = true;
    for number in 0..20 {
        let expected = sqlite(number)?;
        if netabase(number).await? != expected {
            return Err(format!("{name}: the systems return different results").into());
        }
        is_empty &= expected == T::default();
    }
    if is_empty {
        return Err(format!("{name}: no read has found anything").into());
    }

    let call = async |system, number| match system {
        0 => netabase(number).await.map(drop),
        _ => sqlite(number).map(drop),
    };
    print_row(name, median_times(plan.turns, TURN, call).await?);
    Ok(())
}
