//! Signing up, logging in, and following an author.

use std::time::{Duration, SystemTime};

use argon2::Argon2;
use axum::Json;
use axum::extract::{FromRequestParts, Path};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use crate::Db;
use crate::failure::Failure;
use crate::schema::{Blog, Follow, Login, User};

const LOGIN_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3_600);

/// The key of the user who has sent a request.
pub(crate) struct Me(pub(crate) u64);

impl FromRequestParts<Netabase<Blog>> for Me {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, db: &Netabase<Blog>) -> Result<Me, Failure> {
        let token = parts.headers.get(AUTHORIZATION).and_then(|header| header.as_bytes().strip_prefix(b"Bearer "));
        let token_hash = *blake3::hash(token.ok_or(Failure::NotLoggedIn)?).as_bytes();
        let login = db.get_record::<Login>(token_hash).await?;
        Ok(Me(login.ok_or(Failure::NotLoggedIn)?.user))
    }
}

#[derive(Deserialize)]
pub(crate) struct Credentials {
    name: String,
    password: String,
}

#[derive(Serialize)]
pub(crate) struct Token {
    token: String,
}

pub(crate) async fn sign_up(
    db: Db,
    Json(Credentials { name, password }): Json<Credentials>,
) -> Result<Json<Token>, Failure> {
    let salt = random()?;
    let password_hash = hash(password, salt).await?.into();
    let (_, user) = db.create_record(User { id: 0, name, salt, password_hash }).await?;
    new_login(&db, user.id).await
}

pub(crate) async fn log_in(
    db: Db,
    Json(Credentials { name, password }): Json<Credentials>,
) -> Result<Json<Token>, Failure> {
    let user = db.first(User::by_name(name)).await?.ok_or(Failure::NotLoggedIn)?;
    if hash(password, user.salt).await? != user.password_hash {
        return Err(Failure::NotLoggedIn);
    }
    new_login(&db, user.id).await
}

pub(crate) async fn follow(db: Db, Me(reader): Me, Path(name): Path<String>) -> Result<(), Failure> {
    let author = db.first(User::by_name(name)).await?.ok_or(Failure::NotFound)?;
    db.put_record(Follow { reader, author: author.id }).await?;
    Ok(())
}

pub(crate) async fn unfollow(db: Db, Me(reader): Me, Path(name): Path<String>) -> Result<(), Failure> {
    db.remove_records(Follow::by_reader(reader).and(Follow::by_author(matching(User::by_name(name))))).await?;
    Ok(())
}

async fn new_login(db: &Netabase<Blog>, user: u64) -> Result<Json<Token>, Failure> {
    let token = format!("{:032x}", u128::from_le_bytes(random()?));
    let token_hash = *blake3::hash(token.as_bytes()).as_bytes();
    db.insert_record(Login { token_hash, user, expires: SystemTime::now() + LOGIN_LIFETIME }).await?;
    Ok(Json(Token { token }))
}

/// Argon2id is slow on purpose, so it gets a thread of its own. A `blake3::Hash` compares in constant time.
async fn hash(password: String, salt: [u8; 16]) -> Result<blake3::Hash, Failure> {
    let hashed = tokio::task::spawn_blocking(move || {
        let mut hash = [0; 32];
        Argon2::default().hash_password_into(password.as_bytes(), &salt, &mut hash).map(|()| hash.into())
    });
    hashed.await.map_err(Failure::server)?.map_err(Failure::server)
}

fn random() -> Result<[u8; 16], Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Failure::server)?;
    Ok(bytes)
}
