//! Parses `references(Project, cascade)` on a field.

use proc_macro2::{Ident, TokenStream};
use syn::parse::{ParseStream, Parser};
use syn::{Path, Token};

use super::index::{Versions, unknown};
use super::{Item, Value, bare_argument, list_of_items};
use crate::diagnostics::Mistakes;
use crate::keyword;

pub(crate) struct Reference {
    pub(crate) word: Ident,
    /// `None` after an error.
    pub(crate) target: Option<Path>,
    pub(crate) cascades: bool,
    pub(crate) versions: Versions,
}

pub(super) fn of(item: &Item, mistakes: &mut Mistakes) -> Reference {
    let mut reference =
        Reference { word: item.word.clone(), target: None, cascades: false, versions: Versions::default() };
    let split = |input: ParseStream<'_>| -> syn::Result<(Path, TokenStream)> {
        let target = input.parse()?;
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
        Ok((target, input.parse()?))
    };
    let list = if let Value::List(list) = &item.value { split.parse2(list.clone()).ok() } else { None };
    let Some((target, arguments)) = list.filter(|(target, _)| !target.is_ident(keyword::CASCADE)) else {
        mistakes.at(
            item,
            "`references` needs a record type: write `references(Project)`, or `references(Project, cascade)`",
        );
        return reference;
    };
    reference.target = Some(target);
    let mut rule: Option<Ident> = None;
    for inner in list_of_items(arguments, "`cascade`", mistakes) {
        if inner.word == keyword::CASCADE || inner.word == keyword::RESTRICT {
            reference.cascades = inner.word == keyword::CASCADE;
            bare_argument(&mut rule, &inner, mistakes);
        } else if !reference.versions.parse(&inner, mistakes) {
            let words = [keyword::CASCADE, keyword::RESTRICT, keyword::SINCE, keyword::RETIRED];
            unknown(&inner, &item.word, &words, mistakes);
        }
    }
    reference
}
