//! One article: writing it, showing it, and marking it as a favourite.

use std::time::SystemTime;

use axum::Json;
use axum::extract::Path;
use netabase::prelude::*;
use serde::Deserialize;

use crate::Db;
use crate::failure::Failure;
use crate::lists::{ShownArticle, shown};
use crate::schema::{Article, Blog, Favourite};
use crate::users::Me;

#[derive(Deserialize)]
pub(crate) struct Draft {
    title: String,
    body: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Draft {
    fn into_article(self, id: u64, author: u64) -> Article {
        Article { id, author, title: self.title, body: self.body, tags: self.tags, edited: SystemTime::now() }
    }
}

/// Returns the key of the new article.
pub(crate) async fn create(db: Db, Me(author): Me, Json(draft): Json<Draft>) -> Result<Json<u64>, Failure> {
    let (_, article) = db.create_record(draft.into_article(0, author)).await?;
    Ok(Json(article.id))
}

pub(crate) async fn show(db: Db, Path(id): Path<u64>) -> Result<Json<ShownArticle>, Failure> {
    shown(&db, Article::range(id..=id)).await?.pop().map(Json).ok_or(Failure::NotFound)
}

pub(crate) async fn edit(db: Db, Me(author): Me, Path(id): Path<u64>, Json(draft): Json<Draft>) -> Result<(), Failure> {
    check_author(&db, id, author).await?;
    // Unlike a put, this cannot bring back an article that was removed in the meantime.
    let edited = draft.into_article(id, author);
    db.update_record::<Article>(id, move |article| article.clone_from(&edited)).await?.ok_or(Failure::NotFound)?;
    Ok(())
}

/// The cascades remove its comments and favourites.
pub(crate) async fn remove(db: Db, Me(author): Me, Path(id): Path<u64>) -> Result<(), Failure> {
    check_author(&db, id, author).await?;
    db.remove_record::<Article>(id).await?;
    Ok(())
}

/// The reference refuses an article that does not exist.
pub(crate) async fn favour(db: Db, Me(reader): Me, Path(article): Path<u64>) -> Result<(), Failure> {
    db.put_record(Favourite { reader, article }).await?;
    Ok(())
}

pub(crate) async fn unfavour(db: Db, Me(reader): Me, Path(article): Path<u64>) -> Result<(), Failure> {
    db.remove_record::<Favourite>((reader, article)).await?;
    Ok(())
}

/// An article never changes its author, so this needs no transaction with the write that follows.
async fn check_author(db: &Netabase<Blog>, id: u64, author: u64) -> Result<(), Failure> {
    let article = db.get_record::<Article>(id).await?.ok_or(Failure::NotFound)?;
    if article.author == author { Ok(()) } else { Err(Failure::NotTheAuthor) }
}
