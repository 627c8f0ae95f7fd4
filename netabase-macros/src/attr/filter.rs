//! Copies some items of attributes to a generated struct.

use proc_macro2::TokenTree;
use syn::{Attribute, parse_quote};

/// Returns an attribute for each item in `#[name(…)]` that `keep` accepts, given its first word and the tokens after it.
pub(crate) fn filtered(
    attributes: &[Attribute],
    name: &str,
    keep: impl Fn(&str, &[TokenTree]) -> bool,
) -> Vec<Attribute> {
    let mut kept = Vec::new();
    for list in attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok()) {
        let (path, tokens) = (&list.path, Vec::from_iter(list.tokens.clone()));
        // The commas in `from = Tagged<u8, u8>` separate no items.
        let mut depth = 0;
        let items = tokens.split(|token| {
            let TokenTree::Punct(sign) = token else { return false };
            depth += i32::from(sign.as_char() == '<') - i32::from(sign.as_char() == '>');
            sign.as_char() == ',' && depth == 0
        });
        for (word, value) in items.filter_map(<[_]>::split_first) {
            if path.is_ident(name) && keep(&word.to_string(), value) {
                kept.push(parse_quote!(#[#path(#word #(#value)*)]));
            }
        }
    }
    kept
}
