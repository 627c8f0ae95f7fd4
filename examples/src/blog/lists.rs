//! The list pages: all articles with filters, the feed, the favourites and the tags.

use std::collections::HashMap;

use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::{Json, extract};
use futures::StreamExt;
use netabase::Referenced;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use crate::Db;
use crate::failure::Failure;
use crate::schema::{Article, Blog, Favourite, Follow, User};
use crate::users::Me;

pub(crate) const PAGE: usize = 20;

/// The parameters of each list of articles.
#[derive(Deserialize)]
pub(crate) struct Filters {
    tag: Option<String>,
    author: Option<String>,
    search: Option<String>,
    #[serde(default)]
    order: Order,
    #[serde(default)]
    offset: usize,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    #[default]
    Created,
    Edited,
}

#[derive(Serialize)]
pub(crate) struct List {
    articles: Vec<ShownArticle>,
    total: u64,
}

#[derive(Serialize)]
pub(crate) struct ShownArticle {
    id: u64,
    author: String,
    title: String,
    body: String,
    tags: Vec<String>,
    favourites: u64,
}

pub(crate) async fn articles(db: Db, extract::Query(filters): extract::Query<Filters>) -> Result<Json<List>, Failure> {
    list(&db, Article::all(), filters).await
}

pub(crate) async fn feed(
    db: Db,
    Me(me): Me,
    extract::Query(filters): extract::Query<Filters>,
) -> Result<Json<List>, Failure> {
    list(&db, feed_of(me), filters).await
}

/// Sends the newest articles of the feed as a server-sent event, and again whenever an article or a follow changes them.
pub(crate) async fn live_feed(db: Db, Me(me): Me) -> Result<impl IntoResponse, Failure> {
    let live = db.live(feed_of(me).reverse().limit(PAGE)).await?;
    let events = live.map(|articles| Event::default().json_data(&articles.map_err(axum::Error::new)?[..]));
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

/// Selects the articles of a reader and of the authors that the reader follows.
fn feed_of(reader: u64) -> Query<Article> {
    let followed = User::referred_by(Follow::by_author, Follow::prefix(reader));
    Article::by_author(matching(followed)).or(Article::by_author(reader))
}

pub(crate) async fn favourites(
    db: Db,
    Me(me): Me,
    extract::Query(filters): extract::Query<Filters>,
) -> Result<Json<List>, Failure> {
    let favourites = db.query(Favourite::prefix(me)).await?;
    list(&db, Article::range(any_of(favourites.iter().map(|favourite| favourite.article))), filters).await
}

/// Returns each tag with the number of its articles.
pub(crate) async fn tags(db: Db) -> Result<Json<Vec<(String, u64)>>, Failure> {
    Ok(Json(db.count_by(Article::by_tags(..)).await?))
}

/// The conditions can come in any order: the node chooses the index.
async fn list(db: &Netabase<Blog>, mut query: Query<Article>, filters: Filters) -> Result<Json<List>, Failure> {
    if let Some(tag) = filters.tag {
        query = query.and(Article::by_tags(tag));
    }
    if let Some(name) = filters.author {
        query = query.and(Article::by_author(matching(User::by_name(name))));
    }
    if let Some(words) = filters.search {
        query = query.and(Article::by_title(words));
    }
    if let Order::Edited = filters.order {
        query = query.order_by(Article::by_edited);
    }

    let total = db.count(query.clone()).await?;
    let articles = shown(db, query.reverse().offset(filters.offset).limit(PAGE)).await?;
    Ok(Json(List { articles, total }))
}

/// Reads articles with their authors and their numbers of favourites. That takes two calls for any number of articles.
pub(crate) async fn shown(db: &Netabase<Blog>, query: Query<Article>) -> Result<Vec<ShownArticle>, Failure> {
    let loaded = db.load(query.include::<User>(), None).await?;
    let favoured = Favourite::by_article(any_of(loaded.records.iter().map(|article| article.id)));
    let counts: HashMap<u64, u64> = db.count_by(favoured).await?.into_iter().collect();

    let show = |Article { id, author, title, body, tags, .. }| {
        let favourites = counts.get(&id).copied().unwrap_or(0);
        Ok(ShownArticle { id, author: name_of(author, &loaded.referenced)?, title, body, tags, favourites })
    };
    loaded.records.into_iter().map(show).collect()
}

pub(crate) fn name_of(user: u64, referenced: &Referenced) -> Result<String, Failure> {
    Ok(referenced.get_record::<User>(user)?.ok_or(Failure::NotFound)?.name)
}
