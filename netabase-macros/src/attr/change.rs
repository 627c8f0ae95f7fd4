//! Parses the attributes that declare a change in one line: `since(2, "State::Refunded")` and `json(since = 2)` on a struct, and
//! `renamed(2, from = "town")` on a field.

use proc_macro2::Ident;
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::{LitInt, LitStr, Token};

use super::version::{self, VersionNumber};
use super::{Item, Value, list_of_items};
use crate::diagnostics::Mistakes;
use crate::keyword;

/// `since(2, "State::Refunded", …)`
pub(crate) struct Added {
    pub(crate) version: VersionNumber,
    pub(crate) members: Vec<String>,
}

/// `renamed(2, from = "town")`
pub(crate) struct Renamed {
    pub(crate) version: VersionNumber,
    pub(crate) from: Ident,
}

/// `json` or `json(since = 2)`
pub(crate) struct Json {
    pub(crate) since: Option<VersionNumber>,
}

pub(super) fn added(item: &Item, mistakes: &mut Mistakes) -> Option<Added> {
    let members = |input: ParseStream<'_>| {
        let members = input.parse_terminated(<LitStr as syn::parse::Parse>::parse, Token![,]).ok()?;
        let members: Vec<String> = members.iter().map(LitStr::value).collect();
        (!members.is_empty() && members.iter().all(|member| member.contains("::"))).then_some(members)
    };
    let added = version_and(item, members).map(|(version, members)| Added { version, members });
    if added.is_none() {
        let message = "on a struct, `since` names a new variant or a new field of a nested struct: write \
                       `since(2, \"State::Refunded\")`; for a field of this struct, write `since = 2` on the field";
        mistakes.at(item, message);
    }
    added
}

pub(super) fn renamed(item: &Item, mistakes: &mut Mistakes) -> Option<Renamed> {
    let from = |input: ParseStream<'_>| {
        input.parse::<Ident>().ok().filter(|word| word == keyword::FROM)?;
        input.parse::<Token![=]>().ok()?;
        let name = input.parse::<LitStr>().ok()?;
        let ident = name.parse_with(Ident::parse_any).ok()?.unraw().to_string();
        // The old name may be a keyword, such as `type`.
        syn::parse_str::<Ident>(&ident).or_else(|_| syn::parse_str(&format!("r#{ident}"))).ok()
    };
    let renamed = version_and(item, from).map(|(version, from)| Renamed { version, from });
    if renamed.is_none() {
        mistakes.at(item, "`renamed` needs the next version and the old name: write `renamed(2, from = \"town\")`");
    }
    renamed
}

pub(super) fn json(item: &Item, mistakes: &mut Mistakes) -> Option<Json> {
    let arguments = match &item.value {
        Value::None => return Some(Json { since: None }),
        Value::List(list) => list_of_items(list.clone(), "`since = 2`", mistakes),
        Value::Assigned(_) | Value::Path(_) | Value::Type(_) => Vec::new(),
    };
    match arguments.as_slice() {
        [since] if since.word == keyword::SINCE => Some(Json { since: version::number(since, mistakes) }),
        _ => {
            mistakes.at(item, "write `json`, or `json(since = 2)` if earlier versions are stored in bincode");
            None
        }
    }
}

/// Parses a list that begins with a version and a comma.
fn version_and<T>(item: &Item, rest: impl FnOnce(ParseStream<'_>) -> Option<T>) -> Option<(VersionNumber, T)> {
    let Value::List(list) = &item.value else { return None };
    let parse = |input: ParseStream<'_>| {
        let value = input.parse::<LitInt>()?.base10_parse()?;
        input.parse::<Token![,]>()?;
        Ok(rest(input).map(|rest| (VersionNumber { word: item.word.clone(), value }, rest)))
    };
    parse.parse2(list.clone()).ok().flatten()
}
