//! Refuses the rows that collide in a key or a unique index, or that refer to a missing record.
//!
//! The constraints of the file do not prevent that: SQLite checks foreign keys only on request, the structs can have further
//! indexes, and the distinct values `1` and `'1'` become one.

use std::cell::Cell;

use futures::{StreamExt, TryStreamExt, stream};
use netabase::{JsonQuery, JsonRecords};

use super::constraint::Kind;
use super::mapping::Mapping;
use super::staging::{RowId, Staging, key_text, parse_json};
use crate::failure::Result;
use crate::import::LOOKUPS_MAX;
use crate::import::report::Report;
use crate::output::{counted, shortened};

struct Conflicts<'c> {
    records: &'c JsonRecords,
    mappings: &'c [Mapping],
    staging: &'c Staging,
}

pub(super) async fn refuse_all(
    records: &JsonRecords,
    mappings: &[Mapping],
    staging: &Staging,
    report: &Report<'_>,
) -> Result {
    let conflicts = Conflicts { records, mappings, staging };
    conflicts.refuse_equal_keys()?;
    conflicts.refuse_equal_values()?;

    for mapping in mappings {
        let name = &mapping.record_type.name;
        let stored = records.count(name, &JsonQuery::all()).await?;
        if stored == 0 {
            continue;
        }

        // After a trial import, these are the rows that the app has deleted since.
        let kept = stored.saturating_sub(conflicts.find_replaced(mapping).await?);
        if kept > 0 {
            let kept = counted(kept, "stored record");
            report.notice(&format!(
                "`{name}` keeps {kept} that no row replaces. For an exact copy, import into a new node."
            ));
        }
        conflicts.refuse_taken_values(mapping).await?;
    }
    conflicts.refuse_orphans().await
}

impl Conflicts<'_> {
    fn refuse_equal_keys(&self) -> Result {
        self.staging.execute("CREATE INDEX records_by_key ON records (source, key)", [])?;
        let sql = "
            SELECT id, key FROM (SELECT source, key, min(id) AS earliest FROM records GROUP BY 1, 2 HAVING count(*) > 1)
            CROSS JOIN records USING (source, key) WHERE id > earliest";
        for row in self.staging.prepare(sql)?.rows([])? {
            let (id, key): (RowId, String) = row?;
            self.staging.refuse(id, &format!("an earlier row also gets the key {}: change one", shortened(&key)))?;
        }

        // From here on, a reference leads to at most one row.
        self.staging.execute("DELETE FROM records WHERE id IN (SELECT id FROM refused)", [])
    }

    fn refuse_equal_values(&self) -> Result {
        self.staging.execute("CREATE INDEX uniques_by_key ON uniques (source, rule, key, id)", [])?;
        let sql = "
            SELECT id, rule, key
            FROM (SELECT source, rule, key, min(id) AS earliest FROM uniques GROUP BY 1, 2, 3 HAVING count(*) > 1)
            CROSS JOIN uniques USING (source, rule, key) WHERE id > earliest";
        for row in self.staging.prepare(sql)?.rows([])? {
            let (id, rule, value): (RowId, u16, String) = row?;
            self.refuse(id, rule, &value, "an earlier row has the same value in this unique index: change one")?;
        }
        Ok(())
    }

    /// Returns their number.
    async fn find_replaced(&self, mapping: &Mapping) -> Result<u64> {
        let replaced = Cell::new(0);
        let sql = "SELECT id, key FROM records WHERE id BETWEEN ? AND ?";
        let mut query = self.staging.prepare(sql)?;
        look_up(query.rows(RowId::bounds(mapping.position))?, async |(id, key): (RowId, String)| {
            if self.records.get_record(&mapping.record_type.name, &parse_json(key)?).await?.is_some() {
                self.staging.execute("INSERT INTO replacing VALUES (?)", [id])?;
                replaced.update(|count| count + 1);
            }
            Ok(())
        })
        .await?;
        Ok(replaced.get())
    }

    async fn refuse_taken_values(&self, mapping: &Mapping) -> Result {
        let sql = "
            SELECT id, rule, uniques.key, records.key FROM uniques CROSS JOIN records USING (id) WHERE uniques.source = ?";
        let mut query = self.staging.prepare(sql)?;
        look_up(query.rows([mapping.position as i64])?, async |(id, rule, value, key): (RowId, u16, String, String)| {
            let equal = JsonQuery::index(&mapping.constraints[usize::from(rule)].index).equals(parse_json(&value)?);
            let holders = self.records.page(&mapping.record_type.name, &equal, None).await?.records;
            if holders.iter().any(|holder| key_text(&holder.key) != key) {
                let cause =
                    "a stored record has the same value in this unique index: change one, or import into a new node";
                self.refuse(id, rule, &value, cause)?;
            }
            Ok(())
        })
        .await
    }

    async fn refuse_orphans(&self) -> Result {
        let sql = "
            SELECT id, rule, key FROM links
            WHERE NOT EXISTS (SELECT 1 FROM records WHERE records.source = links.target AND records.key = links.key)";
        let mut query = self.staging.prepare(sql)?;
        look_up(query.rows([])?, async |(id, rule, key): (RowId, u16, String)| {
            if let Kind::Reference { record_type, .. } = &self.mappings[id.table()].constraints[usize::from(rule)].kind
                && self.records.get_record(record_type, &parse_json(&key)?).await?.is_none()
            {
                let cause =
                    format!("the `{record_type}` that it refers to does not exist, or is refused: correct one of them");
                self.refuse(id, rule, &key, &cause)?;
            }
            Ok(())
        })
        .await
    }

    fn refuse(&self, id: RowId, rule: u16, value: &str, cause: &str) -> Result {
        let constraint = &self.mappings[id.table()].constraints[usize::from(rule)];
        self.staging.refuse(id, &format!("{}: {cause}", constraint.describe(value)))
    }
}

/// Runs a check that asks the cluster, for many rows at a time.
async fn look_up<T>(rows: impl Iterator<Item = Result<T>>, check: impl AsyncFn(T) -> Result) -> Result {
    stream::iter(rows).map(|row| async { check(row?).await }).buffer_unordered(LOOKUPS_MAX).try_collect().await
}
