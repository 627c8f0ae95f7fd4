//! Lists the removed records that can still be restored, and restores one by its key.

use std::ops::Bound;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;

use super::origin::Origin;
use super::undo::{Token, restore};
use super::{Answer, Netabase, Receipt, RemovedRecord};
use crate::error::{Error, Result};
use crate::eventual::{Rights, TrashPage, TrashQuery, TrashedRecord};
use crate::read::StoredType;
use crate::schema::{Eventual, IntoKey, Key, Plan, Query, QueryInternal as _, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Returns the removed records that a query selects, and that you can still restore. The last removal comes first.
    ///
    /// A record with merged fields stays in the trash for 30 days, or until `forget_history`, or until its key gets a new record. All
    /// copies have the same trash, and the rules for reads apply to it.
    ///
    /// ```
    /// # use netabase::{Text, prelude::*};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key)] id: u64, #[netabase(merge)] body: Text }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    /// db.insert_record(Note { id: 7, body: "Buy milk".into() }).await?;
    /// db.remove_record::<Note>(7).await?;
    /// assert_eq!(db.trash(Note::all()).await?[0].record().body, "Buy milk");
    ///
    /// db.restore_from_trash::<Note>(7).await?;
    /// assert!(db.get_record::<Note>(7).await?.is_some());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the type has no merged fields, or if the query has an order, a start, an offset or a limit. Otherwise
    /// as for [`query`](Self::query).
    pub fn trash<R: RecordOf<S> + Eventual>(&self, query: Query<R>) -> Answer<Vec<RemovedRecord<R>>> {
        let trash = Trash::of::<S, R>(&self.origin);
        let plan = query.plan::<S>();
        Answer::pending(async move { trash.list("trash", plan, R::__decode).await })
    }

    /// Restores the record with this key from the [`trash`](Self::trash). Returns `None` if that has none.
    ///
    /// # Errors
    /// As for [`trash`](Self::trash) and [`restore_record`](Self::restore_record).
    pub fn restore_from_trash<R: RecordOf<S> + Eventual>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<Receipt>> {
        Answer::pending(Trash::of::<S, R>(&self.origin).restore(key.into_key().to_bytes()))
    }
}

/// The trash of one record type.
pub(super) struct Trash {
    pub(super) origin: Origin,
    pub(super) record_type: StoredType,
    /// The vtable of a tool does not show that.
    pub(super) has_merged_fields: bool,
}

impl Trash {
    fn of<S: Schema, R: RecordOf<S>>(origin: &Origin) -> Trash {
        let record_type = StoredType::of::<S, R>();
        Trash { origin: origin.clone(), record_type, has_merged_fields: R::__VTABLE.merged.is_some() }
    }

    pub(super) async fn list<R>(
        &self,
        call: &'static str,
        plan: Plan,
        decode: impl Fn(&[u8]) -> Result<R>,
    ) -> Result<Vec<RemovedRecord<R>>> {
        let removed = |TrashedRecord { key, value, facts, removed_ms }| {
            let record = decode(&value)?;
            let token = Token { record_type: self.record_type.vtable.name.to_owned(), key, value, facts };
            Ok(RemovedRecord { record, token, removed_at: UNIX_EPOCH.checked_add(Duration::from_millis(removed_ms)) })
        };
        self.read(call, plan).await?.into_iter().map(removed).collect()
    }

    pub(super) async fn restore(self, key: Vec<u8>) -> Result<Option<Receipt>> {
        let Some(removed) = self.list("restore_from_trash", self.plan_of(key), |_| Ok(())).await?.pop() else {
            return Ok(None);
        };
        restore(self.origin, self.record_type, true, removed.token).await.map(Some)
    }

    pub(super) fn plan_of(&self, key: Vec<u8>) -> Plan {
        let key = Bound::Included(key);
        Plan { lower: key.clone(), upper: key, ..Plan::all(self.record_type.id) }
    }

    async fn read(&self, call: &'static str, plan: Plan) -> Result<Vec<TrashedRecord>> {
        let mut records = Vec::new();
        let mut after = None;
        loop {
            let page = self.page(call, None, plan.clone(), after).await?;
            records.extend(page.records);
            after = page.next;
            if after.is_none() {
                records.sort_by_key(|record| std::cmp::Reverse(record.removed_ms));
                return Ok(records);
            }
        }
    }

    /// Returns the next records in the order of their keys.
    pub(super) async fn page(
        &self,
        call: &'static str,
        rights: Rights,
        plan: Plan,
        after: Option<Bytes>,
    ) -> Result<TrashPage> {
        let vtable = self.record_type.vtable;
        if !self.has_merged_fields {
            let reason = format!(
                "`{}` has no merged fields, so a removal keeps nothing of it: remove it with `take_record`, or mark it in a field",
                vtable.name
            );
            return Err(Error::InvalidCall { call, reason });
        }
        plan.check_parts()?;
        let has_order = plan.order.is_some() || !plan.then_by.is_empty() || plan.reverse;
        if has_order || plan.after.is_some() || plan.offset > 0 || plan.limit.is_some() {
            let reason =
                "the trash has its own order: remove the order, the start, the offset and the limit".to_owned();
            return Err(Error::InvalidCall { call, reason });
        }

        self.origin.trash_page(rights, TrashQuery { plan, after, version: vtable.version }, vtable).await
    }
}
