//! The container, variant and field attributes of serde's documentation. `borrow` needs a lifetime, which a record cannot have.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::cells;
use crate::{Sku, plain, sku};

plain! {
    #[serde(rename = "Other", rename_all = "kebab-case", rename_all_fields = "camelCase", expecting = "a step")]
    enum Step { NotYet, InProgress { done_percent: u8 }, #[serde(rename = "end", rename_all = "UPPERCASE")] Done { by: u8 } }
    #[serde(tag = "type")]
    enum Internal { Cash, Card { digits: String, id: uuid::Uuid }, Wrapped(Point) }
    #[serde(tag = "t", content = "c")]
    enum Adjacent { Number(u64), Text(String), Pair(u8, u8), Named { x: i8 }, Nothing }
    #[serde(untagged)]
    enum Untagged { Small(u8), Large(u64), Id(uuid::Uuid), Text(String), Point(Point), Nothing }
    enum PartlyUntagged { Known(u8), #[serde(untagged)] Else(String) }
    struct Point { x: i32, y: i32 }
    #[serde(transparent)]
    struct Meters { value: u32 }
    #[serde(from = "(i32, i32)", into = "(i32, i32)")]
    struct Corner { point: Point }
    #[serde(bound = "T: Serialize + DeserializeOwned")]
    struct Bounded<T> { #[serde(bound = "")] number: u8, value: T }
    enum Aliased { #[serde(alias = "Created", alias = "Pending")] Open, Paid { #[serde(alias = "amount")] cents: u8 }, Refunded }
    enum WithOther { Known, #[serde(other)] Unknown }
    enum Skipping { #[serde(skip)] Anonymous, Member, #[serde(skip_deserializing)] Legacy, Admin(u8), #[serde(skip_serializing)] Old }
    enum Custom { #[serde(with = "as_text")] Number(u8), #[serde(bound = "")] Plain(u8) }
    enum Directed { #[serde(rename(serialize = "out", deserialize = "in"))] One, Two }
    #[serde(remote = "std::ops::Range<u8>")]
    struct RangeMirror { start: u8, end: u8 }
    struct Price { cents: u8, #[serde(default = "euro", skip_serializing_if = "is_euro")] currency: String }
    struct Computed { #[serde(skip_deserializing)] total: u8, count: u8 }
    #[serde(tag = "type")]
    struct Event { number: u8 }
    #[serde(from = "String")]
    struct Code(String);
    struct Nothing;
    struct Pair(u8, #[serde(default)] u8);
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Identifier")]
struct Named(String);

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Identifier {
    Id,
    Other(String),
}

impl From<Identifier> for Named {
    fn from(identifier: Identifier) -> Named {
        Named(if let Identifier::Other(name) = identifier { name } else { "id".to_owned() })
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(variant_identifier)]
enum Unit {
    Gram,
    Litre,
}

impl Serialize for Unit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{self:?}"))
    }
}

impl From<(i32, i32)> for Corner {
    fn from((x, y): (i32, i32)) -> Corner {
        Corner { point: Point { x, y } }
    }
}

/// Panics for most samples.
impl From<String> for Code {
    fn from(text: String) -> Code {
        Code(text[..3].to_owned())
    }
}

impl From<Corner> for (i32, i32) {
    fn from(Corner { point }: Corner) -> (i32, i32) {
        (point.x, point.y)
    }
}

impl Default for StructDefault {
    fn default() -> Self {
        StructDefault { id: 0, limit: 10 }
    }
}

mod as_text {
    use super::*;

    pub(super) fn serialize<S: Serializer>(number: &u8, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(number)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u8, D::Error> {
        Cow::<str>::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

fn signed<S: Serializer>(number: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_i64((*number).into())
}

fn wider<S: Serializer>(number: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64((*number).into())
}

fn of_unknown_length<S: Serializer>(numbers: &[u16], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(numbers.iter().filter(|_| true))
}

fn euro() -> String {
    "EUR".to_owned()
}

fn is_euro(currency: &str) -> bool {
    currency == "EUR"
}

fn is_ten(limit: &u8) -> bool {
    *limit == 10
}

fn price(currency: &str) -> Price {
    Price { cents: 5, currency: currency.to_owned() }
}

const POINT: Point = Point { x: -1, y: 2 };
const ID: uuid::Uuid = uuid::Uuid::from_u128(7);

cells! { every_attribute_of_serde_is_stored_or_refused:
    // Containers
    Renamed [] [] #[serde(rename = "Else", rename_all = "camelCase", deny_unknown_fields, crate = "serde")]
        { first_name: u8, #[serde(rename = "type")] kind: u8 } { first_name: 1, kind: 2 } => Same;
    RenamedEnum [] [] { step: Step }
        { step: Step::NotYet } { step: Step::InProgress { done_percent: 3 } } { step: Step::Done { by: 1 } } => Same;
    NestedTaggedStruct [] [] { event: Event } { event: Event { number: 1 } } => Refused("event.type", "`tag`");
    TaggedStruct [] [json] #[serde(tag = "type")] { number: u8 } { number: 1 } => Same;
    InternallyTagged [] [] { value: Internal } { value: Internal::Cash }
        { value: Internal::Card { digits: "0000".into(), id: ID } } { value: Internal::Wrapped(POINT) } => Same;
    AdjacentlyTagged [] [] { value: Adjacent } { value: Adjacent::Number(u64::MAX) } { value: Adjacent::Text(u64::MAX.to_string()) }
        { value: Adjacent::Pair(1, 2) } { value: Adjacent::Named { x: -1 } } { value: Adjacent::Nothing } => Same;
    WithoutTag [] [] { value: Untagged } { value: Untagged::Small(1) } { value: Untagged::Large(300) } { value: Untagged::Id(ID) }
        { value: Untagged::Text("a".into()) } { value: Untagged::Point(POINT) } { value: Untagged::Nothing } => Same;
    AmbiguousWithoutTag [] [] { value: Untagged } { value: Untagged::Large(1) } => Refused("value", "untagged");
    StructDefault [] [json] #[serde(default)] { #[serde(skip_serializing_if = "is_ten")] limit: u8 } { limit: 10 } { limit: 0 } => Same;
    Transparent [] [] { length: Meters, nothing: Nothing, pair: Pair } { length: Meters { value: 3 }, nothing: Nothing, pair: Pair(1, 2) } => Same;
    Converted [] [] { corner: Corner } { corner: Corner { point: POINT } } => Same;
    Validated [] [] { sku: Sku, after: Step, by_sku: BTreeMap<Sku, Point> }
        { sku: sku(), after: Step::Done { by: 1 }, by_sku: [(sku(), POINT)].into() } => Same;
    WithBound [] [] { value: Bounded<Point> } { value: Bounded { number: 1, value: POINT } } => Same;
    Remote [] [] { #[serde(with = "RangeMirror")] range: std::ops::Range<u8> } { range: 1..3 } => Same;
    Identifiers [] [] { name: Named, unit: Unit } { name: Named("id".into()), unit: Unit::Gram } { name: Named("x".into()), unit: Unit::Litre } => Same;

    // Variants
    VariantAlias [] [] { state: Aliased } { state: Aliased::Open } { state: Aliased::Paid { cents: 1 } } { state: Aliased::Refunded } => Same;
    VariantOther [] [] { value: WithOther } { value: WithOther::Known } { value: WithOther::Unknown } => Same;
    VariantWithoutTag [] [] { value: PartlyUntagged } { value: PartlyUntagged::Known(1) } { value: PartlyUntagged::Else("a".into()) } => Same;
    VariantWith [] [] { value: Custom } { value: Custom::Number(7) } { value: Custom::Plain(7) } => Same;
    AfterSkippedVariant [] [] { level: Skipping } { level: Skipping::Member } { level: Skipping::Admin(1) } => Same;
    SkippedVariant [] [] { level: Skipping } { level: Skipping::Anonymous } { level: Skipping::Old } => Refused("level", "skip");
    UnreadVariant [] [] { level: Skipping } { level: Skipping::Legacy } => Refused("level.Legacy", "skip_deserializing");
    VariantWithTwoNames [] [] { value: Directed } { value: Directed::One } { value: Directed::Two } => Other;

    // Fields
    FieldAlias [] [] { #[serde(alias = "a", alias = "z")] middle: u8, last: String } { middle: 1, last: "a".into() } => Same;
    AliasOfTagged [] [] { #[serde(alias = "a")] payment: Internal } { payment: Internal::Cash } => Same;
    Trusting [] [] { sku: Sku, code: Code, after: Step } { sku: sku(), code: Code("abc".into()), after: Step::NotYet } => Same;
    FieldWithTwoNames [] [] { #[serde(rename(serialize = "out", deserialize = "in"))] value: u8 } { value: 1 } => Other;
    FieldDefault [] [] { #[serde(default)] one: u8, #[serde(default = "euro")] other: String } { one: 1, other: "USD".into() } => Same;
    Flattened [] [] { #[serde(flatten)] point: Point, #[serde(flatten)] rest: BTreeMap<String, uuid::Uuid> }
        { point: POINT, rest: [("a".to_owned(), ID)].into() } => Same;
    FlattenedEnum [] [] { #[serde(flatten)] payment: Internal } { payment: Internal::Wrapped(POINT) } => Same;
    Skipped [] [] { #[serde(skip)] cache: u8, after: u8 } { cache: 0, after: 1 } => Same;
    SkippedIfNone [] [] { #[serde(skip_serializing_if = "Option::is_none")] note: Option<u8>, after: u8 }
        { note: None, after: 1 } { note: Some(1), after: 2 } => Same;
    SkippedIfEuro [] [] { price: Price } { price: price("EUR") } => Refused("price.currency", "skip_serializing_if");
    SkippedIfEuroInJson [json] [json] { price: Price } { price: price("EUR") } { price: price("USD") } => Same;
    NotRead [] [] { sum: Computed } { sum: Computed { total: 3, count: 1 } } => Refused("sum.total", "skip_deserializing");
    NotReadInJson [json] [json] { sum: Computed } { sum: Computed { total: 3, count: 1 } } => Refused("sum.total", "skip_deserializing");
    With [] [] { #[serde(serialize_with = "as_text::serialize", deserialize_with = "as_text::deserialize")] number: u8 } { number: 7 } => Same;
    WrittenWider [] [] { #[serde(serialize_with = "wider")] number: u32 } { number: 70_000 } => Same;
    WrittenSigned [] [] { #[serde(serialize_with = "signed")] number: u32 } { number: 5 } => Refused("number", "bincode");
    WrittenSignedInJson [json] [json] { #[serde(serialize_with = "signed")] number: u32 } { number: 5 } => Same;
    UnknownLength [] [] { #[serde(serialize_with = "of_unknown_length")] numbers: Vec<u16> } { numbers: vec![1, 2] } => Same;
    AnyAfterValidated [] [] { sku: Sku, value: Internal } { sku: sku(), value: Internal::Cash } => Refused("value", "self-describing");
    AnyAfterValidatedInJson [json] [json] { sku: Sku, value: Internal } { sku: sku(), value: Internal::Cash } => Same;
}
