//! What a member does for devices: it sends the pages of their scopes, and decides about their uploads.

mod pages;
mod preview;
mod removals;
mod sizes;
mod uploads;
mod waiting;
mod writers;

pub(super) use self::pages::sequences;
pub(in crate::eventual) use self::pages::{scope_names, scope_page, scope_vector};
pub use self::uploads::UploadRules;
pub(super) use self::uploads::{decide, is_only_removal};
pub(crate) use self::writers::CopyRole;
pub(super) use self::writers::Scopes;
