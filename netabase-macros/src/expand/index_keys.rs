//! Generates the functions of `Record` that return its keys in each index and filter.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::place;
use crate::model::{Field, Index, Indexed, Part, Record, Source};

pub(super) fn functions(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let function = |name: TokenStream, keys: Vec<TokenStream>| {
        quote! {
            fn #name(&self) -> #private::Vec<#private::IndexKeys> {
                #private::Vec::from([#(#keys),*])
            }
        }
    };
    let plain = record
        .known(false)
        .map(|index| if index.is_computed() { quote!(#private::Vec::new()) } else { keys(record, index) });
    let expiry = record.ttl.as_ref().map(|Field { member, ty, .. }| {
        let here = record.runtime.private_at(place(ty));
        let key = quote_spanned!(place(ty)=> <#ty as #here::Expiry>::__expiry_key);
        quote!(#key(&self.#member))
    });
    let plain = function(quote!(__index_keys), plain.chain(expiry).collect());
    let computed: Vec<_> = record.known(false).filter(|index| index.is_computed()).map(|it| keys(record, it)).collect();
    let computed = (!computed.is_empty()).then(|| function(quote!(__computed_keys), computed));
    let filters: Vec<_> = record.known(true).map(|filter| keys(record, filter)).collect();
    let filters = (!filters.is_empty()).then(|| function(quote!(__filter_keys), filters));
    quote!(#plain #computed #filters)
}

fn keys(record: &Record, index: &Index) -> TokenStream {
    let private = record.runtime.private();
    if let Indexed::Function { path, key, .. } = &index.indexed {
        // The function takes the newest struct.
        let convert = |value, later| quote!(<#later as #private::From<_>>::from(#value));
        let newest = record.later_versions.iter().fold(quote!(#private::Record::__clone(self)), convert);
        let argument = if record.later_versions.is_empty() { quote!(self) } else { quote!(&#newest) };
        let (here, path) = (record.runtime.private_at(place(path)), record.without_self(path));
        return quote_spanned!(place(&path)=> #here::ComputedKeys::<#key>::into_index_keys(#path(#argument)));
    }
    match index.parts() {
        [part] => keys_of_part(record, part),
        parts if parts.iter().all(|part| matches!(part.source, Source::Whole)) => {
            let encoded = parts.iter().map(|Part { field: Field { member, ty, .. }, .. }| {
                quote!(<#ty as #private::Key>::encode(&self.#member, &mut __bytes);)
            });
            quote! {{
                let mut __bytes = #private::Vec::new();
                #(#encoded)*
                #private::Vec::from([__bytes])
            }}
        }
        parts => {
            let keys = parts.iter().map(|part| keys_of_part(record, part));
            quote!(#private::combinations(&[#(#keys),*]))
        }
    }
}

fn keys_of_part(record: &Record, Part { field, source, ty }: &Part) -> TokenStream {
    let (private, Field { member, ty: declared, .. }) = (record.runtime.private(), field);
    let of_list = |function: TokenStream, is_optional: bool| match is_optional {
        true => quote!(self.#member.as_ref().map_or(#private::Vec::new(), #function)),
        false => quote!(#function(&self.#member)),
    };
    match source {
        Source::Whole => quote!(<#ty as #private::Key>::index_keys(&self.#member)),
        Source::IfSome => quote!(<#ty as #private::Key>::element_keys(&self.#member)),
        Source::Elements { is_optional } => of_list(quote!(<#ty as #private::Key>::element_keys), *is_optional),
        Source::InVec { element, is_optional } => of_list(quote!(<#element as #private::Key>::vec_keys), *is_optional),
        Source::Lowercase => quote!(<#declared as #private::Texts>::lowercase_keys(&self.#member)),
        Source::Words => {
            let here = record.runtime.private_at(place(member));
            // With the span of a field that a user's macro has passed, `self` would not resolve.
            let this = quote!(self);
            // The compiler's message shows the path by which a macro was called.
            quote_spanned!(place(member)=> {
                use #here::word_keys;
                word_keys!(<#declared as #private::Texts>::word_keys(&#this.#member))
            })
        }
    }
}
