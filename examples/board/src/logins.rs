//! The login of this demo: a name and a password are exchanged for a random token, which expires.
//!
//! Do not copy it into an application. It keeps the passwords in memory without hashing them, does not limit attempts, and works
//! only because all nodes run in one process. Use your own login, and verify its signed token in `ClientRules::new`.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use netabase::NetworkKey;

const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);
const NAME_BYTES_MAX: usize = 20;

/// A user with a valid token.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) name: String,
}

#[derive(Default)]
pub(crate) struct Logins(Mutex<Accounts>);

#[derive(Default)]
struct Accounts {
    passwords: HashMap<String, String>,
    /// The user of each token, and when the token expires.
    tokens: HashMap<String, (User, Instant)>,
}

impl Logins {
    /// Returns a new token, or the reason for the user. A new name creates an account with this password.
    pub(crate) fn log_in(&self, name: &str, password: &str) -> Result<String, &'static str> {
        // A name becomes part of the names of boards, and of the file in the browser.
        let is_plain = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
        if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) || password.is_empty() {
            return Err("Enter a name of up to 20 small letters and digits, and a password.");
        }
        // Only a source of 256 random bits here.
        let token = NetworkKey::generate().map_err(|_| "The server has no random numbers: try again.")?.to_string();
        let (mut accounts, now) = (self.accounts(), Instant::now());
        if accounts.passwords.entry(name.to_owned()).or_insert_with(|| password.to_owned()) != password {
            return Err("This name has another password: try again, or choose a new name.");
        }
        accounts.tokens.retain(|_, (_, expiry)| now < *expiry);
        accounts.tokens.insert(token.clone(), (User { name: name.to_owned() }, now + TOKEN_LIFETIME));
        Ok(token)
    }

    pub(crate) fn log_out(&self, token: &str) {
        self.accounts().tokens.remove(token);
    }

    /// Returns the user, if the token is valid.
    pub(crate) fn user(&self, token: &str) -> Option<User> {
        self.accounts().tokens.get(token).filter(|(_, expiry)| Instant::now() < *expiry).map(|(user, _)| user.clone())
    }

    fn accounts(&self) -> MutexGuard<'_, Accounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
