//! The HTTP API, without sockets. `tests/http/run` uses it with curl, a generated client and schemathesis.

mod records;
mod rules;
mod user;
mod watches;

use netabase::{Counter, NetabaseSchema};
use netabase_tests::tracker::{Issue, Project, User};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key)]
    name: String,
    #[netabase(merge)]
    likes: Counter,
}

#[derive(NetabaseSchema)]
enum Records {
    Project(Project),
    User(User),
    Issue(Issue),
    Note(Note),
}

fn new_issue(project: u64, title: &str) -> Value {
    json!({"project": project, "parent": null, "assignee": null, "labels": ["bug"], "title": title, "priority": 1})
}

fn issue(id: u64, project: u64, title: &str) -> Value {
    let mut issue = new_issue(project, title);
    issue["id"] = id.into();
    issue
}
