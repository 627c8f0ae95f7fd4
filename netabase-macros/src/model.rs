//! The validated input of the derives. Expansion of a model cannot fail.

use proc_macro2::Ident;
use syn::ext::IdentExt;
use syn::{Attribute, DeriveInput, Generics, LitStr, Member, Path, Type, Visibility};

use crate::runtime_path::Runtime;

pub(crate) enum Model {
    Record(Box<Record>),
    Schema(Schema),
}

/// A struct.
pub(crate) struct Record {
    pub(crate) runtime: Runtime,
    pub(crate) visibility: Visibility,
    pub(crate) ident: Ident,
    /// The generics as written, without defaults.
    pub(crate) declared: Generics,
    /// The same generics with the bounds that a record needs.
    pub(crate) generics: Generics,
    pub(crate) stored_name: String,
    pub(crate) version: Version,
    pub(crate) key: Key,
    /// The name of the generated key type.
    pub(crate) key_type: Ident,
    pub(crate) has_generated_key: bool,
    /// Whether the first field of the key is the scope.
    pub(crate) is_scoped: bool,
    /// The indexes and the filters.
    pub(crate) indexes: Vec<Index>,
    /// The structs of the later versions, if the derive has generated this one.
    pub(crate) later_versions: Vec<Ident>,
    /// `None` unless the user's struct describes several versions.
    pub(crate) lineage: Option<Lineage>,
    /// The fields that are part of the stored value.
    pub(crate) stored: Vec<Field>,
    /// The struct that serde sees instead, if a field has `store`.
    pub(crate) mirror: Option<DeriveInput>,
    /// `None` if the types of the fields decide.
    pub(crate) encoding: Option<Encoding>,
    /// The variants and nested fields that later versions have added, such as `State::Refunded`.
    pub(crate) added_later: Vec<String>,
    /// The field with the expiry time. `None` if records do not expire.
    pub(crate) ttl: Option<Field>,
    pub(crate) consistency: Consistency,
    pub(crate) is_published: bool,
    /// The function that accepts or refuses a record.
    pub(crate) check: Option<Path>,
    /// The fields with `merge`.
    pub(crate) merged: Vec<Field>,
    /// If the fields merge separately, the other stored fields without the key, each with the name that it had first.
    pub(crate) separate: Vec<(Member, String)>,
    /// The fields without `merge` whose type is called `Counter`, `Set` or `Text`.
    pub(crate) maybe_merged: Vec<Field>,
    /// Whether the record can be encoded and decoded. If not, which was reported, placeholders are generated so that
    /// other code compiles.
    pub(crate) is_usable: bool,
}

impl Record {
    /// Returns the valid indexes, or the valid filters.
    pub(crate) fn known(&self, filters: bool) -> impl Iterator<Item = &Index> {
        let is_wanted = move |index: &&Index| (index.kind == Kind::Filter) == filters;
        self.indexes.iter().filter(is_wanted).filter(|index| !matches!(index.indexed, Indexed::Unknown))
    }

    /// In a path that the user wrote, `Self` is the newest struct.
    pub(crate) fn without_self(&self, path: &Path) -> Path {
        let mut path = path.clone();
        if let Some((first, newest)) =
            path.segments.first_mut().filter(|it| it.ident == "Self").zip(self.later_versions.last())
        {
            first.ident = newest.clone();
        }
        path
    }
}

/// Identifies the fields of a struct in all versions that it describes, whatever their names.
pub(crate) struct Lineage {
    pub(crate) first_version: u8,
    /// The name in this version of each field of the user's struct. `None` if this version does not store it.
    pub(crate) names: Vec<Option<String>>,
    /// For each of those fields, the last version up to this one that has changed its type.
    pub(crate) retyped: Vec<Option<u8>>,
    pub(crate) has_retired_fields: bool,
    /// The retired fields of the newest version.
    pub(crate) retired: Vec<RetiredField>,
}

pub(crate) struct RetiredField {
    pub(crate) ident: Ident,
    pub(crate) name: String,
    pub(crate) ty: Type,
    /// The last version that stores it.
    pub(crate) last_version: u8,
    /// The migration step that copies the values.
    pub(crate) moved_by: Option<LitStr>,
    pub(crate) is_discarded: bool,
    /// The attributes of serde that replace the `Serialize` or `Deserialize` of its type.
    pub(crate) serde_functions: Vec<Attribute>,
}

impl Lineage {
    /// Returns the position of a field, and the version of its type if that has changed: `(2)` or `(2)@3`.
    pub(crate) fn identity(&self, field: &Field) -> String {
        let name = Some(field.name());
        let position = self.names.iter().take_while(|other| **other != name).count();
        match self.retyped.get(position) {
            Some(Some(version)) => format!("({position})@{version}"),
            _ => format!("({position})"),
        }
    }

    /// Returns the names of the fields whose type this version has changed.
    pub(crate) fn retyped_in(&self, version: u8) -> Vec<&str> {
        let fields = self.names.iter().zip(&self.retyped).filter(|(_, retyped)| **retyped == Some(version));
        fields.filter_map(|(name, _)| name.as_deref()).collect()
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Encoding {
    Bincode,
    Json,
}

/// How writes to a record are replicated.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Every write goes through consensus.
    #[default]
    Linearizable,
    /// Writes do not go through consensus. The last write wins, except in fields with `merge`.
    Eventual,
}

/// The version of a record that a struct defines.
pub(crate) struct Version {
    pub(crate) number: u8,
    pub(crate) previous: Option<Previous>,
}

/// The struct of the previous version.
pub(crate) struct Previous {
    pub(crate) path: Path,
    /// Whether records are also written in that version, until every member can read the newer one.
    pub(crate) written: bool,
    /// Whether the derive has generated that struct. A record is then only written in it if it loses nothing.
    pub(crate) is_generated: bool,
}

pub(crate) enum Key {
    One(Box<Field>),
    Many(Vec<Field>),
    /// There is no key, which was reported. A placeholder is generated so that other code compiles.
    Missing,
}

impl Key {
    pub(crate) fn fields(&self) -> &[Field] {
        match self {
            Key::One(field) => std::slice::from_ref(&**field),
            Key::Many(fields) => fields,
            Key::Missing => &[],
        }
    }
}

/// A field, identified by its name, or by its position in a tuple struct.
#[derive(Clone)]
pub(crate) struct Field {
    /// Whether no attribute of serde changes how its value is stored or read.
    pub(crate) is_plain: bool,
    pub(crate) member: Member,
    pub(crate) ty: Type,
}

impl Field {
    /// Returns the name that is stored and shown in messages.
    pub(crate) fn name(&self) -> String {
        member_name(&self.member)
    }
}

/// Returns the name of a member without `r#`.
pub(crate) fn member_name(member: &Member) -> String {
    match member {
        Member::Named(ident) => ident.unraw().to_string(),
        Member::Unnamed(position) => position.index.to_string(),
    }
}

pub(crate) struct Index {
    /// The name `by_email`, with the span where it is written.
    pub(crate) function: Ident,
    /// The name of the key type.
    pub(crate) key_type: Ident,
    pub(crate) indexed: Indexed,
    pub(crate) kind: Kind,
    pub(crate) reference: Option<Reference>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Index,
    Unique,
    /// It has no rows, and serves only as a condition.
    Filter,
}

pub(crate) struct Reference {
    pub(crate) target: Path,
    pub(crate) rule: OnRemoval,
}

/// What the removal of a record does to one that refers to it.
#[derive(Clone)]
pub(crate) enum OnRemoval {
    Restrict,
    Cascade,
    /// With the word in the attribute.
    Clear(Ident),
}

/// Where the keys of an index come from.
pub(crate) enum Indexed {
    /// One or more fields, in this order.
    Parts(Vec<Part>),
    /// A function of the record that returns keys of this type. `since` is the version that has added the index.
    Function { path: Path, key: Box<Type>, since: Option<u8> },
    /// The fields are unknown, which was reported. A placeholder is generated so that other code compiles.
    Unknown,
}

/// A field in an index.
pub(crate) struct Part {
    pub(crate) field: Field,
    pub(crate) source: Source,
    /// The type of its keys.
    pub(crate) ty: Type,
}

/// Which keys a field gives.
pub(crate) enum Source {
    Whole,
    /// The value of an `Option`. Records with `None` are not in the index.
    IfSome,
    /// Each element of a collection, which may be in an `Option`.
    Elements {
        is_optional: bool,
    },
    /// The same for a `Vec`, unless the type of the elements turns out to be `u8`.
    InVec {
        element: Box<Type>,
        is_optional: bool,
    },
    Lowercase,
    Words,
}

impl Part {
    /// Returns the name in the layout of the index. The shape of the field shows the other sources.
    pub(crate) fn label(&self) -> String {
        match self.source {
            Source::Lowercase => format!("lowercase({})", self.field.name()),
            Source::Words => format!("words({})", self.field.name()),
            _ => self.field.name(),
        }
    }

    pub(crate) fn is_computed(&self) -> bool {
        matches!(self.source, Source::Lowercase | Source::Words)
    }
}

/// Returns the stored name of an index: `email` for `by_email`.
pub(crate) fn stored_name(function: &Ident) -> String {
    let name = function.to_string();
    name.strip_prefix("by_").map_or(name.clone(), str::to_owned)
}

impl Index {
    /// Returns the stored name: `email` for `by_email`.
    pub(crate) fn stored_name(&self) -> String {
        stored_name(&self.function)
    }

    /// Returns the types that the index key consists of.
    pub(crate) fn types(&self) -> Vec<&Type> {
        match &self.indexed {
            Indexed::Function { key, .. } => vec![key],
            _ => self.parts().iter().map(|part| &part.ty).collect(),
        }
    }

    pub(crate) fn parts(&self) -> &[Part] {
        match &self.indexed {
            Indexed::Parts(parts) => parts,
            Indexed::Function { .. } | Indexed::Unknown => &[],
        }
    }

    /// Whether builds may differ in its keys, so that they must travel with each write.
    pub(crate) fn is_computed(&self) -> bool {
        matches!(self.indexed, Indexed::Function { .. }) || self.parts().iter().any(Part::is_computed)
    }
}

/// An enum of records.
pub(crate) struct Schema {
    pub(crate) runtime: Runtime,
    pub(crate) visibility: Visibility,
    pub(crate) ident: Ident,
    pub(crate) variants: Vec<Variant>,
    /// Whether the enum has more variants: invalid ones, which were reported.
    pub(crate) has_others: bool,
}

/// One record of a schema.
pub(crate) struct Variant {
    pub(crate) ident: Ident,
    pub(crate) ty: Type,
    pub(crate) stored_name: Option<LitStr>,
    /// Whether the program no longer uses the records, so that they can be removed.
    pub(crate) is_retired: bool,
    /// The migration step that copies the records.
    pub(crate) moved_by: Option<LitStr>,
}

/// A user-defined type with `#[derive(NetabaseKey)]`.
pub(crate) struct OwnKey {
    pub(crate) runtime: Runtime,
    pub(crate) ident: Ident,
    pub(crate) generics: Generics,
    pub(crate) form: OwnKeyForm,
}

pub(crate) enum OwnKeyForm {
    /// An enum with these variants. `are_numbered`: at least one has a discriminant.
    Variants { variants: Vec<Ident>, are_numbered: bool },
    /// A struct with one field.
    Newtype { member: Member, ty: Box<Type> },
    /// An invalid type, which was reported. A placeholder is generated so that other code compiles.
    Unknown,
}
