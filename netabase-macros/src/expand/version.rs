//! Generates the connection of a record to its previous version: decoding that version, encoding it while other members
//! need it, and compile-time checks of the two structs.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::{key, place, value};
use crate::model::{Consistency, Key, Previous, Record, RetiredField};

/// Returns the body of `__decode`.
pub(super) fn decode(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let (number, own) = (record.version.number, value::decode(record));
    let Some(Previous { path, is_generated, .. }) = &record.version.previous else { return own };
    let here = record.runtime.private_at(place(path));
    let previous = quote_spanned!(place(path)=> <#path as #here::Record>::__decode);
    let made_from = quote_spanned!(place(path)=> <Self as #here::UpgradeFrom<#path>>::__made_from);
    let converted = quote!(#made_from(__before, <Self as #private::Record>::NAME));
    let converted = if *is_generated { converted } else { quote!(#private::with_same_key(#converted, __bytes)) };
    let converted =
        if record.merged.is_empty() { converted } else { quote!(#private::with_merged_fields(#converted, __bytes)) };
    quote! {
        if #private::is_version(__bytes, #number) {
            #own
        } else {
            // Not `Result::map`: the compiler would report an unsatisfied bound of the passed function a second time,
            // at the derive.
            match #previous(__bytes) {
                #private::Ok(__before) => {
                    #converted
                }
                #private::Err(__error) => #private::Err(__error),
            }
        }
    }
}

/// Returns `__HAS_OWN_FROM`. `None` if its default is right.
pub(super) fn own_from(record: &Record) -> Option<TokenStream> {
    let private = record.runtime.private();
    let previous = record.version.previous.as_ref()?;
    (!previous.is_generated).then(|| quote!(const __HAS_OWN_FROM: #private::bool = true;))
}

/// Returns `__encode_as`. `None` if the default implementation is sufficient.
pub(super) fn encode_as(record: &Record) -> Option<TokenStream> {
    let Previous { path, is_generated, .. } = record.version.previous.as_ref().filter(|previous| previous.written)?;
    let private = record.runtime.private();
    let here = record.runtime.private_at(place(path));
    let number = record.version.number;
    let written = quote_spanned!(place(path)=> <Self as #here::DowngradeTo<#path>>::__written_as);
    let encode = quote_spanned!(place(path)=> <#path as #here::Record>::__encode_as);
    let encode = if *is_generated {
        quote!(#private::encode_without_loss(self, __record, __version))
    } else {
        quote!(#encode(&__record, __version))
    };
    let copy = quote!(<Self as #private::Record>::__clone(self));
    let mut earlier_self = quote!(#written(self));
    let mut earlier_copy = quote!(let __record = #written(#copy););
    if record.lineage.as_ref().is_some_and(|lineage| !lineage.retyped_in(number).is_empty()) {
        let try_from = quote!(<#path as #private::TryFrom<Self>>::try_from);
        earlier_self = quote!(#try_from(self).ok()?);
        earlier_copy =
            quote!(let #private::Ok(__record) = #try_from(#copy) else { return #private::Ok(#private::None) };);
    }
    let retired_fields = matches!(record.consistency, Consistency::Eventual).then(|| {
        let has_retired_fields = record.lineage.as_ref().is_some_and(|lineage| lineage.has_retired_fields);
        quote!(const __HAS_RETIRED_FIELDS: #private::bool = #has_retired_fields;)
    });
    Some(quote! {
        const __WRITES_BEFORE: #private::bool = true;
        #retired_fields

        fn __step_back(self) -> #private::Option<#private::Vec<#private::u8>> {
            #private::encode_with_loss(&#earlier_self)
        }

        fn __encode_as(
            &self,
            __version: #private::u8,
        ) -> #private::Result<
            #private::Option<#private::Vec<#private::u8>>,
            #private::Error,
        > {
            if __version < #number {
                #earlier_copy
                #encode
            } else {
                #private::Result::map(
                    <Self as #private::Record>::__encode(self),
                    #private::Some,
                )
            }
        }
    })
}

/// Adds the names by which the library follows a field through the versions that attributes declare.
pub(super) fn with_field_names(record: &Record, vtable: TokenStream) -> TokenStream {
    let Some(lineage) = &record.lineage else { return vtable };
    let private = record.runtime.private();
    let names = lineage.names.iter().map(|name| match name {
        Some(name) => quote!(#private::Some(#name)),
        None => quote!(#private::None),
    });
    let vtable = quote!(#private::with_field_names(#vtable, &[#(#names),*]));

    let just_retired = lineage.retired.iter().filter(|field| field.last_version + 1 == record.version.number);
    let marked =
        Vec::from_iter(just_retired.filter_map(|RetiredField { name, moved_by, is_discarded, .. }| match moved_by {
            Some(step) => Some(quote!(#private::MarkedField { name: #name, moved_by: #private::Some(#step) })),
            None => is_discarded.then(|| quote!(#private::MarkedField { name: #name, moved_by: #private::None })),
        }));
    let vtable =
        if marked.is_empty() { vtable } else { quote!(#private::with_marked_fields(#vtable, &[#(#marked),*])) };

    let retyped = lineage.retyped_in(record.version.number);
    if retyped.is_empty() { vtable } else { quote!(#private::with_retyped_fields(#vtable, &[#(#retyped),*])) }
}

/// Returns an `Option` with the vtable of the previous version.
pub(super) fn previous_vtable(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    match &record.version.previous {
        None => quote!(#private::None),
        Some(Previous { path, .. }) => {
            let here = record.runtime.private_at(place(path));
            let vtable = quote_spanned!(place(path)=> &<#path as #here::Record>::__VTABLE);
            quote!(#private::Some(#vtable))
        }
    }
}

/// Returns the impl that states the key's field types, for the next version, and checks that the previous version has
/// the right number, key and consistency. Generic records have no checks, since their arguments are unknown here; a
/// mismatch fails when a record is decoded.
pub(super) fn checks(record: &Record) -> Option<TokenStream> {
    let parts = match &record.key {
        Key::One(field) => {
            let ty = &field.ty;
            quote!(#ty)
        }
        Key::Many(fields) => {
            let types = fields.iter().map(|field| &field.ty);
            quote!((#(#types,)*))
        }
        Key::Missing => return None,
    };
    let (private, key_type) = (record.runtime.private(), &record.key_type);
    let generics = key::primary_generics(record);
    let (parameters, arguments, clause) = generics.split_for_impl();
    let made_of = quote! {
        #[automatically_derived]
        impl #parameters #private::SameKeyAs<#parts> for #key_type #arguments #clause {}
    };
    let is_generic = !record.generics.params.is_empty();
    let Some(Previous { path, .. }) = record.version.previous.as_ref().filter(|_| !is_generic) else {
        return Some(made_of);
    };
    let here = record.runtime.private_at(place(path));
    let number = record.version.number;
    let follows = number - 1;
    let message = format!(
        "this is version {number}, so `from` must name version {follows}: write `#[netabase(version = {follows})]` on \
         that struct, or name another one"
    );
    let same_key = quote_spanned!(place(path)=> <<#path as #here::Record>::Key as #here::SameKeyAs<#parts>>::SAME);
    let version =
        quote_spanned!(place(path)=> #here::assert!(<#path as #here::Record>::__VTABLE.version == #follows, #message););
    let consistency = match record.consistency {
        Consistency::Eventual => quote_spanned!(place(path)=> <#path as #here::Record>::__VTABLE.eventual),
        Consistency::Linearizable => quote_spanned!(place(path)=> !<#path as #here::Record>::__VTABLE.eventual),
    };
    let message = "the previous version has a different `consistency`: write the same one on both structs";
    let consistency = quote_spanned!(place(path)=> #here::assert!(#consistency, #message););
    Some(quote! {
        #made_of
        const _: () = #version
        const _: () = #consistency
        const _: () = #same_key;
    })
}
