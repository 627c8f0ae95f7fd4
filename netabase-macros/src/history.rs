//! Attributes that declare a change, such as `since`: turns one struct into a struct for each version, as a user would write
//! them with `version`, `from` and `into`. The rest of the derive then handles each one as usual.
//!
//! ```text
//! struct Account { id, #[netabase(since = 2)] nickname }
//!   ├─▶ struct AccountVersion1 { id }
//!   └─▶ #[netabase(version = 2, from = AccountVersion1, into = AccountVersion1)] struct Account { id, nickname }
//! ```

mod field;
mod retyped;

use std::cell::Cell;

use proc_macro2::{Group, Ident, TokenStream, TokenTree};
use quote::{ToTokens, format_ident, quote};
use syn::ext::IdentExt;
use syn::{Attribute, Data, DeriveInput, Field, Fields, LitStr, Meta, parse_quote};

use self::field::VersionedField;
use crate::attr::{self, filtered};
use crate::check::{self, NEED_JSON};
use crate::diagnostics::Mistakes;
use crate::expand;
use crate::keyword::{self, NETABASE, Position, SERDE};
use crate::model::{Encoding, Lineage, Model};
use crate::runtime_path::Runtime;

/// A struct that describes several versions of a record.
pub(crate) struct History<'a> {
    input: &'a DeriveInput,
    runtime: Runtime,
    container: attr::Container,
    fields: Vec<VersionedField<'a>>,
    /// The version before the first change.
    first: u8,
    last: u8,
}

impl<'a> History<'a> {
    /// Returns `None` if no attribute declares a change, or if one is wrong, which is reported.
    pub(crate) fn of(input: &'a DeriveInput, mistakes: &mut Mistakes) -> Option<Self> {
        let Data::Struct(data) = &input.data else { return None };
        // `check` reports these.
        let mut syntax = Mistakes::default();
        let container = attr::container(&input.attrs, Position::Record, &mut syntax);
        let versioned = |field: &'a Field| VersionedField { field, attributes: attr::field(&field.attrs, &mut syntax) };
        let fields = data.fields.iter().map(versioned).collect();
        let first = container.version.as_ref().map_or(1, |version| version.value);
        let runtime = Runtime::new(container.runtime.as_ref());
        let history = History { input, runtime, container, fields, first, last: first };
        let newest = history.changes().max_by_key(|change| change.value)?;
        let is_converted = attr::serde(&input.attrs).iter().any(|word| word == "into" || word == "transparent");
        if !input.generics.params.is_empty() || !matches!(data.fields, Fields::Named(_)) || is_converted {
            let message = format!(
                "`{}` needs a struct with field names, and without generics or serde's `into` and `transparent`: use \
                 `version` and `from` instead",
                newest.word
            );
            mistakes.at(&newest.word, message);
        }
        history.check(mistakes);
        let last = newest.value;
        (mistakes.count() + syntax.count() == 0).then_some(History { last, ..history })
    }

    fn changes(&self) -> impl Iterator<Item = &attr::VersionNumber> {
        let attr::Container { added, indexes, .. } = &self.container;
        let of_struct = added.iter().map(|added| &added.version).chain(self.json_since());
        let of_indexes = indexes.iter().flat_map(|index| index.versions.changes());
        of_struct.chain(of_indexes).chain(self.fields.iter().flat_map(VersionedField::changes))
    }

    fn json_since(&self) -> Option<&attr::VersionNumber> {
        self.container.json.as_ref()?.since.as_ref()
    }

    fn is_before_json(&self, version: u8) -> bool {
        self.json_since().is_some_and(|since| version < since.value)
    }

    fn check(&self, mistakes: &mut Mistakes) {
        let is_used = |version| self.changes().any(|other| other.value == version);
        let next = (self.first..=u8::MAX).skip(1).find(|version| !is_used(*version)).unwrap_or(u8::MAX);
        let before = mistakes.count();
        for attr::VersionNumber { word, value } in self.changes().filter(|it| it.value <= self.first || it.value > next)
        {
            mistakes.at(word, format!("the next version of this record is {next}: write {next} instead of {value}"));
        }
        if mistakes.count() == before {
            let ttl = self.container.ttl.as_ref().map(LitStr::value);
            self.fields.iter().for_each(|field| field.check(ttl == Some(field.name()), next, mistakes));
            self.fields.iter().for_each(|field| field.check_retyped(self.has_default(), next, mistakes));
            field::check_merged(&self.fields, mistakes);
        }
    }

    /// Generates the code of all versions.
    pub(crate) fn expand(&self, mistakes: &mut Mistakes) -> TokenStream {
        let mut expansion = self.converters();
        for version in (self.first..=self.last).rev() {
            let input = self.struct_of(version);
            // Earlier versions would repeat the mistakes of later ones.
            let mut repeated = Mistakes::default();
            let mistakes = if mistakes.count() == 0 { &mut *mistakes } else { &mut repeated };
            let Data::Struct(data) = &input.data else { continue };
            let mut record = Box::new(check::record(&input, data, version > self.first, mistakes));
            let added = self.container.added.iter().filter(|added| added.version.value > version);
            record.added_later = added.flat_map(|added| added.members.clone()).collect();
            record.later_versions = (version..=self.last).skip(1).map(|later| self.name_of(later)).collect();
            record.lineage = Some(self.lineage(version));
            if self.is_before_json(version) {
                record.encoding = Some(Encoding::Bincode);
            }
            expansion.extend(expand::expand(&Model::Record(record), &input.attrs));
            if version < self.last {
                let conversions = [self.conversion(version, version + 1), self.conversion(version + 1, version)];
                expansion.extend([self.definition(input), self.default(version)].into_iter().chain(conversions));
            }
        }
        expansion
    }

    fn lineage(&self, version: u8) -> Lineage {
        let idents = self.fields.iter().map(|field| field.ident_in(version).filter(|_| field.is_stored_in(version)));
        let names = idents.map(|ident| Some(ident?.unraw().to_string())).collect();
        let has_retired_fields =
            self.fields.iter().any(|field| field.exists_in(version) && !field.is_stored_in(version));
        let retyped = self.fields.iter().map(|field| field.last_retyped(version)).collect();
        let retired = self.fields.iter().filter_map(VersionedField::as_retired).collect();
        Lineage { first_version: self.first, retired, names, retyped, has_retired_fields }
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
        let mut attributes = self.netabase_attributes(version);
        if version > self.first {
            let previous = self.name_of(version - 1);
            attributes.push(parse_quote!(#[netabase(version = #version, from = #previous, into = #previous)]));
        }
        let is_kept = |word: &str| !(self.is_before_json(version) && NEED_JSON.contains(&word));
        if version == self.last {
            attributes.extend(self.input.attrs.iter().filter(|other| !other.path().is_ident(NETABASE)).cloned());
        } else {
            let is_copied = |word: &str| ["rename", "rename_all", "tag"].contains(&word) && is_kept(word);
            attributes.extend(filtered(&self.input.attrs, SERDE, |word, _| is_copied(word)));
            attributes.extend(check::same_name(self.input));
            attributes.extend(self.has_default().then(|| parse_quote!(#[serde(default)])));
            attributes.push(parse_quote!(#[allow(dead_code)]));
        }
        let fields = self.fields.iter().filter(|field| field.exists_in(version)).map(|versioned| {
            let is_stored = versioned.is_stored_in(version);
            let attrs = &versioned.serde_in(version);
            let ty = versioned.type_in(version);
            let ours = versioned.attributes_in(version);
            let is_retired_later = is_stored && versioned.attributes.retired.is_some();
            let serde = filtered(attrs, SERDE, |word, _| is_kept(word) && !(is_retired_later && word == "skip"));
            let ident = versioned.ident_in(version);
            quote!(#(#ours)* #(#serde)* #ident: #ty)
        });
        let (name, visibility) = (self.name_of(version), (version == self.last).then_some(&self.input.vis));
        parse_quote!(#(#attributes)* #visibility struct #name { #(#fields),* })
    }

    /// Returns the attributes of the struct that hold for a version, with the names that its fields had then.
    fn netabase_attributes(&self, version: u8) -> Vec<Attribute> {
        let has_fields = |value: &[TokenTree]| {
            let named = named_fields(value);
            self.fields.iter().all(|field| field.is_stored_in(version) || !named.contains(&field.name()))
        };
        let indexes_seen = Cell::new(0);
        let mut attributes = filtered(&self.input.attrs, NETABASE, |word, value| match word {
            keyword::VERSION | keyword::FROM | keyword::INTO | keyword::OLDEST => version == self.first,
            keyword::CHECK => version == self.last,
            keyword::TTL => has_fields(value),
            keyword::INDEX | keyword::UNIQUE | keyword::FILTER => {
                let index = self.container.indexes.get(indexes_seen.replace(indexes_seen.get() + 1));
                index.is_some_and(|index| index.versions.contain(version)) && has_fields(value)
            }
            _ => true,
        });
        for attribute in &mut attributes {
            if let Meta::List(list) = &mut attribute.meta {
                list.tokens = self.with_names_of(version, list.tokens.clone());
            }
        }
        attributes
    }

    /// Replaces the names in `ttl = "…"` and in `fields(…)`.
    fn with_names_of(&self, version: u8, tokens: TokenStream) -> TokenStream {
        let renamed = |token: &TokenTree| {
            let field = self.fields.iter().find(|field| field.name() == bare_name(token))?;
            field.ident_in(version).filter(|old| Some(*old) != field.field.ident.as_ref()).cloned()
        };
        let mut tokens = Vec::from_iter(tokens);
        for at in 1..tokens.len() {
            let word = tokens[at - 1].to_string();
            match &tokens[at] {
                TokenTree::Group(list) => {
                    let inner = if word == keyword::FIELDS {
                        map_listed(list.stream(), &mut |name| renamed(&name).map_or(name, TokenTree::Ident))
                    } else {
                        self.with_names_of(version, list.stream())
                    };
                    let mut group = Group::new(list.delimiter(), inner);
                    group.set_span(list.span());
                    tokens[at] = group.into();
                }
                name if at == 2 && tokens[0].to_string() == keyword::TTL => {
                    if let Some(old) = renamed(name) {
                        return quote!(ttl =).into_iter().chain(old.unraw().to_string().into_token_stream()).collect();
                    }
                }
                _ => {}
            }
        }
        tokens.into_iter().collect()
    }

    fn has_default(&self) -> bool {
        attr::serde(&self.input.attrs).iter().any(|word| word == "default")
    }

    /// Implements `Default` for an earlier version, if serde takes missing fields from that of the struct.
    fn default(&self, version: u8) -> TokenStream {
        let (private, name) = (self.runtime.path(), self.name_of(version));
        let fields = self.fields.iter().filter(|field| field.exists_in(version)).map(|versioned| {
            let (ident, default) = (versioned.ident_in(version), self.default_of(versioned, version));
            quote!(#ident: #default)
        });
        let implementation = quote! {
            #[automatically_derived]
            impl #private::Default for #name {
                fn default() -> Self {
                    Self { #(#fields),* }
                }
            }
        };
        if self.has_default() { implementation } else { TokenStream::new() }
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
    fn default_of(&self, versioned: &VersionedField<'_>, version: u8) -> TokenStream {
        let ident = &versioned.field.ident;
        let ty = versioned.type_in(version);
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
        // The default of the struct has the newest type of the field.
        let of_struct = if versioned.retyped_after(version).is_none() { &self.input.attrs[..] } else { &[] };
        declared(&versioned.serde_in(version), quote!(#ty))
            .or_else(|| declared(of_struct, quote!(#record)).map(|record| quote!(#record.#ident)))
            .unwrap_or_else(|| quote!(<#ty as #private::Default>::default()))
    }

    fn conversion(&self, from: u8, to: u8) -> TokenStream {
        let (private, source, target) = (self.runtime.path(), self.name_of(from), self.name_of(to));
        let fields = self.fields.iter().filter(|field| field.exists_in(to)).map(|versioned| {
            let (ident, before) = (versioned.ident_in(to), versioned.ident_in(from));
            if versioned.exists_in(from) {
                let value = self.converted(versioned, quote!(__record.#before), from, to);
                quote!(#ident: #value)
            } else {
                let default = self.default_of(versioned, to);
                quote!(#ident: #default)
            }
        });
        if to < from && self.fields.iter().any(|field| field.retyped_in(from).is_some()) {
            return quote! {
                #[automatically_derived]
                impl #private::TryFrom<#source> for #target {
                    type Error = ();

                    fn try_from(__record: #source) -> #private::Result<Self, ()> {
                        #private::Ok(Self { #(#fields),* })
                    }
                }
            };
        }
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

/// Returns the fields in the value of `ttl = "…"` or of `index(…, fields(…))`.
fn named_fields(value: &[TokenTree]) -> Vec<String> {
    let mut names = Vec::new();
    match value {
        [_, field] => names.push(bare_name(field)),
        [TokenTree::Group(arguments)] => {
            for pair in Vec::from_iter(arguments.stream()).windows(2) {
                if let ([_, TokenTree::Group(list)], true) = (pair, pair[0].to_string() == keyword::FIELDS) {
                    map_listed(list.stream(), &mut |name| {
                        names.push(bare_name(&name));
                        name
                    });
                }
            }
        }
        _ => {}
    }
    names
}

/// Replaces each name in the list of `fields(…)`, also inside `lowercase(…)` and its kin.
fn map_listed(list: TokenStream, replace: &mut dyn FnMut(TokenTree) -> TokenTree) -> TokenStream {
    let (mut tokens, mut replaced) = (list.into_iter().peekable(), TokenStream::new());
    while let Some(token) = tokens.next() {
        replaced.extend([match token {
            TokenTree::Group(inner) => {
                let mut group = Group::new(inner.delimiter(), map_listed(inner.stream(), replace));
                group.set_span(inner.span());
                group.into()
            }
            word if matches!(tokens.peek(), Some(TokenTree::Group(_))) && matches!(word, TokenTree::Ident(_)) => word,
            name => replace(name),
        }]);
    }
    replaced
}

/// Returns the name of a field without quotes and `r#`.
fn bare_name(token: &TokenTree) -> String {
    token.to_string().trim_matches('"').trim_start_matches("r#").to_owned()
}
