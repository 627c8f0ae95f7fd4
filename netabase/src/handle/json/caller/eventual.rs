//! The trash and moves, within the rules for a caller.

use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use serde_json::Value;

use super::Caller;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::{Basis, Rights, TrashedRecord};
use crate::handle::json::{JsonQuery, RecordType, invalid};
use crate::handle::save::Target as _;
use crate::schema::Plan;

#[derive(Serialize)]
pub(crate) struct RemovedPage {
    records: Vec<Removed>,
    next: Option<String>,
}

#[derive(Serialize)]
struct Removed {
    key: Value,
    record: Value,
    /// In milliseconds since 1970.
    removed_at: u64,
}

impl Caller {
    /// `page` is the `next` of the page before.
    pub(crate) async fn trash(&self, name: &str, query: &JsonQuery, page: Option<&str>) -> Result<RemovedPage> {
        let record_type = self.records.record_type(name)?;
        let plan = query.plan(&self.records, record_type, self.version(name)?)?;
        let after = page.map(|token| BASE64URL_NOPAD.decode(token.as_bytes()).map(Bytes::from)).transpose();
        let after = after.map_err(|_| invalid("`page` must be the `next` of the page before".to_owned()))?;

        let trash = self.records.trash_of("trash", record_type)?;
        let page = trash.page("trash", self.rights_for(&plan, record_type).await?, plan, after).await?;
        let removed = |TrashedRecord { key, value, removed_ms, .. }| {
            Ok(Removed {
                key: record_type.key_to_json(&key)?,
                record: record_type.to_json(&value),
                removed_at: removed_ms,
            })
        };
        let next = page.next.map(|key| BASE64URL_NOPAD.encode(&key));
        Ok(RemovedPage { records: page.records.into_iter().map(removed).collect::<Result<_>>()?, next })
    }

    /// Returns whether the trash has a record with this key that the caller may read.
    pub(crate) async fn restore_from_trash(&self, name: &str, key: &Value) -> Result<bool> {
        if self.access.is_unlimited() {
            return Ok(self.records.restore_from_trash(name, key).await?.is_some());
        }

        let record_type = self.records.record_type(name)?;
        let trash = self.records.trash_of("restore_from_trash", record_type)?;
        let plan = trash.plan_of(record_type.key(key)?);
        let mut page = trash.page("restore_from_trash", self.rights_for(&plan, record_type).await?, plan, None).await?;
        let Some(TrashedRecord { value, facts, .. }) = page.records.pop() else { return Ok(false) };
        self.write_on(Basis::Restore(facts.identity), Write::Insert { record: record_type.id, value })
            .await
            .map(|_| true)
    }

    /// Returns whether the key has a record that the caller may read.
    pub(crate) async fn move_record(&self, name: &str, key: &Value, patch: &Value) -> Result<bool> {
        Ok(self.records.move_in(self, name, key, patch).await?.is_some())
    }

    /// Makes the checks of a read first, since the login may have ended at the other nodes.
    async fn rights_for(&self, plan: &Plan, record_type: RecordType<'_>) -> Result<Rights> {
        if let Some(reader) = self.fresh_reader(record_type.vtable).await? {
            let reader = reader.confirmed(record_type.vtable, self.confirm()).await?;
            reader.versions().check_plan(plan, record_type.vtable)?;
        }
        Ok(self.access.current()?.rights())
    }
}
