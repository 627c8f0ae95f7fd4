//! One field of a struct with several versions: in which of them it exists, and under which name.

use std::cell::Cell;

use proc_macro2::Ident;
use syn::ext::IdentExt;
use syn::{Attribute, Field, Type};

use crate::diagnostics::Mistakes;
use crate::model::RetiredField;
use crate::{attr, keyword};

pub(super) struct VersionedField<'a> {
    pub(super) field: &'a Field,
    pub(super) attributes: attr::Field,
}

impl VersionedField<'_> {
    pub(super) fn changes(&self) -> impl Iterator<Item = &attr::VersionNumber> {
        let attr::Field { since, retired, renamed, retyped, declarations, .. } = &self.attributes;
        let indexes = declarations.iter().flat_map(|declaration| declaration.versions.changes());
        let retyped = retyped.iter().map(|retyped| &retyped.version);
        since.iter().chain(retired).chain(renamed.iter().map(|renamed| &renamed.version)).chain(retyped).chain(indexes)
    }

    pub(super) fn exists_in(&self, version: u8) -> bool {
        self.attributes.since.as_ref().is_none_or(|since| since.value <= version)
    }

    pub(super) fn is_stored_in(&self, version: u8) -> bool {
        self.exists_in(version) && self.attributes.retired.as_ref().is_none_or(|retired| version < retired.value)
    }

    /// Returns the items of `#[netabase(…)]` that hold for a version.
    pub(super) fn attributes_in(&self, version: u8) -> Vec<Attribute> {
        let seen = Cell::new(0);
        attr::filtered(&self.field.attrs, keyword::NETABASE, |word, _| match word.trim_start_matches("r#") {
            _ if !self.is_stored_in(version) => false,
            keyword::INDEX | keyword::UNIQUE | keyword::REFERENCES => {
                let declaration = self.attributes.declarations.get(seen.replace(seen.get() + 1));
                declaration.is_some_and(|declaration| declaration.versions.contain(version))
            }
            _ => true,
        })
    }

    pub(super) fn as_retired(&self) -> Option<RetiredField> {
        let is_function = |word: &str| ["with", "serialize_with", "deserialize_with"].contains(&word);
        let last_version = self.attributes.retired.as_ref()?.value - 1;
        Some(RetiredField {
            last_version,
            moved_by: self.attributes.moved_by.clone(),
            is_discarded: self.attributes.discarded.is_some(),
            ident: self.field.ident.clone()?,
            name: self.ident_in(last_version)?.unraw().to_string(),
            ty: self.field.ty.clone(),
            serde_functions: attr::filtered(&self.field.attrs, keyword::SERDE, |word, _| is_function(word)),
        })
    }

    /// Returns today's name.
    pub(super) fn name(&self) -> String {
        self.field.ident.as_ref().map(|ident| ident.unraw().to_string()).unwrap_or_default()
    }

    pub(super) fn ident_in(&self, version: u8) -> Option<&Ident> {
        let later = self.attributes.renamed.iter().filter(|renamed| renamed.version.value > version);
        later.min_by_key(|renamed| renamed.version.value).map(|renamed| &renamed.from).or(self.field.ident.as_ref())
    }

    /// Reports a `since` or `retired` that would lose records or values. `next` is the next free version.
    pub(super) fn check(&self, is_ttl: bool, next: u8, mistakes: &mut Mistakes) {
        let attr::Field { since, retired, key, declarations, .. } = &self.attributes;
        let ty = since.as_ref().map_or(&self.field.ty, |since| self.type_in(since.value));
        let is_skipped = attr::serde(&self.field.attrs).iter().any(|word| word == "skip");
        let is_option =
            matches!(ty, Type::Path(ty) if ty.path.segments.last().is_some_and(|last| last.ident == "Option"));
        if key.is_some() {
            for attr::VersionNumber { word, .. } in since.iter().chain(retired) {
                mistakes.at(word, format!("all versions of a record have the same key: remove `{word}` or `key`"));
            }
            return;
        }
        match retired {
            Some(attr::VersionNumber { word, value }) if !self.exists_in(value - 1) => {
                mistakes.at(word, format!("the next version of this record is {next}: write `{word} = {next}`"));
            }
            Some(retired) if !is_skipped => {
                mistakes.at(&retired.word, "a retired field is no longer stored: add `#[serde(skip)]` to it");
            }
            _ => {}
        }
        let starts_unique = declarations.iter().any(|it| it.word == keyword::UNIQUE && it.versions.since.is_none());
        if since.is_some() && !is_option && is_ttl {
            mistakes.at(ty, "all stored records would expire with the default of this field: make it an `Option`");
        } else if let Some(attr::VersionNumber { value, .. }) = since
            && !is_option
            && starts_unique
        {
            let message = format!(
                "all stored records would have the same value in this unique field: make it an `Option`, or write \
                 `unique(since = {value})` and fill it in a migration step"
            );
            mistakes.at(ty, message);
        }
    }
}

/// Reports a new merged field that would take the position of a stored one, or change the format of the stored records.
pub(super) fn check_merged(fields: &[VersionedField<'_>], mistakes: &mut Mistakes) {
    let merged: Vec<_> = fields.iter().filter(|field| field.attributes.merge.is_some()).collect();
    for (position, field) in merged.iter().enumerate() {
        let Some(attr::VersionNumber { word, value }) = &field.attributes.since else { continue };
        if let Some(older) = merged[position..].iter().rfind(|other| other.exists_in(value - 1)) {
            mistakes
                .at(word, format!("a new merged field must follow the older ones: move it below `{}`", older.name()));
        } else if position == 0 {
            let message = "only a record with a merged field can get another one: put this field into a new record type with the same key";
            mistakes.at(word, message);
        }
    }
}
