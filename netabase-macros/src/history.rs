//! Fields with `since` or `retired`: turns one struct into a struct for each version, as a user would write them with
//! `version`, `from` and `into`. The rest of the derive then handles each one as usual.
//!
//! ```text
//! struct Account { id, #[netabase(since = 2)] nickname }
//!   ├─▶ struct AccountVersion1 { id }
//!   └─▶ #[netabase(version = 2, from = AccountVersion1, into = AccountVersion1)] struct Account { id, nickname }
//! ```

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::{Attribute, Data, DeriveInput, Field, Fields, LitStr, Type, parse_quote};

use crate::attr;
use crate::diagnostics::Mistakes;
use crate::keyword::{self, NETABASE, Position, SERDE};
use crate::model::Model;
use crate::runtime_path::Runtime;
use crate::{check, expand};

/// A struct that describes several versions of a record.
pub(crate) struct History<'a> {
    input: &'a DeriveInput,
    runtime: Runtime,
    fields: Vec<VersionedField<'a>>,
    /// The field with the expiry time.
    ttl: Option<String>,
    /// The version before the first change.
    first: u8,
    last: u8,
}

struct VersionedField<'a> {
    field: &'a Field,
    attributes: attr::Field,
}

impl VersionedField<'_> {
    fn changes(&self) -> impl Iterator<Item = &attr::VersionNumber> {
        self.attributes.since.iter().chain(&self.attributes.retired)
    }

    fn exists_in(&self, version: u8) -> bool {
        self.attributes.since.as_ref().is_none_or(|since| since.value <= version)
    }

    fn is_stored_in(&self, version: u8) -> bool {
        self.exists_in(version) && self.attributes.retired.as_ref().is_none_or(|retired| version < retired.value)
    }
}

impl<'a> History<'a> {
    /// Returns `None` if no field has `since` or `retired`, or if these are wrong, which is reported.
    pub(crate) fn of(input: &'a DeriveInput, mistakes: &mut Mistakes) -> Option<Self> {
        let Data::Struct(data) = &input.data else { return None };
        // `check` reports these.
        let mut syntax = Mistakes::default();
        let container = attr::container(&input.attrs, Position::Record, &mut syntax);
        let versioned = |field: &'a Field| VersionedField { field, attributes: attr::field(&field.attrs, &mut syntax) };
        let fields: Vec<_> = data.fields.iter().map(versioned).collect();
        let newest = fields.iter().flat_map(VersionedField::changes).max_by_key(|change| change.value)?;
        let is_converted = attr::serde(&input.attrs).iter().any(|word| word == "into" || word == "transparent");
        if !input.generics.params.is_empty() || !matches!(data.fields, Fields::Named(_)) || is_converted {
            let message = format!(
                "`{}` needs a struct with field names, and without generics or serde's `into` and `transparent`: use \
                 `version` and `from` instead",
                newest.word
            );
            mistakes.at(&newest.word, message);
        }
        let (first, last) = (container.version.map_or(1, |version| version.value), newest.value);
        let history = History {
            input,
            runtime: Runtime::new(container.runtime.as_ref()),
            fields,
            ttl: container.ttl.map(|ttl| ttl.value()),
            first,
            last,
        };
        history.fields.iter().for_each(|field| history.check(field, mistakes));
        (mistakes.count() + syntax.count() == 0).then_some(history)
    }

    fn check(&self, versioned: &VersionedField<'_>, mistakes: &mut Mistakes) {
        let is_used =
            |version| self.fields.iter().flat_map(VersionedField::changes).any(|other| other.value == version);
        let next = (self.first..=u8::MAX).skip(1).find(|version| !is_used(*version)).unwrap_or(u8::MAX);
        let is_skipped = attr::serde(&versioned.field.attrs).iter().any(|word| word == "skip");
        let Field { ident, ty, .. } = versioned.field;
        let is_ttl = ident.as_ref().is_some_and(|ident| self.ttl == Some(ident.unraw().to_string()));
        let is_option =
            matches!(ty, Type::Path(ty) if ty.path.segments.last().is_some_and(|last| last.ident == "Option"));
        for attr::VersionNumber { word, value } in versioned.changes() {
            let retires = word == keyword::RETIRED;
            if versioned.attributes.key.is_some() {
                mistakes.at(word, format!("all versions of a record have the same key: remove `{word}` or `key`"));
            } else if *value <= self.first || *value > next || (retires && !versioned.exists_in(value - 1)) {
                mistakes.at(word, format!("the next version of this record is {next}: write `{word} = {next}`"));
            } else if retires && !is_skipped {
                mistakes.at(word, "a retired field is no longer stored: add `#[serde(skip)]` to it");
            } else if !retires && !is_option && is_ttl {
                mistakes.at(ty, "all stored records would expire with the default of this field: make it an `Option`");
            } else if !retires && !is_option && versioned.attributes.unique.is_some() {
                mistakes
                    .at(ty, "all stored records would have the same value in this unique field: make it an `Option`");
            }
        }
    }

    /// Generates the code of all versions.
    pub(crate) fn expand(&self, mistakes: &mut Mistakes) -> TokenStream {
        let mut expansion = TokenStream::new();
        for version in (self.first..=self.last).rev() {
            let input = self.struct_of(version);
            // Earlier versions would repeat the mistakes of later ones.
            let mut repeated = Mistakes::default();
            let mistakes = if mistakes.count() == 0 { &mut *mistakes } else { &mut repeated };
            let Some(Model::Record(mut record)) = check::check(&input, mistakes) else { continue };
            if let Some(previous) = &mut record.version.previous {
                previous.is_generated = version > self.first;
            }
            expansion.extend(expand::expand(&Model::Record(record), &input.attrs));
            if version < self.last {
                let conversions = [self.conversion(version, version + 1), self.conversion(version + 1, version)];
                expansion.extend([self.definition(input)].into_iter().chain(conversions));
            }
        }
        expansion
    }

    fn name_of(&self, version: u8) -> Ident {
        if version == self.last {
            self.input.ident.clone()
        } else {
            format_ident!("{}Version{}", self.input.ident, version)
        }
    }

    /// Returns the struct of a version. Retired fields stay in it, so that a record keeps their values while it is still
    /// stored in an earlier version.
    fn struct_of(&self, version: u8) -> DeriveInput {
        let missing = self.fields.iter().filter(|field| !field.is_stored_in(version));
        let missing: Vec<String> =
            missing.filter_map(|missing| Some(missing.field.ident.as_ref()?.unraw().to_string())).collect();
        let mut attributes = filtered(&self.input.attrs, NETABASE, |word, value| match word {
            keyword::VERSION | keyword::FROM | keyword::INTO | keyword::OLDEST => version == self.first,
            keyword::INDEX | keyword::TTL => !named_fields(value).iter().any(|field| missing.contains(field)),
            _ => true,
        });
        if version > self.first {
            let previous = self.name_of(version - 1);
            attributes.push(parse_quote!(#[netabase(version = #version, from = #previous, into = #previous)]));
        }
        if version == self.last {
            attributes.extend(self.input.attrs.iter().filter(|other| !other.path().is_ident(NETABASE)).cloned());
        } else {
            attributes.extend(filtered(&self.input.attrs, SERDE, |word, _| word == "rename_all"));
            attributes.push(parse_quote!(#[allow(dead_code)]));
        }
        let fields = self.fields.iter().filter(|field| field.exists_in(version)).map(|versioned| {
            let (Field { attrs, ident, ty, .. }, is_stored) = (versioned.field, versioned.is_stored_in(version));
            let is_retired_later = is_stored && versioned.attributes.retired.is_some();
            let ours = filtered(attrs, NETABASE, |_, _| is_stored);
            let serde = filtered(attrs, SERDE, |word, _| !(is_retired_later && word == "skip"));
            quote!(#(#ours)* #(#serde)* #ident: #ty)
        });
        let (name, visibility) = (self.name_of(version), (version == self.last).then_some(&self.input.vis));
        parse_quote!(#(#attributes)* #visibility struct #name { #(#fields),* })
    }

    /// Declares the struct of an earlier version.
    fn definition(&self, mut input: DeriveInput) -> TokenStream {
        let is_foreign = |attribute: &Attribute| !attribute.path().is_ident(NETABASE);
        input.attrs.retain(is_foreign);
        if let Data::Struct(data) = &mut input.data {
            data.fields.iter_mut().for_each(|field| field.attrs.retain(is_foreign));
        }
        let private = self.runtime.path();
        let serde = quote!(#private::serde).to_string();
        quote! {
            #[derive(#private::Clone, #private::Serialize, #private::Deserialize)]
            #[serde(crate = #serde)]
            #input
        }
    }

    /// Returns the value of a new field in old records: the one that serde would use if the field was missing.
    fn default_of(&self, Field { attrs, ident, ty, .. }: &Field) -> TokenStream {
        let (private, record) = (self.runtime.path(), &self.input.ident);
        let declared = |attributes: &[Attribute], ty: TokenStream| {
            let attribute = filtered(attributes, SERDE, |word, _| word == "default").pop()?;
            let mut function = quote!(<#ty as #private::Default>::default);
            // Fails if there is no value. serde reports an invalid one.
            let _ = attribute.parse_nested_meta(|item| {
                function = item.value()?.parse::<LitStr>()?.parse()?;
                Ok(())
            });
            Some(quote!(#function()))
        };
        declared(attrs, quote!(#ty))
            .or_else(|| declared(&self.input.attrs, quote!(#record)).map(|record| quote!(#record.#ident)))
            .unwrap_or_else(|| quote!(<#ty as #private::Default>::default()))
    }

    fn conversion(&self, from: u8, to: u8) -> TokenStream {
        let (private, source, target) = (self.runtime.path(), self.name_of(from), self.name_of(to));
        let fields = self.fields.iter().filter(|field| field.exists_in(to)).map(|versioned| {
            let ident = &versioned.field.ident;
            if versioned.exists_in(from) {
                quote!(#ident: __record.#ident)
            } else {
                let default = self.default_of(versioned.field);
                quote!(#ident: #default)
            }
        });
        quote! {
            #[automatically_derived]
            impl #private::From<#source> for #target {
                fn from(__record: #source) -> Self {
                    Self { #(#fields),* }
                }
            }
        }
    }
}

/// Returns an attribute for each item in `#[name(…)]` that `keep` accepts, given its first word and the tokens after it.
fn filtered(attributes: &[Attribute], name: &str, keep: impl Fn(&str, &[TokenTree]) -> bool) -> Vec<Attribute> {
    let mut kept = Vec::new();
    for list in attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok()) {
        let (path, tokens) = (&list.path, Vec::from_iter(list.tokens.clone()));
        // The commas in `from = Tagged<u8, u8>` separate no items.
        let mut depth = 0;
        let items = tokens.split(|token| {
            let TokenTree::Punct(sign) = token else { return false };
            depth += i32::from(sign.as_char() == '<') - i32::from(sign.as_char() == '>');
            sign.as_char() == ',' && depth == 0
        });
        for (word, value) in items.filter_map(<[_]>::split_first) {
            if path.is_ident(name) && keep(&word.to_string(), value) {
                kept.push(parse_quote!(#[#path(#word #(#value)*)]));
            }
        }
    }
    kept
}

/// Returns the fields in the value of `ttl = "…"` or of `index(…, fields(…))`.
fn named_fields(value: &[TokenTree]) -> Vec<String> {
    let inside =
        |token: TokenTree| if let TokenTree::Group(group) = token { group.stream() } else { TokenStream::new() };
    let name = |token: TokenTree| token.to_string().trim_matches('"').trim_start_matches("r#").to_owned();
    match value {
        [_, field] => vec![name(field.clone())],
        list => list.iter().cloned().flat_map(inside).flat_map(inside).map(name).collect(),
    }
}
