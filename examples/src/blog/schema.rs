//! The records of the blog. Generated keys ascend, so the order of the keys is that of time.

use std::time::SystemTime;

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(NetabaseSchema)]
pub(crate) enum Blog {
    User(User),
    Login(Login),
    Follow(Follow),
    Article(Article),
    Favourite(Favourite),
    Comment(Comment),
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct User {
    #[netabase(key, generated)]
    pub(crate) id: u64,
    #[netabase(unique(lowercase))]
    pub(crate) name: String,
    pub(crate) salt: [u8; 16],
    pub(crate) password_hash: [u8; 32],
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "expires")]
pub(crate) struct Login {
    /// A copy of the database does not reveal the token.
    #[netabase(key)]
    pub(crate) token_hash: [u8; 32],
    #[netabase(references(User, cascade))]
    pub(crate) user: u64,
    pub(crate) expires: SystemTime,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Follow {
    #[netabase(key, references(User, cascade))]
    pub(crate) reader: u64,
    #[netabase(key, references(User, cascade))]
    pub(crate) author: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Article {
    #[netabase(key, generated)]
    pub(crate) id: u64,
    #[netabase(references(User, cascade))]
    pub(crate) author: u64,
    #[netabase(index(words))]
    pub(crate) title: String,
    pub(crate) body: String,
    #[netabase(index)]
    pub(crate) tags: Vec<String>,
    #[netabase(index)]
    pub(crate) edited: SystemTime,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Favourite {
    #[netabase(key, references(User, cascade))]
    pub(crate) reader: u64,
    #[netabase(key, references(Article, cascade))]
    pub(crate) article: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Comment {
    #[netabase(key, generated)]
    pub(crate) id: u64,
    #[netabase(references(Article, cascade))]
    pub(crate) article: u64,
    #[netabase(references(User, cascade))]
    pub(crate) author: u64,
    pub(crate) body: String,
}
