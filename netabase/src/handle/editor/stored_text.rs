//! The text that an editor has last read or saved. The editors in Rust and in web pages exchange all their edits through it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::command::WriteRequest;
use crate::error::{Error, Result};
use crate::eventual::{RecordVersion, TextField, TextRead, TextSave, TextSaved, TextStock};
use crate::handle::Origin;
use crate::schema::RecordVtable;
use crate::schema::merge::{Character, DeletedText, DraftSave, IdentifiedText, TextEdit, line_breaks, value_hash};
use crate::tasks::time;

/// After a failover, the next member may lack the last keys until the previous one has restarted. A client waits this long for them.
const LACKING_WAIT: Duration = Duration::from_secs(30);
/// A save whose answer was lost reaches the other members within this time, if its own member still runs.
const DOUBT_WAIT: Duration = Duration::from_secs(3);
const LACKING_PAUSE: Duration = Duration::from_millis(250);

pub(super) const REPLACED: &str = "its record was removed, and the key has a new one";

/// Where the text is stored.
#[derive(Clone)]
pub(in crate::handle) struct TextSource {
    pub(in crate::handle) origin: Origin,
    pub(in crate::handle) vtable: &'static RecordVtable,
    pub(in crate::handle) field: TextField,
}

/// Its encoding only passes between a web page and its worker.
#[derive(Serialize, Deserialize)]
pub(in crate::handle) struct StoredText {
    text: IdentifiedText,
    stock: TextStock,
    /// `None` if the record has changes that `text` lacks.
    version: Option<RecordVersion>,
    /// The last character that this editor has inserted.
    last_key: Option<Character>,
}

/// What has happened to the text since its last read or save.
pub(in crate::handle) enum Refreshed {
    Edited(Vec<TextEdit>),
    /// The key has another record. The edit replaces the whole text.
    Replaced(TextEdit),
    /// The record may return, so the text stays as it is.
    Removed,
}

impl StoredText {
    pub(in crate::handle) async fn read(source: &TextSource) -> Result<Option<Self>> {
        Ok(match source.origin.read_text(source.field.clone(), None).await? {
            TextRead::Found { version, text, stock } => {
                Some(StoredText { text, stock, version: Some(version), last_key: None })
            }
            TextRead::NoRecord | TextRead::Unchanged => None,
        })
    }

    pub(in crate::handle) fn as_str(&self) -> &str {
        self.text.as_str()
    }

    /// Reads the text again. Changes nothing if it fails or is cancelled.
    pub(in crate::handle) async fn refresh(&mut self, source: &TextSource) -> Result<Refreshed> {
        let began = time::now();
        loop {
            let (version, text, stock) = match source.origin.read_text(source.field.clone(), self.version).await? {
                TextRead::NoRecord => return Ok(Refreshed::Removed),
                TextRead::Unchanged => return Ok(Refreshed::Edited(Vec::new())),
                TextRead::Found { version, text, stock } => (version, text, stock),
            };
            if self.may_catch_up(source, &stock, began) {
                time::sleep(LACKING_PAUSE).await;
                continue;
            }

            let refreshed = if self.is_in(&stock) {
                Refreshed::Edited(line_breaks::for_showing(&self.text, self.last_key, self.text.edits_to(&text)))
            } else {
                Refreshed::Replaced(TextEdit { range: 0..self.as_str().len(), text: text.as_str().to_owned() })
            };
            *self = StoredText { text, stock, version: Some(version), last_key: self.last_key };
            return Ok(refreshed);
        }
    }

    /// Stores edits of this text, and returns what they have deleted if that is known. Changes nothing here if it fails.
    pub(in crate::handle) async fn save(
        &mut self,
        source: &TextSource,
        request: Option<WriteRequest>,
        save: &DraftSave,
    ) -> Result<Vec<DeletedText>> {
        let failure = |cause| cannot_save(source.vtable.name, cause);
        let began = time::now();
        let mut returned = save.is_return().then(|| line_breaks::for_returning(self.as_str(), save));
        let edits = &match &returned {
            Some(returned) => returned.edits.clone(),
            None => line_breaks::for_storing(&self.text, &self.stock.known, &save.edits),
        };
        // Set if the copy lacks a part of this text for good, as after a refused write.
        let mut lacking: Option<TextStock> = None;
        let (first, version) = loop {
            // The copy may lack the deleted characters, too.
            returned.take_if(|_| lacking.is_some());
            let anchored = match &returned {
                Some(returned) => self.text.anchor_return(returned),
                None => self.text.anchor(edits, lacking.as_ref().map(|stock| &stock.known)),
            };
            let edits = anchored.ok_or_else(|| failure("the edits do not fit its text"))?;
            let generation = lacking.as_ref().unwrap_or(&self.stock).generation;

            match source.origin.save_text(request, TextSave { field: source.field.clone(), generation, edits }).await? {
                TextSaved::Stored { first, before, after, text_hash } => {
                    break (
                        Some(first),
                        (self.version == Some(before) && lacking.is_none()).then_some((after, text_hash)),
                    );
                }
                TextSaved::Repeated => break (None, None),
                TextSaved::NoRecord => return Err(failure("its record was removed")),
                TextSaved::Lacking(stock) if self.may_catch_up(source, &stock, began) => {
                    time::sleep(LACKING_PAUSE).await
                }
                TextSaved::Lacking(stock) if !self.is_in(&stock) => return Err(failure(REPLACED)),
                TextSaved::Lacking(stock) if lacking.as_ref() == Some(&stock) => return Err(Error::Conflict),
                TextSaved::Lacking(stock) => lacking = Some(stock),
            }
        };

        let deleted = first.filter(|_| lacking.is_none()).map(|first| self.text.deleted_by(&save.edits, edits, first));
        match &returned {
            Some(returned) => self.text.on_returned(returned),
            None => self.last_key = self.text.on_saved(edits, first).or(self.last_key),
        }
        let is_current = |hash: u64| returned.is_none() && hash == value_hash(self.as_str().as_bytes());
        self.version = version.filter(|(_, hash)| is_current(*hash)).map(|(after, _)| after);
        if let Some(stock) = lacking {
            self.stock = stock;
        }
        Ok(deleted.unwrap_or_default())
    }

    /// Takes the edits of a save with an unknown outcome if the stored text has them, and returns whether it has.
    pub(in crate::handle) async fn confirm(&mut self, source: &TextSource, save: &DraftSave) -> Result<bool> {
        let began = time::now();
        let edits = &line_breaks::for_storing(&self.text, &self.stock.known, &save.edits);
        // A deletion can be repeated, and so can its undo.
        if save.is_return() || edits.iter().all(|edit| edit.text.is_empty()) {
            return Ok(false);
        }

        while let Some(StoredText { text, stock, .. }) = StoredText::read(source).await? {
            if let Some(first) = self.text.find_saved(edits, &text).filter(|_| self.is_in(&stock)) {
                self.last_key = self.text.on_saved(edits, Some(first));
                self.version = None;
                return Ok(true);
            }
            if time::now() >= began + DOUBT_WAIT && !self.may_catch_up(source, &stock, began) {
                break;
            }
            time::sleep(LACKING_PAUSE).await;
        }
        Ok(false)
    }

    /// Returns whether a copy has the record of this text, and not a later one under its key. An undo can change the generation.
    fn is_in(&self, stock: &TextStock) -> bool {
        stock.generation == self.stock.generation || stock.known.has_any_of(&self.text)
    }

    /// A copy in this process never falls behind its own reads.
    fn may_catch_up(&self, source: &TextSource, stock: &TextStock, began: time::Instant) -> bool {
        source.is_remote()
            && time::now() < began + LACKING_WAIT
            && self.is_in(stock)
            && !stock.known.has_all_of(&self.text)
    }
}

impl TextSource {
    /// Returns whether this is a client without a copy.
    pub(super) fn is_remote(&self) -> bool {
        self.origin.records(self.vtable).local().is_none()
    }
}

pub(super) fn cannot_save(record_name: &str, cause: &str) -> Error {
    let reason = format!("the editor of a `{record_name}` cannot save, since {cause}: store its text in a new record");
    Error::InvalidCall { call: "open_text", reason }
}
