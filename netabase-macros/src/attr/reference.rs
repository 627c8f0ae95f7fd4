//! Parses `references(Project, cascade)` on a field.

use proc_macro2::{Ident, TokenStream};
use syn::parse::{ParseStream, Parser};
use syn::{Path, Token};

use super::index::{Versions, unknown};
use super::{Item, Value, bare_argument, list_of_items};
use crate::diagnostics::Mistakes;
use crate::keyword;
use crate::model::OnRemoval;

pub(crate) struct Reference {
    pub(crate) word: Ident,
    /// `None` after an error.
    pub(crate) target: Option<Path>,
    pub(crate) rule: OnRemoval,
    pub(crate) versions: Versions,
}

pub(super) fn of(item: &Item, mistakes: &mut Mistakes) -> Reference {
    let mut reference =
        Reference { word: item.word.clone(), target: None, rule: OnRemoval::Restrict, versions: Versions::default() };
    let split = |input: ParseStream<'_>| -> syn::Result<(Path, TokenStream)> {
        let target = input.parse()?;
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
        Ok((target, input.parse()?))
    };
    let list = if let Value::List(list) = &item.value { split.parse2(list.clone()).ok() } else { None };
    let Some((target, arguments)) =
        list.filter(|(target, _)| !target.is_ident(keyword::CASCADE) && !target.is_ident(keyword::CLEAR))
    else {
        mistakes.at(
            item,
            "`references` needs a record type: write `references(Project)`, or `references(Project, cascade)`",
        );
        return reference;
    };
    reference.target = Some(target);
    let mut rule: Option<Ident> = None;
    for inner in list_of_items(arguments, "`cascade`", mistakes) {
        if let Some(on_removal) = rule_of(&inner.word) {
            reference.rule = on_removal;
            bare_argument(&mut rule, &inner, mistakes);
        } else if !reference.versions.parse(&inner, mistakes) {
            let words = [keyword::CASCADE, keyword::CLEAR, keyword::RESTRICT, keyword::SINCE, keyword::RETIRED];
            unknown(&inner, &item.word, &words, mistakes);
        }
    }
    reference
}

fn rule_of(word: &Ident) -> Option<OnRemoval> {
    match word.to_string().as_str() {
        keyword::RESTRICT => Some(OnRemoval::Restrict),
        keyword::CASCADE => Some(OnRemoval::Cascade),
        keyword::CLEAR => Some(OnRemoval::Clear(word.clone())),
        _ => None,
    }
}
