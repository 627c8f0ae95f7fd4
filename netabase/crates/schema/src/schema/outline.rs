//! Everything that a `Serialize` tells a serializer about one value, as a tree: also the names, which bincode drops.
//!
//! Two values are the same to Netabase if their outlines are. This needs no `PartialEq`, and finds the field that differs.

mod omit;
mod serializer;

use serde::ser::{SerializeStruct, SerializeTuple};
use serde::{Serialize, Serializer};

use self::serializer::Outliner;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outline {
    Bool(bool),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    I128(i128),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    U128(u128),
    /// The bits, so that a NaN equals itself.
    F32(u32),
    F64(u64),
    Char(char),
    Text(String),
    Bytes(Vec<u8>),
    Unit,
    Option(Option<Box<Outline>>),
    Newtype(Box<Outline>),
    Seq(Vec<Outline>),
    Tuple(Vec<Outline>),
    Map(Vec<(Outline, Outline)>),
    /// The name of the struct or variant, and its fields.
    Struct(&'static str, Vec<WrittenField>),
    Variant(Box<WrittenVariant>),
}

/// The name and the value of a field. It has no value if `skip_serializing_if` has left it out.
pub(super) type WrittenField = (&'static str, Option<Outline>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WrittenVariant {
    /// The name of the enum.
    pub(super) owner: &'static str,
    pub(super) name: &'static str,
    pub(super) index: u32,
    /// A `Newtype`, a `Tuple` or a `Struct`. `None` if the variant has no fields.
    pub(super) fields: Option<Outline>,
}

/// The names of the fields and variants that lead to a value, the outermost one first.
pub(super) type Path = Vec<&'static str>;

/// Names the value at the end of a path, for an error message.
pub(super) fn place(path: &[impl AsRef<str>]) -> String {
    let names: Vec<&str> = path.iter().map(AsRef::as_ref).collect();
    if names.is_empty() { "the record".to_owned() } else { format!("the field `{}`", names.join(".")) }
}

impl Outline {
    /// Returns the outline of a value, or the error of its `Serialize` with the path of the field.
    pub(super) fn of<T: Serialize + ?Sized>(value: &T, is_human_readable: bool) -> Result<Outline, String> {
        value.serialize(Outliner { is_human_readable }).map_err(|error| error.to_string())
    }

    /// Returns the values in this one, each with the name that it adds to a path.
    pub(super) fn parts(&self) -> Vec<(Option<&'static str>, &Outline)> {
        match self {
            Outline::Option(Some(inner)) | Outline::Newtype(inner) => vec![(None, inner)],
            Outline::Seq(elements) | Outline::Tuple(elements) => elements.iter().map(|part| (None, part)).collect(),
            Outline::Map(entries) => entries.iter().flat_map(|(key, value)| [(None, key), (None, value)]).collect(),
            Outline::Struct(_, fields) => {
                fields.iter().filter_map(|(name, value)| Some((Some(*name), value.as_ref()?))).collect()
            }
            Outline::Variant(variant) => variant.fields.iter().map(|fields| (Some(variant.name), fields)).collect(),
            _ => Vec::new(),
        }
    }

    pub(super) fn parts_mut(&mut self) -> Vec<&mut Outline> {
        match self {
            Outline::Option(Some(inner)) | Outline::Newtype(inner) => vec![inner],
            Outline::Seq(elements) | Outline::Tuple(elements) => elements.iter_mut().collect(),
            Outline::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).collect(),
            Outline::Struct(_, fields) => fields.iter_mut().flat_map(|(_, value)| value).collect(),
            Outline::Variant(variant) => variant.fields.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the path of the first value, at any depth, for which `is_wanted` holds.
    pub(super) fn find(&self, is_wanted: &dyn Fn(&Outline) -> bool) -> Option<Path> {
        if is_wanted(self) {
            return Some(Path::new());
        }
        self.parts().into_iter().find_map(|(name, part)| Some(name.into_iter().chain(part.find(is_wanted)?).collect()))
    }

    /// Returns the path of the first value that differs. The order in sequences and maps does not count: that of a `HashSet`
    /// changes each time, and serde shows it as a sequence.
    pub(super) fn difference(&self, mut other: Outline) -> Option<Path> {
        if *self == other {
            return None;
        }
        let mut sorted = self.clone();
        sorted.sort(true);
        other.sort(true);
        (sorted != other).then(|| sorted.first_difference(&other))
    }

    /// Returns the outline with sorted maps. The order in a sequence counts, except in a `HashSet` of the standard library.
    pub(super) fn with_sorted_maps(mut self) -> Outline {
        self.sort(false);
        self
    }

    pub(super) fn sort(&mut self, with_sequences: bool) {
        let sort = |part: &mut Outline| part.sort(with_sequences);
        match self {
            Outline::Option(Some(inner)) | Outline::Newtype(inner) => sort(inner),
            Outline::Seq(elements) if with_sequences => {
                elements.iter_mut().for_each(sort);
                elements.sort_unstable();
            }
            Outline::Seq(elements) | Outline::Tuple(elements) => elements.iter_mut().for_each(sort),
            Outline::Map(entries) => {
                entries.iter_mut().flat_map(|(key, value)| [key, value]).for_each(sort);
                entries.sort_unstable();
            }
            Outline::Struct(_, fields) => fields.iter_mut().flat_map(|(_, value)| value).for_each(sort),
            Outline::Variant(variant) => variant.fields.iter_mut().for_each(sort),
            _ => {}
        }
    }

    fn first_difference(&self, other: &Outline) -> Path {
        if let (Outline::Struct(_, ours), Outline::Struct(_, theirs)) = (self, other) {
            return match ours.iter().zip(theirs).find(|(ours, theirs)| ours != theirs) {
                Some(((name, Some(ours)), (_, Some(theirs)))) => [vec![*name], ours.first_difference(theirs)].concat(),
                Some(((name, _), _)) => vec![name],
                None => Path::new(),
            };
        }
        let mut pairs = self.parts().into_iter().zip(other.parts());
        match pairs.find(|(ours, theirs)| ours != theirs).filter(|(ours, theirs)| ours.0 == theirs.0) {
            Some(((name, ours), (_, theirs))) => name.into_iter().chain(ours.first_difference(theirs)).collect(),
            None => Path::new(),
        }
    }
}

/// Gives bincode and serde_json the same bytes as the value did.
impl Serialize for Outline {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Outline::Bool(value) => value.serialize(serializer),
            Outline::I8(value) => value.serialize(serializer),
            Outline::I16(value) => value.serialize(serializer),
            Outline::I32(value) => value.serialize(serializer),
            Outline::I64(value) => value.serialize(serializer),
            Outline::I128(value) => value.serialize(serializer),
            Outline::U8(value) => value.serialize(serializer),
            Outline::U16(value) => value.serialize(serializer),
            Outline::U32(value) => value.serialize(serializer),
            Outline::U64(value) => value.serialize(serializer),
            Outline::U128(value) => value.serialize(serializer),
            Outline::F32(bits) => serializer.serialize_f32(f32::from_bits(*bits)),
            Outline::F64(bits) => serializer.serialize_f64(f64::from_bits(*bits)),
            Outline::Char(value) => value.serialize(serializer),
            Outline::Text(value) => value.serialize(serializer),
            Outline::Bytes(bytes) => serializer.serialize_bytes(bytes),
            Outline::Unit => serializer.serialize_unit(),
            Outline::Option(value) => value.serialize(serializer),
            Outline::Newtype(value) => value.serialize(serializer),
            Outline::Seq(elements) => elements.serialize(serializer),
            Outline::Tuple(elements) => {
                let mut tuple = serializer.serialize_tuple(elements.len())?;
                elements.iter().try_for_each(|element| tuple.serialize_element(element))?;
                tuple.end()
            }
            Outline::Map(entries) => serializer.collect_map(entries.iter().map(|(key, value)| (key, value))),
            Outline::Struct(name, fields) => {
                let mut written = fields.iter().filter_map(|(name, value)| Some((*name, value.as_ref()?)));
                let mut structure = serializer.serialize_struct(name, written.clone().count())?;
                written.try_for_each(|(name, value)| structure.serialize_field(name, value))?;
                structure.end()
            }
            Outline::Variant(variant) => match &variant.fields {
                None => serializer.serialize_unit_variant(variant.owner, variant.index, variant.name),
                Some(fields) => {
                    serializer.serialize_newtype_variant(variant.owner, variant.index, variant.name, fields)
                }
            },
        }
    }
}
