//! Finds and replaces the plan in the request of a client.

use super::client_message::{Execute, IsRemovable, Load, MarkRemoval, RemoveEventual, Request, StepPage, Watch};
use super::removal_message::Roots;
use crate::schema::Plan;

/// The pattern of each request with a plan.
macro_rules! with_plan {
    ($plan:ident) => {
        Request::Execute(Execute { plan: $plan, .. })
            | Request::Load(Load { plan: $plan, .. })
            | Request::Watch(Watch { plan: $plan, .. })
            | Request::StepPage(StepPage { plan: $plan, .. })
            | Request::IsRemovable(IsRemovable { plan: $plan })
            | Request::RemoveEventual(RemoveEventual { plan: $plan, .. })
            | Request::MarkRemoval(MarkRemoval { roots: Roots::Query($plan) })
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
