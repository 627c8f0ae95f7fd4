//! Validates indexes: their fields, their names, and that all names differ.

use proc_macro2::Ident;
use quote::format_ident;
use syn::Member;
use syn::ext::IdentExt;

use super::part::Context;
use super::{KEY_FIELDS_MAX, names};
use crate::diagnostics::Mistakes;
use crate::model::{Field, Index, Indexed, Kind, OnRemoval, Part, Reference, Source, member_name, stored_name};
use crate::{attr, keyword};

/// Returns the index and the filter on a field. A reference needs an index, and gets one if the field has none.
pub(super) fn of_field(
    field: &Field,
    context: &Context<'_>,
    written: &attr::Field,
    mistakes: &mut Mistakes,
) -> Vec<Index> {
    let implied = written.reference.as_ref().map(|reference| attr::FieldIndex {
        word: Ident::new(keyword::INDEX, reference.word.span()),
        function: None,
        source: None,
        versions: Default::default(),
        is_broken: false,
    });
    let given = [&written.unique, &written.index].into_iter().flatten().find_map(|index| index.function.as_ref());
    let index = written.unique.as_ref().or(written.index.as_ref()).or(implied.as_ref());
    let mut index = index.and_then(|index| on_field(field, context, index, given, mistakes));
    if let Some((index, reference)) = index.as_mut().zip(written.reference.as_ref()) {
        if index.is_computed() {
            let message =
                "a reference holds keys as they are: remove `lowercase` or `words`, or move that index to the struct";
            mistakes.at(&reference.word, message);
        } else {
            index.reference = reference.target.clone().map(|target| Reference { target, rule: reference.rule.clone() });
        }
    }
    let filter = written.filter.as_ref().and_then(|it| on_field(field, context, it, it.function.as_ref(), mistakes));
    index.into_iter().chain(filter).collect()
}

/// `None` if neither the index nor the field has a name.
fn on_field(
    field: &Field,
    context: &Context<'_>,
    index: &attr::FieldIndex,
    name: Option<&Ident>,
    mistakes: &mut Mistakes,
) -> Option<Index> {
    let function = match (name, &field.member) {
        (Some(function), _) => function.clone(),
        (None, Member::Named(ident)) => format_ident!("by_{}", ident.unraw(), span = ident.span()),
        (None, Member::Unnamed(_)) => {
            let word = &index.word;
            if !index.is_broken {
                let message = format!(
                    "an index on an unnamed field needs a name: write `{word}(name = \"by_…\")`, which is also the \
                     name of its function"
                );
                mistakes.at(word, message);
            }
            return None;
        }
    };
    Some(named(function, &index.word, context, Indexed::Parts(vec![context.part(field, index.source.as_ref(), true)])))
}

fn named(function: Ident, word: &Ident, context: &Context<'_>, indexed: Indexed) -> Index {
    let kind = match word.to_string().as_str() {
        keyword::UNIQUE => Kind::Unique,
        keyword::FILTER => Kind::Filter,
        _ => Kind::Index,
    };
    let key_type = names::index_key_type(context.record, &stored_name(&function));
    Index { function, key_type, indexed, kind, reference: None }
}

/// Whether one of these indexes contains the field.
pub(super) fn is_named(indexes: &[attr::CompoundIndex], field: &Member) -> bool {
    let lists = indexes.iter().filter_map(|index| index.fields.as_ref());
    lists.flat_map(|list| &list.fields).any(|(listed, _)| member_name(listed) == member_name(field))
}

/// Whether this index has just the value of the field, and serves no reference.
pub(super) fn repeats(index: &Index, field: &Field) -> bool {
    let is_value =
        |part: &Part| matches!(part.source, Source::Whole | Source::IfSome) && part.field.member == field.member;
    matches!(index.parts(), [part] if is_value(part)) && index.reference.is_none()
}

/// Returns the indexes on the struct, sorted by name, since the order of the attributes must not affect stored data.
pub(super) fn compound(
    written: Vec<attr::CompoundIndex>,
    context: &Context<'_>,
    all: &[Field],
    mistakes: &mut Mistakes,
) -> Vec<Index> {
    let mut indexes: Vec<Index> = written
        .into_iter()
        .filter_map(|index| {
            let parts = index.fields.as_ref().and_then(|list| parts(list, &index, context, all, mistakes));
            let since = index.versions.since.map(|since| since.value);
            let function = index.computed.map(|(path, key)| Indexed::Function { path, key, since });
            let indexed = parts.map(Indexed::Parts).or(function).unwrap_or(Indexed::Unknown);
            Some(named(index.function?, &index.word, context, indexed))
        })
        .collect();
    indexes.sort_by_key(Index::stored_name);
    indexes
}

/// Resolves the field names of an index. `None` after an error.
fn parts(
    list: &attr::FieldList,
    index: &attr::CompoundIndex,
    context: &Context<'_>,
    all: &[Field],
    mistakes: &mut Mistakes,
) -> Option<Vec<Part>> {
    let mut found: Vec<Part> = Vec::new();
    let mut is_broken = list.is_broken;
    for (position, (name, source)) in list.fields.iter().enumerate() {
        if let Some(word) = source.as_ref().filter(|word| *word == keyword::WORDS && position + 1 < list.fields.len()) {
            mistakes
                .at(word, "a search ends in the start of a word, so no field can follow: move `words(…)` to the end");
            is_broken = true;
        }
        match super::find(&member_name(name), name, context.record, all, mistakes) {
            Some(field) if found.iter().any(|other| other.field.member == field.member) => {
                let shown = member_name(name);
                mistakes.at(name, format!("`{shown}` appears twice in this index: remove one"));
                is_broken = true;
            }
            Some(field) => found.push(context.part(field, source.as_ref(), list.fields.len() == 1)),
            None => is_broken = true,
        }
    }
    if is_broken {
        return None;
    }
    match found.as_slice() {
        [] => {
            let message = "this index has no fields: list two or more, in the order in which to search and sort, such \
                           as `fields(city, balance)`";
            mistakes.at(&list.word, message);
        }
        [part] if list.fields[0].1.is_none() => {
            let (field, name) = (part.field.name(), as_on_field(index));
            let message =
                format!("an index over one field belongs on the field: write `#[netabase({name})]` on `{field}`");
            mistakes.at(&list.fields[0].0, message);
        }
        several if several.len() > KEY_FIELDS_MAX => {
            let message = format!("an index can have at most {KEY_FIELDS_MAX} fields: remove some");
            mistakes.at(&list.fields[KEY_FIELDS_MAX].0, message);
        }
        _ => return Some(found),
    }
    None
}

/// Returns the index as it is written on a field: `index(name = "by_town")`.
fn as_on_field(index: &attr::CompoundIndex) -> String {
    let word = &index.word;
    index.function.as_ref().map_or_else(|| word.to_string(), |function| format!("{word}(name = \"{function}\")"))
}

/// Reports and removes indexes with the same name or key type as another one.
pub(super) fn remove_duplicates(indexes: &mut Vec<Index>, mistakes: &mut Mistakes) {
    // Check indexes with an explicit name last, so that the error is reported where the name can be changed.
    let (implied, given): (Vec<_>, Vec<_>) =
        (0..indexes.len()).partition(|&position| is_named_after_its_field(&indexes[position]));
    let mut kept: Vec<usize> = Vec::new();
    for position in implied.into_iter().chain(given) {
        let index = &indexes[position];
        let first = kept.iter().map(|&kept| &indexes[kept]).find(|other| other.key_type == index.key_type);
        let Some(other) = first else {
            kept.push(position);
            continue;
        };
        let (function, key) = (&index.function, &index.key_type);
        let message = if other.function == *function {
            format!("there is already an index `{function}`: choose another name with `name = \"by_…\"`")
        } else {
            let other = &other.function;
            format!(
                "this index would have the same key type `{key}` as `{other}`: choose another name with \
                 `name = \"by_…\"`"
            )
        };
        mistakes.at(function, message);
    }
    let mut position = 0..;
    indexes.retain(|_| position.next().is_some_and(|position| kept.contains(&position)));
}

/// Reports indexed types with the same name as the generated key type of their index.
pub(super) fn check_type_names(indexes: &mut [Index], record: &Ident, mistakes: &mut Mistakes) {
    for index in indexes {
        let instead = format!("{record}{}", names::pascal_case(&index.stored_name()));
        let name = index.key_type.clone();
        index.key_type = names::unused_name(name, &index.types(), " for this index", &instead, mistakes);
    }
}

/// Reports references with `clear` whose field cannot always lose a key.
pub(super) fn check_clearing(indexes: &[Index], key: &[Field], mistakes: &mut Mistakes) {
    for index in indexes {
        let Some(Reference { rule: OnRemoval::Clear(word), .. }) = &index.reference else { continue };
        let [Part { field, source, .. }] = index.parts() else { continue };
        let is_whole_field = |part: &Part| part.field.member == field.member && matches!(part.source, Source::Whole);
        let is_in_unique = |other: &Index| other.kind == Kind::Unique && other.parts().iter().any(is_whole_field);

        let message = if key.iter().any(|in_key| in_key.member == field.member) {
            "`clear` would change the key of the record: use `cascade`"
        } else if matches!(source, Source::Whole) {
            "`clear` needs a field that can be empty: make it an `Option`, a list or a set, or use `cascade`"
        } else if indexes.iter().any(is_in_unique) {
            "`clear` could give two records the same values in a unique index with this field: use `cascade`, or remove \
             `clear` and change the records first"
        } else {
            continue;
        };
        mistakes.at(word, message);
    }
}

fn is_named_after_its_field(index: &Index) -> bool {
    matches!(index.parts(), [part] if part.field.name() == index.stored_name())
}
