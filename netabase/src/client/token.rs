//! The token that identifies the user of a client, and the members that have accepted it.

use libp2p::PeerId;
use tokio::sync::watch;

use crate::cluster::client_message::{TokenHash, token_hash};
use crate::collections::HashSet;
use crate::command::OwnerId;

pub(super) struct Token(watch::Sender<State>);

struct State {
    text: String,
    hash: TokenHash,
    accepted_by: HashSet<PeerId>,
    /// The last token of which a member has named the user, and that user.
    named: Option<(TokenHash, OwnerId)>,
}

impl State {
    fn new(text: String) -> State {
        State { hash: token_hash(&text), text, accepted_by: HashSet::default(), named: None }
    }
}

impl Token {
    pub(super) fn new(text: String) -> Token {
        Token(watch::Sender::new(State::new(text)))
    }

    pub(super) fn text(&self) -> String {
        self.0.borrow().text.clone()
    }

    pub(super) fn hash(&self) -> TokenHash {
        self.0.borrow().hash
    }

    pub(super) fn set(&self, text: String) {
        if self.text() != text {
            self.0.send_modify(|state| *state = State { named: state.named, ..State::new(text) });
        }
    }

    /// Follows the answer to a greeting with this token, which may have been replaced since.
    pub(super) fn on_accepted(&self, member: PeerId, text: &str, user: Option<OwnerId>) {
        self.0.send_if_modified(|state| {
            // A guest may log in.
            if let Some(user) = user.filter(|_| !text.is_empty()) {
                state.named = Some((token_hash(text), user));
            }
            state.text == text && state.accepted_by.insert(member)
        });
    }

    /// Returns the user of the token before this one. An empty token is a logout, which any user may make.
    pub(super) fn user_before(&self, text: &str) -> Option<OwnerId> {
        let (hash, user) = self.0.borrow().named?;
        (!text.is_empty() && hash != token_hash(text)).then_some(user)
    }

    /// Resolves when a member has accepted the current token.
    pub(super) async fn accepted_by(&self, member: PeerId) {
        // Cannot fail, since `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|state| state.accepted_by.contains(&member)).await;
    }

    /// Resolves when the token has another hash.
    pub(super) async fn replaced(&self, hash: TokenHash) {
        let _ = self.0.subscribe().wait_for(|state| state.hash != hash).await;
    }

    /// Resolves when a member lacks the current token.
    pub(super) async fn new_for(&self, member: PeerId) {
        let _ = self.0.subscribe().wait_for(|state| !state.accepted_by.contains(&member)).await;
    }
}
