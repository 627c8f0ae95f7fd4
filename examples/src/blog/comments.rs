//! The comments of an article, and those that an author has received. They come in pages with tokens.

use axum::Json;
use axum::extract::{self, Path};
use netabase::PageToken;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use crate::Db;
use crate::failure::Failure;
use crate::lists::{PAGE, name_of};
use crate::schema::{Article, Blog, Comment, User};
use crate::users::Me;

#[derive(Deserialize)]
pub(crate) struct Draft {
    body: String,
}

#[derive(Deserialize)]
pub(crate) struct Paging {
    page: Option<PageToken>,
}

#[derive(Serialize)]
pub(crate) struct Comments {
    comments: Vec<ShownComment>,
    /// The token for `?page=…`.
    next: Option<PageToken>,
}

#[derive(Serialize)]
struct ShownComment {
    id: u64,
    article: u64,
    author: String,
    body: String,
}

/// Returns the key of the new comment.
pub(crate) async fn create(
    db: Db,
    Me(author): Me,
    Path(article): Path<u64>,
    Json(Draft { body }): Json<Draft>,
) -> Result<Json<u64>, Failure> {
    let (_, comment) = db.create_record(Comment { id: 0, article, author, body }).await?;
    Ok(Json(comment.id))
}

pub(crate) async fn remove(db: Db, Me(author): Me, Path(id): Path<u64>) -> Result<(), Failure> {
    let removed = db.remove_records(Comment::range(id..=id).and(Comment::by_author(author))).await?;
    if removed == 1 { Ok(()) } else { Err(Failure::NotFound) }
}

pub(crate) async fn list(
    db: Db,
    Path(article): Path<u64>,
    extract::Query(paging): extract::Query<Paging>,
) -> Result<Json<Comments>, Failure> {
    page(&db, Comment::by_article(article), paging).await
}

/// Returns the comments of others on the articles of this user, the newest first.
pub(crate) async fn replies(
    db: Db,
    Me(me): Me,
    extract::Query(paging): extract::Query<Paging>,
) -> Result<Json<Comments>, Failure> {
    let replies = Comment::by_article(matching(Article::by_author(me))).and_not(Comment::by_author(me));
    page(&db, replies.reverse(), paging).await
}

async fn page(db: &Netabase<Blog>, query: Query<Comment>, paging: Paging) -> Result<Json<Comments>, Failure> {
    let loaded = db.load(query.include::<User>().limit(PAGE), paging.page).await?;
    let show = |Comment { id, article, author, body }| {
        Ok(ShownComment { id, article, author: name_of(author, &loaded.referenced)?, body })
    };
    let comments = loaded.records.into_iter().map(show).collect::<Result<_, Failure>>()?;
    Ok(Json(Comments { comments, next: loaded.next }))
}
