//! Validates the parsed attributes and builds the model. Reports all errors. After an error it continues with a
//! plausible value where possible, so that no follow-up errors appear.

mod generics;
mod index;
mod merge;
mod names;
mod own_key;
mod part;
mod scope;
mod serde;
mod ttl;
mod types;
mod version;

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote};
use syn::{Data, DataEnum, DataStruct, DeriveInput, Fields, LitStr, Member, Type, parse_quote};

use self::generics::{bounded, declared};
pub(crate) use self::generics::{parameters, send_sync_bounds};
pub(crate) use self::names::key_type;
use self::names::snake_case;
pub(crate) use self::own_key::own_key;
pub(crate) use self::serde::{NEED_JSON, same_name};
use self::types::reference;
pub(crate) use self::types::{is_common, is_projection, mentions};
use crate::attr;
use crate::diagnostics::{Mistakes, did_you_mean, one_of};
use crate::keyword::{self, Position};
use crate::model::{Consistency, Encoding, Field, Index, Indexed, Key, Kind, Model, Record, Schema, Variant, Version};
use crate::runtime_path::Runtime;

/// The maximum number of key fields: the runtime implements its traits for tuples of up to this size.
const KEY_FIELDS_MAX: usize = 6;

/// The maximum number of records, the same as `RECORD_TYPES_MAX` in the runtime.
const RECORDS_MAX: usize = 1_024;

/// Returns the model. `None` if no useful code can be generated.
pub(crate) fn check(input: &DeriveInput, mistakes: &mut Mistakes) -> Option<Model> {
    match &input.data {
        Data::Struct(data) => Some(Model::Record(Box::new(record(input, data, false, mistakes)))),
        Data::Enum(data) => schema(input, data, mistakes).map(Model::Schema),
        Data::Union(data) => {
            mistakes.at(data.union_token, "a union cannot be a record: use a struct");
            let attributes = attr::container(&input.attrs, Position::Record, mistakes);
            Some(Model::Record(Box::new(unusable(input, attributes, vec![]))))
        }
    }
}

/// `follows_generated`: whether the derive has generated the struct that `from` names.
pub(crate) fn record(
    input: &DeriveInput,
    data: &DataStruct,
    follows_generated: bool,
    mistakes: &mut Mistakes,
) -> Record {
    let mut attributes = attr::container(&input.attrs, Position::Record, mistakes);
    attributes.from.iter_mut().for_each(|from| from.is_generated = follows_generated);
    let runtime = Runtime::new(attributes.runtime.as_ref());
    let version = version::version(&input.ident, &attributes, mistakes);
    let consistency = attributes.consistency.unwrap_or_default();
    let is_refused_by_serde = attr::serde(&input.attrs).iter().any(|word| word == "untagged");

    if data.fields.is_empty() {
        let ident = &input.ident;
        let message = format!(
            "a record needs at least one field with `#[netabase(key)]`: write \
             `struct {ident} {{ #[netabase(key)] id: u64 }}`"
        );
        mistakes.at(ident, message);
        return unusable(input, attributes, vec![]);
    }
    if let Some(lifetime) = input.generics.lifetimes().next() {
        let message = "a record must own its data: use `String` instead of `&str`, `Vec<u8>` instead of `&[u8]`, and \
                       remove the lifetime";
        mistakes.at(lifetime, message);
    }
    let borrowed: Vec<_> = data.fields.iter().filter_map(borrowed).collect();
    if input.generics.lifetimes().next().is_none() {
        for place in &borrowed {
            let message =
                "a record must own its data: use `String` instead of `&str`, and `Vec<u8>` instead of `&[u8]`";
            mistakes.at(place, message);
        }
    }

    let parameters = parameters(&input.generics);
    let context = part::Context { runtime: &runtime, record: &input.ident, parameters: &parameters };
    let (mut key, mut generated) = (Vec::new(), Vec::new());
    let (mut indexes, mut is_scoped) = (Vec::new(), false);
    let merges_fields = merge::merges_fields(&attributes, mistakes);
    let (mut merged, mut maybe_merged, mut separate) = (Vec::new(), Vec::new(), Vec::new());
    let (mut key_words, mut index_words) = (Vec::new(), Vec::new());
    let (mut all, mut stored) = (Vec::new(), Vec::new());
    for (declared, member) in data.fields.iter().zip(data.fields.members()) {
        let written = attr::field(&declared.attrs, mistakes);
        let is_indexed = written.is_indexed() || index::is_named(&attributes.indexes, &member);
        let is_plain =
            attr::serde(&declared.attrs).iter().all(|word| word == "alias" || word == "default" || word == "rename");
        let field = Field { member, ty: types::normalized(&declared.ty, input), is_plain };
        let purpose = if written.key.is_some() || is_indexed {
            Some("a key or an index")
        } else if written.merge.is_some() {
            Some("merged")
        } else {
            ttl::is_named(&attributes, &field).then_some("the `ttl`")
        };
        let is_stored = serde::is_stored(declared, &written, purpose, mistakes);
        let agreed = written.unique.iter().map(|it| &it.word).chain(written.reference.iter().map(|it| &it.word));
        agreed.for_each(|word| needs_agreement(word, consistency, mistakes));
        if merge::is_merged(&written, &attributes, mistakes) && is_stored {
            merged.push(field.clone());
        } else if written.merge.is_none() && purpose.is_none() && merge::has_name_of_merged(&field.ty) {
            maybe_merged.push(field.clone());
        }
        if merges_fields && is_stored && written.key.is_none() && written.merge.is_none() {
            separate.push((field.member.clone(), merge::first_name(&field, &written)));
        }
        if written.is_indexed() && is_stored {
            let mut index = index::of_field(&field, &context, &written, mistakes);
            for index in index.iter_mut().filter(|_| written.merge.is_some()) {
                // A merged type cannot be indexed. That was reported, and would be again for the type.
                index.indexed = Indexed::Unknown;
            }
            indexes.extend(index);
        }
        is_scoped |= scope::is_scope(&written, key.is_empty(), &attributes, mistakes);
        index_words.push((field.member.clone(), written.index, written.unique));
        generated.extend(written.generated.map(|word| (word, field.clone())));
        if let Some(word) = written.key {
            key_words.push(word);
            key.push(field.clone());
        }
        if is_stored {
            stored.push(field.clone());
        }
        all.push(field);
    }

    if let Some(word) = serde::find(input, &["flatten"]).filter(|_| !merged.is_empty()) {
        mistakes.at(word, "serde's `flatten` hides the fields with `merge`: move it into a nested struct");
    }
    if key.len() > KEY_FIELDS_MAX {
        let message = format!("a key can have at most {KEY_FIELDS_MAX} fields: combine some of them in a tuple");
        mistakes.at(&key_words[KEY_FIELDS_MAX], message);
        key.truncate(KEY_FIELDS_MAX);
    }
    for (member, index, unique) in index_words {
        let words: Vec<_> = [&index, &unique].into_iter().flatten().map(|index| &index.word).collect();
        if let [field] = key.as_slice()
            && field.member == member
            && indexes.iter().any(|index| index.kind != Kind::Filter && index::repeats(index, field))
        {
            let shown: Vec<_> = words.iter().map(|word| format!("`{word}`")).collect();
            let message = format!("the key is already unique and searchable: remove {}", shown.join(" and "));
            if let Some(word) = words.first() {
                mistakes.at(word, message);
            }
            indexes.retain(|index| !index::repeats(index, field));
        } else if let [index, _] = words.as_slice() {
            mistakes.at(index, "`unique` already creates an index: remove `index`");
        }
    }
    let unique = attributes.indexes.iter().filter(|index| index.word == keyword::UNIQUE);
    unique.for_each(|index| needs_agreement(&index.word, consistency, mistakes));
    indexes.extend(index::compound(std::mem::take(&mut attributes.indexes), &context, &all, mistakes));
    let has_generated_key = has_generated_key(&generated, &key, &parameters, mistakes);
    let ttl = attributes.ttl.as_ref().and_then(|name| ttl::field(name, &input.ident, &all, mistakes));
    index::remove_duplicates(&mut indexes, mistakes);
    index::check_clearing(&indexes, &key, mistakes);
    index::check_type_names(&mut indexes, &input.ident, mistakes);
    let key = match (key.len(), key.pop()) {
        (1, Some(field)) => Key::One(Box::new(field)),
        (_, Some(last)) => Key::Many(key.into_iter().chain([last]).collect()),
        (_, None) => {
            mistakes.at(&input.ident, no_key(&all));
            Key::Missing
        }
    };

    let key_types: Vec<_> = key.fields().iter().map(|field| &field.ty).collect();
    let instead = format!("{}Id", input.ident);
    let key_type = names::unused_name(key_type(&input.ident), &key_types, "", &instead, mistakes);

    // With borrowed data, `Deserialize` holds only for some lifetimes, so the generated code would not compile.
    if is_refused_by_serde || !borrowed.is_empty() || input.generics.lifetimes().next().is_some() {
        return unusable(input, attributes, indexes);
    }
    Record {
        declared: declared(input),
        generics: bounded(input, &key, &indexes, &runtime),
        stored_name: stored_name(input, &attributes),
        visibility: input.vis.clone(),
        ident: input.ident.clone(),
        runtime,
        version,
        key,
        key_type,
        has_generated_key,
        is_scoped,
        indexes,
        later_versions: vec![],
        lineage: None,
        stored,
        mirror: serde::mirror(input, mistakes),
        encoding: (attributes.json.is_some() || serde::find(input, &NEED_JSON).is_some()).then_some(Encoding::Json),
        added_later: vec![],
        ttl,
        consistency,
        is_published: attributes.publish.is_some(),
        check: attributes.check.clone(),
        merged,
        separate,
        maybe_merged,
        is_usable: true,
    }
}

fn needs_agreement(word: &Ident, consistency: Consistency, mistakes: &mut Mistakes) {
    if consistency == Consistency::Eventual {
        let message = format!(
            "`{word}` does not work with `consistency = \"eventual\"`: write `index` instead, or remove `consistency`"
        );
        mistakes.at(word, message);
    }
}

/// Reports `generated` on any field but the only one of the key.
fn has_generated_key(
    generated: &[(Ident, Field)],
    key: &[Field],
    parameters: &[Ident],
    mistakes: &mut Mistakes,
) -> bool {
    for (word, field) in generated {
        match key {
            // That was reported.
            [] => {}
            [only] if only.member == field.member && mentions(&field.ty, parameters) => {
                mistakes.at(word, "a generated key cannot be generic: give it the type `u64` or `Uuid`");
            }
            [only] if only.member == field.member => {}
            _ => {
                mistakes.at(word, "only a key with one field can be generated: make this field the only one with `key`")
            }
        }
    }
    // After a mistake, calls of `create_record` must still compile.
    !generated.is_empty()
}

fn stored_name(input: &DeriveInput, attributes: &attr::Container) -> String {
    attributes.name.as_ref().map_or_else(|| snake_case(&input.ident), LitStr::value)
}

/// Returns a placeholder for a type that cannot be a record, which was reported. Other code may still refer to it as
/// one.
fn unusable(input: &DeriveInput, attributes: attr::Container, mut indexes: Vec<Index>) -> Record {
    let runtime = Runtime::new(attributes.runtime.as_ref());
    let mut generics = bounded(input, &Key::Missing, &[], &runtime);
    for lifetime in input.generics.lifetimes().map(|parameter| &parameter.lifetime) {
        generics.make_where_clause().predicates.push(parse_quote!(#lifetime: 'static));
    }
    for index in &mut indexes {
        index.indexed = Indexed::Unknown;
    }
    Record {
        declared: declared(input),
        generics,
        stored_name: stored_name(input, &attributes),
        visibility: input.vis.clone(),
        ident: input.ident.clone(),
        runtime,
        version: Version { number: 1, previous: None },
        key: Key::Missing,
        key_type: key_type(&input.ident),
        has_generated_key: false,
        is_scoped: false,
        indexes,
        later_versions: vec![],
        lineage: None,
        stored: vec![],
        mirror: None,
        encoding: None,
        added_later: vec![],
        ttl: None,
        consistency: attributes.consistency.unwrap_or_default(),
        is_published: false,
        check: None,
        merged: vec![],
        separate: vec![],
        maybe_merged: vec![],
        is_usable: false,
    }
}

/// Returns the reference in a field into which serde would borrow.
fn borrowed(field: &syn::Field) -> Option<&Type> {
    let is_text = |ty: &Type| match types::unbracketed(ty) {
        Type::Reference(reference) => match types::unbracketed(&reference.elem) {
            Type::Path(path) => path.path.is_ident("str"),
            ty => matches!(ty, Type::Slice(_)),
        },
        _ => false,
    };
    let words = attr::serde(&field.attrs);
    // serde borrows `&str` and `&[u8]` even if the field has a custom function.
    reference(&field.ty).filter(|ty| !words.iter().any(|word| word == "skip" || word == "with" && !is_text(ty)))
}

fn no_key(fields: &[Field]) -> String {
    if let Some(Field { member: Member::Unnamed(_), .. }) = fields.first() {
        return "this record has no key: add `#[netabase(key)]` to the field that identifies it, for example to the \
                first one"
            .to_owned();
    }
    let likely = fields.iter().find(|field| field.name() == "id").or(fields.first());
    let field = likely.map_or_else(|| "id".to_owned(), Field::name);
    format!("this record has no key: add `#[netabase(key)]` to the field that identifies it, for example to `{field}`")
}

fn schema(input: &DeriveInput, data: &DataEnum, mistakes: &mut Mistakes) -> Option<Schema> {
    let attributes = attr::container(&input.attrs, Position::Schema, mistakes);
    let runtime = Runtime::new(attributes.runtime.as_ref());
    if !input.generics.params.is_empty() {
        let message =
            "a schema cannot be generic: write its records with concrete types, such as `Tagged(Tagged<u64>)`";
        mistakes.at(&input.generics, message);
        return None;
    }
    if data.variants.is_empty() {
        let message = "a schema needs at least one record: add a variant such as `Account(Account)`";
        mistakes.at(&input.ident, message);
        return None;
    }
    if data.variants.iter().all(|variant| matches!(variant.fields, Fields::Unit)) {
        let ident = &input.ident;
        let message = format!(
            "the variants of a schema must hold records, as in `enum {ident} {{ Account(Account) }}`; to use this enum \
             in a key or an index, derive `NetabaseKey` instead"
        );
        mistakes.at(ident, message);
        return None;
    }
    let mut variants: Vec<Variant> = Vec::new();
    for variant in &data.variants {
        let attributes = attr::variant(&variant.attrs, mistakes);
        let ident = &variant.ident;
        if let Some((_, discriminant)) = &variant.discriminant {
            mistakes.at(discriminant, "a variant of a schema cannot have a discriminant: remove it");
        }
        let field = match &variant.fields {
            Fields::Unnamed(fields) if fields.unnamed.len() == 1 => &fields.unnamed[0],
            _ => {
                let message = format!("a variant of a schema must hold exactly one record: write `{ident}({ident})`");
                mistakes.at(variant_place(variant), message);
                continue;
            }
        };
        let ty = types::unbracketed(&field.ty);
        for attribute in field.attrs.iter().filter(|attribute| attribute.path().is_ident(crate::keyword::NETABASE)) {
            let message = "this attribute belongs in the struct of the record: move it there";
            mistakes.at(attribute, message);
        }
        if let Type::Reference(reference) = ty {
            let record = reference.elem.to_token_stream();
            let message = format!("a schema must own its records: write `{ident}({record})`");
            mistakes.at(&field.ty, message);
            continue;
        }
        if let Some(first) = variants.iter().find(|other| other.ty == *ty) {
            let message = format!("this record is already in the schema, as `{}`: remove one of the two", first.ident);
            mistakes.at(&field.ty, message);
            continue;
        }
        variants.push(Variant {
            ident: ident.clone(),
            ty: ty.clone(),
            stored_name: attributes.name,
            is_retired: attributes.retired.is_some(),
            moved_by: attributes.moved_by,
        });
    }
    if variants.is_empty() {
        return None;
    }
    if variants.len() > RECORDS_MAX {
        let count = variants.len();
        let message = format!("a schema can have at most {RECORDS_MAX} records, but this one has {count}: split it up");
        mistakes.at(&input.ident, message);
        return None;
    }
    let has_others = variants.len() < data.variants.len();
    Some(Schema { runtime, visibility: input.vis.clone(), ident: input.ident.clone(), variants, has_others })
}

/// Returns the field with this name. If there is none, reports an error at `at` and returns a field with a similar
/// name.
fn find<'a>(
    wanted: &str,
    at: &impl ToTokens,
    record: &Ident,
    all: &'a [Field],
    mistakes: &mut Mistakes,
) -> Option<&'a Field> {
    let called = |wanted: &str| all.iter().find(|field| field.name() == wanted);
    if let Some(field) = called(wanted) {
        return Some(field);
    }
    let names: Vec<_> = all.iter().map(Field::name).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    if let Some(meant) = did_you_mean(wanted, &names) {
        mistakes.at(at, format!("`{record}` has no field `{wanted}`: did you mean `{meant}`?"));
        return called(meant);
    }
    mistakes.at(at, format!("`{record}` has no field `{wanted}`: use {}", one_of(&names)));
    None
}

/// Returns the tokens of a variant without its attributes, as the place of an error.
fn variant_place(variant: &syn::Variant) -> TokenStream {
    let (ident, fields) = (&variant.ident, &variant.fields);
    quote!(#ident #fields)
}
