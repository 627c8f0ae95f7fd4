//! The command `check-upgrade`.

use netabase::{Error, PlannedChange};
use serde_json::json;

use crate::failure::Result;
use crate::session::Session;

impl Session<'_> {
    pub(crate) async fn check_upgrade(&self) -> Result {
        let checked = match self.inspector.check_upgrade().await {
            checked @ (Ok(()) | Err(Error::ConversionStuck { .. })) => checked,
            Err(error) => return Err(error.into()),
        };
        let plan = self.inspector.upgrade_plan().await?;

        self.options.print(&json!({"checked": checked.is_ok(), "plan": plan}), || {
            let verdict = checked.is_ok().then(|| "No record prevents the upgrade.".to_owned());
            Vec::from_iter(plan.iter().map(shown).chain(verdict)).join("\n\n")
        })?;
        Ok(checked?)
    }
}

fn shown(change: &PlannedChange) -> String {
    let versions = match (change.from, change.to) {
        (Some(from), Some(to)) if from == to => format!("version {to}"),
        (Some(from), Some(to)) => format!("version {from} to {to}"),
        (None, Some(_)) => "new".to_owned(),
        (_, None) => "retired".to_owned(),
    };
    let mut lines = vec![format!("{}: {versions}, {} records", change.name, change.records)];
    for (verb, parts) in [("adds", &change.added), ("converts", &change.converted), ("ERASES", &change.erased)] {
        lines.extend(parts.iter().map(|part| format!("  {verb} {part}")));
    }

    if change.violating_records > 0 {
        lines.push(format!("  violating records: {}", change.violating_records));
        lines.extend(change.violations.iter().map(|violation| format!("    {violation}")));
    }
    let unnamed = change.violating_records.saturating_sub(change.violations.len() as u64);
    lines.extend((unnamed > 0).then(|| format!("    and {unnamed} more")));
    lines.join("\n")
}
