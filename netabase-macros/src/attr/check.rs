//! Parses `check = function`.

use syn::Path;

use super::{Item, Value};
use crate::diagnostics::Mistakes;

pub(super) fn function(item: &Item, mistakes: &mut Mistakes) -> Option<Path> {
    if let Value::Path(path) = &item.value {
        return Some(path.clone());
    }
    mistakes.at(
        item,
        "`check` needs the name of a function, without quotes: write `check = validate`, and \
         `fn validate(record: &…) -> Result<(), String>`",
    );
    None
}
