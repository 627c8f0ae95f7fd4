//! Decides which keys a field gives an index, and their type.

use proc_macro2::Ident;
use syn::{GenericArgument, PathArguments, Type, parse_quote};

use super::types::{is_common, mentions, unbracketed};
use crate::keyword;
use crate::model::{Field, Part, Source};
use crate::runtime_path::Runtime;

/// The collections whose elements are indexed without `each`.
const COLLECTIONS: [&str; 5] = ["BTreeSet", "HashSet", "IndexSet", "Vec", "VecDeque"];

/// What the parts of all indexes of a record have in common.
pub(super) struct Context<'c> {
    pub(super) runtime: &'c Runtime,
    pub(super) record: &'c Ident,
    pub(super) parameters: &'c [Ident],
}

impl Context<'_> {
    /// `word` is `each`, `lowercase` or `words`. `is_alone`: whether the index has no other field.
    pub(super) fn part(&self, field: &Field, word: Option<&Ident>, is_alone: bool) -> Part {
        let private = self.runtime.path();
        let some = argument_of(&field.ty, &["Option"]);
        let (inner, is_optional) = (some.unwrap_or(&field.ty), some.is_some());
        let elements = Source::Elements { is_optional };
        let (source, ty) = match (word.map(Ident::to_string).as_deref(), argument_of(inner, &COLLECTIONS)) {
            (Some(keyword::LOWERCASE), _) => (Source::Lowercase, parse_quote!(#private::Lowercase)),
            (Some(keyword::WORDS), _) => (Source::Words, parse_quote!(#private::Words)),
            (Some(_), None) => (elements, parse_quote!(<#inner as #private::IntoIterator>::Item)),
            (Some(_), Some(element)) => (elements, element.clone()),
            (None, Some(element)) if argument_of(inner, &["Vec"]).is_none() => (elements, element.clone()),
            (None, Some(element)) if is_common(element) && !is_named(element, "u8") => (elements, element.clone()),
            // This may be an alias of `u8`. Such a list is one key, as is `Vec<u8>`.
            (None, Some(element))
                if !is_named(element, "u8") && !mentions(element, self.parameters) && (is_alone || !is_optional) =>
            {
                let ty = parse_quote!(#private::VecKey<#element, { <#element as #private::Key>::IS_BYTE }>);
                (Source::InVec { element: Box::new(element.clone()), is_optional }, ty)
            }
            (None, _) if is_alone && is_optional => (Source::IfSome, inner.clone()),
            (None, _) => (Source::Whole, field.ty.clone()),
        };
        Part { field: field.clone(), source, ty }
    }
}

fn is_named(ty: &Type, name: &str) -> bool {
    matches!(unbracketed(ty), Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == name))
}

/// Returns `T` for `Option<T>` or another of these types. An alias of `Option` cannot be recognized here; generated code rejects
/// it (see `expand/index`).
fn argument_of<'t>(ty: &'t Type, names: &[&str]) -> Option<&'t Type> {
    if let Type::Path(path) = unbracketed(ty)
        && path.qself.is_none()
        && let Some(last) = path.path.segments.last()
        && names.iter().any(|name| last.ident == name)
        && let PathArguments::AngleBracketed(arguments) = &last.arguments
        && let Some(GenericArgument::Type(inner)) = arguments.args.first()
    {
        return Some(inner);
    }
    None
}
