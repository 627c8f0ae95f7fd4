//! Values and keys as JSON, in both directions: with a fixed schema, and with any descriptor that a member or a file may contain.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use super::input::Input;
use super::sample::eventual_catalog;
use crate::schema::{
    Catalog, Record, RecordDescriptor, codec, key_from_json, key_from_text, key_to_json, text_prefix, unreadable_value,
};

#[derive(Clone, Serialize, Deserialize)]
enum Tree {
    Empty,
    Leaf(char),
    Branch { below: Vec<Tree> },
}

#[derive(Clone, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate")]
struct Mixed {
    #[netabase(key)]
    name: String,
    #[netabase(key)]
    number: i64,
    numbers: (u128, f32, f64, [u8; 2]),
    by_number: BTreeMap<i64, Option<Option<bool>>>,
    by_pair: BTreeMap<(u8, bool), Vec<u8>>,
    tree: Tree,
}

static MIXED: LazyLock<RecordDescriptor> =
    LazyLock::new(|| Catalog::of::<Mixed>().expect("the schema is valid").descriptor().records()[0].clone());

pub fn json(data: &[u8]) {
    let mut input = Input::new(data);
    let (kind, bytes) = (input.byte(), input.block());
    match kind % 3 {
        0 => {
            round_trip(bytes);
            convert(&MIXED, bytes).iter().for_each(|value| round_trip(value));
        }
        1 => drop(convert(&eventual_catalog().descriptor().records()[0], bytes)),
        _ => drop(codec::decode(input.rest()).map(|descriptor| convert(&descriptor, bytes))),
    }
}

/// The JSON of any bytes leads back to a value with the same JSON.
fn round_trip(value: &[u8]) {
    let json = MIXED.to_json(value);
    let parsed = serde_json::from_str(&json.to_string()).expect("the text can be parsed");
    let again = unreadable_value(&parsed).map_or_else(|| MIXED.versions[0].to_value(&parsed, None), Ok);
    assert_eq!(MIXED.to_json(&again.expect("the JSON fits its type")), json);
}

/// Uses the bytes as a value, a key and as JSON. Returns the stored values of that JSON.
fn convert(descriptor: &RecordDescriptor, bytes: &[u8]) -> Vec<Vec<u8>> {
    let (shown, text) = (descriptor.to_json(bytes), String::from_utf8_lossy(bytes));
    let json = serde_json::from_slice(bytes).unwrap_or(shown);
    let values = descriptor.versions.iter().filter_map(|version| {
        let form = &version.key;
        let _ = (key_to_json(form, bytes), key_from_json(form, &key_from_text(form, &text)), text_prefix(form, &text));
        version.to_value(&json, None).ok()
    });
    values.collect()
}

/// Returns the seeds of the corpus.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let record = Mixed {
        name: "a".into(),
        number: i64::MIN,
        numbers: (7, 0.1, f64::INFINITY, [1, 2]),
        by_number: [(-1, Some(None))].into(),
        by_pair: [((1, true), vec![2])].into(),
        tree: Tree::Branch { below: vec![Tree::Empty, Tree::Leaf('é')] },
    };
    let value = record.__encode().expect("it encodes");
    let (text, descriptor) = (MIXED.to_json(&value).to_string(), codec::encode(&*MIXED).expect("it encodes"));
    let seed = |kind, bytes: &[u8], rest: &[u8]| {
        [&[kind, u8::try_from(bytes.len()).expect("it is short")], bytes, rest].concat()
    };
    vec![
        seed(0, &value, &[]),
        seed(0, text.as_bytes(), &[]),
        seed(0, br#"["a",1]"#, &[]),
        seed(1, br#"{"id":1,"title":"a","visits":2,"tags":"0102","body":"b"}"#, &[]),
        seed(2, &value, &descriptor),
        seed(2, text.as_bytes(), &descriptor),
    ]
}
