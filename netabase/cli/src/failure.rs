//! Why a command fails, and its exit code.

use std::io;

use netabase::Error;

pub(crate) type Result<T = (), E = Failure> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{}", message(.0))]
    Database(#[from] Error),
    #[error("{0}\nAdd --stale to read the records as they are.")]
    Stale(Error),
    #[error("{0}\nThe export is incomplete: it may lack records, or have wrong ones. Prefer a backup or another node.")]
    DamagedExport(Error),
    #[error("{0}\nThe export is incomplete. A backup has all records.")]
    PartialExport(Error),
    #[error("{0}")]
    Usage(String),
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
    #[error("the output cannot be written: {0}")]
    Output(io::Error),
    #[error("there is no `{record_type}` with the key {key}")]
    NotFound { record_type: String, key: serde_json::Value },
    /// `summary` says what the import has stored, and `counts` has its numbers for `--json`.
    #[error("{cause}\n{summary}")]
    Import { cause: Box<Failure>, summary: String, counts: serde_json::Value },
    #[error("{0}\nThe undo may be unfinished. Run the same command again.")]
    UnfinishedUndo(Error),
    #[error("{0} of the records cannot be restored yet: remove the causes, and run the same command again")]
    NotRestored(u64),
    #[error("faults found: {0}")]
    Faults(usize),
    #[error("interrupted")]
    Interrupted,
}

impl Failure {
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Failure {
        |source| Failure::Io { what: what.into(), source }
    }

    /// `--help` lists the codes.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Failure::Database(error) | Failure::Stale(error) | Failure::UnfinishedUndo(error) => match error {
                _ if error.may_have_happened() => 5,
                Error::NoQuorum | Error::Network { .. } | Error::Overloaded { .. } => 4,
                Error::InvalidCall { .. }
                | Error::Codec { .. }
                | Error::CheckFailed { .. }
                | Error::Configuration { .. }
                | Error::EncryptionKey { .. }
                | Error::UniqueViolation { .. }
                | Error::MissingReference { .. }
                | Error::StillReferenced { .. }
                | Error::RecordTooLarge { .. } => 2,
                _ => 1,
            },
            Failure::Io { .. } | Failure::Output(_) | Failure::DamagedExport(_) | Failure::PartialExport(_) => 1,
            Failure::Usage(_) | Failure::NotRestored(_) => 2,
            Failure::NotFound { .. } => 3,
            Failure::Import { cause, .. } => cause.exit_code(),
            Failure::Faults(_) => 6,
            Failure::Interrupted => 130,
        }
    }
}

/// Leaves out the name of the library's method, which the user has not called.
fn message(error: &Error) -> String {
    if let Error::InvalidCall { reason, .. } = error { reason.clone() } else { error.to_string() }
}
