//! The articles in one node of Netabase.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use super::{Fields, Found, PAGE, RANGE, Read};
use crate::Result;
use crate::systems::netabase::wait_for_flush;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Article {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    author: u64,
    #[netabase(index)]
    state: u8,
    #[netabase(filter)]
    score: u32,
    #[netabase(index(words))]
    title: String,
    body: String,
}

fn article(id: u64) -> Article {
    let Fields { id, author, state, score, title, body } = Fields::of(id);
    Article { id, author, state, score, title, body }
}

pub(super) struct Articles(Netabase<Article>);

impl Articles {
    pub(super) async fn open(path: &Path) -> Result<Articles> {
        Ok(Articles(Netabase::start().data_dir(path).await?))
    }

    pub(super) async fn add(&self, ids: Range<u64>) -> Result<()> {
        self.0.put_records(ids.map(article)).await?;
        wait_for_flush(&self.0).await
    }

    pub(super) async fn read(&self, read: &Read) -> Result<Found> {
        let newest = |query: Query<Article>| query.reverse().limit(PAGE);
        let query = match *read {
            Read::Get(id) => {
                let found = self.0.get_record::<Article>(id).await?;
                return Ok(Found { ids: found.iter().map(|article| article.id).collect(), count: 0 });
            }
            Read::CountAll => return self.count(Article::all()).await,
            Read::CountState(state) => return self.count(Article::by_state(state)).await,
            Read::NewestWithTotal => {
                return Ok(Found { ids: self.ids(newest(Article::all())).await?, ..self.count(Article::all()).await? });
            }
            Read::Page(author) => newest(Article::by_author(author)),
            Read::Range(first) => Article::range(first..first + RANGE),
            Read::Feed(ref authors) => newest(Article::by_author(any_of(authors.iter().copied()))),
            Read::StateAndAuthor(state, author) => Article::by_state(state).and(Article::by_author(author)),
            Read::AuthorAndState(author, state) => Article::by_author(author).and(Article::by_state(state)),
            Read::Words(ref words) => Article::by_title(words.as_str()).limit(PAGE),
            Read::Scan(score) => Article::by_score(score),
        };
        Ok(Found { ids: self.ids(query).await?, count: 0 })
    }

    async fn ids(&self, query: Query<Article>) -> Result<Vec<u64>> {
        Ok(self.0.query(query).await?.iter().map(|article| article.id).collect())
    }

    async fn count(&self, query: Query<Article>) -> Result<Found> {
        Ok(Found { ids: Vec::new(), count: self.0.count(query).await? })
    }

    /// Runs a scan and a timer on one `current_thread` runtime.
    pub(super) async fn longest_pause_during_scan(&self) -> Result<Duration> {
        let db = self.0.clone();
        let measure = async move {
            let mut last_tick = Instant::now();
            let mut longest = Duration::ZERO;
            let mut scan = db.count(Article::by_score(0));
            loop {
                let count = tokio::time::timeout(Duration::from_millis(1), &mut scan).await;
                longest = longest.max(std::mem::replace(&mut last_tick, Instant::now()).elapsed());
                if let Ok(count) = count {
                    return Ok(count.map(|_| longest)?);
                }
            }
        };
        let run = || tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(measure);
        tokio::task::spawn_blocking(run).await?
    }

    pub(super) async fn close(self) -> Result<()> {
        Ok(self.0.shutdown().await?)
    }
}
