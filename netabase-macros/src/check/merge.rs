//! Validates `merge` on a field, and `merge_fields` on a struct.

use syn::ext::IdentExt;
use syn::{PathArguments, Type};

use super::types;
use crate::attr;
use crate::diagnostics::Mistakes;
use crate::model::{Consistency, Field};

/// Whether the field is merged. Reports `merge` where it is not supported.
pub(super) fn is_merged(written: &attr::Field, attributes: &attr::Container, mistakes: &mut Mistakes) -> bool {
    let Some(word) = &written.merge else { return false };
    let message = if written.key.is_some() {
        "a key does not change, so it cannot be merged: remove `merge`"
    } else if written.is_indexed() {
        "a merged field cannot have an index: remove one of the two"
    } else if written.retired.is_some() {
        "a merged field cannot be retired: keep it, and stop using it"
    } else if attributes.from.as_ref().is_some_and(|from| !from.is_generated) {
        "`merge` does not work with `from`: declare changes of the other fields with `since`, `retired` and `renamed`"
    } else {
        match attributes.consistency {
            Some(Consistency::Eventual) => return true,
            // After another error, `consistency` may be present but invalid.
            None if mistakes.count() > 0 => return false,
            _ => {
                "`merge` needs `consistency = \"eventual\"` on the struct; in this record, use a plain type such as `i64` \
                 without `merge`: `update_record` loses no concurrent change"
            }
        }
    };
    mistakes.at(word, message);
    false
}

/// Whether the plain fields merge separately. Reports `merge_fields` where it is not supported.
pub(super) fn merges_fields(attributes: &attr::Container, mistakes: &mut Mistakes) -> bool {
    let is_eventual = attributes.consistency == Some(Consistency::Eventual);
    let Some(attr::Switch { word, is_on }) = &attributes.merge_fields else {
        if let Some(check) = attributes.check.as_ref().filter(|_| is_eventual) {
            let message = "concurrent changes to different fields can give a record that fails this check: add `merge_fields` if it \
                           judges each field alone, or `merge_fields = false`, so that the later write sets all fields";
            mistakes.at(check, message);
        }
        return is_eventual;
    };
    // After another error, `consistency` may be present but invalid.
    if !is_eventual && (attributes.consistency.is_some() || mistakes.count() == 0) {
        let message = "`merge_fields` needs `consistency = \"eventual\"`; in this record, remove it: `update_record` loses \
                       no concurrent change";
        mistakes.at(word, message);
    }
    is_eventual && *is_on
}

/// Returns the name by which the programs of all versions identify a field.
pub(super) fn first_name(field: &Field, written: &attr::Field) -> String {
    let first = written.renamed.iter().min_by_key(|renamed| renamed.version.value);
    let name = first.map_or_else(|| field.name(), |renamed| renamed.from.unraw().to_string());
    // A new field can have the old name of a renamed one.
    written.since.as_ref().map_or(name.clone(), |since| format!("{name} since {}", since.value))
}

/// Whether the type has the name of a merged one. Generated code finds out whether it is one (see `expand/merge`).
pub(super) fn has_name_of_merged(ty: &Type) -> bool {
    match types::unbracketed(ty) {
        Type::Path(path) => path.path.segments.last().is_some_and(|last| match last.arguments {
            PathArguments::None => last.ident == "Counter" || last.ident == "Text",
            _ => last.ident == "Set",
        }),
        _ => false,
    }
}
