//! The record types of each release.

use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Team {
    #[netabase(key)]
    pub id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Fax {
    #[netabase(key)]
    pub id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Badge {
    #[netabase(key)]
    pub id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user")]
pub struct User1 {
    #[netabase(key)]
    pub id: u64,
    #[netabase(unique)]
    pub login: u64,
    #[netabase(unique)]
    pub email: String,
    #[netabase(index)]
    pub phone: u64,
    #[netabase(index)]
    pub seen: u64,
    pub team: u64,
    #[netabase(references(Team, cascade))]
    pub guest_of: Option<u64>,
    pub room: u64,
    pub pager: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user")]
pub struct User2 {
    #[netabase(key)]
    pub id: u64,
    #[netabase(unique, renamed(2, from = "login"))]
    pub handle: u64,
    #[netabase(unique)]
    pub email: String,
    #[netabase(index)]
    pub phone: u64,
    #[netabase(index, retyped(2, from = u64, with = |seen| seen * 10, back = |seen| Some(seen / 10)))]
    pub seen: u64,
    #[netabase(references(Team, since = 2))]
    pub team: u64,
    #[netabase(references(Team, cascade))]
    pub guest_of: Option<u64>,
    pub room: u64,
    pub pager: u64,
    #[netabase(since = 2, index)]
    pub score: u64,
}

macro_rules! third_user {
    ($(#[$mistake:meta])? $name:ident) => {
        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(name = "user")]
        $(#[$mistake])?
        pub struct $name {
            #[netabase(key)]
            pub id: u64,
            #[netabase(unique, renamed(2, from = "login"))]
            pub handle: u64,
            #[netabase(unique(retired = 3), unique(lowercase, since = 3))]
            pub email: String,
            #[netabase(index(retired = 3), unique(since = 3))]
            pub phone: u64,
            #[netabase(index, retyped(2, from = u64, with = |seen| seen * 10, back = |seen| Some(seen / 10)))]
            pub seen: u64,
            #[netabase(references(Team, since = 2))]
            pub team: u64,
            #[netabase(references(Team, cascade))]
            pub guest_of: Option<u64>,
            pub room: u64,
            #[netabase(retired = 3)]
            #[serde(skip)]
            pub pager: u64,
            #[netabase(since = 2, index)]
            pub score: u64,
        }
    };
}

third_user!(User3);
third_user!(
    #[netabase(unique(name = "by_constant", with = constant, key_type = u8, since = 3))]
    MistakenUser3
);

fn constant(_: &MistakenUser3) -> Option<u8> {
    Some(0)
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user", version = 4, from = User3, into = User3)]
pub struct User4 {
    #[netabase(key)]
    pub id: u64,
    #[netabase(unique)]
    pub handle: u64,
    #[netabase(unique(lowercase))]
    pub email: String,
    #[netabase(unique)]
    pub phone: u64,
    #[netabase(index)]
    pub seen: u64,
    #[netabase(references(Team))]
    pub team: u64,
    #[netabase(references(Team, cascade))]
    pub guest_of: Option<u64>,
    pub room: u64,
    #[netabase(index)]
    pub score: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "user", version = 4, from = User3, into = User3)]
pub struct User5 {
    #[netabase(key)]
    pub id: u64,
    #[netabase(unique)]
    pub handle: u64,
    #[netabase(unique(lowercase))]
    pub email: String,
    #[netabase(unique)]
    pub phone: u64,
    #[netabase(index, retyped(5, from = u64))]
    pub seen: u128,
    #[netabase(references(Team, retired = 5), references(Team, cascade, since = 5))]
    pub team: u64,
    #[netabase(references(Team, cascade, retired = 5), references(Team, clear, since = 5))]
    pub guest_of: Option<u64>,
    #[netabase(index(since = 5))]
    pub room: u64,
    #[netabase(index)]
    pub score: u64,
}

/// `seen` changes from tenths of seconds to milliseconds. `phone` grows by 1, so its new key is the old key of another user.
macro_rules! convert_units {
    ($new:ident) => {
        impl From<User3> for $new {
            fn from(User3 { id, handle, email, phone, seen, team, guest_of, room, score, .. }: User3) -> Self {
                $new { id, handle, email, phone: phone + 1, seen: seen * 100, team, guest_of, room, score }
            }
        }

        impl From<$new> for User3 {
            fn from($new { id, handle, email, phone, seen, team, guest_of, room, score }: $new) -> Self {
                User3 { id, handle, email, phone: phone - 1, seen: seen / 100, team, guest_of, room, pager: 0, score }
            }
        }
    };
}

convert_units!(User4);
convert_units!(User5Version4);

#[derive(NetabaseSchema)]
pub enum Release1 {
    Team(Team),
    User(User1),
    Fax(Fax),
}

#[derive(NetabaseSchema)]
pub enum Release2 {
    Team(Team),
    User(User2),
    Fax(Fax),
    Badge(Badge),
}

/// A node refuses a client with a record type that it lacks. So the clients get `badge` one release later.
#[derive(NetabaseSchema)]
pub enum Release2Client {
    Team(Team),
    User(User2),
    Fax(Fax),
}

#[derive(NetabaseSchema)]
pub enum Release3 {
    Team(Team),
    User(User3),
    Fax(Fax),
    Badge(Badge),
}

/// A first attempt at release 3. Its check fails if there are two users.
#[derive(NetabaseSchema)]
pub enum MistakenRelease3 {
    Team(Team),
    User(MistakenUser3),
    Fax(Fax),
    Badge(Badge),
}

#[derive(NetabaseSchema)]
pub enum Release4 {
    Team(Team),
    User(User4),
    #[netabase(retired)]
    Fax(Fax),
    Badge(Badge),
}

#[derive(NetabaseSchema)]
pub enum Release5 {
    Team(Team),
    User(User5),
    #[netabase(retired)]
    Fax(Fax),
    Badge(Badge),
}
