//! Keeps clients from a node that lacks the rules of its cluster.

use tokio::sync::watch;

use crate::consensus::Replica;
use crate::error::Cause;

/// Whether a node must serve only admins. That can begin while it runs, when another node gets the first rules.
#[derive(Clone, Debug)]
pub(crate) struct MissingRules {
    /// `None` if the program has said what clients may do.
    cluster_has_rules: Option<watch::Receiver<bool>>,
}

impl MissingRules {
    /// For a node with `client_rules` or `without_client_rules`.
    pub(crate) const NEVER: MissingRules = MissingRules { cluster_has_rules: None };

    /// For a node with neither option.
    pub(crate) fn following(replica: &Replica) -> Self {
        MissingRules { cluster_has_rules: Some(replica.follow_rules()) }
    }

    pub(crate) fn are_missing(&self) -> bool {
        self.cluster_has_rules.as_ref().is_some_and(|has_rules| *has_rules.borrow())
    }

    /// Logs a warning once the rules are missing.
    pub(crate) async fn report(self) {
        let Some(mut cluster_has_rules) = self.cluster_has_rules else { return };
        if cluster_has_rules.wait_for(|has_rules| *has_rules).await.is_ok() {
            tracing::warn!(reason = %Cause::RulesMissing, "this node serves no users");
        }
    }
}
