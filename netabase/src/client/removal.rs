//! The requests of a large removal. Each changes no record, and so can be repeated at any member.

use std::time::Duration;

use serde::de::DeserializeOwned;

use super::shared::Shared;
use crate::cluster::client_message::{Confirmed, Request};
use crate::cluster::{MarkedRemoval, Roots};
use crate::error::Result;
use crate::storage::Ticket;

/// The time grows with the number of records. Greetings detect a lost member much earlier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

impl Shared {
    pub(crate) async fn mark_removal(&self, roots: Roots) -> Result<MarkedRemoval> {
        if let Roots::Query(plan) = &roots {
            self.check_plan(plan)?;
        }
        let (applied, marked) = self.ask_patiently(|| Request::MarkRemoval { roots: roots.clone() }).await?;
        self.raise_seen_round(applied);
        Ok(marked)
    }

    pub(crate) async fn end_removal(&self, ticket: Ticket) -> Result<()> {
        let Confirmed { applied } = self.ask_patiently(|| Request::EndRemoval { seen: self.seen(), ticket }).await?;
        self.raise_seen_round(applied);
        Ok(())
    }

    async fn ask_patiently<T: DeserializeOwned>(&self, request: impl Fn() -> Request) -> Result<T> {
        self.read_within(ANSWER_TIMEOUT, request).await.map_err(|failure| self.read_error(failure))
    }
}
