//! Turns records in JSON into the values that their Rust type writes.
//!
//! ```text
//! JSON ─ the descriptor ─▶ draft ─ the Rust type, here or in a member ─▶ stored value and key
//! ```

use std::slice::from_ref;

use bytes::Bytes;
use serde_json::Value;

use super::earlier_fields::with_current_names;
use super::whole::WholeRecords;
use crate::error::{Error, Result};
use crate::handle::encode::{check_size, in_phase};
use crate::handle::json::{JsonRecords, RecordType};
use crate::schema::{
    Encoding, Question, ValueVersion, VersionDescriptor, evolution, merge, refused_field, unreadable_value,
};

/// The search for the field that a type refuses takes a tool one round trip for each field.
const FIELD_SEARCHES_MAX: usize = 32;

/// The key and the stored value of a record.
pub(super) type Checked = (Vec<u8>, Bytes);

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
        let version = self.written_version(record_type)?;
        let mut checked = self.check_in(record_type, version, records, before).await?;

        for (checked, record) in checked.iter_mut().zip(records) {
            if let Err(error) = self.check_retired_fields(record_type, record) {
                *checked = Err(error);
            } else if self.names_later_field(record_type, version, record)? {
                *checked = self.check_as_newest(record_type, version, record, before).await;
            } else if checked.is_err() && self.has_later_type(record_type, version) {
                let as_newest = self.check_as_newest(record_type, version, record, before).await;
                // The other fields of a patch have their old types, and may have other units than the new ones.
                let is_whole = as_newest.is_ok() && before.is_none();
                if is_whole || matches!(as_newest, Err(Error::UpgradePending { .. })) {
                    *checked = as_newest;
                }
            }
        }
        Ok(checked)
    }

    /// Encodes a record of the newest version as the typed calls do.
    async fn check_as_newest(
        &self,
        record_type: RecordType<'_>,
        written: &VersionDescriptor,
        record: &Value,
        before: Option<&Value>,
    ) -> Result<Checked> {
        let checked = self.check_in(record_type, record_type.newest()?, from_ref(record), before).await?.pop();
        let (key, newest) = checked.expect("each record has a result")?;
        let vtable = record_type.vtable;
        let choose = |upgrade| Ok(evolution::for_writing(vtable, newest, upgrade));
        let value = in_phase(&self.origin("write")?, vtable, vtable.name, Some(written.version), choose)?;

        // The newest version has dropped the retired fields, which are still stored.
        let mut retired = record_type.descriptor.former_fields(record_type.newest()?);
        retired.retain(|(old, new)| {
            new.is_none() && record.get(old).is_some() && written.field_names().iter().any(|it| it == old)
        });
        if retired.is_empty() || ValueVersion::of(&value) > written.version {
            return Ok((key, value));
        }
        let mut whole = record_type.to_json(&value);
        written.take_merged_fields(&mut whole, record);
        retired.into_iter().for_each(|(name, _)| whole[name] = record[name].clone());
        self.check_in(record_type, written, from_ref(&whole), before).await?.pop().expect("each record has a result")
    }

    async fn check_in(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        records: &[Value],
        before: Option<&Value>,
    ) -> Result<Vec<Result<Checked>>> {
        let records = with_current_names(record_type, version, records);
        let mut checked = self.check_as_given(record_type, version, &records, before).await?;

        // Only after a refusal, since a record that seems to lack a field may have it under an alias.
        let refused = Vec::from_iter(records.iter().enumerate().filter(|(position, _)| checked[*position].is_err()));
        if refused.is_empty() {
            return Ok(checked);
        }
        let (positions, completed): (Vec<_>, Vec<_>) =
            self.with_added_fields(record_type, version, refused).await?.into_iter().unzip();
        for (position, result) in
            positions.into_iter().zip(self.check_as_given(record_type, version, &completed, before).await?)
        {
            checked[position] = result;
        }
        Ok(checked)
    }

    async fn check_as_given(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        records: &[Value],
        before: Option<&Value>,
    ) -> Result<Vec<Result<Checked>>> {
        let drafts = self.drafts(record_type, version, records, before).await?;
        let values: Vec<_> = drafts.iter().flatten().cloned().map(Ok).collect();
        let values = self.ask_again(record_type, Question::Complete, &values).await?;
        let mut answers = self.ask_again(record_type, Question::Key, &values).await?.into_iter().zip(values);

        let may_lose_values = version.may_lose_values();
        let mut whole = WholeRecords::new(self, record_type, version);
        let mut searches = 0..FIELD_SEARCHES_MAX;
        let mut checked = Vec::with_capacity(records.len());
        for (record, draft) in records.iter().zip(drafts) {
            checked.push(match draft.map(|_| answers.next().expect("each draft has an answer")) {
                Ok((Ok(key), Ok(value))) => {
                    let mut loss = None;
                    if may_lose_values && unreadable_value(record).is_none() {
                        let stored = record_type.descriptor.to_json(&value);
                        loss = whole.loss(record, &stored, |record| version.to_draft(record, None, None)).await?;
                    }
                    match loss {
                        Some(loss) => Err(record_type.codec_error(loss)),
                        None => self.within_limit(record_type, value).map(|value| (key.into(), value)),
                    }
                }
                Ok((Err(reason), _) | (_, Err(reason))) => {
                    Err(self.refusal(record_type, version, record, reason, searches.next().is_some()).await?)
                }
                Err(error) => Err(error),
            });
        }
        Ok(checked)
    }

    async fn drafts(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        records: &[Value],
        before: Option<&Value>,
    ) -> Result<Vec<Result<Bytes>>> {
        let draft = |record: &Value| {
            if unreadable_value(record).is_some() {
                return record_type.encode(version, record, before);
            }
            let known = self.ignores_unknown_fields.then(|| version.without_unknown_members(record.clone()));
            let draft = version.to_draft(known.as_ref().unwrap_or(record), before, None);
            draft.map(Bytes::from).map_err(|reason| record_type.codec_error(reason))
        };
        let mut drafts: Vec<Result<Bytes>> = records.iter().map(draft).collect();

        // A type may have a form for serde_json that its shape does not show, such as a text for a tuple.
        if version.encoding == Encoding::Bincode {
            let mut refused = Vec::new();
            let mut texts = Vec::new();
            for (position, record) in records.iter().enumerate().filter(|(position, _)| drafts[*position].is_err()) {
                let text = version.to_text_draft(record).ok();
                if let Some(text) = text.and_then(|text| self.within_limit(record_type, text.into()).ok()) {
                    refused.push(position);
                    texts.push(text);
                }
            }

            let mut whole = WholeRecords::new(self, record_type, version);
            for (position, answer) in refused.into_iter().zip(self.ask(record_type, Question::Complete, &texts).await?)
            {
                let given = &records[position];
                let Ok(mut read) = answer.and_then(|plain| version.plain_to_json(&plain)) else { continue };
                if whole.loss(given, &read, |record| version.to_text_draft(record)).await?.is_none() {
                    version.take_merged_fields(&mut read, given);
                    drafts[position] = draft(&read);
                }
            }
        }
        Ok(drafts.into_iter().map(|draft| self.within_limit(record_type, draft?)).collect())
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
        let example = self.example_value(record_type, version.version).await?;
        Ok(example.and_then(|example| version.plain_to_json(&example).ok()))
    }

    pub(super) fn within_limit(&self, record_type: RecordType<'_>, value: Bytes) -> Result<Bytes> {
        // The changes to merged fields have a limit of their own.
        let limited = record_type.newest()?.has_merged_fields().then(|| merge::plain(&value)).flatten();
        check_size(&self.origin("write")?, record_type.vtable.name, limited.as_ref().unwrap_or(&value).len())?;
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
}

/// The answer of the Rust type, or why it refuses the value.
pub(super) type Answer = Result<Bytes, String>;
