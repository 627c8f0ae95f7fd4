//! Counts what an import has done, and reports the rows that it refuses.

mod repeats;

use std::fs::File;
use std::io::Write;
use std::path::Path;

use indicatif::ProgressBar;
use serde_json::{Value, json};

use self::repeats::Repeats;
use super::row::Place;
use crate::arguments::{Import, Options};
use crate::failure::{Failure, Result};
use crate::output::{counted, note, progress, shortened};
use crate::sqlite::Table;

pub(super) struct Report<'r> {
    import: &'r Import,
    options: &'r Options,
    /// Its position is the number of stored records.
    progress: ProgressBar,
    replaced: u64,
    /// The rows that `--keep-existing` has left out.
    kept: u64,
    refused: u64,
    repeats: Repeats,
    /// The writes that may have happened.
    unknown: u64,
    /// The file of `--bad-rows`, once it has a row.
    bad_rows: Option<File>,
    /// The text before and after its rows.
    frame: (String, String),
    /// The refusal that ends the import.
    stop: Option<String>,
}

impl<'r> Report<'r> {
    pub(super) fn new(import: &'r Import, options: &'r Options, frame: (String, String)) -> Result<Self> {
        if let Some(path) = &import.bad_rows {
            // An import must not fail for this file after it has stored some records.
            create(path).and_then(|_| std::fs::remove_file(path).map_err(Failure::io(path.display().to_string())))?;
        }
        let progress = progress("importing: {human_pos}{msg}");
        Ok(Report {
            import,
            options,
            progress,
            replaced: 0,
            kept: 0,
            refused: 0,
            repeats: Repeats::default(),
            unknown: 0,
            bad_rows: None,
            frame,
            stop: None,
        })
    }

    /// Whether a row that is refused ends the import.
    pub(super) fn is_strict(&self) -> bool {
        self.import.bad_rows.is_none() && !self.import.dry_run
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.stop.is_some()
    }

    pub(super) fn notice(&self, text: &str) {
        self.progress
            .suspend(|| note(&if self.options.json { json!({"notice": text}).to_string() } else { text.to_owned() }));
    }

    pub(super) fn show_step(&self, step: &str) {
        self.progress.set_message(format!(", {step}"));
    }

    pub(super) fn count_accepted(&mut self, is_key_taken: bool) {
        if is_key_taken && self.import.keep_existing {
            self.kept += 1;
            return;
        }
        self.progress.inc(1);
        self.replaced += u64::from(is_key_taken);
    }

    pub(super) fn count_unknown(&mut self) {
        self.unknown += 1;
    }

    pub(super) fn refuse(&mut self, place: Place, text: &str, reason: &str) -> Result {
        self.refuse_at(&place.to_string(), json!({"line": place.line}), text, reason)
    }

    pub(super) fn refuse_in_table(&mut self, table: &Table, key: &Value, text: &str, reason: &str) -> Result {
        let noun = if table.columns.iter().any(|column| column.is_added) { "rowid" } else { "key" };
        let place = format!("table `{}`, {noun} {}", table.name.escape_debug(), shortened(&key.to_string()));
        self.refuse_at(&place, json!({"table": table.name, noun: key}), text, reason)
    }

    /// `json` is an object with the place for `--json`.
    fn refuse_at(&mut self, place: &str, mut json: Value, text: &str, reason: &str) -> Result {
        self.refused += 1;
        // A name in the reason must not begin a line that looks like another message.
        let message = format!("{place}: {}", reason.replace('\n', "\\n"));
        if self.is_strict() && self.stop.is_none() {
            self.stop = Some(message);
            return Ok(());
        }

        if self.options.json {
            json["error"] = message.into();
            self.progress.suspend(|| note(&json.to_string()));
        } else if self.repeats.admit(&message) {
            self.progress.suspend(|| note(&message));
        }

        let Some(path) = &self.import.bad_rows else { return Ok(()) };
        let (file, head) = match &mut self.bad_rows {
            Some(file) => (file, ""),
            none => (none.insert(create(path)?), &*self.frame.0),
        };
        let text = text.trim_end_matches(['\r', '\n']);
        file.write_all(format!("{head}{text}\n").as_bytes()).map_err(Failure::io(path.display().to_string()))
    }

    /// Prints the result, or adds it to the failure.
    pub(super) fn finish(mut self, result: Result) -> Result {
        let closed = match self.bad_rows.as_mut().zip(self.import.bad_rows.as_ref()) {
            Some((file, path)) => {
                let written = file.write_all(self.frame.1.as_bytes()).and_then(|()| file.sync_all());
                written.map_err(Failure::io(path.display().to_string()))
            }
            None => Ok(()),
        };
        self.progress.finish_and_clear();
        self.repeats.sums().for_each(|sum| note(&sum));

        let (cause, advice) = match (result.and(closed), self.stop.take()) {
            (Err(failure), stop) => {
                stop.inspect(|stop| self.notice(stop));
                (failure, "")
            }
            (Ok(()), Some(stop)) => (
                Failure::Usage(stop),
                " Correct the input and import all of it again, or skip such rows with `--bad-rows FILE`.",
            ),
            (Ok(()), None) if self.refused > 0 && self.import.bad_rows.is_none() => {
                (Failure::Usage("the input has bad rows".into()), "")
            }
            (Ok(()), None) => return self.options.print(&self.counts(), || self.summary()),
        };
        Err(Failure::Import { cause: cause.into(), summary: self.summary() + advice, counts: self.counts() })
    }

    fn counts(&self) -> Value {
        let mut counts = json!({
            "records": self.progress.position(),
            "replaced": self.replaced,
            "refused": self.refused,
            "unknown": self.unknown,
            "dry_run": self.import.dry_run,
        });
        if self.import.keep_existing {
            counts["kept"] = self.kept.into();
        }
        counts
    }

    fn summary(&self) -> String {
        let (stored, replaced) = (self.progress.position(), self.replaced);
        let verbs = if self.import.dry_run { ["Would store", "Would refuse"] } else { ["Stored", "Refused"] };
        let mut summary = format!("{} {}", verbs[0], counted(stored, "record"));
        if replaced > 0 {
            summary += &format!(": {} new, {replaced} replaced", stored - replaced);
        }
        if self.unknown > 0 {
            summary += &format!(", and possibly {} more", self.unknown);
        }
        if self.kept > 0 {
            let verb = if self.import.dry_run { "Would keep" } else { "Kept" };
            summary += &format!(". {verb} {}", counted(self.kept, "existing record"));
        }
        if self.refused > 0 {
            summary += &format!(". {} {}", verbs[1], counted(self.refused, "row"));
            summary.extend(self.import.bad_rows.iter().map(|path| format!(": see {}", path.display())));
        }
        summary + "."
    }
}

fn create(path: &Path) -> Result<File> {
    let mut options = File::options();
    // The rows are as secret as the records.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
        .write(true)
        .create_new(true)
        .open(path)
        .map_err(|error| Failure::Usage(format!("`--bad-rows` needs a new file: {}: {error}", path.display())))
}
