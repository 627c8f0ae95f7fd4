//! Indexes with several keys, generated keys, references, conditions, removals and live queries.

mod field_types;
mod groups;
mod indexes;
mod keys;
mod lists;
mod live;
mod long_reads;
mod meanings;
mod placeholders;
mod plans;
mod recomputing;
mod references;

use netabase::testing::Cluster;
use netabase::{Netabase, Result};
use netabase_tests::HandleKind;
use netabase_tests::tracker::{Issue, Project, Tracker};

/// Returns a cluster with the projects 1 and 2.
async fn tracker(kind: HandleKind) -> Result<(Cluster<Tracker>, Netabase<Tracker>)> {
    let cluster = Cluster::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_records([Project { id: 1 }, Project { id: 2 }]).await?;
    Ok((cluster, db))
}

fn issue(id: u64, project: u64) -> Issue {
    Issue { id, project, ..Issue::default() }
}

fn ids(issues: &[Issue]) -> Vec<u64> {
    issues.iter().map(|issue| issue.id).collect()
}
