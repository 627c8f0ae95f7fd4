//! The conversions of a field with `retyped`, for the generated code.
//!
//! Invariant: a value goes back to the old type only if converting that gives exactly the same value again. So nothing is rounded,
//! and a value without an old form is like a new variant: it waits for the switch, and old programs cannot read it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::outline::Outline;
use super::record::RecordVtable;

/// Requires `From<Old>`, for a `retyped` without `with`.
#[diagnostic::on_unimplemented(
    message = "no `From` converts `{Old}` to `{Self}`",
    label = "add `with = convert` after this type",
    note = "`convert` is a function or a closure that takes `{Old}` and returns `{Self}`"
)]
pub trait RetypedFrom<Old> {
    #[doc(hidden)]
    fn __retyped(old: Old) -> Self;
}

#[diagnostic::do_not_recommend]
impl<Old, New: From<Old>> RetypedFrom<Old> for New {
    fn __retyped(old: Old) -> New {
        old.into()
    }
}

/// Adds [`RecordVtable::retyped_fields`], for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn with_retyped_fields(vtable: RecordVtable, retyped_fields: &'static [&'static str]) -> RecordVtable {
    RecordVtable { retyped_fields, ..vtable }
}

/// Returns the result of `back`, if `convert` turns it into `new`.
#[doc(hidden)]
pub fn old_value<Old: Clone, New: Serialize>(
    new: New,
    convert: fn(Old) -> New,
    back: fn(New) -> Option<Old>,
) -> Option<Old> {
    let outline = |value: &New| Outline::of(value, false).ok().map(Outline::with_sorted_maps);
    let checked = || {
        let wanted = outline(&new)?;
        let old = back(new)?;
        (outline(&convert(old.clone()))? == wanted).then_some(old)
    };
    catch_unwind(AssertUnwindSafe(checked)).ok()?
}

/// The default for `back`: reads the old type from the JSON of the new one.
#[doc(hidden)]
pub fn through_json<Old: DeserializeOwned, New: Serialize>(new: New) -> Option<Old> {
    let json = serde_json::to_string(&new).ok()?;
    spellings(json).iter().find_map(|json| serde_json::from_slice(json.as_bytes()).ok())
}

fn spellings(json: String) -> [String; 3] {
    // A `Decimal` and a float write the integer 3 as `"3"` and `3.0`.
    let number = json.trim_matches('"').trim_end_matches(".0").to_owned();
    // A time in UTC is one without a zone, followed by `Z`.
    let without_zone = json.replace("Z\"", "\"");
    [json, number, without_zone]
}
