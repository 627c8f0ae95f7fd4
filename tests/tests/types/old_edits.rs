//! What `evolution` stores when a program edits a record that it sees only in part.

mod elements;
mod lists;
mod random;
mod values;

use std::fmt::Debug;

use netabase::Record;
use netabase_schema::schema::evolution::{self, Incomplete, Writer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks rows of `stored, edit => result;` in JSON. A struct may be an array of its fields.
///
/// - `stored` is a record of the new type, without its key.
/// - `edit` has the fields that the old program sets in the record that it has read.
/// - `result` has the stored fields that change. A text instead is a part of the refusal.
macro_rules! table {
    ($old:ident edits $new:ident: $($stored:tt, $edit:tt => $result:tt;)+) => {
        $($crate::old_edits::check_row::<$old, $new>(json!($stored), json!($edit), json!($result));)+
    };
}
use table;

trait Version: Record + Debug + PartialEq + Serialize + DeserializeOwned {}

impl<R: Record + Debug + PartialEq + Serialize + DeserializeOwned> Version for R {}

#[track_caller]
fn check_row<Old: Version, New: Version>(stored: Value, edit: Value, expected: Value) {
    let record: New = with_fields(json!({"id": 1}), &stored);
    let result = edited(&record, |old: &mut Old| *old = with_fields(json!(old), &edit));

    match (result, expected.as_str()) {
        (Ok(result), None) => assert_eq!(result, with_fields(json!(record), &expected), "{stored}, {edit}"),
        (Err(Incomplete::Conflict { reason, .. }), Some(part)) if reason.contains(part) => {}
        (result, _) => panic!("{stored}, {edit} gives {result:?} instead of {expected}"),
    }
}

/// Returns the stored record after an old program has read, edited and written it.
fn edited<Old: Record, New: Record>(stored: &New, edit: impl FnOnce(&mut Old)) -> Result<New, Incomplete> {
    let version = Old::__VTABLE.version;
    let read = evolution::for_reader(&New::__VTABLE, &encode(stored), version).expect("the old program sees it");
    let mut record = Old::__decode(&read).expect("a value of the old version");
    edit(&mut record);

    let writer = Writer::OlderProgram(version);
    let value = evolution::complete(&New::__VTABLE, &encode(&record), &encode(stored), writer, usize::MAX)?;
    Ok(New::__decode(&value).expect("a value of either version"))
}

fn encode(record: &impl Record) -> bytes::Bytes {
    record.__encode().expect("a valid record").into()
}

fn with_fields<R: DeserializeOwned>(mut record: Value, fields: &Value) -> R {
    let is_only_key = record == json!({"id": 1});
    for (name, value) in fields.as_object().expect("an object") {
        assert!(is_only_key || record.get(name).is_some(), "{record} has no field `{name}`");
        record[name] = value.clone();
    }
    by_names(record)
}

/// Converts a value to a type whose fields have the same names. It drops the other fields, or gives them their serde defaults.
fn by_names<T: DeserializeOwned>(value: impl Serialize) -> T {
    serde_json::from_value(json!(value)).expect("the fields fit the type")
}
