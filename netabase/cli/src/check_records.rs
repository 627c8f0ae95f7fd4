//! Finds the stored records that the checks of the nodes' program refuse.

use netabase::{Error, JsonQuery};
use serde_json::json;

use crate::failure::{Failure, Result};
use crate::output::{cell, note};
use crate::session::Session;

impl Session<'_> {
    pub(crate) async fn check_records(&self, mut types: Vec<String>) -> Result {
        if types.is_empty() {
            types = self.inspector.records().types()?.into_iter().map(|known| known.name).collect();
        }
        let mut refused = 0;
        for name in &types {
            refused += self.print_refused(name).await?;
        }

        if refused > 0 {
            return Err(Failure::Faults(refused));
        }
        note("No check refuses a record.");
        Ok(())
    }

    /// Returns their number.
    async fn print_refused(&self, record_type: &str) -> Result<usize> {
        let records = self.latest(record_type).await?;
        let mut refused = 0;
        let mut token = None;
        loop {
            let page = records.page(record_type, &JsonQuery::all().limit(usize::MAX), token.as_ref()).await?;
            let (keys, stored): (Vec<_>, Vec<_>) =
                page.records.into_iter().map(|entry| (entry.key, entry.record)).unzip();
            for (key, checked) in keys.iter().zip(records.check_records(record_type, &stored).await?) {
                let reason = match checked {
                    Ok(_) => continue,
                    Err(Error::CheckFailed { reason, .. }) => reason,
                    Err(error) => format!("it cannot be checked: {error}"),
                };
                refused += 1;
                let line = json!({"type": record_type, "key": key, "reason": reason});
                self.options.print(&line, || format!("{record_type} {}  {reason}", cell(key)))?;
            }

            let Some(next) = page.next else { return Ok(refused) };
            token = Some(next);
        }
    }
}
