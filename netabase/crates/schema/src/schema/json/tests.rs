use std::collections::BTreeMap;
use std::sync::LazyLock;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::shape::JsonShape;
use super::*;
use crate::NetabaseSchema;
use crate::schema::merge::{JoinedFields, OwnWrite};
use crate::schema::shape::{Field, Form, Kind, TypeShape};
use crate::schema::{Counter, Descriptor, IndexDescriptor, Key, KeyForm, Record, Set, Shape, codec, shape};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Wrapped(Option<u8>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Empty,
    Leaf(u8),
    Pair(Box<Tree>, Box<Tree>),
    Named { name: String, below: Vec<Tree> },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Everything {
    numbers: (u8, i16, u32, i64, u64, i128, u128),
    floats: (f32, f64),
    character: char,
    text: String,
    bytes: Vec<u8>,
    array: [u16; 3],
    hash: [u8; 4],
    unit: (),
    by_name: BTreeMap<String, bool>,
    by_number: BTreeMap<i64, Option<()>>,
    by_pair: BTreeMap<(u8, bool), String>,
    maybe: Option<Option<String>>,
    wrapped: Option<Wrapped>,
    tree: Tree,
}

fn tree() -> impl Strategy<Value = Tree> {
    let leaf = prop_oneof![Just(Tree::Empty), any::<u8>().prop_map(Tree::Leaf)];
    leaf.prop_recursive(4, 16, 3, |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(one, other)| Tree::Pair(one.into(), other.into())),
            (".*", vec(inner, 0..3)).prop_map(|(name, below)| Tree::Named { name, below }),
        ]
    })
}

fn everything() -> impl Strategy<Value = Everything> {
    let maps = (
        btree_map(".*", any::<bool>(), 0..4),
        btree_map(any::<i64>(), proptest::option::of(Just(())), 0..4),
        btree_map(any::<(u8, bool)>(), ".*", 0..4),
    );
    let options = (any::<Option<Option<String>>>(), any::<Option<Option<u8>>>());
    let bytes = (vec(any::<u8>(), 0..20), any::<[u16; 3]>(), any::<[u8; 4]>());
    (any::<(u8, i16, u32, i64, u64, i128, u128)>(), any::<(f32, f64)>(), any::<char>(), ".*", bytes, maps, options, tree())
        .prop_map(|(numbers, floats, character, text, (bytes, array, hash), maps, (maybe, wrapped), tree)| {
            let (by_name, by_number, by_pair) = maps;
            let wrapped = wrapped.map(Wrapped);
            #[rustfmt::skip]
            let value = Everything {
                numbers, floats, character, text, bytes, array, hash, unit: (), by_name, by_number, by_pair, maybe, wrapped, tree,
            };
            value
        })
}

pub(super) fn shape_of<T: DeserializeOwned>() -> Shape {
    shape::trace(shape::Mode::Bincode, &|tracer, _| T::deserialize(tracer).is_ok()).expect("it is traced").shape
}

static EVERYTHING: LazyLock<JsonShape> = LazyLock::new(|| in_bincode(shape_of::<Everything>()));

fn version_of(shape: Shape) -> VersionDescriptor {
    VersionDescriptor::new(1, Vec::new(), KeyForm::Bool, shape, Vec::new())
}

fn in_bincode(shape: Shape) -> JsonShape {
    version_of(shape).json_shape().clone()
}

fn to_json(value: &Everything) -> Value {
    let bytes = codec::encode(value).expect("it encodes");
    Reader::new(&EVERYTHING, &bytes).read_all(&EVERYTHING.root, &[]).expect("it is readable")
}

fn from_json<T: DeserializeOwned>(shape: &JsonShape, json: &Value) -> Result<T, String> {
    let mut writer = Writer::new(shape, Vec::new());
    writer.write(&shape.root, json)?;
    Ok(codec::decode(&writer.finish()).expect("it decodes"))
}

proptest! {
    #[test]
    fn json_leads_back_to_the_same_value(value in everything()) {
        let json = to_json(&value);
        // As text, since programs exchange it.
        let json: Value = serde_json::from_str(&json.to_string()).expect("it is JSON");
        prop_assert_eq!(from_json::<Everything>(&EVERYTHING, &json), Ok(value));
    }

    #[test]
    fn any_bytes_and_any_json_give_a_result(bytes in vec(prop_oneof![0..4u8, 250..=255u8, any::<u8>()], 0..200), value in everything()) {
        let _ = Reader::new(&EVERYTHING, &bytes).read_all(&EVERYTHING.root, &[]);
        // The JSON of each field, for each other field.
        if let Value::Object(fields) = to_json(&value) {
            let values: Vec<&Value> = fields.values().collect();
            for field in fields.keys() {
                for value in &values {
                    let _ = from_json::<Everything>(&EVERYTHING, &entry_with(&fields, field, value));
                }
            }
        }
    }

    #[test]
    fn a_record_in_json_is_shown_and_written_again(value in everything(), damage: (usize, u8)) {
        let value = Everything { floats: (0.5, -0.25), by_pair: BTreeMap::new(), ..value };
        let shape = shape::trace(shape::Mode::Json(&[]), &|tracer, _| Everything::deserialize(tracer).is_ok());
        let version = VersionDescriptor { encoding: Encoding::Json, ..version_of(shape.expect("it is traced").shape) };
        let shape = version.json_shape().clone();
        let mut stored = serde_json::to_vec(&value).expect("it is JSON");
        let written = text::write(&shape, &text::read(&shape, &stored).expect("it is readable")).expect("it is valid");
        prop_assert_eq!(serde_json::from_str::<Everything>(&written).ok(), serde_json::from_slice(&stored).ok());
        let at = damage.0 % stored.len();
        stored[at] = damage.1;
        let _ = text::read(&shape, &stored);
    }

    #[test]
    fn keys_lead_back(key: ((u64, String, i64), ([u8; 4], Option<bool>, Vec<u8>, char))) {
        let json = key_to_json(&form_of(&key), &key.to_bytes()).expect("it is readable");
        prop_assert_eq!(key_from_json(&form_of(&key), &json), Ok(key.to_bytes()));
    }
}

fn form_of<K: Key>(_: &K) -> KeyForm {
    K::form()
}

fn entry_with(fields: &Map<String, Value>, name: &str, value: &Value) -> Value {
    let mut fields = fields.clone();
    fields.insert(name.to_owned(), value.clone());
    Value::Object(fields)
}

#[test]
fn values_appear_as_people_expect() {
    let value = Everything {
        numbers: (1, -2, 3, 1 << 53, 5, -6, u128::MAX),
        floats: (0.1, f64::INFINITY),
        character: 'ä',
        text: "text".into(),
        bytes: vec![0, 255],
        array: [1, 2, 3],
        hash: [1, 2, 3, 4],
        unit: (),
        by_name: [("a".into(), true)].into(),
        by_number: [(-7, None)].into(),
        by_pair: [((1, true), "b".into())].into(),
        maybe: Some(None),
        wrapped: None,
        tree: Tree::Pair(Tree::Empty.into(), Tree::Named { name: "c".into(), below: vec![Tree::Leaf(8)] }.into()),
    };
    let expected = json!({
        "numbers": [1, -2, 3, "9007199254740992", 5, -6, "340282366920938463463374607431768211455"],
        "floats": [0.1, "inf"],
        "character": "ä",
        "text": "text",
        "bytes": "00ff",
        "array": [1, 2, 3],
        "hash": "01020304",
        "unit": null,
        "by_name": {"a": true},
        "by_number": {"-7": null},
        "by_pair": [[[1, true], "b"]],
        "maybe": {"some": null},
        "wrapped": null,
        "tree": {"Pair": ["Empty", {"Named": {"name": "c", "below": [{"Leaf": 8}]}}]},
    });
    assert_eq!(to_json(&value), expected);
}

#[derive(Debug, Serialize, Deserialize)]
struct City {
    name: String,
    place: (f64, f64),
    size: Option<u16>,
    kind: Tree,
}

#[test]
fn errors_name_the_field_and_what_it_can_be() {
    let city = |change: (&str, Value)| {
        let mut city = json!({"name": "Ulm", "place": [48.4, 10.0], "kind": "Empty"});
        city[change.0] = change.1;
        city
    };
    let shape = in_bincode(shape_of::<City>());
    assert!(from_json::<City>(&shape, &city(("size", Value::Null))).is_ok());
    for (json, expected) in [
        (json!(7), "expected an object, and not 7"),
        (json!({"name": "Ulm"}), "`place`: this field is missing"),
        (city(("town", json!(1))), "`town`: there is no such field; the fields are name, place, size, kind"),
        (city(("place", json!([1, "x"]))), "`place.1`: expected a number, and not \"x\""),
        (city(("size", json!(65_536))), "`size`: expected an integer from 0 to 65535, and not 65536"),
        (
            city(("kind", json!("Tree"))),
            "`kind`: expected one of the variants Empty, Leaf, Pair, Named, and not \"Tree\"",
        ),
        (city(("kind", json!({"Leaf": 1.5}))), "`kind.Leaf`: expected an integer from 0 to 255, and not 1.5"),
    ] {
        assert_eq!(from_json::<City>(&shape, &json).expect_err("it is refused"), expected);
    }
}

#[test]
fn a_damaged_value_or_description_is_an_error() {
    let endless =
        TypeShape { name: "Endless".into(), kind: Kind::Struct(vec![Field { name: "0".into(), form: Form::Type(0) }]) };
    for form in [Form::Type(0), Form::Type(1), Form::Array(u64::MAX, Box::new(Form::Leaf("unit".into()))), Form::Unseen]
    {
        let shape = in_bincode(Shape { root: form.clone(), types: vec![endless.clone()] });
        assert!(Reader::new(&shape, &[]).read_all(&shape.root, &[]).is_err(), "{form:?}");
        assert!(Writer::new(&shape, Vec::new()).write(&shape.root, &json!([])).is_err(), "{form:?}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    tags: Set<String>,
    #[netabase(merge)]
    text: merge::Text,
}

#[test]
fn merged_fields_change_from_the_old_to_the_new_json() -> Result<(), String> {
    let descriptor = (Post::__VTABLE.describe)()?;
    let version = &descriptor.versions[0];
    let fields = Post::__VTABLE.merged.expect("it has merged fields");
    let mut stored = None;
    let mut fields = JoinedFields::new(fields);
    for (sequence, json) in [
        (1, json!({"id": 7, "likes": 5, "tags": ["a", "b"], "text": "Hello"})),
        (2, json!({"id": 7, "likes": 3, "tags": ["b", "c"], "text": "Hello"})),
    ] {
        let value = version.to_value(&json, stored.as_ref())?;
        fields.contribute(&value, OwnWrite { writer: 1, sequence })?.expect("it has changes");
        let joined = fields.value(merge::split_fields(&value).expect("it has merged fields").0)?;
        assert_eq!(descriptor.to_json(&joined), json);
        stored = Some(json);
    }
    let other_text = version.to_value(&json!({"id": 7, "text": "Hello, world"}), stored.as_ref());
    assert!(other_text.is_err_and(|reason| reason.contains("by position")));

    // A merged field keeps its value if the JSON lacks the field.
    let value = version.to_value(&json!({"id": 7}), stored.as_ref())?;
    assert_eq!(fields.contribute(&value, OwnWrite { writer: 1, sequence: 3 })?, None);
    Ok(())
}

#[test]
fn an_unreadable_value_is_shown_as_bytes() -> Result<(), String> {
    let descriptor = (Post::__VTABLE.describe)()?;
    for value in [&[][..], &[1], &[9, 1, 2]] {
        assert_eq!(descriptor.to_json(value)["bytes"], HEXLOWER.encode(value));
    }
    Ok(())
}

#[test]
fn typescript_types_describe_the_json() {
    let shape = shape_of::<Everything>();
    let key = KeyForm::Tuple(vec![u64::form(), Option::<String>::form()]);
    let indexes = vec![IndexDescriptor { name: "by-hash".into(), unique: false, form: <[u8; 4]>::form() }];
    let version = VersionDescriptor::new(1, vec!["id".into()], key, shape, indexes);
    let everything = RecordDescriptor { name: "everything".into(), versions: vec![version] };
    let post = RecordDescriptor { name: "post".into(), ..(Post::__VTABLE.describe)().expect("it is traced") };
    let expected = r#"/** An integer, which is a string if it is beyond 2^53. */
export type Integer = number | string;

export interface Everything {
    numbers: [number, number, number, Integer, Integer, Integer, Integer];
    floats: [number | "NaN" | "inf" | "-inf", number | "NaN" | "inf" | "-inf"];
    character: string;
    text: string;
    bytes: string;
    array: Array<number>;
    hash: string;
    unit: null;
    by_name: Record<string, boolean>;
    by_number: Record<string, { some: null } | null>;
    by_pair: Array<[[number, boolean], string]>;
    maybe?: { some: string | null } | null;
    wrapped?: { some: Wrapped } | null;
    tree: Tree;
}

export type Wrapped = number | null;

export type Tree = "Empty" | { Leaf: number } | { Pair: [Tree, Tree] } | { Named: { name: string; below: Array<Tree> } };

export interface Post {
    id: Integer;
    likes?: Integer;
    tags?: Array<string>;
    text?: string;
}

export interface Records {
    everything: { record: Everything; key: [Integer, string | null]; indexes: { "by-hash": string } };
    post: { record: Post; key: Integer; indexes: {} };
}

export interface ReadRecords {
    everything: Everything;
    post: Post & { likes: number; tags: Array<string>; text: string };
}

export interface NewRecords {
    everything: never;
    post: never;
}
"#;
    assert_eq!(typescript(&Descriptor::new(vec![post, everything])), expected);
}

/// Regression test: no sample of the enum was found, so no field of the record was known to be required or skipped.
#[test]
fn the_fields_next_to_a_tagged_enum_with_fields_are_described() -> Result<(), String> {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Holder {
        name: String,
        is_firm: bool,
    }

    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Payment {
        Impossible { pair: (u8, u8) },
        Card { holder: Holder, tree: Tree, limits: Vec<u8>, address: std::net::IpAddr },
    }

    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Bill {
        #[netabase(key)]
        id: u8,
        payment: Payment,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        note: String,
    }

    let bill = RecordDescriptor { name: "bill".into(), ..(Bill::__VTABLE.describe)()? };
    let types = typescript(&Descriptor::new(vec![bill]));
    assert!(types.contains("    id: number;\n") && types.contains("    note?: string;\n"), "{types}");
    assert!(types.contains("bill: Bill;"), "a record that was read may lack the note: {types}");
    Ok(())
}

#[test]
fn a_key_of_a_map_counts_in_each_spelling() -> Result<(), String> {
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate")]
    struct Stock {
        #[netabase(key)]
        id: u8,
        counts: BTreeMap<u8, u8>,
    }

    let version = (Stock::__VTABLE.describe)()?.versions.remove(0);
    let stock = json!({"id": 1, "counts": {"1": 1, "2": 2}});
    let patched = version.patched(stock, &json!({"counts": {"01": 5, "02": null}}))?;
    assert_eq!(patched["counts"], json!({"1": 5}));

    let twice = from_json::<Stock>(version.json_shape(), &json!({"id": 1, "counts": {"01": 1, "1": 2}}));
    assert_eq!(twice.map(drop), Err("`counts.1`: the map has this key in two spellings".to_owned()));
    Ok(())
}
