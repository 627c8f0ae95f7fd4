//! The command `undo`: lists removals, shows the plan for some rounds, or carries it out.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use indicatif::HumanCount;
use netabase::Error;
use netabase::tools::{RemovalRounds, Removals, UndoGroup, UndoOutcome, UndoReport};
use serde_json::json;

use crate::arguments::Undo;
use crate::failure::{Failure, Result};
use crate::output::{note, printable, progress, shortened, table};
use crate::records::note_history_start;
use crate::session::Session;

/// How many keys a row of a table shows.
const KEYS_MAX: usize = 5;

impl Session<'_> {
    pub(crate) async fn undo(&self, undo: Undo) -> Result {
        let records = self.inspector.records();
        let key = undo.key.as_ref().map(|key| records.parse_key(&undo.record_type, None, key)).transpose()?;
        let node = match &undo.node {
            Some(node) => Some(self.find_member(node).await?),
            None => None,
        };
        let mut removals = self.inspector.removals(&undo.record_type, key.as_ref(), node).await?;
        let Some(rounds) = undo.rounds.clone() else { return self.list_removals(&removals, &undo).await };
        if undo.partial {
            note_history_start(removals.history_start());
            removals = removals.partial();
        }

        let progress = progress(if undo.yes { "restoring" } else { "reading the history" });
        let report =
            if undo.yes { removals.undo(rounds).await.map_err(unfinished)? } else { removals.plan(rounds).await? };
        drop(progress);

        let json = json!({"plan": !undo.yes, "groups": report.groups, "nearby_rounds": report.nearby_rounds});
        self.options.print(&json, || report_text(&report, undo.yes))?;
        match report.count(UndoOutcome::Refused) {
            refused if undo.yes && refused > 0 => Err(Failure::NotRestored(refused)),
            _ => Ok(()),
        }
    }

    async fn list_removals(&self, removals: &Removals, undo: &Undo) -> Result {
        let mut list = removals.list(undo.limit + 1).await?;
        let has_more = list.len() > undo.limit as usize;
        list.truncate(undo.limit as usize);

        let node = removals.node();
        let is_eventual = self.inspector.records().describe(&undo.record_type)?.eventual;
        let json = json!({"node": node, "history_start": removals.history_start(), "removals": list, "more": has_more});
        self.options.print(&json, || {
            let Some(newest) = list.first() else { return "The history has no such removal.".into() };
            let rows = list.iter().map(|entry| list_row(entry, &undo.record_type));
            let node = if is_eventual && undo.node.is_none() { format!(" --node {node}") } else { String::new() };
            format!(
                "{}\n\nA call can take several rows, and a row can have several calls.\nTo see a plan, add the rounds of the mistake, such as `{}{node}`.",
                table(&["rounds", "removed", "references cleared in", "keys"], rows),
                rounds_text(&newest.rounds),
            )
        })?;

        if has_more {
            note("There are earlier removals. A higher --limit shows them, and so does `netabase history`.");
        } else {
            note_history_start(removals.history_start());
        }
        Ok(())
    }
}

fn unfinished(error: Error) -> Failure {
    match error {
        Error::InvalidCall { .. } | Error::NotAuthorized { .. } => error.into(),
        error => Failure::UnfinishedUndo(error),
    }
}

fn list_row(entry: &RemovalRounds, record_type: &str) -> Vec<String> {
    let counts = |counts: &BTreeMap<String, u64>| {
        Vec::from_iter(counts.iter().map(|(name, records)| format!("{} {name}", HumanCount(*records)))).join(", ")
    };
    let keys = keys_text(&entry.keys, entry.removed.get(record_type).copied().unwrap_or(0));
    vec![rounds_text(&entry.rounds), counts(&entry.removed), counts(&entry.cleared), keys]
}

fn report_text(report: &UndoReport, is_done: bool) -> String {
    let row = |group: &UndoGroup| {
        let records = HumanCount(group.records).to_string();
        vec![
            group.record_type.clone(),
            records,
            outcome_text(group.outcome).into(),
            keys_text(&group.keys, group.records),
        ]
    };
    let header = ["type", "records", if is_done { "result" } else { "planned result" }, "keys"];
    let mut paragraphs = vec![table(&header, report.groups.iter().map(row))];

    for group in &report.groups {
        if let Some(reason) = &group.reason {
            paragraphs.push(format!("{} {}: {reason}.", group.record_type, keys_text(&group.keys, group.records)));
        }
    }
    if report.count(UndoOutcome::LacksReference) + report.count(UndoOutcome::StillCleared) > 0 {
        paragraphs.push("If you restore the missing records, repeat this command to get the references back.".into());
    }
    if let Some(rounds) = &report.nearby_rounds {
        let rounds = rounds_text(rounds);
        paragraphs
            .push(format!("The rounds {rounds} have more such removals. Check whether they belong to the mistake."));
    }
    if !is_done {
        paragraphs.push("Nothing has changed yet. Add --yes to carry out this plan.".into());
    }
    paragraphs.join("\n\n")
}

fn outcome_text(outcome: UndoOutcome) -> &'static str {
    match outcome {
        UndoOutcome::Restored => "restored",
        UndoOutcome::ReferencesRestored => "references restored",
        UndoOutcome::LacksReference => "restored, except for references to missing records",
        UndoOutcome::AlreadyRestored => "already restored",
        UndoOutcome::WrittenSince => "left alone: written since",
        UndoOutcome::RemovedSince => "removed since: if you restore them, repeat this command",
        UndoOutcome::StillCleared => "left alone: the referenced records are still missing",
        UndoOutcome::Expired => "left alone: expired",
        _ => "refused",
    }
}

fn keys_text(keys: &[String], records: u64) -> String {
    let mut shown = Vec::from_iter(keys.iter().take(KEYS_MAX).map(|key| printable(&shortened(key)).into_owned()));
    if records > shown.len() as u64 {
        shown.push("…".into());
    }
    shown.join(", ")
}

fn rounds_text(rounds: &RangeInclusive<u64>) -> String {
    if rounds.start() == rounds.end() {
        rounds.start().to_string()
    } else {
        format!("{}-{}", rounds.start(), rounds.end())
    }
}
