//! Parses `index`, `unique` and `filter` with their arguments: the name and, on a struct, the fields or the function.
//!
//! If a name is missing or invalid, the error is reported and a likely name is used, so that calls of the intended
//! function still compile.

use proc_macro2::{Ident, TokenStream};
use quote::format_ident;
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::{LitInt, LitStr, Member, Path, Token, Type};

use super::version::{self, VersionNumber};
use super::{Item, NAME_BYTES_MAX, Value, bare_argument, list_of_items, once, skip_to_next, text};
use crate::diagnostics::{Mistakes, did_you_mean, one_of};
use crate::keyword;
use crate::model::member_name;

/// `index`, `unique` or `index(name = "by_town")` on a field.
pub(crate) struct FieldIndex {
    pub(crate) word: Ident,
    /// The name `by_town`, with the span where it is written.
    pub(crate) function: Option<Ident>,
    /// `each`, `lowercase` or `words`.
    pub(crate) source: Option<Ident>,
    pub(crate) versions: Versions,
    /// Whether an error in this attribute was reported.
    pub(crate) is_broken: bool,
}

/// `index(name = "by_city_balance", fields(city, balance))` on a struct.
pub(crate) struct CompoundIndex {
    pub(crate) word: Ident,
    /// The name `by_city_balance`, with the span where it is written. If it is missing, which was reported, a name made
    /// of the fields.
    pub(crate) function: Option<Ident>,
    pub(crate) fields: Option<FieldList>,
    /// `with = overdue, key_type = u64` instead of the fields.
    pub(crate) computed: Option<(Path, Box<Type>)>,
    pub(crate) versions: Versions,
}

/// `since = 2` and `retired = 3` among the arguments of an index.
#[derive(Clone, Default)]
pub(crate) struct Versions {
    pub(crate) since: Option<VersionNumber>,
    retired: Option<VersionNumber>,
}

impl Versions {
    pub(crate) fn changes(&self) -> impl Iterator<Item = &VersionNumber> {
        self.since.iter().chain(&self.retired)
    }

    pub(crate) fn contain(&self, version: u8) -> bool {
        self.since.as_ref().is_none_or(|since| since.value <= version)
            && self.retired.as_ref().is_none_or(|retired| version < retired.value)
    }

    pub(super) fn overlap(&self, other: &Versions) -> bool {
        (1..=u8::MAX).any(|version| self.contain(version) && other.contain(version))
    }

    /// Returns whether the item is one of the two.
    pub(super) fn parse(&mut self, item: &Item, mistakes: &mut Mistakes) -> bool {
        let slot = match item.word.to_string().as_str() {
            keyword::SINCE => &mut self.since,
            keyword::RETIRED => &mut self.retired,
            _ => return false,
        };
        once(slot, version::number(item, mistakes), item, mistakes);
        true
    }
}

/// `fields(city, balance)`
pub(crate) struct FieldList {
    pub(crate) word: Ident,
    /// Each with the word around it, as in `lowercase(email)`.
    pub(crate) fields: Vec<(Member, Option<Ident>)>,
    /// Whether an error in the list was reported.
    pub(crate) is_broken: bool,
}

pub(super) fn of_field(item: &Item, mistakes: &mut Mistakes) -> FieldIndex {
    let (word, before) = (item.word.clone(), mistakes.count());
    let (mut function, mut source, mut versions) = (None, None, Versions::default());
    match &item.value {
        // Only other words have a path or a type.
        Value::None | Value::Path(_) | Value::Type(_) => {}
        Value::Assigned(value) => {
            mistakes.at(value, format!("`{word}` takes no value: write `{word}`, or `{word}(name = \"by_…\")`"));
        }
        Value::List(list) if list.is_empty() => {
            mistakes.at(item, format!("the list is empty: write `{word}`, or `{word}(name = \"by_…\")`"));
        }
        Value::List(list) => {
            for inner in list_of_items(list.clone(), "`name = \"by_…\"`", mistakes) {
                if inner.word == keyword::NAME {
                    once(&mut function, function_name(&inner, "by_town", mistakes), &inner, mistakes);
                } else if inner.word == keyword::FIELDS {
                    let message = format!(
                        "an index over several fields belongs on the struct: write \
                         `#[netabase(index(name = \"by_…\", fields(…)))]` there, or `{word}` here"
                    );
                    mistakes.at(&inner, message);
                } else if inner.word == keyword::WITH {
                    let message = format!(
                        "a computed index belongs on the struct: write `#[netabase({word}(name = \"by_…\", with = …, \
                         key_type = …))]` there"
                    );
                    mistakes.at(&inner, message);
                } else if keyword::SOURCES.iter().any(|source| inner.word == source) {
                    bare_argument(&mut source, &inner, mistakes);
                } else {
                    other_argument(&inner, &word, &keyword::SOURCES, &mut versions, mistakes);
                }
            }
        }
    }
    FieldIndex { word, function, source, versions, is_broken: mistakes.count() > before }
}

pub(super) fn of_container(item: &Item, mistakes: &mut Mistakes) -> CompoundIndex {
    let (mut name, mut fields, mut versions) = (None, None, Versions::default());
    let word = item.word.clone();
    let list = match &item.value {
        Value::List(list) => list.clone(),
        Value::None | Value::Assigned(_) | Value::Path(_) | Value::Type(_) => TokenStream::new(),
    };
    if list.is_empty() {
        let message = "an index on a struct needs a name and fields: write `index(name = \"by_…\", fields(…, …))`; for \
                       an index over one field, write `index` on the field";
        mistakes.at(item, message);
        return CompoundIndex { word, function: None, fields: None, computed: None, versions };
    }
    let (mut has_name, mut has_fields, before) = (false, false, mistakes.count());
    let (mut with, mut key_type) = (None, None);
    for inner in list_of_items(list, "`name = \"by_…\"` or `fields(…, …)`", mistakes) {
        if inner.word == keyword::NAME {
            has_name = true;
            once(&mut name, function_name(&inner, "by_city_balance", mistakes), &inner, mistakes);
        } else if inner.word == keyword::FIELDS {
            has_fields = true;
            once(&mut fields, field_list(&inner, mistakes), &inner, mistakes);
        } else if inner.word == keyword::WITH || inner.word == keyword::KEY_TYPE {
            match &inner.value {
                Value::Path(path) => once(&mut with, Some(path.clone()), &inner, mistakes),
                Value::Type(ty) => once(&mut key_type, Some(ty.clone()), &inner, mistakes),
                _ => {
                    mistakes.at(&inner, "write a function and a type without quotes: `with = overdue, key_type = u64`")
                }
            }
        } else {
            let words = [keyword::FIELDS, keyword::WITH, keyword::KEY_TYPE];
            other_argument(&inner, &word, &words, &mut versions, mistakes);
        }
    }
    // After another error, a missing argument may just be misspelled.
    let is_clean = mistakes.count() == before;
    let incomplete = match (has_fields, &with, &key_type) {
        (true, None, None) | (false, Some(_), Some(_)) => None,
        (true, ..) => Some("an index has either `fields`, or `with` and `key_type`: remove one"),
        (false, Some(_), None) => {
            Some("this index needs the type of the keys that its function returns: add `key_type = …`")
        }
        (false, None, Some(_)) => Some("this index needs a function that returns its keys: add `with = …`"),
        (false, None, None) => Some(
            "this index has no fields: add `fields(…, …)` with two or more fields, in the order in which to search and \
             sort",
        ),
    };
    if let Some(message) = incomplete.filter(|_| is_clean) {
        mistakes.at(item, message);
    }
    let guessed = || {
        let fields: &FieldList = fields.as_ref()?;
        let names: Vec<_> = fields.fields.iter().map(|(field, _)| member_name(field)).collect();
        (!names.is_empty()).then(|| format_ident!("by_{}", names.join("_"), span = item.word.span()))
    };
    let function = name.or_else(guessed);
    if is_clean && !has_name {
        let example = function.as_ref().map_or_else(|| "by_…".to_owned(), Ident::to_string);
        let message =
            format!("this index has no name: add `name = \"{example}\"`, which is also the name of its function");
        mistakes.at(item, message);
    }
    CompoundIndex { word, function, fields, computed: with.zip(key_type), versions }
}

/// Takes `since` or `retired`, or reports the argument. `words` are those that only this position allows.
fn other_argument(item: &Item, outer: &Ident, words: &[&str], versions: &mut Versions, mistakes: &mut Mistakes) {
    if outer != keyword::FILTER {
        if !versions.parse(item, mistakes) {
            unknown(item, outer, &[&[keyword::NAME], words, &[keyword::SINCE, keyword::RETIRED]].concat(), mistakes);
        }
    } else if item.word == keyword::SINCE || item.word == keyword::RETIRED {
        mistakes.at(item, format!("a filter stores nothing, so it needs no new version: remove `{}`", item.word));
    } else {
        unknown(item, outer, &[&[keyword::NAME], words].concat(), mistakes);
    }
}

pub(super) fn unknown(item: &Item, outer: &Ident, words: &[&str], mistakes: &mut Mistakes) {
    let (word, allowed) = (item.word.unraw(), one_of(words));
    mistakes.at(
        &item.word,
        match did_you_mean(&word.to_string(), words) {
            Some(meant) => format!("unknown argument `{word}` in `{outer}(…)`: did you mean `{meant}`?"),
            None => format!("unknown argument `{word}` in `{outer}(…)`; allowed: {allowed}"),
        },
    );
}

/// Parses the name of an index, which is also the name of its function.
fn function_name(item: &Item, example: &str, mistakes: &mut Mistakes) -> Option<Ident> {
    let literal = text(item, example, mistakes)?;
    let name = literal.value();
    let bad = name.chars().find(|letter| !(letter.is_alphanumeric() || *letter == '_'));
    let rest = name.strip_prefix("by_");
    if name.is_empty() || rest == Some("") {
        mistakes.at(&literal, format!("this index name is incomplete: write a name such as `{example}`"));
    } else if name.len() > NAME_BYTES_MAX {
        let bytes = name.len();
        mistakes.at(
            &literal,
            format!("the index name is too long: {NAME_BYTES_MAX} bytes are allowed, but this one has {bytes}"),
        );
    } else if let Some(bad) = bad {
        mistakes.at(
            &literal,
            format!(
                "the index name contains {bad:?}, but it is also the name of a function: use only letters, digits and \
                 `_`"
            ),
        );
    } else if rest.is_none() {
        let message = format!("an index name must start with `by_`: write `name = \"by_{name}\"`");
        mistakes.at(&literal, message);
        return identifier(&format!("by_{name}"), &literal);
    } else if let Some(function) = identifier(&name, &literal) {
        return Some(function);
    } else {
        mistakes.at(
            &literal,
            format!(
                "the index name is also the name of a function, and `{name}` is not a valid one: choose another name"
            ),
        );
    }
    None
}

fn identifier(name: &str, place: &LitStr) -> Option<Ident> {
    let mut ident = syn::parse_str::<Ident>(name).ok()?;
    ident.set_span(place.span());
    Some(ident)
}

fn field_list(item: &Item, mistakes: &mut Mistakes) -> Option<FieldList> {
    let Value::List(list) = &item.value else {
        mistakes.at(item, "`fields` needs a list: write `fields(…, …)`");
        return None;
    };
    let mut found = FieldList { word: item.word.clone(), fields: Vec::new(), is_broken: false };
    let parsed = Parser::parse2(
        |input: ParseStream<'_>| {
            while !input.is_empty() {
                if let Err(error) = listed_field(input).map(|field| found.fields.push(field)) {
                    mistakes.found(error);
                    found.is_broken = true;
                }
                skip_to_next(input);
            }
            Ok(())
        },
        list.clone(),
    );
    if let Err(error) = parsed {
        mistakes.found(error);
        found.is_broken = true;
    }
    Some(found)
}

/// Parses `email` or `lowercase(email)`.
fn listed_field(input: ParseStream<'_>) -> syn::Result<(Member, Option<Ident>)> {
    if !input.peek2(syn::token::Paren) {
        return Ok((field_name(input)?, None));
    }
    let (word, inner): (Ident, _) = (input.parse()?, input.parse::<proc_macro2::Group>()?);
    if !keyword::SOURCES.iter().any(|source| word == source) {
        let allowed = one_of(&keyword::SOURCES);
        let message =
            format!("`{word}(…)` is unknown: use {allowed}, or your own function in `with = …` instead of `fields`");
        return Err(syn::Error::new_spanned(word, message));
    }
    let field = field_name.parse2(inner.stream());
    Ok((
        field
            .map_err(|_| syn::Error::new_spanned(inner, format!("`{word}` takes one field: write `{word}(title)`")))?,
        Some(word),
    ))
}

/// Parses a field name or position up to the next comma. Accepts the keyword `type` as well as `r#type`.
fn field_name(input: ParseStream<'_>) -> syn::Result<Member> {
    if input.peek(LitStr) {
        let quoted: LitStr = input.parse()?;
        let name = quoted.value();
        return Err(syn::Error::new_spanned(quoted, format!("write the field name without quotes: `{name}`")));
    }
    let field = if input.peek(Ident::peek_any) {
        Member::Named(input.call(Ident::parse_any)?)
    } else if input.peek(LitInt) {
        Member::Unnamed(input.parse()?)
    } else {
        return Err(input.error("expected a field name"));
    };
    if !input.is_empty() && !input.peek(Token![,]) {
        return Err(input.error("expected `,` between two fields"));
    }
    Ok(field)
}
