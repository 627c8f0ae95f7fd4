//! The issues in one node of Netabase.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{Fields, Index, PAGE, PROJECTS, Page, label, word};
use crate::Result;
use crate::systems::netabase::wait_for_flush;

#[derive(Clone, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_project", fields(project, priority)))]
struct Issue {
    #[netabase(key)]
    id: u64,
    project: u64,
    priority: u8,
    #[netabase(index)]
    labels: Vec<String>,
    #[netabase(index(words))]
    title: String,
}

fn issue(id: u64) -> Issue {
    let fields @ Fields { project, priority, labels, .. } = Fields::of(id);
    Issue { id, project, priority, labels: labels.map(label).into(), title: fields.title() }
}

pub(super) struct Issues {
    db: Netabase<Issue>,
    next_id: AtomicU64,
}

impl Issues {
    pub(super) async fn open(path: &Path) -> Result<Issues> {
        Ok(Issues { db: Netabase::start().data_dir(path).await?, next_id: AtomicU64::new(1 << 40) })
    }

    pub(super) async fn add(&self, ids: Range<u64>) -> Result<()> {
        self.db.put_records(ids.map(issue)).await?;
        wait_for_flush(&self.db).await
    }

    pub(super) async fn page(&self, Page { index, value, after }: Page) -> Result<Vec<u64>> {
        let (query, last) = match index {
            Index::Label => (Issue::by_labels(label(value)), Issue { labels: vec![label(value)], ..Issue::default() }),
            Index::ProjectAndPriority => {
                (Issue::by_project(leading(value)), Issue { project: value, ..Issue::default() })
            }
            Index::Word => (Issue::by_title(word(value)), Issue { title: word(value), ..Issue::default() }),
        };
        let query = match after {
            Some(id) => query.after_record(&Issue { id, ..last }),
            None => query,
        };
        Ok(self.db.query(query.limit(PAGE)).await?.iter().map(|issue| issue.id).collect())
    }

    /// Stores new issues of one project until `is_over`. Returns the sorted times of the puts.
    async fn put(&self, project: u64, is_over: impl Fn(Duration) -> bool) -> Result<Vec<Duration>> {
        let (began, mut times) = (Instant::now(), Vec::new());
        while !is_over(began.elapsed()) {
            let (issue, sent) = (issue(self.next_id.fetch_add(1, Ordering::Relaxed)), Instant::now());
            self.db.put_record(Issue { project, priority: u8::MAX, ..issue }).await?;
            times.push(sent.elapsed());
        }
        times.sort_unstable();
        Ok(times)
    }

    pub(super) async fn measure_live_queries(&self, turns: usize) -> Result<()> {
        println!("median time of a put, and results of live queries for each put");
        let mut medians = [const { Vec::new() }; 3];
        let cases = [
            ("no live query", 0, 0),
            ("1,000, of which it affects none", PROJECTS, PROJECTS),
            ("1,000, of which it affects one", PROJECTS, 0),
        ];
        for (case, (_, queries, project)) in (0..turns).flat_map(|_| cases.into_iter().enumerate()) {
            let (results, mut readers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
            for project in 0..queries {
                let mut live = self.db.live(Issue::by_project(leading(project)).reverse().limit(PAGE)).await?;
                live.next().await.transpose()?;
                let results = Arc::clone(&results);
                readers.spawn(async move {
                    while let Some(Ok(_)) = live.next().await {
                        results.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let times = self.put(project, |time| time > Duration::from_secs(1)).await?;
            medians[case].push((times[times.len() / 2], results.load(Ordering::Relaxed) * 100 / times.len() as u64));
            readers.shutdown().await;
        }
        for ((name, ..), mut medians) in cases.into_iter().zip(medians) {
            medians.sort_unstable();
            let (time, percent) = medians[medians.len() / 2];
            println!("  {name:<32} {time:>10.1?} {percent:>4}%");
        }
        Ok(())
    }

    pub(super) async fn measure_removal(self) -> Result<()> {
        let p99 = |times: &[Duration]| times[times.len() * 99 / 100];
        let usual = self.put(PROJECTS, |time| time > Duration::from_secs(20)).await?;
        let began = Instant::now();
        let removal = tokio::spawn(self.db.remove_records(Issue::by_project(..(PROJECTS / 10, 0))));
        let during = self.put(PROJECTS, |_| removal.is_finished()).await?;
        println!("removed {} issues by query in {:.1?}", removal.await??, began.elapsed());
        println!("  p99 of other puts: {:.1?} before, {:.1?} meanwhile", p99(&usual), p99(&during));
        Ok(self.db.shutdown().await?)
    }
}
