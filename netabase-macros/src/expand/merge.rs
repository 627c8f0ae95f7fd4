//! Generates the access to the fields that merge, and the check that no other field has such a type.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::place;
use crate::check::{self, mentions};
use crate::model::{Consistency, Field, Record};

/// Returns `__merged_fields`. `None` if the default implementation is sufficient.
pub(super) fn fields(record: &Record) -> Option<TokenStream> {
    let private = record.runtime.private();
    let fields = record.merged.iter().map(|Field { member, ty, .. }| {
        let here = record.runtime.private_at(place(ty));
        let field = quote_spanned!(place(ty)=> <#ty as #here::Merge>::__field);
        quote!(#field(&mut self.#member))
    });
    let function = quote! {
        fn __merged_fields(&mut self) -> #private::Vec<&mut dyn #private::MergedField> {
            #private::Vec::from([#(#fields),*])
        }
    };
    (!record.merged.is_empty()).then_some(function)
}

/// Returns `__swap_field`. `None` if the default implementation is sufficient.
pub(super) fn swap_field(record: &Record) -> Option<TokenStream> {
    let private = record.runtime.private();
    let arms =
        record.separate.iter().enumerate().map(
            |(position, (member, _))| quote!(#position => #private::swap(&mut self.#member, &mut __other.#member),),
        );
    let function = quote! {
        fn __swap_field(&mut self, __other: &mut Self, __field: #private::usize) {
            match __field {
                #(#arms)*
                _ => {}
            }
        }
    };
    (!record.separate.is_empty()).then_some(function)
}

/// Adds the merged fields to the vtable, and the plain ones if they merge separately.
pub(super) fn vtable(record: &Record, mut vtable: TokenStream) -> TokenStream {
    let private = record.runtime.private();
    if !record.separate.is_empty() {
        let names = record.separate.iter().map(|(_, name)| name);
        vtable = quote!(#private::separate::<Self>(#vtable, &[#(#names),*]));
    }
    if record.merged.is_empty() {
        return vtable;
    }
    let fields = record.merged.iter().map(|Field { ty, .. }| {
        let here = record.runtime.private_at(place(ty));
        quote_spanned!(place(ty)=> <#ty as #here::Merge>::__new())
    });
    quote!(#private::merged(#vtable, || #private::Vec::from([#(#fields),*])))
}

/// Returns assertions that no field without `merge` has a merged type: concurrent changes to it would be lost. When a
/// schema is opened, the runtime also finds such types within others, and under another name.
pub(super) fn checks(record: &Record) -> TokenStream {
    let parameters = check::parameters(&record.generics);
    let message = match record.consistency {
        Consistency::Eventual => "add `#[netabase(merge)]` to this field",
        Consistency::Linearizable => {
            "this type needs a record with `consistency = \"eventual\"`; here, use a plain type such as `i64`, \
             `BTreeSet` or `String`: `update_record` loses no concurrent change"
        }
    };
    let concrete = record.maybe_merged.iter().filter(|field| !mentions(&field.ty, &parameters));
    let checks = concrete.map(|Field { ty, .. }| {
        let here = record.runtime.private_at(place(ty));
        quote_spanned! {place(ty)=>
            const _: () = {
                #[allow(unused_imports)]
                use #here::NotMerged as _;
                #here::assert!(!#here::IsMerged::<#ty>::MERGED, #message);
            };
        }
    });
    checks.collect()
}
