//! Generates `impl Schema` and `impl RecordOf`, the conversions between a schema and its records, and the alias
//! `BankLogEntry`.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{Generics, Visibility};

use super::{key, place};
use crate::check;
use crate::model::{Record, Schema, Variant};
use crate::runtime_path::Runtime;

/// Generates an alias for the log entries of a schema or a record.
pub(super) fn log_entry(visibility: &Visibility, ident: &Ident, generics: &Generics, runtime: &Runtime) -> TokenStream {
    let (path, name) = (runtime.path(), format_ident!("{}LogEntry", ident));
    let doc = format!("A write to any record of [`{ident}`].");
    // The compiler does not check bounds in an alias, and warns about them.
    let mut generics = generics.clone();
    generics.type_params_mut().for_each(|parameter| parameter.bounds.clear());
    let (parameters, arguments, _) = generics.split_for_impl();
    quote! {
        #[doc = #doc]
        #[allow(dead_code, unreachable_pub, private_interfaces)]
        #visibility type #name #parameters = #path::LogEntry<#ident #arguments>;
    }
}

/// A single record is also a schema.
pub(super) fn of_record(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let ident = &record.ident;
    let (parameters, arguments, clause) = record.generics.split_for_impl();
    let key = key::primary_type(record);
    quote! {
        #[automatically_derived]
        impl #parameters #private::Schema for #ident #arguments #clause {
            type Key = #key;
            const __RECORDS: &'static [#private::RecordVtable] =
                &[<#ident #arguments as #private::Record>::__VTABLE];
            fn __key(_: #private::usize, __key: &dyn #private::Any) -> Self::Key {
                #private::cast(__key)
            }
        }

        #[automatically_derived]
        impl #parameters #private::RecordOf<#ident #arguments> for #ident #arguments #clause {
            const __POSITION: #private::usize = 0;
        }
    }
}

/// Generates the impls for an enum of records.
pub(super) fn of_schema(schema: &Schema) -> TokenStream {
    let private = schema.runtime.private();
    let ident = &schema.ident;
    let key = check::key_type(ident);
    let names: Vec<_> = schema
        .variants
        .iter()
        .map(|variant| match (&variant.stored_name, &variant.ty) {
            (Some(name), _) => quote!(#name),
            (None, ty) => {
                let record = key::as_record(&schema.runtime, ty);
                quote_spanned!(place(ty)=> #record::NAME)
            }
        })
        .collect();
    let members = schema.variants.iter().enumerate().map(|(index, variant)| {
        // Only migration steps can use a retired type, and only with `moved_by`: a start without them must not erase it.
        let is_usable = !variant.is_retired || variant.moved_by.is_some();
        let (is_retired, variant, ty) = (variant.is_retired, &variant.ident, &variant.ty);
        let (membership, constant) = if is_retired {
            (quote!(DeclaredIn), quote!(const __STORED_NAME: &'static #private::str = __NAMES[#index];))
        } else {
            (quote!(RecordOf), quote!(const __POSITION: #private::usize = #index;))
        };
        let record_of = quote! {
            #[automatically_derived]
            impl #private::#membership<#ident> for #ty
            where
                for<'__netabase> #ty: #private::RecordFor<'__netabase>,
            {
                #constant
            }
        };
        let record_of = is_usable.then_some(record_of);
        let others = if schema.variants.len() > 1 || schema.has_others {
            quote!(__other => #private::Err(__other),)
        } else {
            quote!()
        };
        let here = schema.runtime.private_at(place(variant));
        let distinct = quote_spanned! {place(variant)=>
            const _: () = #here::assert!(
                #here::is_unused_name(__NAMES, #index),
                "two records of this schema have the same stored name: write `#[netabase(name = \"…\")]` on one of the \
                 two variants",
            );
        };
        quote! {
            #record_of

            #distinct

            #[automatically_derived]
            impl #private::From<#ty> for #ident {
                fn from(__record: #ty) -> Self {
                    Self::#variant(__record)
                }
            }

            #[automatically_derived]
            impl #private::TryFrom<#ident> for #ty {
                type Error = #ident;
                fn try_from(__schema: #ident) -> #private::Result<Self, #ident> {
                    match __schema {
                        #ident::#variant(__record) => #private::Ok(__record),
                        #others
                    }
                }
            }
        }
    });
    let vtables = schema.variants.iter().enumerate().map(|(index, Variant { ty, is_retired, moved_by, .. })| {
        let record = key::as_record(&schema.runtime, ty);
        let vtable = quote_spanned!(place(ty)=> #record::__VTABLE);
        let vtable = if *is_retired { quote!(#private::retired(#vtable)) } else { vtable };
        let vtable = match moved_by {
            Some(step) => quote!(#private::with_moved_records(#vtable, #step)),
            None => vtable,
        };
        quote!(#private::named(__NAMES[#index], #vtable))
    });
    let local = Ident::new("__key", Span::call_site());
    let keys = schema.variants.iter().enumerate().map(|(index, variant)| {
        let span = place(&variant.ty);
        let (here, mut key, mut variant) = (schema.runtime.private_at(span), key.clone(), variant.ident.clone());
        key.set_span(span);
        variant.set_span(span);
        quote_spanned!(span=> #index => #key::#variant(#here::cast(#local)),)
    });
    quote! {
        #[automatically_derived]
        impl #private::Schema for #ident {
            type Key = #key;
            const __RECORDS: &'static [#private::RecordVtable] = &[
                #(#vtables),*
            ];
            fn __key(__position: #private::usize, __key: &dyn #private::Any) -> #key {
                match __position {
                    #(#keys)*
                    _ => #private::unreachable!(),
                }
            }
        }

        const __NAMES: &[&#private::str] = &[#(#names),*];

        #(#members)*
    }
}
