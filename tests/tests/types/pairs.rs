//! One program writes random records, and another one opens the file. It must be refused, or read the same values.

use std::collections::BTreeMap;

use chrono::NaiveDateTime;
use netabase::prelude::*;
use netabase::{Result, Schema};
use netabase_tests::Random;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Sku, StoreFile, plain, records};

plain! {
    enum Ab { A, B }
    enum Ba { B, A }
    enum Abc { A, B, C }
    enum Merged { #[serde(alias = "A")] B, C }
    enum AliasFirst { #[serde(alias = "B")] A, C }
    enum AliasLast { A, #[serde(alias = "B")] C }
    enum SkipFirst { #[serde(skip)] _C, A, B }
    struct Xy { x: u8, y: u8 }
    struct Yx { y: u8, x: u8 }
    struct AliasedXy { #[serde(alias = "y")] x: u8, z: u8 }
    struct SignedXy { x: i32, y: i32 }
    struct WideXy { x: u32, y: u32 }
    #[serde(tag = "t")] enum Tagged { A { x: u8 }, B { y: Option<u8> } }
    #[serde(tag = "t")] enum TaggedOther { A { x: u8 }, #[serde(other)] C }
    #[serde(tag = "t")] enum TaggedRenamed { A { x: u8 }, B { z: Option<u8> } }
    #[serde(untagged)] enum Short { X { x: u8 }, Y { y: u8 } }
    #[serde(untagged)] enum Long { Xy { x: u8, y: u8 }, X { x: u8 } }
    struct Flat { x: u8, #[serde(flatten)] rest: BTreeMap<String, Value> }
}

records! {
    #[netabase(name = "pair")]
    struct Pair<First, Part> { #[netabase(key)] id: u64, first: First, part: Part }
}

struct Program {
    name: &'static str,
    /// Stores the values that its type accepts, and returns them as it reads them.
    write: fn(&StoreFile, &[Value]) -> Result<Vec<Value>>,
    read: fn(&StoreFile) -> Option<Result<Vec<Value>>>,
}

fn program<R: Schema + netabase::RecordOf<R> + Serialize + DeserializeOwned>() -> Program {
    fn json<R: Serialize>(records: Vec<R>) -> Vec<Value> {
        records.iter().map(|record| json!(record)).collect()
    }
    let write = |file: &StoreFile, values: &[Value]| {
        let store = file.open::<R>()?;
        store.put_records(values.iter().filter_map(|value| R::deserialize(value).ok()))?;
        store.query(R::all()).map(json)
    };
    let read = |file: &StoreFile| match file.open::<R>() {
        Err(Error::SchemaMismatch { .. }) => None,
        store => Some(store.and_then(|store| store.query(R::all())).map(json)),
    };
    Program { name: std::any::type_name::<R>(), write, read }
}

/// The first field is plain, or accepts few samples or none, or needs JSON.
macro_rules! programs {
    ($first:ty: $($part:ty),*) => { vec![$(program::<Pair<$first, $part>>()),*] };
}

fn random_part(random: &mut Random) -> Value {
    let variant = json!(["A", "B", "C"][random.index(3)]);
    if random.happens(300) {
        return variant;
    }
    let mut part = json!({"t": variant});
    for field in ["x", "y", "z"] {
        if random.happens(700) {
            part[field] = json!(random.below(200));
        }
    }
    part
}

/// A field that the writer did not have may appear, if it is `None`. An alias declares that two names mean the same.
fn meaning(values: &[Value], has_alias: bool) -> Vec<Value> {
    let part = |mut value: Value| {
        if has_alias && value["part"] == "C" {
            value["part"] = json!("B");
        }
        value["part"].as_object_mut().into_iter().for_each(|part| part.retain(|_, value| !value.is_null()));
        value
    };
    values.iter().cloned().map(part).collect()
}

#[test]
fn no_change_starts_and_then_reads_other_values() -> Result<()> {
    let (_, mut random) = Random::from_environment();
    let families = [
        (json!(7), programs!(u8: Ab, AliasFirst, AliasLast, Abc, Merged)),
        (json!("2026-01-02T03:04:05"), programs!(NaiveDateTime: Ab, Ba, AliasFirst, AliasLast, SkipFirst, Xy, Yx)),
        (json!("SKU-7"), programs!(Sku: Ab, Ba, AliasFirst, AliasLast, Xy, Yx, AliasedXy, SignedXy, WideXy)),
        (json!([1]), programs!(Value: Ab, AliasLast, Xy, Tagged, TaggedOther, TaggedRenamed, Short, Long, Flat)),
    ];
    let (mut refused, mut accepted) = (0, 0);
    for (first, programs) in &families {
        for writer in programs {
            let values: Vec<Value> =
                (0..60).map(|id| json!({"id": id, "first": first, "part": random_part(&mut random)})).collect();
            let file = StoreFile::new();
            let written = (writer.write)(&file, &values)?;
            assert!(!written.is_empty(), "{} has accepted no value", writer.name);
            for reader in programs {
                let Some(read) = (reader.read)(&file) else {
                    assert_ne!(writer.name, reader.name, "it refuses its own file");
                    refused += 1;
                    continue;
                };
                let has_alias = [writer, reader].iter().any(|program| program.name.contains("AliasLast"));
                assert_eq!(
                    meaning(&read?, has_alias),
                    meaning(&written, has_alias),
                    "written by {}, read by {}",
                    writer.name,
                    reader.name
                );
                accepted += usize::from(writer.name != reader.name);
            }
        }
    }
    assert!(refused > 0 && accepted > 0, "{refused} changes were refused, {accepted} accepted");
    Ok(())
}
