//! Finds and replaces the plan in the request of a client.

use super::client_message::{Read, Request, Step, WatchRequest};
use super::removal_message::Roots;
use super::tool_message::ToolRequest;
use crate::schema::Plan;

/// The pattern of each request with a plan.
macro_rules! with_plan {
    ($plan:ident) => {
        Request::Read { read: Read::Page { plan: $plan } | Read::Count { plan: $plan }, .. }
            | Request::Read { read: Read::Keys { plan: $plan } | Read::Removable { plan: $plan }, .. }
            | Request::Read { read: Read::Groups { plan: $plan, .. } | Read::Load { plan: $plan, .. }, .. }
            | Request::Read { read: Read::Explain { plan: $plan } | Read::Totals { plan: $plan }, .. }
            | Request::Watch { plan: $plan, .. }
            | Request::Follow { watch: WatchRequest { plan: $plan, .. }, .. }
            | Request::Transact { step: Step::Page { plan: $plan } | Step::NotedPage { plan: $plan }, .. }
            | Request::Remove { plan: $plan, .. }
            | Request::MarkRemoval { roots: Roots::Query($plan) }
            | Request::Tool(ToolRequest::Entries { plan: $plan, .. })
    };
}

impl Request {
    pub(crate) fn plan(&self) -> Option<&Plan> {
        if let with_plan!(plan) = self { Some(plan) } else { None }
    }

    /// Completes a plan that has come over the network.
    #[cfg(feature = "paxos")]
    pub(crate) fn find_referrers(&mut self, catalog: &crate::schema::Catalog) {
        if let with_plan!(plan) = self {
            crate::schema::Condition::find_referrers(&mut plan.conditions, &|record| catalog.record(record));
        }
    }

    /// Keeps the plan if `other` is `None`.
    pub(crate) fn with_plan(mut self, other: Option<Plan>) -> Request {
        if let (with_plan!(plan), Some(other)) = (&mut self, other) {
            *plan = other;
        }
        self
    }
}
