//! Validates `scope` on a field.

use crate::attr;
use crate::diagnostics::Mistakes;
use crate::model::Consistency;

/// Whether the field is the scope. Reports `scope` where it is not supported. `is_first` says that no earlier field has `key`.
pub(super) fn is_scope(
    written: &attr::Field,
    is_first: bool,
    attributes: &attr::Container,
    mistakes: &mut Mistakes,
) -> bool {
    let Some(word) = &written.scope else { return false };
    let message = match attributes.consistency {
        _ if written.key.is_none() || !is_first => {
            "the scope is the first field of the key: write `#[netabase(key, scope)]`, and move this field before the \
             other ones with `key`"
        }
        _ if written.generated.is_some() => {
            "a scope cannot be generated, since a device subscribes to it before it writes: remove `generated`"
        }
        Some(Consistency::Eventual) => return true,
        // After another error, `consistency` may be present but invalid.
        None if mistakes.count() > 0 => return false,
        _ => "`scope` needs `consistency = \"eventual\"` on the struct: devices store no other records",
    };
    mistakes.at(word, message);
    false
}
