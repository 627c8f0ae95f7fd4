//! An app whose login reads the teams of a user. Orders are agreed, and notes are eventually consistent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netabase::http::Api;
use netabase::testing::Cluster;
use netabase::{ClientRules, Error, NetabaseSchema, Record as _, Result, ScopeAccess};
pub(super) use netabase_tests::boards::Note;
use serde::{Deserialize, Serialize};

use crate::users::way::Http;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "until_ms")]
pub(super) struct Member {
    #[netabase(key)]
    pub(super) user: String,
    #[netabase(key)]
    pub(super) team: String,
    pub(super) until_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Order {
    #[netabase(key)]
    pub(super) board: String,
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) text: String,
}

#[derive(NetabaseSchema)]
pub(super) enum App {
    Member(Member),
    Order(Order),
    Note(Note),
}

pub(super) fn member(user: &str, team: &str) -> Member {
    Member { user: user.to_owned(), team: team.to_owned(), until_ms: None }
}

pub(super) fn order(team: &str, id: u64, text: &str) -> Order {
    Order { board: team.to_owned(), id, text: text.to_owned() }
}

#[derive(Default)]
pub(super) struct Logins {
    pub(super) calls: AtomicU64,
    pub(super) are_failing: AtomicBool,
}

/// A token is the name of its user. One without a team is refused.
pub(super) fn rules(logins: &Arc<Logins>) -> ClientRules<App, Vec<String>> {
    let logins = Arc::clone(logins);
    ClientRules::<App, Vec<String>>::new_with(move |token, records| {
        logins.calls.fetch_add(1, Ordering::Relaxed);
        if logins.are_failing.load(Ordering::Relaxed) {
            return Err(Error::Timeout);
        }
        let teams = Vec::from_iter(records.query(Member::prefix(token))?.into_iter().map(|member| member.team));
        Ok((!teams.is_empty()).then_some(teams))
    })
    .allow_reads::<Order>(|teams, order| teams.contains(&order.board))
    .allow_writes::<Order>(|teams, before, after| before.or(after).is_some_and(|it| teams.contains(&it.board)))
    .allow_scopes(|teams, team: &String, _| {
        Ok(if teams.contains(team) { ScopeAccess::Write } else { ScopeAccess::None })
    })
    .allow_writes::<Note>(|_, before, after| before.or(after).is_some())
}

pub(super) fn http(cluster: &Cluster<App>, node: usize, token: &str) -> Result<Http> {
    Ok(Http { router: Api::new(cluster.node(node).json()?).with_client_rules()?.router()?, token: token.to_owned() })
}
