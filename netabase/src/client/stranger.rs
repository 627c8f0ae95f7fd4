//! Tells a running client that its cluster was restored or replaced. The new nodes do not know it, so they send no answer with that cause.

use std::sync::Arc;
use std::time::Duration;

use super::connection::ConnectionState;
use super::shared::Shared;
use crate::cluster::Invite;
use crate::error::Error;
use crate::tasks::time::Instant;

/// A member also closes connections for a moment while it has too many, or copies its records.
const SURE_TIME: Duration = Duration::from_secs(5);

/// Whether the nodes at the addresses of the members treat this client as a stranger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stranger {
    No,
    Perhaps {
        since: Instant,
    },
    /// Calls and watches fail, until a member accepts this client or the signs end.
    Yes,
}

impl Stranger {
    /// Call it after each search that has found no member.
    pub(super) fn update(&mut self, shared: &Shared) {
        let Some(reason) = shared.sign_of_other_cluster() else { return self.clear(shared) };
        match *self {
            Stranger::No => *self = Stranger::Perhaps { since: Instant::now() },
            Stranger::Perhaps { since } if since.elapsed() >= SURE_TIME => {
                let until_ms = shared.target().shared_until_ms;
                shared.refuse_calls(Arc::new(move || {
                    // The members also close the connections of an expired invite.
                    let expired = until_ms.and_then(|until_ms| Invite::check_expiry_now(until_ms).err());
                    expired.unwrap_or_else(|| Error::Network { reason: reason.clone().into() })
                }));
                *self = Stranger::Yes;
            }
            Stranger::Perhaps { .. } | Stranger::Yes => {}
        }
    }

    fn clear(&mut self, shared: &Shared) {
        if std::mem::replace(self, Stranger::No) == Stranger::Yes {
            shared.submitter().set_unavailable_error(None);
            shared.submitter().set_stall_error(None);
            shared.connection().change(&[ConnectionState::Refused], ConnectionState::Looking);
        }
    }
}
