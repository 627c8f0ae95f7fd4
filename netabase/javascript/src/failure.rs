//! Turns errors into those of JavaScript, with the `code` that `package/index.d.ts` describes.

use netabase::Error;
use wasm_bindgen::prelude::*;

pub(crate) fn with_code(code: &str, message: &str) -> JsError {
    let error = JsError::new(message);
    // Setting a property of a new object cannot fail.
    let _ = js_sys::Reflect::set(&error.clone().into(), &"code".into(), &code.into());
    error
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> JsError {
    with_code("InvalidCall", &reason.to_string())
}

/// `package/parts/advice.js` replaces the advice for Rust programs in the message.
pub(crate) fn coded(error: Error) -> JsError {
    with_code(code_of(&error), &error.to_string())
}

/// A stream would retry without end while the page has too many of them.
pub(crate) fn of_watch(error: Error) -> JsError {
    match error {
        Error::Overloaded { limit: limit @ 256, .. } => invalid(format!(
            "this page has {limit} watches and live queries, and no more are allowed: end one, or let one select many records"
        )),
        other => coded(other),
    }
}

fn code_of(error: &Error) -> &'static str {
    match error {
        Error::Batch { source, .. } => code_of(source),
        Error::InvalidCall { .. } | Error::Configuration { .. } => "InvalidCall",
        Error::Codec { .. } => "InvalidRecord",
        Error::RecordTooLarge { .. } | Error::TransactionTooLarge { .. } | Error::CascadeTooLarge { .. } => "TooLarge",
        Error::AlreadyExists { .. } => "AlreadyExists",
        Error::UniqueViolation { .. } => "UniqueViolation",
        Error::MissingReference { .. } => "MissingReference",
        Error::StillReferenced { .. } => "StillReferenced",
        // The members of all releases have this text.
        Error::NotAuthorized { reason, .. } if reason.contains("the login was refused") => "LoginRefused",
        Error::NotAuthorized { .. } => "NotAuthorized",
        Error::InvalidInvite { .. } | Error::Removed => "InvalidInvite",
        Error::NoQuorum | Error::Overloaded { .. } | Error::Network { .. } | Error::Conflict => "Unavailable",
        Error::UpgradePending { .. }
        | Error::IndexNotReady { .. }
        | Error::MigrationFailed { .. }
        | Error::MigrationPending { .. } => "UpgradePending",
        Error::ShutDown => "ShutDown",
        Error::Timeout | Error::ConnectionLost => "OutcomeUnknown",
        Error::NotDurable { .. } => "NotDurable",
        Error::Storage { .. } | Error::DataDirectory { .. } => "Storage",
        Error::SchemaMismatch { .. } => "SchemaMismatch",
        _ => "Failed",
    }
}
