//! A node with rules for clients stores in the log that its cluster has them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::cluster::Submitter;
use crate::command::Action;
use crate::consensus::Replica;
use crate::tasks::time;

const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) async fn require_rules(replica: Weak<Replica>, submitter: Arc<Submitter>) {
    while replica.upgrade().is_some_and(|replica| !replica.machine().requires_rules()) {
        if let Err(error) = Arc::clone(&submitter).submit(Action::RequireRules).await {
            tracing::debug!(%error, "cannot store yet that the cluster has rules for clients");
            time::sleep(RETRY_DELAY).await;
        }
    }
}
