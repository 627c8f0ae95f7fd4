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
