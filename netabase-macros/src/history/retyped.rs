//! A field with `retyped`: its type in each version, and the conversions between those.

use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, Type};

use super::History;
use super::field::VersionedField;
use crate::attr::{self, Retyped, VersionNumber, filtered};
use crate::diagnostics::Mistakes;
use crate::keyword::SERDE;

/// The serde attributes that fit only one type.
const OF_ONE_TYPE: [&str; 6] =
    ["default", "deserialize_with", "flatten", "serialize_with", "skip_serializing_if", "with"];

impl VersionedField<'_> {
    pub(super) fn retyped_in(&self, version: u8) -> Option<&Retyped> {
        self.attributes.retyped.iter().find(|retyped| retyped.version.value == version)
    }

    /// Returns the first change after a version. It names the type in that version.
    pub(super) fn retyped_after(&self, version: u8) -> Option<&Retyped> {
        let later = self.attributes.retyped.iter().filter(|retyped| retyped.version.value > version);
        later.min_by_key(|retyped| retyped.version.value)
    }

    /// Returns the version of the last change up to this version.
    pub(super) fn last_retyped(&self, version: u8) -> Option<u8> {
        self.attributes.retyped.iter().map(|retyped| retyped.version.value).filter(|it| *it <= version).max()
    }

    pub(super) fn type_in(&self, version: u8) -> &Type {
        self.retyped_after(version).map_or(&self.field.ty, |retyped| &retyped.from)
    }

    pub(super) fn serde_in(&self, version: u8) -> Vec<Attribute> {
        let retyped = self.retyped_after(version);
        let mut attributes =
            filtered(&self.field.attrs, SERDE, |word, _| retyped.is_none() || !OF_ONE_TYPE.contains(&word));
        attributes.extend(retyped.into_iter().flat_map(|retyped| retyped.serde.clone()));
        attributes
    }

    /// `next` is the next free version.
    pub(super) fn check_retyped(&self, has_struct_default: bool, next: u8, mistakes: &mut Mistakes) {
        let attr::Field { key, merge, since, retyped: all, .. } = &self.attributes;
        for (position, retyped) in all.iter().enumerate() {
            let VersionNumber { word, value } = &retyped.version;
            let is_repeated = all[..position].iter().any(|other| other.version.value == *value);
            if key.is_some() {
                let message = "all versions of a record have the same key: add a record type with the new key, and fill it \
                               in a step of `Migrations`";
                mistakes.at(word, message);
            } else if merge.is_some() {
                mistakes.at(word, "a merged field keeps its type: add another field with `since`");
            } else if is_repeated || !self.exists_in(value - 1) {
                mistakes
                    .at(word, format!("the next version of this record is {next}: write {next} instead of {value}"));
            } else if !self.is_stored_in(*value) {
                mistakes.at(word, "a retired field keeps its type: restore that type, and remove `retyped`");
            }
        }

        // Records from before `since` must get the same value, whether or not their user has skipped a release.
        let Some(first) = since.as_ref().and_then(|since| self.retyped_after(since.value)) else { return };
        let functions = filtered(&self.field.attrs, SERDE, |word, value| word == "default" && !value.is_empty());
        let has_old_default = attr::serde(&first.serde).iter().any(|word| word == "default");
        if (has_struct_default || !functions.is_empty()) && !has_old_default {
            let message = "records from before `since` need the default of the old type: add `serde(default = \"function\")` or \
                           `serde(default)` inside `retyped`";
            mistakes.at(&first.version.word, message);
        }
    }

    /// Returns the name of the constant with the conversion to a version.
    fn converter(&self, version: u8) -> Ident {
        format_ident!("__RETYPE_{}_{}", version, self.name().to_uppercase())
    }
}

impl History<'_> {
    /// Declares each conversion once, so that a wrong one gives one error.
    pub(super) fn converters(&self) -> TokenStream {
        let record = &self.input.ident;
        let mut converters = TokenStream::new();
        for field in &self.fields {
            for Retyped { version, from, with, .. } in &field.attributes.retyped {
                let name = field.converter(version.value);
                let to = field.type_in(version.value);
                let here = self.runtime.private_at(from.span());
                let function = match with {
                    Some(with) => quote!(#with),
                    None => quote_spanned!(from.span()=> #here::RetypedFrom::__retyped),
                };
                converters.extend(quote! {
                    impl #record {
                        const #name: fn(#from) -> #to = #function;
                    }
                });
            }
        }
        converters
    }

    /// Converts a value to the type of the next or the previous version. The way back may return `Err(())`.
    pub(super) fn converted(&self, field: &VersionedField<'_>, value: TokenStream, from: u8, to: u8) -> TokenStream {
        let Some(Retyped { version, back, .. }) = field.retyped_in(from.max(to)) else { return value };
        let record = &self.input.ident;
        let converter = field.converter(version.value);
        if from < to {
            return quote!(#record::#converter(#value));
        }

        let private = self.runtime.path();
        let back = back.as_ref().map_or_else(|| quote!(#private::through_json), |back| quote!(#back));
        quote!(#private::old_value(#value, #record::#converter, #back).ok_or(())?)
    }
}
