//! Parses `#[netabase(…)]`, and the relevant parts of `#[serde(…)]`, with their spans.
//!
//! An invalid item does not hide the others: it is reported, and parsing continues after the next comma.

mod change;
mod check;
mod consistency;
mod filter;
mod index;
mod reference;
mod retyped;
mod version;

use proc_macro2::{Ident, TokenStream};
use quote::ToTokens;
use syn::ext::IdentExt;
use syn::parse::discouraged::Speculative;
use syn::parse::{ParseStream, Parser};
use syn::{Attribute, Expr, ExprLit, Lit, LitStr, Path, Token, Type};

pub(crate) use self::change::{Added, Json, Renamed};
pub(crate) use self::consistency::Switch;
pub(crate) use self::filter::filtered;
pub(crate) use self::index::{CompoundIndex, FieldIndex, FieldList, Versions};
pub(crate) use self::reference::Reference;
pub(crate) use self::retyped::Retyped;
pub(crate) use self::version::{PreviousStruct, VersionNumber};
use crate::diagnostics::{Mistakes, did_you_mean, one_of};
use crate::keyword::{self, Position};
use crate::model::Consistency;

/// One item of an attribute: `word`, `word = value` or `word(list)`.
pub(crate) struct Item {
    pub(crate) word: Ident,
    /// The `:` that was written instead of `=`.
    colon: Option<Token![:]>,
    value: Value,
}

enum Value {
    None,
    Assigned(Expr),
    /// The value of `from`, `into`, `with` or `check`.
    Path(Path),
    /// The value of `key_type`.
    Type(Box<Type>),
    List(TokenStream),
}

impl ToTokens for Item {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        self.word.to_tokens(tokens);
        match &self.value {
            Value::None => {}
            Value::Assigned(value) => value.to_tokens(tokens),
            Value::Path(path) => path.to_tokens(tokens),
            Value::Type(ty) => ty.to_tokens(tokens),
            Value::List(list) => list.to_tokens(tokens),
        }
    }
}

/// The attributes of a struct or an enum.
#[derive(Default)]
pub(crate) struct Container {
    pub(crate) name: Option<LitStr>,
    pub(crate) runtime: Option<Path>,
    pub(crate) indexes: Vec<CompoundIndex>,
    pub(crate) check: Option<Path>,
    pub(crate) version: Option<VersionNumber>,
    pub(crate) from: Option<PreviousStruct>,
    pub(crate) into: Option<PreviousStruct>,
    pub(crate) oldest: Option<Ident>,
    pub(crate) ttl: Option<LitStr>,
    pub(crate) consistency: Option<Consistency>,
    pub(crate) merge_fields: Option<Switch>,
    pub(crate) publish: Option<Ident>,
    pub(crate) json: Option<Json>,
    pub(crate) added: Vec<Added>,
}

/// The attributes of a field.
#[derive(Default)]
pub(crate) struct Field {
    pub(crate) key: Option<Ident>,
    pub(crate) index: Option<FieldIndex>,
    pub(crate) unique: Option<FieldIndex>,
    pub(crate) filter: Option<FieldIndex>,
    pub(crate) reference: Option<Reference>,
    /// Each `index`, `unique` and `references`, in the written order. The fields above have only the first of each word.
    pub(crate) declarations: Vec<Declaration>,
    pub(crate) generated: Option<Ident>,
    pub(crate) scope: Option<Ident>,
    pub(crate) merge: Option<Ident>,
    pub(crate) since: Option<VersionNumber>,
    pub(crate) retired: Option<VersionNumber>,
    pub(crate) moved_by: Option<LitStr>,
    pub(crate) discarded: Option<Ident>,
    pub(crate) renamed: Vec<Renamed>,
    pub(crate) retyped: Vec<Retyped>,
    pub(crate) store: Option<Ident>,
}

/// An `index`, a `unique` or a `references` on a field. A word may be repeated for other versions.
pub(crate) struct Declaration {
    pub(crate) word: Ident,
    pub(crate) versions: Versions,
}

impl Field {
    fn declare(&mut self, word: &Ident, versions: &Versions, mistakes: &mut Mistakes) {
        if let Some(other) = self.declarations.iter().find(|it| it.word == *word && it.versions.overlap(versions)) {
            let remedy = match versions.changes().chain(other.versions.changes()).map(|change| change.value).max() {
                Some(version) => {
                    format!("write `retired = {version}` in the old one and `since = {version}` in the new one")
                }
                None => "remove one".to_owned(),
            };
            mistakes.at(word, format!("`{word}` appears twice: {remedy}"));
        }
        self.declarations.push(Declaration { word: word.clone(), versions: versions.clone() });
    }

    pub(crate) fn is_indexed(&self) -> bool {
        self.index.is_some() || self.unique.is_some() || self.filter.is_some() || self.reference.is_some()
    }
}

/// The attributes of a variant.
#[derive(Default)]
pub(crate) struct Variant {
    pub(crate) name: Option<LitStr>,
    pub(crate) retired: Option<Ident>,
    pub(crate) moved_by: Option<LitStr>,
}

pub(crate) fn container(attributes: &[Attribute], position: Position, mistakes: &mut Mistakes) -> Container {
    let mut container = Container::default();
    for item in items(attributes, position, mistakes) {
        match item.word.to_string().as_str() {
            keyword::NAME => once(&mut container.name, name(&item, mistakes), &item, mistakes),
            keyword::CRATE => once(&mut container.runtime, path(&item, mistakes), &item, mistakes),
            keyword::INDEX | keyword::UNIQUE | keyword::FILTER => {
                container.indexes.push(index::of_container(&item, mistakes))
            }
            keyword::CHECK => once(&mut container.check, check::function(&item, mistakes), &item, mistakes),
            keyword::VERSION => once(&mut container.version, version::number(&item, mistakes), &item, mistakes),
            keyword::FROM => once(&mut container.from, version::other(&item, mistakes), &item, mistakes),
            keyword::INTO => once(&mut container.into, version::other(&item, mistakes), &item, mistakes),
            keyword::OLDEST => {
                bare(&item, mistakes);
                once(&mut container.oldest, Some(item.word.clone()), &item, mistakes);
            }
            keyword::TTL => once(&mut container.ttl, text(&item, "expires", mistakes), &item, mistakes),
            keyword::CONSISTENCY => once(&mut container.consistency, consistency::of(&item, mistakes), &item, mistakes),
            keyword::JSON => once(&mut container.json, change::json(&item, mistakes), &item, mistakes),
            keyword::SINCE => container.added.extend(change::added(&item, mistakes)),
            keyword::MERGE_FIELDS => {
                once(&mut container.merge_fields, Some(consistency::merge_fields(&item, mistakes)), &item, mistakes)
            }
            keyword::PUBLISH => {
                bare(&item, mistakes);
                once(&mut container.publish, Some(item.word.clone()), &item, mistakes);
            }
            _ => {}
        }
    }
    container
}

pub(crate) fn field(attributes: &[Attribute], mistakes: &mut Mistakes) -> Field {
    let mut field = Field::default();
    for item in items(attributes, Position::Field, mistakes) {
        match item.word.to_string().as_str() {
            keyword::KEY => {
                bare(&item, mistakes);
                once(&mut field.key, Some(item.word.clone()), &item, mistakes);
            }
            keyword::INDEX | keyword::UNIQUE => {
                let index = index::of_field(&item, mistakes);
                field.declare(&item.word, &index.versions, mistakes);
                let slot = if item.word == keyword::INDEX { &mut field.index } else { &mut field.unique };
                slot.get_or_insert(index);
            }
            keyword::FILTER => once(&mut field.filter, Some(index::of_field(&item, mistakes)), &item, mistakes),
            keyword::REFERENCES => {
                let reference = reference::of(&item, mistakes);
                field.declare(&item.word, &reference.versions, mistakes);
                field.reference.get_or_insert(reference);
            }
            keyword::GENERATED => {
                bare(&item, mistakes);
                once(&mut field.generated, Some(item.word.clone()), &item, mistakes);
            }
            keyword::SCOPE => {
                bare(&item, mistakes);
                once(&mut field.scope, Some(item.word.clone()), &item, mistakes);
            }
            keyword::SINCE => once(&mut field.since, version::number(&item, mistakes), &item, mistakes),
            keyword::RETIRED => once(&mut field.retired, version::number(&item, mistakes), &item, mistakes),
            keyword::MOVED_BY => once(&mut field.moved_by, text(&item, "name of the step", mistakes), &item, mistakes),
            keyword::DISCARDED => {
                bare(&item, mistakes);
                once(&mut field.discarded, Some(item.word.clone()), &item, mistakes);
            }
            keyword::RENAMED => field.renamed.extend(change::renamed(&item, mistakes)),
            keyword::RETYPED => field.retyped.extend(retyped::of(&item, mistakes)),
            keyword::STORE => {
                bare(&item, mistakes);
                once(&mut field.store, Some(item.word.clone()), &item, mistakes);
            }
            keyword::MERGE => {
                bare(&item, mistakes);
                once(&mut field.merge, Some(item.word.clone()), &item, mistakes);
            }
            _ => {}
        }
    }
    if let (Some(step), None) = (&field.moved_by, &field.retired) {
        mistakes.at(step, "only a retired field can be moved: add `retired = …`, or remove `moved_by`");
    }
    if let Some(word) = &field.discarded
        && (field.retired.is_none() || field.moved_by.is_some())
    {
        mistakes.at(word, "`discarded` is for a field with `retired = …` and without `moved_by`: remove it");
    }
    field
}

pub(crate) fn variant(attributes: &[Attribute], mistakes: &mut Mistakes) -> Variant {
    let mut variant = Variant::default();
    for item in items(attributes, Position::Variant, mistakes) {
        if item.word == keyword::NAME {
            once(&mut variant.name, name(&item, mistakes), &item, mistakes);
        } else if item.word == keyword::MOVED_BY {
            once(&mut variant.moved_by, text(&item, "name of the step", mistakes), &item, mistakes);
        } else {
            bare(&item, mistakes);
            once(&mut variant.retired, Some(item.word.clone()), &item, mistakes);
        }
    }
    if let (Some(step), None) = (&variant.moved_by, &variant.retired) {
        mistakes.at(step, "only a retired type can be moved: add `retired`, or remove `moved_by`");
    }
    variant
}

/// Returns the words in `#[serde(…)]`. Ignores syntax errors, which serde reports itself.
pub(crate) fn serde(attributes: &[Attribute]) -> Vec<Ident> {
    let mut words = Vec::new();
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident(keyword::SERDE)) {
        let _ = attribute.parse_args_with(|input: ParseStream<'_>| {
            while !input.is_empty() {
                if let Ok(item) = item(input, "") {
                    words.push(item.word);
                }
                skip_to_next(input);
            }
            Ok(())
        });
    }
    words
}

/// Whether serde skips the field, or serializes it with a custom function.
pub(crate) fn has_custom_serde(attributes: &[Attribute]) -> bool {
    serde(attributes).iter().any(|word| word == "skip" || word == "with" || word == "serialize_with")
}

/// Returns the valid items of all `#[netabase(…)]` attributes, and reports the others.
fn items(attributes: &[Attribute], position: Position, mistakes: &mut Mistakes) -> Vec<Item> {
    let mut items = Vec::new();
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident(keyword::NETABASE)) {
        let Ok(list) = attribute.meta.require_list() else {
            let example = position.example();
            mistakes.at(&attribute.meta, format!("expected a list, such as `#[netabase({example})]`"));
            continue;
        };
        if list.tokens.is_empty() {
            let words = one_of(position.words());
            mistakes.at(attribute, format!("this attribute is empty: add {words}, or remove it"));
        }
        items.extend(list_of_items(list.tokens.clone(), "`key`, `index` or `name = \"…\"`", mistakes));
    }
    items.retain(|item| is_allowed(item, position, mistakes));
    items
}

/// Parses items separated by commas. `examples` appears in the error if an item is missing.
fn list_of_items(list: TokenStream, examples: &str, mistakes: &mut Mistakes) -> Vec<Item> {
    let mut items = Vec::new();
    let parsed = Parser::parse2(
        |input: ParseStream<'_>| {
            while !input.is_empty() {
                match item(input, examples) {
                    Ok(item) => {
                        if let Some(colon) = &item.colon {
                            mistakes.at(colon, "expected `=`, found `:`");
                        }
                        items.push(item);
                        if !input.is_empty() && !input.peek(Token![,]) {
                            mistakes.found(input.error("expected `,` between two items"));
                        }
                    }
                    Err(error) => mistakes.found(error),
                }
                skip_to_next(input);
            }
            Ok(())
        },
        list,
    );
    if let Err(error) = parsed {
        mistakes.found(error);
    }
    items
}

fn item(input: ParseStream<'_>, examples: &str) -> syn::Result<Item> {
    if !input.peek(Ident::peek_any) {
        return Err(input.error(format!("expected an attribute such as {examples}")));
    }
    // Accept `r#index` as `index`.
    let word = input.call(Ident::parse_any)?.unraw();
    let colon: Option<Token![:]> =
        if input.peek(Token![:]) && !input.peek(Token![::]) { Some(input.parse()?) } else { None };
    let value = if colon.is_some() || input.peek(Token![=]) {
        let sign = match colon {
            Some(colon) => colon.to_token_stream(),
            None => input.parse::<Token![=]>()?.to_token_stream(),
        };
        if input.is_empty() || input.peek(Token![,]) {
            return Err(syn::Error::new_spanned(sign, format!("missing value: write `{word} = …`")));
        }
        value(&word, input)?
    } else if input.peek(syn::token::Paren) {
        let list;
        syn::parenthesized!(list in input);
        Value::List(list.parse()?)
    } else {
        Value::None
    };
    Ok(Item { word, colon, value })
}

/// Parses the value that is assigned to `word`.
fn value(word: &Ident, input: ParseStream<'_>) -> syn::Result<Value> {
    if word == keyword::KEY_TYPE && !input.peek(LitStr) {
        return Ok(Value::Type(input.parse()?));
    }
    if [keyword::FROM, keyword::INTO, keyword::WITH, keyword::CHECK].iter().any(|known| word == known) {
        // Parse a type: as an expression, `Tagged<u64>` would be a comparison.
        let ahead = input.fork();
        if let Ok(path) = ahead.parse::<Path>()
            && (ahead.is_empty() || ahead.peek(Token![,]))
        {
            input.advance_to(&ahead);
            return Ok(Value::Path(path));
        }
    }
    match input.parse() {
        Ok(value) => Ok(Value::Assigned(ungrouped(value))),
        // The end of the input has no span, so report the error at the word.
        Err(error) if input.is_empty() => {
            Err(syn::Error::new_spanned(word, format!("the value of `{word}` is incomplete: {error}")))
        }
        Err(error) => Err(error),
    }
}

/// Removes the invisible group around an argument of a user's macro.
fn ungrouped(mut value: Expr) -> Expr {
    while let Expr::Group(group) = value {
        value = *group.expr;
    }
    value
}

fn skip_to_next(input: ParseStream<'_>) {
    while !input.is_empty() {
        if input.parse::<Token![,]>().is_ok() {
            return;
        }
        // Skip any token: it belongs to an item that was already reported.
        if input.parse::<proc_macro2::TokenTree>().is_err() {
            return;
        }
    }
}

/// Whether the word is allowed at this position. If not, reports where it is allowed, or a similar word.
fn is_allowed(item: &Item, position: Position, mistakes: &mut Mistakes) -> bool {
    let word = item.word.unraw().to_string();
    let (words, here) = (position.words(), position.place());
    if words.contains(&word.as_str()) {
        return true;
    }
    let allowed = one_of(words);
    if let Some(elsewhere) = Position::of(&word) {
        let there = elsewhere.place();
        mistakes.at(&item.word, format!("`{word}` belongs {there}, not {here}; allowed {here}: {allowed}"));
    } else if let Some(instead) = Position::instead_of(&word) {
        mistakes.at(&item.word, format!("unknown attribute `{word}`: {instead}"));
    } else if let Some(meant) = did_you_mean(&word, words) {
        mistakes.at(&item.word, format!("unknown attribute `{word}`: did you mean `{meant}`?"));
    } else {
        mistakes.at(&item.word, format!("unknown attribute `{word}`; allowed {here}: {allowed}"));
    }
    false
}

fn once<T>(slot: &mut Option<T>, value: Option<T>, item: &Item, mistakes: &mut Mistakes) {
    if slot.is_some() {
        mistakes.at(&item.word, format!("`{}` appears twice: remove one", item.word));
    } else {
        *slot = value;
    }
}

/// Reports a value or list after a word that takes none.
fn bare(item: &Item, mistakes: &mut Mistakes) {
    let word = &item.word;
    match &item.value {
        // Only other words have a path or a type.
        Value::None | Value::Path(_) | Value::Type(_) => {}
        Value::Assigned(value) => {
            mistakes.at(value, format!("`{word}` takes no value: write `#[netabase({word})]`"));
        }
        Value::List(_) if word != keyword::KEY => {
            mistakes.at(item, format!("`{word}` takes no arguments: write `#[netabase({word})]`"));
        }
        Value::List(_) => {
            mistakes.at(item, "`key` takes no arguments: write `#[netabase(key)]` on each field of the key");
        }
    }
}

/// Takes an argument without a value, which excludes the others of its slot.
fn bare_argument(slot: &mut Option<Ident>, item: &Item, mistakes: &mut Mistakes) {
    let word = &item.word;
    match slot {
        _ if !matches!(item.value, Value::None) => {
            mistakes.at(item, format!("`{word}` takes no value: write `{word}`"))
        }
        Some(other) => mistakes.at(word, format!("`{word}` does not go with `{other}`: remove one")),
        None => {}
    }
    slot.get_or_insert_with(|| word.clone());
}

fn text(item: &Item, example: &str, mistakes: &mut Mistakes) -> Option<LitStr> {
    let word = &item.word;
    match &item.value {
        Value::Assigned(Expr::Lit(ExprLit { lit: Lit::Str(text), .. })) => return Some(text.clone()),
        Value::Assigned(other) => {
            mistakes.at(other, format!("the value of `{word}` must be a string: write `{word} = \"{example}\"`"));
        }
        Value::None | Value::Path(_) | Value::Type(_) | Value::List(_) => {
            mistakes.at(item, format!("`{word}` needs a value: write `{word} = \"{example}\"`"));
        }
    }
    None
}

/// The maximum length of a stored name or an index name.
const NAME_BYTES_MAX: usize = 64;

fn name(item: &Item, mistakes: &mut Mistakes) -> Option<LitStr> {
    let literal = text(item, "accounts", mistakes)?;
    let name = literal.value();
    let bad = name.chars().find(|letter| !(letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-' | '.')));
    if name.is_empty() {
        mistakes.at(&literal, "the stored name is empty: write a name, such as `accounts`");
    } else if name.len() > NAME_BYTES_MAX {
        mistakes.at(
            &literal,
            format!("the stored name is too long: {NAME_BYTES_MAX} bytes are allowed, but this one has {}", name.len()),
        );
    } else if let Some(bad) = bad {
        mistakes.at(
            &literal,
            format!("the stored name contains {bad:?}: use only ASCII letters, digits, `_`, `-` and `.`"),
        );
    } else {
        return Some(literal);
    }
    None
}

fn path(item: &Item, mistakes: &mut Mistakes) -> Option<Path> {
    let literal = text(item, "my_crate::netabase", mistakes)?;
    match literal.parse_with(Path::parse_mod_style) {
        Ok(path) => Some(path),
        Err(_) => {
            mistakes.at(
                &literal,
                "this is not a path: write the path of netabase, such as `crate = \"my_crate::netabase\"`",
            );
            None
        }
    }
}
