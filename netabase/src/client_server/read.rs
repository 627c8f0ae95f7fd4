//! Reads for clients, from the newest view or from a leased one.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::access::{Access, Client};
use super::lease::Lease;
use super::limited::{readable_count, readable_rows, readable_rows_for_watches};
use super::serve::{ClientRequestHandler, stopping_error};
use super::upgrading::{convert_answer, convert_selected};
use super::vtables::{record_vtable, vtable};
use crate::cluster::Round;
use crate::cluster::client_message::{
    Count, Hash, LeaseRef, PAGE_BYTES, Page, PageWithTargets, RecordedCall, ServerError, Values,
};
use crate::command::RequestId;
use crate::error::Error;
use crate::eventual::check_not_stuck;
use crate::machine::{last_number, recorded};
use crate::read::{LoadPlan, long};
use crate::schema::{IndexId, KeyForm, Plan, RecordId, RecordVtable};
use crate::storage::{Group, PageKeys, Pages, Row, RowsExt, View, as_written, groups};
use crate::tasks::time::Instant;

/// How a get returns an eventually consistent record of an earlier version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueForm {
    Converted,
    AsWritten,
}

impl ClientRequestHandler {
    /// Returns the view from which to read records of this type.
    async fn view(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        vtable: &RecordVtable,
    ) -> Result<View, ServerError> {
        let Some(lease_ref) = lease_ref else { return self.view_of(vtable, seen).await };
        let newest = if lease_ref.new { Some(self.view_of(vtable, seen).await?) } else { None };
        let make = || Lease::View(newest.unwrap_or_else(|| self.parts.views.view()));
        match self.leases.borrow_mut().find(Instant::now(), client.peer, lease_ref, make)? {
            Lease::View(view) => Ok(view.clone()),
            Lease::TransactionRun(_) => Err(ServerError::malformed("the lease belongs to a transaction")),
        }
    }

    pub(super) async fn get(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        record: RecordId,
        keys: &[Bytes],
        form: ValueForm,
    ) -> Result<Values, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let view = self.view(client, seen, lease_ref, vtable).await?;
        self.get_in(&view, client, record, keys, form)
    }

    /// Returns the values of as many keys as fit into a page.
    fn get_in(
        &self,
        view: &View,
        client: &Client,
        record: RecordId,
        keys: &[Bytes],
        form: ValueForm,
    ) -> Result<Values, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let older_version = client.older_version(record, vtable)?.filter(|_| vtable.eventual);
        let needs_written = form == ValueForm::AsWritten || older_version.is_some();
        let (mut values, mut bytes) = (Vec::new(), 0);
        for key in keys {
            let value = view.record(record, vtable, key)?.map(|(_, value)| value);
            // No read rule can be asked about a stuck record, so its existence stays hidden from users.
            if value.is_none() && client.access.is_unlimited() {
                match check_not_stuck(view, record, vtable, key) {
                    // The keys may belong to different callers, so only the first one of a request fails.
                    Err(_) if !values.is_empty() => break,
                    checked => checked?,
                }
            }
            let mut value = value.filter(|value| client.access.may_read(record, value));
            if needs_written {
                value = value.map(|stored| as_written(view, record, vtable, key, stored)).transpose()?;
            }
            if let Some(version) = older_version {
                value = value.and_then(|written| self.older_clients.borrow_mut().convert(vtable, &written, version));
            }
            bytes += value.as_ref().map_or(1, |value| value.len());
            values.push(value);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        if !needs_written {
            convert_answer(view, client, (record, vtable), values.iter_mut().flatten())?;
        }
        Ok(Values { applied: applied(view, vtable), values })
    }

    pub(super) async fn page(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        plan: Plan,
    ) -> Result<Page, ServerError> {
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        let view = self.view(client, seen, lease_ref, newest).await?;
        self.page_in(view, client, plan).await
    }

    async fn page_in(&self, mut view: View, client: &Client, plan: Plan) -> Result<Page, ServerError> {
        let vtable = vtable(&self.parts.catalog, &view, &plan, client)?;
        let watches = if vtable.scope.is_some() { self.watches.borrow().of_client(client.peer) } else { Vec::new() };
        let reader = client.clone();
        let read = move |view: &View| {
            let (mut values, next) = if reader.access.is_unlimited() {
                let mut pages = Pages::of(plan.clone());
                let values = pages.read(view, vtable).into_iter().map(|row| Ok(row?.value));
                (values.collect::<Result<Vec<_>, Error>>()?, pages.next().cloned())
            } else {
                let (rows, has_more) = readable_rows_for_watches(view, &plan, vtable, &reader.access, &watches)?;
                let next = rows.last().filter(|_| has_more).map(Row::place);
                (rows.into_iter().map(|row| row.value).collect(), next)
            };
            let converted = convert_selected(view, &reader, (&plan, vtable), &mut values);
            Ok(converted.map(|()| Page { applied: applied(view, vtable), values, next }))
        };

        // The rules of the application may take any time.
        if client.access.is_unlimited()
            && let Some(page) = long::briefly(&mut view, &read)
        {
            return page?;
        }
        read_long(self.long_read_permit().await?, view, read).await?
    }

    pub(super) async fn page_with_targets(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        links: &[(IndexId, RecordId)],
    ) -> Result<PageWithTargets, ServerError> {
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        if newest.eventual || links.len() > newest.indexes.len() {
            return Err(ServerError::malformed("the record type lacks these references"));
        }
        let view = self.view_of(newest, seen).await?;
        let page = self.page_in(view.clone(), client, plan.clone()).await?;

        // The client gets the others itself, also those of an index that has another name here.
        let mut targets = Vec::new();
        let mut bytes = page.values.iter().map(Bytes::len).sum::<usize>();
        for &(index, record) in links {
            let Ok(keys) = LoadPlan::keys_in(&plan, newest, index, &page.values) else { break };
            bytes += keys.iter().map(Vec::len).sum::<usize>();
            if page.next.is_some() || bytes >= PAGE_BYTES || record_vtable(&self.parts.catalog, record)?.eventual {
                break;
            }

            let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
            let values = self.get_in(&view, client, record, &keys, ValueForm::Converted)?.values;
            bytes += values.iter().flatten().map(Bytes::len).sum::<usize>();
            targets.push((record, keys, values));
        }
        Ok(PageWithTargets { page, targets })
    }

    pub(super) async fn recorded(&self, seen: Round, id: RequestId) -> Result<RecordedCall, ServerError> {
        let view = self.view_since(seen).await?;
        Ok(RecordedCall { applied: view.applied(), recorded: recorded(&view, id)? })
    }

    /// The number could be the key of a hidden record, so a user of the rules gets 0.
    pub(super) async fn last_number(&self, client: &Client, seen: Round, record: RecordId) -> Result<u64, ServerError> {
        let view = self.view_since(seen).await?;
        Ok(if client.access.is_unlimited() { last_number(&view, record)? } else { 0 })
    }

    pub(super) fn newest_version(&self, record: RecordId) -> Result<u8, ServerError> {
        Ok(record_vtable(&self.parts.catalog, record)?.version)
    }

    pub(super) async fn count(&self, client: &Client, seen: Round, plan: Plan) -> Result<Count, ServerError> {
        let (applied, count) = self.read_plan(client, seen, plan, readable_count).await?;
        Ok(Count { applied, count })
    }

    pub(super) async fn keys(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
    ) -> Result<(Round, PageKeys), ServerError> {
        self.read_plan(client, seen, plan, |view, plan, vtable, access| {
            let (rows, has_more) = readable_rows(view, plan, vtable, access)?;
            let next = rows.last().filter(|_| has_more).map(Row::place);
            Ok((rows.iter().map(|row| (row.place(), row.round)).collect(), next))
        })
        .await
    }

    pub(super) async fn groups(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        form: KeyForm,
    ) -> Result<(Round, Vec<Group>), ServerError> {
        self.read_plan(client, seen, plan, move |view, plan, vtable, access| {
            groups(view, (plan, vtable), &form, |group| readable_count(view, group, vtable, access))
        })
        .await
    }

    /// Reads on another thread, and few at a time, since this may read every selected row.
    pub(super) async fn read_plan<T: Send + 'static>(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        read: impl FnOnce(&View, &Plan, &RecordVtable, &Access) -> Result<T, Error> + Send + 'static,
    ) -> Result<(Round, T), ServerError> {
        let permit = self.long_read_permit().await?;
        let view = self.view_of(record_vtable(&self.parts.catalog, plan.record)?, seen).await?;
        let (vtable, access) = (vtable(&self.parts.catalog, &view, &plan, client)?, client.access.clone());
        Ok((applied(&view, vtable), read_long(permit, view, move |view| read(view, &plan, vtable, &access)).await?))
    }

    pub(super) async fn hash(&self, client: &Client, seen: Round) -> Result<Hash, ServerError> {
        if !client.access.is_unlimited() {
            return Err(ServerError::NotAuthorized {
                reason: "the hash covers all records, and the rules limit what this client may read".into(),
            });
        }
        let permit = self.long_read_permit().await?;
        let view = self.view_since(seen).await?;
        let state = Arc::clone(&self.parts.replica).machine().state();
        let applied = state.applied();
        Ok(Hash { applied, hash: read_long(permit, view, move |_| state.hash()).await?.into() })
    }

    async fn long_read_permit(&self) -> Result<OwnedSemaphorePermit, ServerError> {
        Arc::clone(&self.long_reads).acquire_owned().await.map_err(|_| stopping_error())
    }
}

/// Reads on another thread, which holds the permit until it is done.
async fn read_long<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    view: View,
    read: impl FnOnce(&View) -> Result<T, Error> + Send + 'static,
) -> Result<T, ServerError> {
    let read = long::patiently(view, move |view| {
        let _permit = permit;
        Ok(read(view))
    });
    Ok(read.await.map_err(|_| stopping_error())??)
}

/// Returns the round of the view, for the client to remember. Eventually consistent records have none: each member numbers
/// its own batches.
fn applied(view: &View, vtable: &RecordVtable) -> Round {
    if vtable.eventual { 0 } else { view.applied() }
}
