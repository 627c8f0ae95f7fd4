//! The expansion for input without a model: just enough that other code can still use the type as a schema.

use proc_macro2::TokenStream;
use quote::quote;
use syn::DeriveInput;

use crate::attr;
use crate::diagnostics::Mistakes;
use crate::keyword::Position;
use crate::runtime_path::Runtime;

/// Returns an empty schema, for an enum without valid variants.
pub(crate) fn empty_schema(input: &DeriveInput) -> TokenStream {
    if !input.generics.params.is_empty() {
        return TokenStream::new();
    }
    // Errors in the attributes were already reported.
    let attributes = attr::container(&input.attrs, Position::Schema, &mut Mistakes::default());
    let runtime = Runtime::new(attributes.runtime.as_ref());
    let (private, ident) = (runtime.private(), &input.ident);
    runtime.block(&quote! {
        #[automatically_derived]
        impl #private::Schema for #ident {
            type Key = #private::u64;
            const __RECORDS: &'static [#private::RecordVtable] = &[];
            fn __key(_: #private::usize, __key: &dyn #private::Any) -> Self::Key {
                #private::cast(__key)
            }
        }
    })
}
