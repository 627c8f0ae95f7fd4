//! Generates `impl Generated` for a record with `#[netabase(key, generated)]`, and the check of the type of its key.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::{key, place};
use crate::check::{mentions, parameters};
use crate::model::{Consistency, Field, Record};

pub(super) fn generated(record: &Record) -> Option<TokenStream> {
    let Field { member, ty, .. } = record.key.fields().first().filter(|_| record.has_generated_key)?;
    let (private, here) = (record.runtime.private(), record.runtime.private_at(place(ty)));
    let (allowed, message) = match record.consistency {
        Consistency::Linearizable => (
            quote!(_),
            "a generated key is a `u64`, or a `Uuid` with netabase's feature `uuid`: change the type of this field",
        ),
        Consistency::Eventual => (
            quote!(#private::Generator::Uuid),
            "nodes cannot number records with `consistency = \"eventual\"`: make this key a `Uuid`, with netabase's feature `uuid`",
        ),
    };
    let check = quote_spanned! {place(ty)=>
        #here::assert!(#here::matches!(<#ty as #here::Key>::GENERATOR, #here::Some(#allowed)), #message)
    };
    // A generic key was reported.
    let check = (!mentions(ty, &parameters(&record.generics))).then(|| quote!(const _: () = #check;));
    let (ident, in_key) = (&record.ident, &key::members(record)[0]);
    let (parameters, arguments, clause) = record.generics.split_for_impl();
    Some(quote! {
        #check

        #[automatically_derived]
        impl #parameters #private::Generated for #ident #arguments #clause {
            fn __set_key(&mut self, __key: Self::Key) {
                self.#member = __key.#in_key;
            }
        }
    })
}
