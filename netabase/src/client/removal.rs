//! The requests of a large removal. Each changes no record, and so can be repeated at any member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::older_member::select_among;
use super::read::MemberReader;
use super::shared::Shared;
use crate::cluster::client_message::Age;
use crate::cluster::client_message::{EndRemoval, MarkRemoval};
use crate::cluster::rpc::Rpc;
use crate::cluster::{MarkedRemoval, Roots};
use crate::error::{Error, Result};
use crate::schema::{After, Plan, Selector};
use crate::storage::Ticket;

/// The time grows with the number of records. Greetings detect a lost member much earlier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// The most bytes of keys that fit into one request, whatever the limits of the member are.
const SELECTED_BYTES_MAX: usize = 3 << 20;

impl Shared {
    pub(crate) async fn mark_removal(self: &Arc<Self>, roots: Roots) -> Result<MarkedRemoval> {
        let Roots::Query(plan) = &roots else { return self.mark_at_member(&roots).await };
        plan.check_parts()?;
        match self.mark_at_member(&roots).await {
            Err(error) => self.mark_selected(plan, error).await,
            marked => marked,
        }
    }

    /// Selects the records here, if the plan has failed because the member's index has other keys. Otherwise returns the error.
    async fn mark_selected(self: &Arc<Self>, plan: &Plan, error: Error) -> Result<MarkedRemoval> {
        let Some(vtable) = self.scannable(plan, &error) else { return Err(error) };
        let selector = Selector::new(plan, vtable)?;
        let reader = MemberReader { shared: Arc::clone(self), age: Age::Linearizable };
        let mut selected = reader.query(plan.clone()).await?;

        // Each repetition has fewer records.
        loop {
            let keys = selected.iter().map(|value| selector.key_of(value)).collect::<Result<Vec<_>>>()?;
            if keys.iter().map(|key| size_of::<u32>() + key.len()).sum::<usize>() > SELECTED_BYTES_MAX {
                return Err(error);
            }
            let roots = Roots::Selected(plan.record, keys.iter().cloned().map(Bytes::from).collect());
            let marked = self.mark_at_member(&roots).await?;
            let MarkedRemoval::Marked { ticket, .. } = marked else { return Ok(marked) };

            // A record may have left the query before its mark locked it.
            let locked: Vec<Bytes> = reader.get_all(plan.record, keys).await?.into_iter().flatten().collect();
            let locked_count = locked.len();
            let after = plan.after.clone().filter(|after| matches!(after, After::Row { .. }));
            selected = select_among(locked, &Plan { after, offset: 0, ..plan.clone() }, vtable)?;
            if selected.len() == locked_count {
                return Ok(marked);
            }
            self.end_removal(ticket).await?;
        }
    }

    async fn mark_at_member(&self, roots: &Roots) -> Result<MarkedRemoval> {
        Ok(self.see(self.ask_patiently(MarkRemoval { roots: roots.clone() }).await?))
    }

    pub(crate) async fn end_removal(&self, ticket: Ticket) -> Result<()> {
        self.raise_seen_round(self.ask_patiently(EndRemoval { ticket }).await?);
        Ok(())
    }

    async fn ask_patiently<R: Rpc>(&self, request: R) -> Result<R::Reply> {
        self.read_within(ANSWER_TIMEOUT, request).await.map_err(|failure| self.read_error(failure))
    }
}
