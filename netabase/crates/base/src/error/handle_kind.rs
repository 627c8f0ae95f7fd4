//! The error of a call on the wrong kind of handle.

use super::Error;

/// The handles that have a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandleKind {
    /// Each handle except the files of a stopped node or of a `Store`.
    Running,
    InCluster,
    Node,
    NodeOfCluster,
    NodeOrFullCopy,
    Client,
    ClientWithCopy,
    ClientWithCopyOrSharedInvite,
    Device,
}

impl HandleKind {
    /// Returns the error for a `call` on any other handle.
    #[must_use]
    pub fn needed_by(self, call: &'static str) -> Error {
        let needed = match self {
            HandleKind::Running => {
                "a running node or a client. The directory of a stopped node is read-only: start the node, and connect with an \
                 invite. For tools, a `Store` is read-only, too: use its program, or turn it into a node with `netabase restore`"
            }
            HandleKind::InCluster => "a node or a client of a cluster: start without `private_network`",
            HandleKind::Node => "a node: call it on a handle from `start`",
            HandleKind::NodeOfCluster => {
                "a node of a cluster: call it on a handle from `start` without `private_network`"
            }
            HandleKind::NodeOrFullCopy => {
                "a node or a client with a full copy: call it on a node, or connect with `data_dir` and without `scoped`"
            }
            HandleKind::Client => "a client: connect to a running node with an invite",
            HandleKind::ClientWithCopy => "a client with a copy: connect with `data_dir`",
            HandleKind::ClientWithCopyOrSharedInvite => {
                "a client with a copy or a shared invite: no other handle needs a new invite, so remove the call"
            }
            HandleKind::Device => "a device: connect with `data_dir` and `scoped`",
        };
        Error::InvalidCall { call, reason: format!("this call needs {needed}") }
    }
}
