//! Opens a connection with the options of a page.

use std::cell::Cell;

use netabase::encryption::EncryptionKey;
use netabase::{Invite, Keypair, Netabase, Schema};
use wasm_bindgen::JsError;

use crate::failure::{coded, invalid};
use crate::undo_steps::UndoSteps;
use crate::{Connection, shared_until_ms};

/// Where a connection keeps its copy.
enum CopyPlace {
    File(String),
    Memory,
}

/// The options of `connect` in the npm package.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Settings {
    pub token: Option<String>,
    /// The name of the file with the copy.
    pub copy: Option<String>,
    pub is_scoped: bool,
    pub user: Option<String>,
    pub accepts_restored_cluster: bool,
    /// The invite that the page has passed, if its copy has kept another one.
    pub offered_invite: Option<String>,
    /// The key of a client without a copy.
    pub secret: Option<Vec<u8>>,
    pub encryption_key: Option<EncryptionKey>,
}

impl Settings {
    /// Sets the key of the copy. Only a current key can have a previous one.
    pub fn with_keys(self, current: Option<Vec<u8>>, previous: Option<Vec<u8>>) -> Result<Self, JsError> {
        let key =
            |bytes: Vec<u8>| <[u8; 32]>::try_from(bytes).map_err(|_| invalid("an encryption key must have 32 bytes"));
        let mut encryption_key = current.map(key).transpose()?.map(EncryptionKey::from);
        if let Some(previous) = previous.map(key).transpose()? {
            encryption_key = encryption_key.map(|key| key.previous_key(previous));
        }
        Ok(Settings { encryption_key, ..self })
    }
}

impl Connection {
    /// Connects to a cluster with this schema. With the name of a copy, keeps the eventually consistent records in the browser.
    ///
    /// # Errors
    /// Those of `Netabase::connect`.
    pub async fn open<S: Schema>(invite: &str, token: Option<String>, copy: Option<String>) -> Result<Self, JsError> {
        Self::open_with::<S>(invite, Settings { token, copy, ..Settings::default() }).await
    }

    #[doc(hidden)]
    pub async fn open_with<S: Schema>(invite: &str, settings: Settings) -> Result<Self, JsError> {
        let place = settings.copy.clone().map(CopyPlace::File);
        Self::connect::<S>(invite.parse().map_err(coded)?, place, settings).await
    }

    /// Connects with a copy that has no file.
    #[doc(hidden)]
    pub async fn open_in_memory<S: Schema>(invite: &str, settings: Settings) -> Result<Self, JsError> {
        Self::connect::<S>(invite.parse().map_err(coded)?, Some(CopyPlace::Memory), settings).await
    }

    /// Opens a stored copy for a page that has lost its invite.
    #[doc(hidden)]
    pub async fn open_without_invite<S: Schema>(settings: Settings) -> Result<Self, JsError> {
        let copy = settings.copy.clone().ok_or_else(|| invalid("only a stored copy opens without an invite"))?;
        let invite = match settings.encryption_key.clone() {
            Some(key) => Netabase::<S>::invite_of_encrypted_copy(&copy, key).await,
            None => Netabase::<S>::invite_of_copy(&copy).await,
        };
        Self::connect::<S>(invite.map_err(coded)?, Some(CopyPlace::File(copy)), settings).await
    }

    async fn connect<S: Schema>(kept: Invite, place: Option<CopyPlace>, settings: Settings) -> Result<Self, JsError> {
        // The copy refuses the invite of another cluster, which is better than writes that never arrive.
        let offered = settings.offered_invite.and_then(|invite| invite.parse::<Invite>().ok());
        let invite = offered.filter(|offered| !offered.is_for_same_cluster(&kept)).unwrap_or(kept);

        let shared_until_ms = Cell::new(shared_until_ms(&invite));
        let secret = settings.secret.filter(|_| !invite.is_shared());
        let mut connect = Netabase::<S>::connect(invite).token(settings.token.unwrap_or_default());
        if let Some(secret) = secret {
            connect = connect.identity(Keypair::ed25519_from_bytes(secret).map_err(invalid)?);
        }
        if let Some(place) = place {
            connect = match place {
                CopyPlace::File(name) => connect.data_dir(name),
                CopyPlace::Memory => connect.copy_in_memory(),
            };
            connect = if settings.is_scoped { connect.scoped() } else { connect };
            // Without a copy, the user only decides which tabs share a connection.
            if let Some(user) = settings.user {
                connect = connect.user(user);
            }
        }
        if let Some(key) = settings.encryption_key {
            connect = connect.encryption_key(key);
        }
        if settings.accepts_restored_cluster {
            connect = connect.accept_restored_cluster();
        }

        let db = connect.await.map_err(coded)?;
        Ok(Connection {
            records: db.json().map_err(coded)?,
            events: Box::new(move || db.events()),
            shared_until_ms,
            undo_steps: UndoSteps::default(),
        })
    }
}
