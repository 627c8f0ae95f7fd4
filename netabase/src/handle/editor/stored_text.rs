//! The text that an editor has last read or saved. The editors in Rust and in web pages exchange all their edits through it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::command::WriteRequest;
use crate::entropy;
use crate::error::{Error, Result};
use crate::eventual::{RecordVersion, TextField, TextRead, TextSave, TextSaved, TextStock};
use crate::handle::Origin;
use crate::schema::RecordVtable;
use crate::schema::merge::{
    Character, DeletedText, DraftSave, IdentifiedText, SentKeys, TextEdit, line_breaks, value_hash,
};
use crate::tasks::time;

/// After a failover, the next member may lack the last keys until the previous one has restarted. A client waits this long for them,
/// and then sends its own ones again.
const LACKING_WAIT: Duration = Duration::from_secs(30);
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
    /// `None` with a copy, which cannot lack the keys.
    sent: Option<SentKeys>,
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
                let sent = source.is_remote().then(|| SentKeys::new(u64::from_le_bytes(entropy::bytes())));
                Some(StoredText { text, stock, version: Some(version), last_key: None, sent })
            }
            TextRead::NoRecord | TextRead::Unchanged => None,
        })
    }

    pub(in crate::handle) fn as_str(&self) -> &str {
        self.text.as_str()
    }

    /// Reads the text again. Its letters stay as they are if it fails.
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
            if self.is_in(&stock) && self.retype_lacking_keys(source, &stock).await? {
                continue;
            }

            let refreshed = if self.is_in(&stock) {
                Refreshed::Edited(line_breaks::for_showing(&self.text, self.last_key, self.text.edits_to(&text)))
            } else {
                Refreshed::Replaced(TextEdit { range: 0..self.as_str().len(), text: text.as_str().to_owned() })
            };
            self.text = text;
            self.stock = stock;
            self.version = Some(version);
            return Ok(refreshed);
        }
    }

    /// Stores edits of this text, and returns what they have deleted if that is known. Its letters stay as they are if it fails.
    ///
    /// After an unknown outcome, the next call must have the same save, and `doubts` counts those outcomes.
    pub(in crate::handle) async fn save(
        &mut self,
        source: &TextSource,
        request: Option<WriteRequest>,
        save: &DraftSave,
        doubts: u8,
    ) -> Result<Vec<DeletedText>> {
        let failure = |cause| cannot_save(source.vtable.name, cause);
        let began = time::now();
        let mut returned = save.is_return().then(|| line_breaks::for_returning(self.as_str(), save));
        let edits = &match &returned {
            Some(returned) => returned.edits.clone(),
            None => line_breaks::for_storing(&self.text, &self.stock.known, &save.edits),
        };
        let label = self.sent.as_ref().map(|sent| sent.label(doubts, edits));
        // Set if the copy lacks a part of this text for good, as after a refused write.
        let mut lacking: Option<TextStock> = None;
        let (first, version) = loop {
            // The copy may lack the deleted characters, too.
            returned.take_if(|_| lacking.is_some());
            let anchored = match &returned {
                Some(returned) => self.text.anchor_return(returned),
                None => self.text.anchor(edits, lacking.as_ref().map(|stock| &stock.known)),
            };
            let mut edits = anchored.ok_or_else(|| failure("the edits do not fit its text"))?;
            edits.label = label.clone();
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
                TextSaved::Lacking(stock) => {
                    let has_retyped = self.retype_lacking_keys(source, &stock).await?;
                    lacking = (!has_retyped).then_some(stock);
                }
            }
        };

        let deleted = first.filter(|_| lacking.is_none()).map(|first| self.text.deleted_by(&save.edits, edits, first));
        match &returned {
            Some(returned) => self.text.on_returned(returned),
            None => self.last_key = self.text.on_saved(edits, first).or(self.last_key),
        }
        if let Some((sent, label)) = self.sent.as_mut().zip(label) {
            sent.on_saved(&label, edits, first.filter(|_| returned.is_none()));
        }
        let is_current = |hash: u64| returned.is_none() && hash == value_hash(self.as_str().as_bytes());
        self.version = version.filter(|(_, hash)| is_current(*hash)).map(|(after, _)| after);
        if let Some(stock) = lacking {
            self.stock = stock;
        }
        Ok(deleted.unwrap_or_default())
    }

    /// Ends the attempts of a save that was refused.
    pub(super) fn on_refused(&mut self) {
        self.sent.iter_mut().for_each(SentKeys::change_secret);
    }

    /// Stores those keys of this editor again that only another member has, and cancels them there. Returns whether it has.
    async fn retype_lacking_keys(&mut self, source: &TextSource, stock: &TextStock) -> Result<bool> {
        let Some(sent) = &mut self.sent else { return Ok(false) };
        let Some((label, typed)) = sent.to_retype(&self.text, &stock.known) else { return Ok(false) };
        let Some(mut edits) = self.text.anchor(&typed, Some(&stock.known)) else { return Ok(false) };
        edits.label = Some(label.clone());

        let save = TextSave { field: source.field.clone(), generation: stock.generation, edits };
        let first = match source.origin.save_text(None, save).await {
            Ok(TextSaved::Stored { first, .. }) => first,
            Err(error) if error.may_have_happened() || may_pass(&error) => return Err(error),
            // Without the right to write, the editor continues with what the member has.
            _ => return Ok(false),
        };
        sent.on_retyped(&label, &typed, first, &stock.known);
        self.last_key = self.text.on_saved(&typed, Some(first)).or(self.last_key);
        self.version = None;
        Ok(true)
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

/// Returns whether nothing was written, and the same save can succeed later.
pub(super) fn may_pass(error: &Error) -> bool {
    use Error::{Conflict, Network, NoQuorum, Overloaded, Storage, UpgradePending};
    matches!(error, NoQuorum | Network { .. } | Overloaded { .. } | Conflict | Storage { .. } | UpgradePending { .. })
}
