//! Generates the functions of `Record` that turn it into a stored value and back, and the mirror for fields with `store`.

use proc_macro2::TokenStream;
use quote::quote;

use crate::model::{Encoding, Record};

/// Returns the bodies of `__writer` and `__reader`.
pub(super) fn serde_code(record: &Record) -> [TokenStream; 2] {
    let (private, ident) = (record.runtime.private(), &record.ident);
    let (_, arguments, _) = record.generics.split_for_impl();
    let [writes, reads] = match record.mirror {
        Some(_) => [quote!(Mirror), quote!(Mirror)],
        None => [quote!(RecordSerialize), quote!(RecordDeserialize)],
    };
    [
        quote!(<#ident #arguments as #private::#writes>::__writer()),
        quote!(<#ident #arguments as #private::#reads>::__reader()),
    ]
}

/// Returns the body of `__format`.
pub(super) fn format(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let (version, added_later) = (record.version.number, &record.added_later);
    let encoding = match record.encoding {
        None => quote!(#private::None),
        Some(Encoding::Bincode) => quote!(#private::Some(#private::Encoding::Bincode)),
        Some(Encoding::Json) => quote!(#private::Some(#private::Encoding::Json)),
    };
    let merged =
        record.merged.iter().filter_map(|merged| record.stored.iter().position(|it| it.member == merged.member));
    quote! {
        static __FORMATS: #private::Formats = #private::Formats::new();
        __FORMATS.of::<Self>(&#private::Declared {
            version: #version,
            encoding: #encoding,
            merged: &[#(#merged),*],
            added_later: &[#(#added_later),*],
        })
    }
}

/// Returns the body of `__encode`.
pub(super) fn encode(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let function = if record.merged.is_empty() { quote!(encode) } else { quote!(encode_merged) };
    quote!(#private::#function(self))
}

/// Returns an expression that decodes `__bytes` in the version of this struct.
pub(super) fn decode(record: &Record) -> TokenStream {
    let private = record.runtime.private();
    let function = if record.merged.is_empty() { quote!(decode) } else { quote!(decode_merged) };
    quote!(#private::#function(__bytes))
}

pub(super) fn mirror(record: &Record) -> Option<TokenStream> {
    let (mirror, private, ident) = (record.mirror.as_ref()?, record.runtime.path(), &record.ident);
    let (parameters, arguments, clause) = record.generics.split_for_impl();
    let (name, serde) = (&mirror.ident, quote!(#private::serde).to_string());
    Some(quote! {
        #[derive(#private::Serialize, #private::Deserialize)]
        #[serde(crate = #serde)]
        #[allow(dead_code)]
        #mirror

        #[automatically_derived]
        impl #parameters #private::Mirror for #ident #arguments #clause {
            fn __serialize<__S: #private::Serializer>(&self, __serializer: __S) -> #private::Result<__S::Ok, __S::Error> {
                #name::serialize(self, __serializer)
            }
            fn __deserialize<'de, __D: #private::Deserializer<'de>>(__deserializer: __D) -> #private::Result<Self, __D::Error> {
                #name::deserialize(__deserializer)
            }
        }
    })
}
