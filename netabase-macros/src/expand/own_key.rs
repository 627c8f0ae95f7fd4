//! Generates `impl Key` for a user-defined key type, and the query traits for its values.

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Generics, Member, Type, WhereClause};

use super::place;
use crate::check::send_sync_bounds;
use crate::model::{OwnKey, OwnKeyForm};
use crate::runtime_path::Runtime;

pub(super) fn own_key(key: &OwnKey) -> TokenStream {
    let implementation = match &key.form {
        OwnKeyForm::Variants { variants, are_numbered } => of_variants(key, variants, *are_numbered),
        OwnKeyForm::Newtype { member, ty } => of_newtype(key, member, ty),
        OwnKeyForm::Unknown => placeholder(key),
    };
    let types = match &key.form {
        OwnKeyForm::Newtype { ty, .. } => vec![&**ty],
        OwnKeyForm::Variants { .. } | OwnKeyForm::Unknown => vec![],
    };
    // Omit these for generic types, which were reported: the necessary bounds are unknown.
    let values =
        if key.generics.params.is_empty() { values(&key.runtime, &key.ident, &types) } else { TokenStream::new() };
    key.runtime.block(&quote!(#implementation #values))
}

fn of_variants(key: &OwnKey, variants: &[Ident], are_numbered: bool) -> TokenStream {
    let private = key.runtime.private();
    let ident = &key.ident;
    let name = ident.unraw().to_string();
    let names: Vec<_> = variants.iter().map(|variant| variant.unraw().to_string()).collect();
    let positions: Vec<_> = (0..=u16::MAX).take(variants.len()).collect();
    let ascending = variants.windows(2).filter(|_| are_numbered).map(|pair| {
        let (one, two, here) = (&pair[0], &pair[1], key.runtime.private_at(place(&pair[1])));
        quote_spanned! {place(two)=>
            const _: () = #here::assert!(
                (#ident::#one as #here::i128) < (#ident::#two as #here::i128),
                "the discriminants of a key type must ascend, so that keys are sorted like `Ord`: move this variant \
                 before those with a higher discriminant",
            );
        }
    });
    quote! {
        #[automatically_derived]
        impl #private::KeyVariants for #ident {
            const NAME: &'static #private::str = #name;
            const VARIANTS: &'static [&'static #private::str] = &[#(#names),*];

            fn position(&self) -> #private::u16 {
                match self { #(Self::#variants => #positions,)* }
            }
            fn at(__position: #private::u16) -> #private::Option<Self> {
                match __position {
                    #(#positions => #private::Some(Self::#variants),)*
                    _ => #private::None,
                }
            }
        }

        #(#ascending)*

        #[automatically_derived]
        #[diagnostic::do_not_recommend]
        impl #private::Key for #ident {
            fn encode(&self, __out: &mut #private::Vec<#private::u8>) {
                <Self as #private::KeyVariants>::encode(self, __out);
            }
            fn decode(
                __input: &mut &[#private::u8],
            ) -> #private::Result<Self, #private::KeyError> {
                <Self as #private::KeyVariants>::decode(__input)
            }
            fn form() -> #private::KeyForm {
                <Self as #private::KeyVariants>::form()
            }
            fn show(&self, __formatter: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                __formatter.pad(<Self as #private::KeyVariants>::name(self))
            }
            fn serialize_key<__S: #private::Serializer>(
                &self,
                __serializer: __S,
            ) -> #private::Result<__S::Ok, __S::Error> {
                #private::serialize_variant(self, __serializer)
            }
            fn deserialize_key<'de, __D: #private::Deserializer<'de>>(
                __deserializer: __D,
            ) -> #private::Result<Self, __D::Error> {
                #private::deserialize_variant(__deserializer)
            }
            fn clone_key(&self) -> Self {
                match self { #(Self::#variants => Self::#variants,)* }
            }
            fn debug_key(&self, __formatter: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                __formatter.write_str(<Self as #private::KeyVariants>::name(self))
            }
            fn compare_key(&self, __other: &Self) -> #private::Ordering {
                #private::Ord::cmp(
                    &<Self as #private::KeyVariants>::position(self),
                    &<Self as #private::KeyVariants>::position(__other),
                )
            }
        }
    }
}

fn of_newtype(key: &OwnKey, member: &Member, ty: &Type) -> TokenStream {
    let private = key.runtime.private();
    let ident = &key.ident;
    let clause = clause(&key.runtime, &[ty]);
    let name = ident.unraw().to_string();
    quote! {
        #[automatically_derived]
        #[diagnostic::do_not_recommend]
        impl #private::Key for #ident #clause {
            const GENERATOR: #private::Option<#private::Generator> = <#ty as #private::Key>::GENERATOR;
            fn encode(&self, __out: &mut #private::Vec<#private::u8>) {
                <#ty as #private::Key>::encode(&self.#member, __out);
            }
            fn decode(
                __input: &mut &[#private::u8],
            ) -> #private::Result<Self, #private::KeyError> {
                #private::Ok(Self { #member: <#ty as #private::Key>::decode(__input)? })
            }
            fn form() -> #private::KeyForm {
                <#ty as #private::Key>::form()
            }
            fn show(&self, __formatter: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                <#ty as #private::Key>::show(&self.#member, __formatter)
            }
            fn serialize_key<__S: #private::Serializer>(
                &self,
                __serializer: __S,
            ) -> #private::Result<__S::Ok, __S::Error> {
                <#ty as #private::Key>::serialize_key(&self.#member, __serializer)
            }
            fn deserialize_key<'de, __D: #private::Deserializer<'de>>(
                __deserializer: __D,
            ) -> #private::Result<Self, __D::Error> {
                #private::Ok(Self {
                    #member: <#ty as #private::Key>::deserialize_key(__deserializer)?,
                })
            }
            fn clone_key(&self) -> Self {
                Self { #member: <#ty as #private::Key>::clone_key(&self.#member) }
            }
            fn debug_key(&self, __formatter: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                __formatter
                    .debug_tuple(#name)
                    .field(&#private::DebugPart(&|__formatter| {
                        <#ty as #private::Key>::debug_key(&self.#member, __formatter)
                    }))
                    .finish()
            }
            fn compare_key(&self, __other: &Self) -> #private::Ordering {
                <#ty as #private::Key>::compare_key(&self.#member, &__other.#member)
            }
        }

        #[automatically_derived]
        impl #private::Text for #ident where for<'__netabase> #ty: #private::TextFor<'__netabase> {}
    }
}

/// Returns a placeholder for an invalid key type. It never runs, because the error about the type stops the build.
fn placeholder(key: &OwnKey) -> TokenStream {
    let private = key.runtime.private();
    let ident = &key.ident;
    let mut generics = key.generics.clone();
    if !generics.params.is_empty() {
        generics.make_where_clause().predicates.push(syn::parse_quote! {
            Self: #private::Send + #private::Sync + #private::Unpin + 'static
        });
    }
    let (parameters, arguments, clause) = generics.split_for_impl();
    quote! {
        #[automatically_derived]
        impl #parameters #private::Key for #ident #arguments #clause {
            fn encode(&self, _: &mut #private::Vec<#private::u8>) {}
            fn decode(
                _: &mut &[#private::u8],
            ) -> #private::Result<Self, #private::KeyError> {
                loop {}
            }
            fn form() -> #private::KeyForm {
                loop {}
            }
            fn show(&self, _: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                loop {}
            }
            fn serialize_key<__S: #private::Serializer>(
                &self,
                _: __S,
            ) -> #private::Result<__S::Ok, __S::Error> {
                loop {}
            }
            fn deserialize_key<'de, __D: #private::Deserializer<'de>>(
                _: __D,
            ) -> #private::Result<Self, __D::Error> {
                loop {}
            }
            fn clone_key(&self) -> Self {
                loop {}
            }
            fn debug_key(&self, _: &mut #private::Formatter<'_>) -> #private::fmt::Result {
                loop {}
            }
        }
    }
}

/// Returns a `where` clause with `Send + Sync + Unpin` bounds for these types. `None` if no type needs one.
fn clause(runtime: &Runtime, types: &[&Type]) -> Option<WhereClause> {
    let mut generics = Generics::default();
    let send_sync_bounds: Vec<_> = send_sync_bounds(types.iter().copied(), &generics, runtime).collect();
    if !send_sync_bounds.is_empty() {
        generics.make_where_clause().predicates.extend(send_sync_bounds);
    }
    generics.where_clause
}

/// Generates the impls through which values of the type, and references to them, can be passed to queries. `types` are
/// the field types.
pub(super) fn values(runtime: &Runtime, ident: &Ident, types: &[&Type]) -> TokenStream {
    let private = runtime.private();
    let clause = clause(runtime, types);
    quote! {
        #[automatically_derived]
        impl #private::KeyValue for #ident {
            type Key = #ident;
            fn into_value(self) -> #ident {
                self
            }
        }

        #[automatically_derived]
        impl #private::KeyValue for &#ident #clause {
            type Key = #ident;
            fn into_value(self) -> #ident {
                #private::Key::clone_key(self)
            }
        }
    }
}
