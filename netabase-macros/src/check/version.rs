//! Validates the version of a record and its previous version.

use proc_macro2::Ident;
use quote::ToTokens;

use crate::attr;
use crate::diagnostics::Mistakes;
use crate::model::{Consistency, Previous, Version};

/// Returns the version of a record. Reports a version above 1 with neither `from` nor `oldest`, because it could not
/// read existing records.
pub(super) fn version(record: &Ident, attributes: &attr::Container, mistakes: &mut Mistakes) -> Version {
    let (number, from, into) = (&attributes.version, &attributes.from, &attributes.into);
    let value = number.as_ref().map_or(1, |number| number.value);
    if let Some(oldest) = &attributes.oldest {
        if let Some(from) = from {
            let message =
                "`from` and `oldest` exclude each other: remove `oldest` to read earlier versions, or remove `from`";
            mistakes.at(&from.word, message);
        } else if value == 1 {
            mistakes.at(oldest, "version 1 is always the oldest: remove `oldest`");
        } else if attributes.consistency == Some(Consistency::Eventual) {
            let message = "`oldest` does not work with `consistency = \"eventual\"`: another node may still have records in \
                           earlier versions, so keep `from`";
            mistakes.at(oldest, message);
        }
    }
    let Some(from) = from else {
        if let Some(into) = into {
            let previous = into.path.to_token_stream();
            mistakes.at(&into.word, format!("`into` needs `from` with the same struct: add `from = {previous}`"));
        } else if let Some(number) = number.as_ref().filter(|_| value > 1 && attributes.oldest.is_none())
            // After another error, `from` may be present but invalid.
            && mistakes.count() == 0
        {
            let previous = value - 1;
            mistakes.at(
                &number.word,
                format!(
                    "records that were stored as version {previous} could not be read: add `from = …` with the struct of \
                     version {previous}, or `oldest` if none are stored any more"
                ),
            );
        }
        return Version { number: value, previous: None };
    };
    let number = match number {
        None => {
            let message = "`from` needs `version`: add the version of this struct, such as `version = 2`";
            mistakes.at(&from.word, message);
            // The version is unknown. Continue as if this were version 1.
            return Version { number: 1, previous: None };
        }
        Some(_) if value == 1 => {
            mistakes.at(&from.word, "version 1 has no previous version: write `version = 2`, or remove `from`");
            return Version { number: 1, previous: None };
        }
        Some(_) => value,
    };
    let is_same = |into: &attr::PreviousStruct| {
        into.path.to_token_stream().to_string() == from.path.to_token_stream().to_string()
    };
    if from.path.is_ident(record) {
        let message = format!(
            "`{record}` cannot be its own previous version: keep the struct of version {} under another name",
            number - 1
        );
        mistakes.at(&from.path, message);
        return Version { number, previous: None };
    }
    let written = into.as_ref().is_some_and(is_same);
    if let Some(into) = into.as_ref().filter(|_| !written) {
        let previous = from.path.to_token_stream();
        mistakes.at(&into.path, format!("`into` and `from` must name the same struct: write `into = {previous}`"));
    }
    Version { number, previous: Some(Previous { path: from.path.clone(), written, is_generated: from.is_generated }) }
}
