//! Generates the access to retired fields, with which migration steps keep their values.

use proc_macro2::TokenStream;
use quote::quote;

use crate::model::{Consistency, Record, RetiredField};

/// Returns `__visit_retired`. `None` if its default is right.
pub(super) fn visit(record: &Record) -> Option<TokenStream> {
    let retired = &record.lineage.as_ref()?.retired;
    // Steps use only the newest struct of an agreed type.
    if retired.is_empty() || !record.later_versions.is_empty() || record.consistency == Consistency::Eventual {
        return None;
    }

    let private = record.runtime.private();
    let path = record.runtime.path();
    let serde = quote!(#path::serde).to_string();
    let visits = retired.iter().map(|RetiredField { ident, name, ty, last_version, serde_functions, .. }| {
        if serde_functions.is_empty() {
            return quote!(self.#ident = __fields.visit(#name, #last_version, self.#ident););
        }
        quote!({
            #[derive(#path::Serialize, #path::Deserialize)]
            #[serde(crate = #serde)]
            struct __Retired(#(#serde_functions)* #ty);

            self.#ident = __fields.visit(#name, #last_version, __Retired(self.#ident)).0;
        })
    });
    Some(quote! {
        fn __visit_retired(mut self, __fields: &mut #private::RetiredFields<'_>) -> Self {
            #(#visits)*
            self
        }
    })
}
