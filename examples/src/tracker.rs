//! An issue tracker for several tenants: generated keys, references, labels, word search, conditions, live queries and removals.
//! The guide "Model your data" explains it.
//!
//! Run it with `cargo run -p netabase-examples --bin tracker`.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Tenant {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(unique(lowercase))]
    name: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_email", fields(tenant, lowercase(email))))]
pub(crate) struct User {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Tenant, cascade))]
    tenant: u64,
    email: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Project {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Tenant, cascade))]
    tenant: u64,
    name: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[allow(clippy::duplicated_attributes, reason = "a field may be in two indexes")]
#[netabase(index(name = "by_label", fields(project, labels)))]
#[netabase(index(name = "by_title", fields(project, words(title))))]
#[netabase(index(name = "by_open", with = Issue::open_key, key_type = (u64, u8)))]
pub(crate) struct Issue {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Project, cascade))]
    project: u64,
    #[netabase(references(User))]
    assignee: Option<u64>,
    title: String,
    labels: Vec<String>,
    #[netabase(filter)]
    priority: u8,
    #[netabase(filter)]
    closed: bool,
}

impl Issue {
    /// Closed issues are not in this index.
    fn open_key(&self) -> Option<(u64, u8)> {
        (!self.closed).then_some((self.project, self.priority))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Comment {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Issue, cascade))]
    issue: u64,
    text: String,
}

#[derive(NetabaseSchema)]
pub(crate) enum Tracker {
    Tenant(Tenant),
    User(User),
    Project(Project),
    Issue(Issue),
    Comment(Comment),
}

#[derive(Debug, thiserror::Error)]
enum TrackerError {
    #[error("every open issue has an assignee")]
    NothingToDo,
    #[error(transparent)]
    Database(#[from] Error),
}

/// Assigns the most urgent open issue without an assignee, and leaves a comment.
async fn take_next(db: &Netabase<Tracker>, project: u64, user: u64) -> Result<Issue, TrackerError> {
    let taken = db.try_transaction(async |tx| {
        let urgent = Issue::by_open(leading(project)).reverse().and(Issue::by_assignee(None));
        let issue = Issue { assignee: Some(user), ..tx.first(urgent).await?.ok_or(TrackerError::NothingToDo)? };
        tx.put_record(issue.clone())?;
        tx.create_record(Comment { id: 0, issue: issue.id, text: "I take this one.".into() }).await?;
        Ok(issue)
    });
    taken.await.map(|(_, issue)| issue)
}

fn show(what: &str, issues: &[Issue]) {
    let titles: Vec<_> = issues.iter().map(|issue| format!("#{} {}", issue.id, issue.title)).collect();
    println!("{what}: {}", titles.join(", "));
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let db = Netabase::<Tracker>::start().data_dir(directory.path()).await?;

    let (_, Tenant { id: tenant, .. }) = db.create_record(Tenant { id: 0, name: "Acme".into() }).await?;
    let (_, user) = db.create_record(User { id: 0, tenant, email: "dev@example.org".into() }).await?;
    let twice = db.create_record(User { id: 0, tenant, email: "DEV@example.org".into() }).await;
    println!("the same address again: {}", twice.err().ok_or("it was stored twice")?);
    let (_, Project { id: project, .. }) = db.create_record(Project { id: 0, tenant, name: "Shop".into() }).await?;

    let mut newest = db.live(Issue::by_project(project).and(Issue::by_closed(false)).reverse().limit(2)).await?;
    for (title, labels, priority) in [
        ("Crash at start", ["bug", "startup"], 3),
        ("Café menu loads slowly", ["bug", "speed"], 1),
        ("Start page needs a search box", ["idea", "startup"], 2),
    ] {
        let (title, labels) = (title.into(), labels.map(String::from).into());
        db.create_record(Issue { project, title, labels, priority, ..Issue::default() }).await?;
    }
    show("the newest, live", &newest.next().await.ok_or("the node has stopped")??);

    show("bugs", &db.query(Issue::by_label((project, "bug"))).await?);
    show("urgent bugs", &db.query(Issue::by_label((project, "bug")).and(Issue::by_priority(2..))).await?);
    show("labels with s", &db.query(Issue::by_label(leading(project).then(starts_with("s")))).await?);
    show("found by \"cafe slo\"", &db.query(Issue::by_title((project, "cafe slo"))).await?);
    show("open, priority 2 or more", &db.query(Issue::by_open(leading(project).then(2..))).await?);
    let labels: Vec<((u64, String), u64)> = db.count_by(Issue::by_label(leading(project))).await?;
    println!("issues per label: {labels:?}");
    println!("{}", db.explain(Issue::by_priority(3)).await?);

    let taken = take_next(&db, project, user.id).await?;
    show("taken", &[taken]);
    let refused = db.remove_record::<User>(user.id).await;
    println!("removing the assignee: {}", refused.err().ok_or("the user was removed")?);

    let old =
        move |id| Issue { id, project, title: format!("Old issue {id}"), closed: id % 2 == 0, ..Issue::default() };
    db.put_records((100..2_100).map(old)).await?;
    show("the newest, live", &newest.next().await.ok_or("the node has stopped")??);
    let removed = db.remove_records(Issue::by_project(project).and(Issue::by_closed(true))).await?;
    println!("removed {removed} closed issues");
    db.remove_record::<Tenant>(tenant).await?;
    println!("after removing the tenant, {} issues are left", db.count(Issue::all()).await?);
    Ok(db.shutdown().await?)
}
