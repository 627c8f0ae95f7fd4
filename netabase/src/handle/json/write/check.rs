//! Turns records in JSON into the values that their Rust type writes.
//!
//! ```text
//! JSON ─ the descriptor ─▶ draft ─ the Rust type, here or in a member ─▶ stored value and key
//! ```
//! A member with the first protocol level does not complete drafts. It then only decodes the value, which must have all fields.

use std::slice::from_ref;

use bytes::Bytes;
use serde_json::Value;

use crate::error::{Error, Result};
use crate::handle::encode::check_size;
use crate::handle::json::{JsonRecords, RecordType};
use crate::schema::{Question, VersionDescriptor, merge, refused_field, unreadable_value};

/// The search for the field that a type refuses takes a tool one round trip for each field.
const FIELD_SEARCHES_MAX: usize = 32;

/// The key and the stored value of a record.
type Checked = (Vec<u8>, Bytes);

impl JsonRecords {
    pub(in crate::handle::json) async fn checked(
        &self,
        record_type: RecordType<'_>,
        record: &Value,
        before: Option<&Value>,
    ) -> Result<Checked> {
        self.check_all(record_type, from_ref(record), before).await?.pop().expect("each record has a result")
    }

    pub(super) async fn check_all(
        &self,
        record_type: RecordType<'_>,
        records: &[Value],
        before: Option<&Value>,
    ) -> Result<Vec<Result<Checked>>> {
        let (version, completes) = (self.written_version(record_type)?, self.rust_types()?.completes_drafts());
        let draft = |record: &Value| {
            let draft = if completes && unreadable_value(record).is_none() {
                version.to_draft(record, before, None).map_err(|reason| record_type.codec_error(reason))?.into()
            } else {
                record_type.encode(version, record, before)?
            };
            self.within_limit(record_type, draft)
        };
        let drafts: Vec<Result<Bytes>> = records.iter().map(draft).collect();
        let mut values: Vec<_> = drafts.iter().flatten().cloned().map(Ok).collect();
        if completes || version.writes_drafts() {
            values = self.ask_again(record_type, Question::Complete, &values).await?;
        }
        let mut answers = self.ask_again(record_type, Question::Key, &values).await?.into_iter().zip(values);

        let (mut checked, mut searches) = (Vec::with_capacity(records.len()), 0..FIELD_SEARCHES_MAX);
        for (record, draft) in records.iter().zip(drafts) {
            checked.push(match draft.map(|_| answers.next().expect("each draft has an answer")) {
                Ok((Ok(key), Ok(value))) => self.within_limit(record_type, value).map(|value| (key.into(), value)),
                Ok((Err(reason), _) | (_, Err(reason))) => {
                    Err(self.refusal(record_type, version, record, reason, searches.next().is_some()).await?)
                }
                Err(error) => Err(error),
            });
        }
        Ok(checked)
    }

    /// Returns the error for a record that its Rust type has refused, with the field if that can be found.
    async fn refusal(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        record: &Value,
        reason: String,
        may_ask: bool,
    ) -> Result<Error> {
        if unreadable_value(record).is_some() {
            return Ok(record_type.codec_error(reason));
        }
        if let Err(missing) = version.to_draft(record, None, Some(&reason)) {
            return Ok(record_type.codec_error(missing));
        }
        let example = if may_ask { self.example_of(record_type, version).await? } else { None };
        let Some(example @ Value::Object(_)) = example else {
            return Ok(record_type.codec_error(reason));
        };
        // The fields of the record replace those of the example one by one, until the type gives the same reason.
        let mut probe = example.clone();
        for name in version.field_names() {
            let Some((value, valid)) = record.get(&name).zip(example.get(&name)) else { continue };
            probe[&name] = value.clone();
            let Ok(draft) = version.to_draft(&probe, None, None) else { break };
            let answer = self.ask(record_type, Question::Complete, &[draft.into()]).await?.pop();
            if answer.is_some_and(|answer| answer.is_err_and(|refusal| refusal == reason)) {
                return Ok(record_type.codec_error(refused_field(&name, value, valid, &reason)));
            }
        }
        Ok(record_type.codec_error(reason))
    }

    /// Returns a made-up record that the Rust type accepts.
    pub(super) async fn example_of(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
    ) -> Result<Option<Value>> {
        let types = self.rust_types()?;
        if !types.completes_drafts() {
            return Ok(None);
        }

        let example = types.example(record_type.stored_type(), version.version).await?;
        Ok(example.and_then(|example| version.plain_to_json(&example).ok()))
    }

    fn within_limit(&self, record_type: RecordType<'_>, value: Bytes) -> Result<Bytes> {
        // The changes to merged fields have a limit of their own.
        let limited = record_type.newest()?.has_merged_fields().then(|| merge::plain(&value)).flatten();
        check_size(&self.origin()?, record_type.vtable.name, limited.as_ref().unwrap_or(&value).len())?;
        Ok(value)
    }

    /// Asks about the values that are not refused yet. The others keep their refusals.
    async fn ask_again(
        &self,
        record_type: RecordType<'_>,
        question: Question,
        values: &[Answer],
    ) -> Result<Vec<Answer>> {
        let open: Vec<Bytes> = values.iter().flatten().cloned().collect();
        let mut answers = self.ask(record_type, question, &open).await?.into_iter();
        Ok(values
            .iter()
            .map(|value| value.clone().and_then(|_| answers.next().expect("each value has an answer")))
            .collect())
    }

    /// Asks the Rust type about each value. A tool has to ask a member.
    async fn ask(&self, record_type: RecordType<'_>, question: Question, values: &[Bytes]) -> Result<Vec<Answer>> {
        self.rust_types()?.ask(record_type.stored_type(), question, values).await
    }
}

/// The answer of the Rust type, or why it refuses the value.
pub(super) type Answer = Result<Bytes, String>;
