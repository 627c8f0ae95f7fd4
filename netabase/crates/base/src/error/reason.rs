//! The reason of an error: a text for people, and a value for programs.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};

/// Why a call has failed, and what to do. Use it like a `&str`. Its text may change in any release, so match on its
/// [`cause`](Self::cause) instead.
///
/// ```
/// use netabase::{Cause, Error};
///
/// fn must_log_in_again(error: &Error) -> bool {
///     matches!(error, Error::NotAuthorized { reason } if reason.cause() == Some(&Cause::LoginRefused))
/// }
/// # assert!(must_log_in_again(&Error::NotAuthorized { reason: Cause::LoginRefused.into() }));
/// # assert!(!must_log_in_again(&Error::NotAuthorized { reason: Cause::LoginRefused.to_string().into() }));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    text: String,
    /// In a box, so that each `Result` stays small.
    cause: Option<Box<Cause>>,
}

/// A cause that a program can handle differently from the others of its [`Error`](super::Error) variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The login function of the rules has returned no user.
    #[error("the login was refused: connect with a valid `token`, or renew it with `set_token`")]
    LoginRefused,
    /// The login function has returned an error.
    #[error("the login function has failed: retry later, and see the log of the node")]
    LoginFailed,
    /// A new node does not serve eventually consistent records yet.
    #[error(
        "the node has not finished its first sync of the eventually consistent records: use another node, or retry later"
    )]
    FirstSyncPending,
    /// The cluster has rules for clients, and the node was started without them.
    #[error(
        "the cluster has rules for clients, and the node lacks them, so it serves only admins: start it with `client_rules`. \
         To give all clients all records, start it with `without_client_rules`"
    )]
    RulesMissing,
    /// The node takes no eventually consistent writes while it leaves its cluster.
    #[error("the node is being removed from its cluster, and takes no eventually consistent writes: use another node")]
    BeingRemoved,
    /// A new client has reached no member.
    #[error("no member of the cluster could be reached, at {members}")]
    Unreachable {
        /// Each member, with its addresses and why they have failed.
        members: String,
    },
    /// The node refuses new records until its disk has more room.
    #[error("the disk has too little free space")]
    LackOfSpace,
    /// A file of records is damaged.
    #[error("a file is damaged")]
    Damaged,
    /// One file of the consensus log is older than the rest of its directory.
    #[error("a file is an old copy")]
    OldCopy,
}

impl Reason {
    /// Returns `None` if only the text tells this case from the others of its variant.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        self.cause.as_deref()
    }

    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    #[doc(hidden)]
    pub fn new(cause: Cause, text: String) -> Self {
        Reason { text, cause: Some(Box::new(cause)) }
    }

    /// Keeps the cause.
    #[doc(hidden)]
    #[must_use]
    pub fn with_text(&self, text: String) -> Self {
        Reason { text, cause: self.cause.clone() }
    }
}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        let text = cause.to_string();
        Reason::new(cause, text)
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Reason { text, cause: None }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Reason> for String {
    fn from(reason: Reason) -> Self {
        reason.text
    }
}

impl Deref for Reason {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
