//! Generates `impl Record`: the typed interface, and the functions through which the core uses the record as bytes.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::{index, index_keys, key, merge, place, retired, value, version};
use crate::check::send_sync_bounds;
use crate::model::{Consistency, Field, Index, Key, Record};

pub(super) fn record(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let ident = &record.ident;
    let (parameters, arguments, clause) = record.generics.split_for_impl();
    let stored_name = &record.stored_name;
    let key = key::primary_type(record);
    let value = key_value(record);
    let index_vtables = index::vtables(record, false);
    let index_keys = index_keys::functions(record);
    let number = record.version.number;
    let encode_as = version::encode_as(record);
    let own_from = version::own_from(record);
    let visit_retired = retired::visit(record);
    let previous = version::previous_vtable(record);
    let key_fields = record.key.fields().iter().map(Field::name);
    let stored_fields = record.stored.iter().map(Field::name);
    // For an unusable record, these are placeholders. They never run, because the reported error stops the build.
    let [clone, writer, reader, format, encode, decode] = if record.is_usable {
        let clone = quote!(<#ident #arguments as #private::RecordClone>::__clone_record(self));
        let [writer, reader] = value::serde_code(record);
        [clone, writer, reader, value::format(record), value::encode(record), version::decode(record)]
    } else {
        [(); 6].map(|()| quote!(loop {}))
    };
    let vtable = quote! {
        #private::vtable::<Self>(
            #number,
            #index_vtables,
            || {
                #private::describe(
                    &<Self as #private::Record>::__VTABLE,
                    (&[#(#key_fields),*], &[#(#stored_fields),*]),
                    <#key as #private::Key>::form(),
                )
            },
            #previous,
        )
    };
    let vtable = version::with_field_names(record, merge::vtable(record, vtable));
    let vtable = if record.is_published { quote!(#private::published(#vtable)) } else { vtable };
    let check = check(record);
    let vtable = if check.is_some() { quote!(#private::checked::<Self>(#vtable)) } else { vtable };
    let vtable = if record.has_generated_key { quote!(#private::generated(#vtable)) } else { vtable };
    let vtable = match record.key.fields().first().filter(|_| record.is_scoped) {
        Some(Field { ty, .. }) => quote!(#private::scoped::<Self, #ty>(#vtable)),
        None => vtable,
    };
    let filters = record.known(true).next().map(|_| index::vtables(record, true));
    let vtable = filters.map_or(vtable.clone(), |filters| quote!(#private::filters::<Self>(#vtable, #filters)));
    let (merged_fields, swap_field) = (merge::fields(record), merge::swap_field(record));
    let (vtable, consistency) = match record.consistency {
        Consistency::Eventual => (quote!(#private::eventual(#vtable)), quote!(Eventual)),
        Consistency::Linearizable => (vtable, quote!(Agreed)),
    };
    let send_sync_check = send_sync_check(record);
    let (indexed, vtable) = match index::parameters_checked(record) {
        Some((indexed, evaluation)) => (Some(indexed), quote!({ #evaluation #vtable })),
        None => (None, vtable),
    };
    quote! {
        #[automatically_derived]
        impl #parameters #private::Record for #ident #arguments #clause {
            type Key = #key;
            const NAME: &'static #private::str = #stored_name;

            fn key(&self) -> #key {
                #value
            }
            fn __clone(&self) -> Self {
                #clone
            }
            fn __writer() -> #private::Writer<Self> {
                #writer
            }
            fn __reader() -> #private::Reader<Self> {
                #reader
            }
            fn __format() -> #private::Result<&'static #private::ValueFormat, #private::String> {
                #format
            }
            fn __encode(
                &self,
            ) -> #private::Result<#private::Vec<#private::u8>, #private::Error> {
                #encode
            }
            fn __decode(
                __bytes: &[#private::u8],
            ) -> #private::Result<Self, #private::Error> {
                #decode
            }
            #check
            #own_from
            #encode_as
            #visit_retired
            #index_keys
            #merged_fields
            #swap_field
            #indexed
            const __VTABLE: #private::RecordVtable = #vtable;
        }

        #send_sync_check

        #[automatically_derived]
        impl #parameters #private::#consistency for #ident #arguments #clause {}
    }
}

/// Calls the function of `check`. The compiler reports a wrong signature at its name.
fn check(record: &Record) -> Option<TokenStream> {
    let function = record.check.as_ref()?;
    let private = record.runtime.private();
    let here = record.runtime.private_at(place(function));
    let argument = quote!(self);
    let call = quote_spanned!(place(function)=> #here::CheckFunction::<Self, _>::run(#function, #argument));
    Some(quote! {
        fn __check(&self) -> #private::Result<(), #private::String> {
            #call
        }
    })
}

/// Returns a check that the record is `Send + Sync + Unpin`, so that the compiler reports the error at the struct.
/// `None` for generic records, where this depends on the parameters. The check is skipped if a key or index type is the
/// cause, which has its own error.
fn send_sync_check(record: &Record) -> Option<TokenStream> {
    if !record.generics.params.is_empty() {
        return None;
    }
    let (ident, here) = (&record.ident, record.runtime.private_at(record.ident.span()));
    let types = record.key.fields().iter().map(|field| &field.ty).chain(record.indexes.iter().flat_map(Index::types));
    let others: Vec<_> = send_sync_bounds(types, &record.generics, &record.runtime).collect();
    let check = quote_spanned!(ident.span()=> <#ident as #here::RecordSendSync>::__CHECK;);
    if others.is_empty() {
        return Some(quote!(const _: () = #check));
    }
    Some(quote! {
        #[allow(dead_code)]
        const _: () = {
            trait __SendSync {
                const CHECK: ();
            }
            impl __SendSync for #ident where #(#others),* {
                const CHECK: () = #check
            }
        };
    })
}

/// Returns an expression for the record's key, with clones of the fields.
fn key_value(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let name = &record.key_type;
    let fields = record
        .key
        .fields()
        .iter()
        .zip(key::members(record))
        .map(|(Field { member, ty, .. }, here)| quote!(#here: <#ty as #private::Key>::clone_key(&self.#member)));
    match &record.key {
        Key::One(_) | Key::Many(_) => quote!(#name { #(#fields),* }),
        // A placeholder. It never runs, because the error about the missing key stops the build.
        Key::Missing => quote!(#name(0)),
    }
}
