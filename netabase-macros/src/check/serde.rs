//! Checks the serde attributes of a record, and builds the mirror for fields with `store`.

use proc_macro2::{Ident, TokenTree};
use syn::ext::IdentExt;
use syn::{Data, DeriveInput, parse_quote};

use super::types;
use crate::attr::{self, filtered};
use crate::diagnostics::Mistakes;
use crate::keyword::SERDE;

/// The attributes with which only a self-describing encoding can store a struct.
pub(crate) const NEED_JSON: [&str; 3] = ["flatten", "skip_serializing_if", "tag"];

/// The attributes that hide a field.
const SKIPS: [&str; 3] = ["skip", "skip_serializing", "skip_deserializing"];

fn fields(input: &DeriveInput) -> impl Iterator<Item = &syn::Field> {
    let fields = if let Data::Struct(data) = &input.data { Some(&data.fields) } else { None };
    fields.into_iter().flatten()
}

/// Returns the first of these serde attributes on the struct or on a field.
pub(super) fn find(input: &DeriveInput, wanted: &[&str]) -> Option<Ident> {
    let attributes = fields(input).map(|field| &field.attrs).chain([&input.attrs]);
    attributes.flat_map(|attributes| attr::serde(attributes)).find(|word| wanted.iter().any(|wanted| word == wanted))
}

/// Returns whether a field is stored, and reports a field that would be lost. `purpose` says why it is needed, such as for a key.
pub(super) fn is_stored(
    field: &syn::Field,
    written: &attr::Field,
    purpose: Option<&str>,
    mistakes: &mut Mistakes,
) -> bool {
    let words = attr::serde(&field.attrs);
    let skip = match (&written.store, SKIPS.map(|skip| words.iter().find(|word| *word == skip))) {
        (Some(store), [None, None, None]) => {
            mistakes.at(store, "serde does not skip this field, so it is stored anyway: remove `store`");
            return true;
        }
        (Some(_), _) | (None, [None, None, None]) => return true,
        (None, [Some(word), _, _] | [_, Some(word), Some(_)]) => word,
        (None, [None, Some(word), None] | [None, None, Some(word)]) => {
            let message = format!(
                "with serde's `{word}`, the value of this field would be lost: add `#[netabase(store)]`, which stores it \
                 and leaves your own JSON as it is"
            );
            mistakes.at(word, message);
            return true;
        }
    };
    if let Some(purpose) = purpose {
        let message = format!(
            "serde's `{skip}` leaves this field out of the stored record, so it cannot be {purpose}: add \
             `#[netabase(store)]`, or remove one of the two"
        );
        mistakes.at(skip, message);
    }
    false
}

/// Returns the struct as it is stored: without the attributes that hide its fields with `store`. `None` if it has no such field.
pub(super) fn mirror(input: &DeriveInput, mistakes: &mut Mistakes) -> Option<DeriveInput> {
    let store = |field: &syn::Field| attr::field(&field.attrs, &mut Mistakes::default()).store;
    let first = fields(input).find_map(store)?;
    if let Some(word) = find(input, &["from", "try_from", "into", "transparent"]) {
        mistakes.at(first, format!("serde's `{word}` decides which fields are stored: remove it, or `store`"));
        return None;
    }
    let name = input.ident.to_string();
    let is_plain_default = |word: &str, value: &[TokenTree]| word == "default" && value.is_empty();
    let mut attrs = filtered(&input.attrs, SERDE, |word, value| word != "crate" && !is_plain_default(word, value));
    if !filtered(&input.attrs, SERDE, is_plain_default).is_empty() {
        // Without the path, serde would require `Default` of a generic mirror.
        attrs.push(parse_quote!(#[serde(default = "::core::default::Default::default")]));
    }
    attrs.push(parse_quote!(#[serde(remote = #name)]));
    attrs.extend(same_name(input));
    let mut data = input.data.clone();
    if let Data::Struct(data) = &mut data {
        for field in &mut data.fields {
            let is_hidden = store(field).is_some();
            field.attrs = filtered(&field.attrs, SERDE, |word, _| !(is_hidden && SKIPS.contains(&word)));
            (field.vis, field.ty) = (syn::Visibility::Inherited, types::normalized(&field.ty, input));
        }
    }
    let (vis, generics) = (syn::Visibility::Inherited, input.generics.clone());
    Some(DeriveInput { attrs, vis, ident: parse_quote!(__Mirror), generics, data })
}

/// Returns the attribute with which serde calls a generated struct like the user's. `None` if that has a `rename` to copy.
pub(crate) fn same_name(input: &DeriveInput) -> Option<syn::Attribute> {
    let name = input.ident.unraw().to_string();
    attr::serde(&input.attrs).iter().all(|word| word != "rename").then(|| parse_quote!(#[serde(rename = #name)]))
}
