//! Generates one `by_…` function per index, an alias for the type that it is searched for, and the index part of the
//! vtable.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use super::generics::used_generics;
use super::place;
use crate::check::{self, is_common, mentions};
use crate::model::{Field, Index, Indexed, Kind, Lineage, OnRemoval, Part, Record, Reference, Source};

/// Returns the type that an index is searched for: that of its field, or the tuple of its fields.
fn searched_type(index: &Index) -> TokenStream {
    match index.types().as_slice() {
        [ty] => quote!(#ty),
        types => quote!((#(#types,)*)),
    }
}

/// Generates the aliases `AccountByCityKey`.
pub(super) fn key_types(record: &Record) -> TokenStream {
    let (ident, visibility) = (&record.ident, &record.visibility);
    let indexes = record.indexes.iter().filter(|index| !matches!(index.indexed, Indexed::Unknown));
    let aliases = indexes.map(|index| {
        let (key, ty) = (&index.key_type, searched_type(index));
        let generics = used_generics(&record.declared, &index.types(), &record.runtime);
        let (parameters, _, clause) = generics.split_for_impl();
        let kind = match index.kind {
            Kind::Index => "index",
            Kind::Unique => "unique index",
            Kind::Filter => "filter",
        };
        let doc = format!("What the {kind} `{}` of [`{ident}`] contains.", index.stored_name());
        quote! {
            #[doc = #doc]
            #[allow(dead_code, unreachable_pub, private_interfaces, type_alias_bounds)]
            #visibility type #key #parameters #clause = #ty;
        }
    });
    aliases.collect()
}

/// Generates the `by_…` functions. They are outside of the block, because the compiler shows their path in errors.
pub(super) fn queries(record: &Record) -> TokenStream {
    let private = record.runtime.path();
    let (ident, visibility) = (&record.ident, &record.visibility);
    let (parameters, arguments, clause) = record.generics.split_for_impl();
    if record.indexes.is_empty() {
        return TokenStream::new();
    }
    let functions = record.indexes.iter().map(|index| {
        let (function, stored_name, ty) = (&index.function, index.stored_name(), searched_type(index));
        let by = match (&index.indexed, index.parts()) {
            (Indexed::Unknown, _) => return placeholder(record, index),
            (_, []) => "the keys of its function: pass a value or a range".to_owned(),
            (_, [part @ Part { source: Source::Words, .. }]) => {
                format!("the words in `{}`: pass a text", part.field.name())
            }
            (_, [part]) => format!("`{}`: pass a value, a range, or `starts_with(…)`", part.label()),
            (_, parts) => format!("{}: pass a tuple, a range of tuples, or `leading(…)`", listed(parts)),
        };
        let doc = format!("Selects [`{ident}`] records by {by}.");
        quote! {
            #[doc = #doc]
            #visibility fn #function(selection: impl #private::IntoSelection<#ty>) -> #private::Query<Self> {
                #private::Query::__index(#stored_name, selection)
            }
        }
    });
    quote! {
        #[automatically_derived]
        #[allow(dead_code, unreachable_pub, private_interfaces, private_bounds)]
        impl #parameters #ident #arguments #clause {
            #(#functions)*
        }
    }
}

/// Generates the checks of the types that do not depend on parameters.
pub(super) fn checks(record: &Record) -> TokenStream {
    options(record, false).map(|assertion| quote!(const _: () = #assertion)).collect()
}

/// Returns assertions that no indexed type is an alias of `Option`, whose `None`s would also be indexed.
/// `of_parameters` selects the types with generic parameters, or those without.
fn options(record: &Record, of_parameters: bool) -> impl Iterator<Item = TokenStream> + '_ {
    let names = check::parameters(&record.generics);
    let message = if of_parameters {
        "a type parameter makes an indexed field an `Option`: write `Option<…>` in the record, so that the index holds \
         only `Some` values"
    } else {
        "this type is an alias of `Option`: write `Option<…>`, so that the index holds only `Some` values"
    };
    record.indexes.iter().filter_map(move |index| match index.parts() {
        [Part { source: Source::Whole, ty, .. }] if !is_common(ty) && mentions(ty, &names) == of_parameters => {
            let private = record.runtime.private_at(place(ty));
            Some(quote_spanned! {place(ty)=>
                #private::assert!(!<#ty as #private::Key>::OPTIONAL, #message);
            })
        }
        _ => None,
    })
}

/// Returns `ONLY_SOME_IS_INDEXED` and the code that evaluates it. The types of a generic record are known only where it
/// is used with concrete parameters.
pub(super) fn parameters_checked(record: &Record) -> Option<(TokenStream, TokenStream)> {
    let private = record.runtime.private();
    let assertions: Vec<_> = options(record, true).collect();
    let check = quote! {
        const ONLY_SOME_IS_INDEXED: () = {
            #(#assertions)*
        };
    };
    (!assertions.is_empty()).then(|| (check, quote!(let () = <Self as #private::Record>::ONLY_SOME_IS_INDEXED;)))
}

/// Lists field names: `` `city` and `balance` ``.
fn listed(parts: &[Part]) -> String {
    let names: Vec<_> = parts.iter().map(|part| format!("`{}`", part.label())).collect();
    match names.as_slice() {
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
        [] => String::new(),
    }
}

/// Returns a placeholder for an index with unknown fields. It never runs, because the error about the fields stops the
/// build.
fn placeholder(record: &Record, index: &Index) -> TokenStream {
    let private = record.runtime.path();
    let (visibility, function) = (&record.visibility, &index.function);
    quote! {
        #visibility fn #function<__T>(_: __T) -> #private::Query<Self> {
            <Self as #private::Record>::all()
        }
    }
}

/// Returns the vtables of the indexes, or those of the filters.
pub(super) fn vtables(record: &Record, filters: bool) -> TokenStream {
    let private = record.runtime.private();
    let expiry = record.ttl.as_ref().filter(|_| !filters).map(|field| {
        let name = field.name();
        let definition = defined_as(record, |lineage| format!("ttl{}", lineage.identity(field)));
        quote!(#private::IndexVtable::new(#private::EXPIRY, false, || #private::expiry_form(#name)) #definition)
    });
    let vtables = record.known(filters).map(|index| vtable(record, index)).chain(expiry);
    quote!(&[#(#vtables),*])
}

fn vtable(record: &Record, index: &Index) -> TokenStream {
    let private = record.runtime.private();
    let (name, unique, types) = (index.stored_name(), index.kind == Kind::Unique, index.types());
    let is_function = matches!(index.indexed, Indexed::Function { .. });
    let labels =
        if is_function { vec!["(computed)".to_owned()] } else { index.parts().iter().map(Part::label).collect() };
    let form = match (labels.as_slice(), types.as_slice()) {
        ([label], [ty]) if *label == name => quote!(<#ty as #private::Key>::form),
        // The index name does not identify the fields, so the layout includes them: peers must use the same ones.
        _ => quote!(|| #private::fields_form(&[#((#labels, <#types as #private::Key>::form)),*])),
    };
    let many =
        index.parts().iter().enumerate().filter_map(|(position, Part { field: Field { ty, .. }, source, .. })| {
            let has_many = match source {
                Source::Whole | Source::IfSome => return None,
                Source::Elements { .. } | Source::Words => quote!(true),
                Source::InVec { element, .. } => quote!(!<#element as #private::Key>::IS_BYTE),
                Source::Lowercase => quote!(<#ty as #private::Texts>::HAS_MANY),
            };
            Some(quote!(.with_many(#position, #has_many)))
        });
    let many = many.chain(is_function.then(|| quote!(.with_many(0, true))));
    let computed = index.is_computed().then(|| quote!(.computed()));
    let reference = index.reference.as_ref().map(|Reference { target, rule }| {
        let target = record.without_self(target);
        let rule = match rule {
            OnRemoval::Restrict => quote!(Restrict, #private::None),
            OnRemoval::Cascade => quote!(Cascade, #private::None),
            OnRemoval::Clear(_) => {
                let clear = index.parts().iter().map(|part| clear(record, part));
                quote!(Clear, #private::Some(|__value, __is_removed| {
                    #private::change_value::<Self>(__value, |__record| { #(#clear)* })
                }))
            }
        };
        quote!(.references(<#(#types)* as #private::RefersTo<#target, _>>::TARGET, #private::OnRemoval::#rule))
    });
    let definition = defined_as(record, |lineage| sources(index, lineage));
    let shortcuts = shortcuts(record, index);
    quote!(#private::IndexVtable::new(#name, #unique, #form) #(#many)* #computed #reference #definition #shortcuts)
}

/// Returns the calls that tell a query what it can assume about the keys, and where they come from.
fn shortcuts(record: &Record, index: &Index) -> TokenStream {
    let private = record.runtime.private();
    let parts = index.parts();
    let is_dense =
        !parts.is_empty() && parts.iter().all(|part| matches!(part.source, Source::Whole | Source::Lowercase));
    let texts = parts.iter().filter(|part| matches!(part.source, Source::Lowercase)).map(|part| &part.field.ty);
    let conditions = texts.map(|ty| quote!(.if_one_text(<#ty as #private::Texts>::IS_ONE)));
    let mut calls = if is_dense { quote!(.dense() #(#conditions)*) } else { TokenStream::new() };

    if let [Part { field, source: Source::Whole | Source::IfSome, ty }] = parts
        && field.is_plain
        && is_common(ty)
        && let Some(position) = record.stored.iter().position(|stored| stored.member == field.member)
    {
        let fields = record.stored.len();
        calls.extend(quote!(.in_field(#position, #fields)));
    }

    if let Some(Part { field: Field { member, ty, .. }, source: Source::Words, .. }) = parts.last() {
        calls.extend(quote!(.with_texts(|__value, __visit| {
            #private::visit_texts::<Self>(__value, __visit, |__record, __visit| {
                <#ty as #private::Texts>::visit(&__record.#member, __visit)
            })
        })));
    }
    calls
}

/// Returns the call that sets the definition of an index. The first version separates the structs before and after a `From`.
fn defined_as(record: &Record, sources: impl FnOnce(&Lineage) -> String) -> Option<TokenStream> {
    let lineage = record.lineage.as_ref()?;
    let definition = format!("{}: {}", lineage.first_version, sources(lineage));
    Some(quote!(.defined_as(#definition)))
}

/// Describes where the keys of an index come from, without the names of fields: `whole(2) lowercase(1)`.
fn sources(index: &Index, lineage: &Lineage) -> String {
    if let Indexed::Function { path, key, since } = &index.indexed {
        // The body of the function is unknown here. A user who changes it renames the index, or adds it again.
        let since = since.unwrap_or(lineage.first_version);
        // It may read any retyped field.
        let since = lineage.retyped.iter().flatten().copied().fold(since, u8::max);
        return format!("{} since {since} with {}", index.stored_name(), quote!(#path -> #key));
    }

    let parts = index.parts().iter().map(|part| {
        let source = match part.source {
            Source::Whole => "whole",
            Source::IfSome => "some",
            Source::Elements { .. } => "each",
            Source::InVec { .. } => "vec",
            Source::Lowercase => "lowercase",
            Source::Words => "words",
        };
        format!("{source}{}", lineage.identity(&part.field))
    });
    Vec::from_iter(parts).join(" ")
}

/// Returns the statement that takes the keys of removed records out of a field.
fn clear(record: &Record, Part { field: Field { member, ty, .. }, source, .. }: &Part) -> TokenStream {
    let private = record.runtime.private();
    let here = record.runtime.private_at(place(ty));
    let is_removed = quote!(__is_removed);
    let field = quote!(__record.#member);
    match source {
        Source::IfSome => quote!(let _ = #field.take_if(|__key| #is_removed(&#private::Key::to_bytes(&*__key)));),
        Source::Elements { is_optional: true } | Source::InVec { is_optional: true, .. } => quote_spanned! {place(ty)=>
            if let #here::Some(__keys) = &mut #field {
                #here::ClearElements::clear_elements(__keys, #is_removed);
            }
        },
        Source::Elements { .. } | Source::InVec { .. } => {
            quote_spanned!(place(ty)=> <#ty as #here::ClearElements>::clear_elements(&mut #field, #is_removed);)
        }
        // This was reported.
        Source::Whole | Source::Lowercase | Source::Words => TokenStream::new(),
    }
}
