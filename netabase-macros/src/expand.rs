//! Generates code from the model, with one file per kind of generated item. Cannot fail.
//!
//! Generated code uses `__private` for every path (see `runtime_path`). It uses a type of the user through a single
//! trait and with the user's own tokens, so that the compiler reports an unsuitable type once, at the place where the
//! user wrote it.

mod generated;
mod generics;
mod index;
mod index_keys;
mod key;
mod lints;
mod merge;
mod own_key;
mod record;
mod retired;
mod schema;
mod value;
mod version;

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::spanned::Spanned;
use syn::{Attribute, Generics};

use crate::model::{Model, OwnKey, Record, Schema};

/// Returns the span at which the compiler reports errors in code that is generated for `tokens`. All such code has the
/// same span, since the compiler merges equal errors at the same span.
fn place(tokens: &impl ToTokens) -> Span {
    tokens.span()
}

/// `attributes`: the attributes of the user's type.
pub(crate) fn expand(model: &Model, attributes: &[Attribute]) -> TokenStream {
    let items = match model {
        Model::Record(record) => expand_record(record),
        Model::Schema(schema) => expand_schema(schema),
    };
    lints::on_each_item(items, attributes)
}

pub(crate) fn own_key(key: &OwnKey, attributes: &[Attribute]) -> TokenStream {
    lints::on_each_item(own_key::own_key(key), attributes)
}

fn expand_record(record: &Record) -> TokenStream {
    let key = key::definition(record);
    let index_keys = index::key_types(record);
    let queries = index::queries(record);
    let log_entry = schema::log_entry(&record.visibility, &record.ident, &record.declared, &record.runtime);
    let impls = [
        key::impls(record),
        index::checks(record),
        merge::checks(record),
        record::record(record),
        generated::generated(record).unwrap_or_default(),
        value::mirror(record).unwrap_or_default(),
        schema::of_record(record),
        version::checks(record).unwrap_or_default(),
    ];
    let impls = record.runtime.block(&impls.into_iter().collect());
    quote! { #key #index_keys #log_entry #queries #impls }
}

fn expand_schema(schema: &Schema) -> TokenStream {
    let key = key::schema_definition(schema);
    let log_entry = schema::log_entry(&schema.visibility, &schema.ident, &Generics::default(), &schema.runtime);
    let impls = [key::schema_impls(schema), schema::of_schema(schema)];
    let impls = schema.runtime.block(&impls.into_iter().collect());
    quote! { #key #log_entry #impls }
}
