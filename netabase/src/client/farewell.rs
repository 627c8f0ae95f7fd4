//! Frees what the members keep for a client that stops.

use std::sync::Mutex;
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p::PeerId;

use super::shared::Shared;
use crate::cluster::client_message::Close;
use crate::sync::lock;
use crate::tasks::time;

/// How long a client that stops waits until a member has received its last request.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
/// How long it waits for a member to end its backup.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Farewell {
    /// The member through which the session was opened.
    session_member: Mutex<Option<PeerId>>,
    /// Resolves when the member has ended the last backup of this client.
    backup_release: Mutex<Option<BoxFuture<'static, ()>>>,
}

impl Farewell {
    pub(super) fn on_session_opened(&self, member: PeerId) {
        *lock(&self.session_member) = Some(member);
    }

    #[cfg(feature = "tools")]
    pub(super) fn on_backup_released(&self, answer: BoxFuture<'static, ()>) {
        *lock(&self.backup_release) = Some(answer);
    }

    pub(super) async fn send(&self, shared: &Shared) {
        // Otherwise the cluster keeps the session until newer ones replace it.
        let session_member = lock(&self.session_member).take();
        if let Some(member) = session_member {
            let _ = shared.ask_peer(member, Close {}, None, CLOSE_TIMEOUT).await;
        }

        // The end of the connection would drop an unsent release, and the member would refuse other backups until this one expires.
        let backup_release = lock(&self.backup_release).take();
        if let Some(answer) = backup_release {
            let _ = time::timeout(RELEASE_TIMEOUT, answer).await;
        }
    }
}
