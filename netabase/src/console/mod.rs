//! Web pages that show a cluster and its records. Needs the cargo feature `console`. The [guide](crate::docs::tools#the-console) has pictures.
//!
//! ```no_run
//! # use netabase::prelude::*;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # async fn run(db: Netabase<Account>) -> Result<(), Box<dyn std::error::Error>> {
//! let console = netabase::console::Console::new(db.inspector()?)?;
//! println!("http://127.0.0.1:3000/console?token={}", console.token());
//! let app = axum::Router::new().nest("/console", console.router());
//! axum::serve(tokio::net::TcpListener::bind("127.0.0.1:3000").await?, app).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The server renders all HTML. `console.js` fetches the open page again every second, and replaces the parts that have changed.
//!
//! Open pages update themselves with the records of one node, which may lag. The events can miss a change that lasts less
//! than half a second.
//!
//! The browser keeps the token in a cookie, which it also sends to other ports of the same host. Scripts of your own site
//! can use a console that is mounted in it. So give the console a host name of its own if you do not trust these.
//!
//! # Find records
//!
//! The URL contains the search, the conditions and the order, so you can bookmark a list:
//! `/records?type=issue&search=crash&where=priority&op=from&val=2`.
//!
//! **The search** finds words: "milk" finds "Oat milk". It looks in the first field with `words`, or else scans all fields.
//! You can also choose the start of a text that comes first in the key, an index or a filter. An index such as
//! `fields(project, words(title))` helps only if you add an "is" condition on `project`.
//!
//! **Conditions** apply to any field, or to a whole index. A record must meet all of them, and there can be 32.
//!
//! - A list matches "is" if one element does, and "is not" if none does.
//! - `None` is neither below nor above any value.
//! - For an index over several fields, write an array with the first ones: `[7, "bug"]`.
//!
//! **Sorting** needs an index or a filter without `words`. Records with `None` come first. The default order is that of the
//! keys, unless a condition applies to a whole index. To sort by a filter, the node reads all matching records for each
//! page.
//!
//! ## Scans
//!
//! The order and the conditions that have an index or a [filter](crate::docs::modelling) become one query, and the node
//! chooses the index. The first page shows its plan. The console checks the other conditions, and every "contains", in a
//! *scan*.
//!
//! On a stopped node, the console scans for each field but the first one of the key. It accepts one value or range of a
//! whole index, which must also give the order. It cannot sort by a filter, and sorting by an index leaves out the records
//! without a value in it.
//!
//! A scan compares decimal numbers by their first 15 digits. It pauses after about 10,000 records at the latest, until you
//! continue it.
//!
//! ## Download
//!
//! **Download** sends the whole result as JSON Lines, which `netabase import --type` reads. It reads page by page, so the
//! file is not a consistent snapshot.
//!
//! # Read a record
//!
//! The page of a record shows its fields, its last writes, and its references in both directions. Control characters and
//! invisible spaces appear as escapes, such as `\u202e`.
//!
//! # Change records
//!
//! In a form, Enter saves, and Shift+Enter begins a second line. A field that you do not touch keeps its exact value. You
//! cannot change a key, or edit a record that is not converted to the current version yet. Saving fails if the record has
//! changed since you opened the form. Among concurrent writes of an eventually consistent record, the last one wins as
//! usual.
//!
//! The console removes selected records one by one, and stops at the first failure. To remove all records of a query, use
//! `netabase rm-all`.

mod controls;
mod download;
mod edit;
mod filter;
mod filter_form;
mod guard;
mod inputs;
mod layout;
mod matcher;
mod model;
mod monitor;
mod overview;
mod probes;
mod query;
mod record;
mod records;
mod references;
mod remove;
mod routes;
mod schema;
mod trash;
mod values;

use std::fmt;

use data_encoding::HEXLOWER;

use self::monitor::Monitor;
pub use self::probes::probes;
pub use self::values::is_hidden;
use crate::entropy;
use crate::error::{Error, Result};
use crate::tools::Inspector;

const TOKEN_CHARS_MIN: usize = 16;

/// The options of a console. By default it only reads, needs a random token, and answers only under the names of the loopback
/// interface.
pub struct Console {
    inspector: Inspector,
    token: String,
    editing: bool,
    hosts: Vec<String>,
}

/// The state of all requests.
struct Shared {
    console: Console,
    monitor: Monitor,
}

impl Console {
    /// Creates a console with a random token.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the system provides no randomness.
    pub fn new(inspector: Inspector) -> Result<Self> {
        let secret: [u8; 32] =
            entropy::secret().ok_or_else(|| invalid_token("the system provides no randomness".into()))?;
        let hosts = ["localhost", "127.0.0.1", "[::1]"].map(str::to_owned).into();
        Ok(Console { inspector: inspector.readable(), token: HEXLOWER.encode(&secret[..16]), editing: false, hosts })
    }

    /// Returns the token. Open the console with `?token=…`, or enter it on its first page. Treat it like a password.
    #[must_use]
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Replaces the random token, so that it stays the same after a restart.
    ///
    /// # Errors
    /// [`Error::Configuration`] unless it has at least 16 characters, which are letters, digits, `-` or `_`.
    pub fn with_token(self, token: impl Into<String>) -> Result<Self> {
        let token = token.into();
        if token.len() < TOKEN_CHARS_MIN
            || !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        {
            return Err(invalid_token(format!("use at least {TOKEN_CHARS_MIN} random letters, digits, `-` or `_`")));
        }
        Ok(Console { token, ..self })
    }

    /// Sets whether users can create, change and remove records.
    #[must_use]
    pub fn editing(self, editing: bool) -> Self {
        Console { editing, ..self }
    }

    /// Also answers under this host name or IP address, with any port. Put a proxy with TLS in front of such a console.
    #[must_use]
    pub fn allow_host(mut self, host: impl Into<String>) -> Self {
        self.hosts.push(host.into());
        self
    }
}

fn invalid_token(reason: String) -> Error {
    Error::Configuration { option: "token", reason }
}

/// Returns the error for input that the console cannot use.
fn refused(reason: impl Into<String>) -> Error {
    Error::InvalidCall { call: "console", reason: reason.into() }
}

/// Omits the token.
impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").field("editing", &self.editing).field("hosts", &self.hosts).finish_non_exhaustive()
    }
}
