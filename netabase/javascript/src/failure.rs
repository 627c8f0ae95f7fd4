//! Turns errors into those of JavaScript, with the `code` that `package/index.d.ts` describes.

use netabase::{Cause, Error, KeyProblem};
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

pub(crate) fn coded(error: Error) -> JsError {
    with_code(code_of(&error), &message_of(&error))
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

/// Returns a message with advice that a page can follow. Keep the words of the causes, since pages may look for those.
///
/// Other advice is a part of a free text, which may come from a node. `package/parts/advice.js` replaces that.
fn message_of(error: &Error) -> String {
    const READ_FIRST: &str = "read the record before you write it again";

    match error {
        Error::Batch { source, .. } => error.to_string().replace(&source.to_string(), &message_of(source)),
        Error::NoQuorum => "no quorum has confirmed the operation, so it did not happen: retry. Check the connection of the page, its \
                            `connect-src`, and that its invite was not revoked. For the nodes, run `netabase doctor`"
            .to_owned(),
        Error::ConnectionLost => format!(
            "the node stopped or the connection to the cluster ended before the outcome was known, so a write may have \
             happened: {READ_FIRST}"
        ),
        Error::AlreadyExists { record } => {
            format!("the `{record}` with this key already exists: use another key to keep both, or `update` to change it")
        }
        Error::CheckFailed { reason, .. } => reason.clone(),
        Error::Compacted { oldest } => {
            format!("changes before round {oldest} were discarded: call `watch` without a cursor")
        }
        Error::IndexNotReady { record, index } => format!(
            "the index `{index}` of `{record}` is not built yet: retry later, or search without the index. Before that, all \
             nodes must run the new program, and a trial must end with `finish_upgrade`"
        ),
        Error::UpgradePending { active: None, .. } => format!("{error} (load the newest release of the page)"),
        Error::Configuration { option: "data_dir", reason } => format!("the option `offline` cannot be used: {reason}"),
        Error::DataDirectory { reason } => format!("the copy cannot be used: {reason}"),
        Error::EncryptionKey { problem: KeyProblem::Missing, .. } => "the copy is encrypted: pass its `encryptionKey`".into(),
        Error::EncryptionKey { problem: KeyProblem::Wrong, .. } => {
            "the copy is encrypted with another key: check `encryptionKey`. To change it, also pass the old one as `previousKey`. \
             Without that key, call `eraseCopy`, which discards the unsent writes"
                .into()
        }
        Error::EncryptionKey { problem: KeyProblem::NotEncrypted, .. } => {
            "the copy is not encrypted: connect without `encryptionKey` until it has sent its writes, then call `eraseCopy`".into()
        }
        Error::NotDurable { source } => {
            format!("the disk failed during the write, which may have happened: {READ_FIRST}: {}", message_of(source))
        }
        _ => error.to_string(),
    }
}

fn code_of(error: &Error) -> &'static str {
    match error {
        Error::Batch { source, .. } => code_of(source),
        Error::InvalidCall { .. } | Error::Configuration { .. } | Error::RequestIdReused { .. } => "InvalidCall",
        Error::Codec { .. } => "InvalidRecord",
        Error::CheckFailed { .. } => "CheckFailed",
        Error::RecordTooLarge { .. } | Error::TransactionTooLarge { .. } | Error::CascadeTooLarge { .. } => "TooLarge",
        Error::AlreadyExists { .. } => "AlreadyExists",
        Error::UniqueViolation { .. } => "UniqueViolation",
        Error::MissingReference { .. } => "MissingReference",
        Error::StillReferenced { .. } => "StillReferenced",
        Error::NotAuthorized { reason } if reason.cause() == Some(&Cause::LoginRefused) => "LoginRefused",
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
        Error::EncryptionKey { problem: KeyProblem::NotEncrypted, .. } => "NotEncrypted",
        Error::EncryptionKey { .. } => "WrongKey",
        Error::SchemaMismatch { .. } => "SchemaMismatch",
        _ => "Failed",
    }
}
