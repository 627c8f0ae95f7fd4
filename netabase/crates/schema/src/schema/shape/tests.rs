use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroI16, NonZeroU8, Wrapping};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Form, Kind, Mode, Shape, trace};

fn traced<T: DeserializeOwned>(mode: Mode) -> Option<Shape> {
    trace(mode, &|tracer, _| T::deserialize(tracer).is_ok()).map(|traced| traced.shape)
}

fn shape<T: DeserializeOwned>() -> Shape {
    traced::<T>(Mode::Bincode).expect("it can be traced")
}

fn names(kind: &Kind) -> Vec<&str> {
    match kind {
        Kind::Struct(fields) => fields.iter().map(|field| &*field.name).collect(),
        Kind::Enum(variants) => variants.iter().map(|variant| &*variant.name).collect(),
    }
}

/// Asserts that the type was traced down to its primitive fields.
fn complete<T: DeserializeOwned>() {
    let shape = shape::<T>();
    assert_eq!(shape.untraced(), None, "{}: {shape:#?}", std::any::type_name::<T>());
    // A type that the releases trace completely keeps its fingerprint.
    let released = traced::<T>(Mode::Released).expect("it can be traced");
    assert!(released.untraced().is_some() || released == shape, "{released:#?} {shape:#?}");
}

#[test]
fn std_types_are_traced_completely() {
    complete::<(bool, char, String, u8, i128, f32, ())>();
    complete::<(NonZeroU8, NonZeroI16, Wrapping<u32>)>();
    complete::<(Duration, SystemTime, PathBuf)>();
    complete::<(IpAddr, SocketAddr)>();
    complete::<(Box<str>, Cow<'static, str>, Vec<Option<Box<u8>>>)>();
    complete::<(HashMap<String, Vec<u8>>, BTreeMap<u8, BTreeSet<char>>)>();
    complete::<([u16; 32], Result<u8, String>, std::ops::Range<u64>, std::ops::Bound<u8>)>();
    complete::<std::ffi::CString>();
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Token {
    Nothing,
    Number(u64),
    Pair(u8, String),
    Named { at: Duration, inner: Inner },
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Inner {
    Left(Leaf),
    Right { leaf: Option<Leaf> },
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Leaf {
    A,
    B([u8; 4]),
    C(f64),
}

#[test]
fn every_variant_of_nested_enums_is_traced() {
    complete::<Token>();
    complete::<Vec<HashMap<String, Token>>>();
    let shape = shape::<Token>();
    let names: Vec<_> = shape.types.iter().map(|kind| kind.name.as_str()).collect();
    assert_eq!(names, ["Token", "Duration", "Inner", "Leaf"]);
    let Kind::Enum(leaf) = &shape.types[3].kind else { panic!("{shape:#?}") };
    assert_eq!(leaf[1].fields[0].form, Form::Array(4, Box::new(Form::Leaf("u8".to_owned()))));
    assert_eq!(leaf[2].fields[0].form, Form::Leaf("f64".to_owned()));
}

/// The first variant of each type is recursive, so a finite value needs another variant.
#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Expression {
    Sum(Box<Expression>, Box<Expression>, Late),
    Call { arguments: Vec<Expression>, callee: Box<Callee> },
    Constant(i32),
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Callee {
    of: Expression,
    next: Option<Box<Callee>>,
    then: Late,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Late {
    Again(Box<Expression>),
    Done(u8),
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
#[serde(transparent)]
struct Nameless(Vec<Nameless>);

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Newtype(Vec<Newtype>);

#[test]
fn recursive_types_are_finite() {
    complete::<Expression>();
    complete::<Callee>();
    complete::<Newtype>();
    assert_eq!(shape::<Expression>().types.len(), 3);
    shape::<Nameless>();
}

#[test]
fn pointers_and_newtypes_of_pointers_are_transparent() {
    assert_eq!(shape::<Box<Duration>>(), shape::<Duration>());
    let _ = Rc::new(());
}

/// Validates its input; only some samples pass.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Email;

impl TryFrom<String> for Email {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        if text.contains('@') { Ok(Email) } else { Err("not an address".to_owned()) }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "(u8, u8)")]
struct Interval;

impl TryFrom<(u8, u8)> for Interval {
    type Error = String;
    fn try_from((low, high): (u8, u8)) -> Result<Self, String> {
        if low < high { Ok(Interval) } else { Err("not an interval".to_owned()) }
    }
}

/// Rejects every value.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Impossible;

impl TryFrom<String> for Impossible {
    type Error = String;
    fn try_from(_: String) -> Result<Self, String> {
        Err("no".to_owned())
    }
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Checked {
    email: Email,
    interval: Vec<Interval>,
    after: u8,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Hidden {
    before: u8,
    maybe: Option<Impossible>,
    many: Vec<Impossible>,
    between: Late,
    never: Impossible,
    after: u16,
}

#[test]
fn validating_types_are_offered_more_samples() {
    complete::<Checked>();
}

#[test]
fn the_released_shape_ends_at_a_field_that_rejects_all_samples() {
    let shape = traced::<Hidden>(Mode::Released).expect("it can be traced");
    let Kind::Struct(fields) = &shape.types[0].kind else { panic!("{shape:#?}") };
    let text = Form::Leaf("string".to_owned());
    assert_eq!(fields[1].form, Form::Option(Box::new(text.clone())));
    assert_eq!(fields[2].form, Form::Seq(Box::new(text.clone())));
    assert!(matches!(fields[3].form, Form::Type(_)));
    assert_eq!(fields[4].form, text);
    assert_eq!(fields[5].form, Form::Unseen);
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum Deep {
    Never { first: Impossible, token: Token, hidden: Box<Hidden>, last: i8 },
    Keys(HashMap<NeverAKey, Expression>),
    Before(Vec<(Late, Impossible)>),
}

#[derive(PartialEq, Eq, Hash, Deserialize)]
struct NeverAKey(#[serde(deserialize_with = "never")] ());

fn never<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<(), D::Error> {
    Impossible::deserialize(deserializer).map(drop)
}

#[test]
fn a_field_that_rejects_all_samples_hides_no_other() {
    complete::<Hidden>();
    complete::<(Option<Hidden>, Deep)>();
    let shape = shape::<Deep>();
    let types: BTreeSet<_> = shape.types.iter().map(|known| known.name.as_str()).collect();
    let all = ["Callee", "Deep", "Duration", "Expression", "Hidden", "Inner", "Late", "Leaf", "NeverAKey", "Token"];
    assert_eq!(types, all.into());
}

#[test]
fn the_rest_of_a_tuple_after_such_a_value_is_untraced() {
    assert_eq!(shape::<Outer<(Impossible, u8)>>().untraced(), Some(vec!["inner"]));
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Aliased {
    #[serde(alias = "a", alias = "z")]
    middle: u8,
    state: AliasedState,
    never: Impossible,
    #[serde(alias = "end")]
    last: String,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
enum AliasedState {
    #[serde(alias = "Pending")]
    Open,
    Paid {
        #[serde(alias = "amount")]
        cents: u64,
    },
    #[serde(other)]
    Unknown,
}

#[test]
fn aliases_are_neither_fields_nor_variants() {
    complete::<Aliased>();
    let shape = shape::<Aliased>();
    assert_eq!(names(&shape.types[0].kind), ["middle", "state", "never", "last"]);
    assert_eq!(names(&shape.types[1].kind), ["Open", "Paid", "Unknown"]);
    let Kind::Enum(variants) = &shape.types[1].kind else { panic!("{shape:#?}") };
    assert_eq!(names(&Kind::Struct(variants[1].fields.clone())), ["cents"]);
}

mod one {
    #[derive(serde::Deserialize)]
    #[allow(dead_code, reason = "traced only")]
    pub(super) struct Same {
        value: Vec<super::other::Same>,
    }
}

mod other {
    #[derive(serde::Deserialize)]
    #[allow(dead_code, reason = "traced only")]
    pub(super) struct Same {
        value: u8,
    }
}

#[test]
fn types_with_equal_names_in_two_modules_are_distinct() {
    assert_eq!(shape::<one::Same>().types.len(), 2);
    complete::<one::Same>();
}

macro_rules! variants_of_a_struct {
    ($($module:ident { $($body:tt)* })*) => { $(
        mod $module {
            #[derive(serde::Deserialize)]
            #[allow(dead_code, reason = "traced only")]
            pub(super) struct Place { $($body)* }
        }
    )* };
}

variants_of_a_struct! {
    base { name: String, at: (u8, u16) }
    swapped { at: (u8, u16), name: String }
    renamed { #[serde(rename = "name")] other: String, at: (u8, u16) }
    defaulted { #[serde(default)] name: String, at: (u8, u16) }
    retyped { name: String, at: (u16, u8) }
    longer { name: String, at: (u8, u16), more: () }
}

#[test]
fn changed_bytes_or_names_change_the_shape() {
    let base = shape::<base::Place>();
    assert_eq!(base, shape::<renamed::Place>());
    assert_eq!(base, shape::<defaulted::Place>());
    assert_ne!(base, shape::<swapped::Place>());
    assert_ne!(base, shape::<retyped::Place>());
    assert_ne!(base, shape::<longer::Place>());
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
#[serde(untagged)]
enum Untagged {
    Number(u8),
    Text(String),
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
#[serde(tag = "t")]
enum Tagged {
    Number { number: u8 },
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Flat {
    #[serde(flatten)]
    rest: HashMap<String, u8>,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
struct Outer<T> {
    first: u8,
    inner: Vec<Option<T>>,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "traced only")]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Number(u8),
    Text(String),
}

#[test]
fn what_serde_does_not_show_is_untraced() {
    fn untraced<T: DeserializeOwned>() -> Option<String> {
        assert_eq!(traced::<Outer<T>>(Mode::Released), None);
        traced::<Outer<T>>(Mode::Json(&[])).expect("it can be traced").untraced().map(|path| path.join("."))
    }
    for path in [untraced::<Untagged>(), untraced::<Tagged>(), untraced::<Adjacent>(), untraced::<Flat>()] {
        assert_eq!(path.as_deref(), Some("inner"));
    }
    assert_eq!(untraced::<serde_json::Value>(), None);
}
