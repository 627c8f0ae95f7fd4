//! The calls that the client server makes on its node for tools.

use std::io::Write;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use libp2p::PeerId;

use crate::cluster::tool_message::Health;
use crate::cluster::{Invite, Role, Round};
use crate::command::InviteHash;
use crate::error::Result;
use crate::machine::PlannedChange;
use crate::storage::archive::RandomAccessFile;

/// The calls that need the whole node.
pub(crate) trait ManagedNode: Send + Sync {
    fn health(&self) -> Result<Health>;
    /// Returns the problem and its remedy, if the check in the background has found damaged rows.
    fn damaged_rows(&self) -> Option<String>;
    fn invite(&self, role: Role, shared_for: Option<Duration>) -> LocalBoxFuture<'_, Result<Invite>>;
    fn revoke(&self, invite: InviteHash) -> LocalBoxFuture<'_, Result<()>>;
    fn remove_member(&self, member: PeerId) -> LocalBoxFuture<'_, Result<()>>;
    fn move_leader(&self, to: PeerId) -> LocalBoxFuture<'_, Result<()>>;
    fn upgrade(&self, finishes: bool) -> LocalBoxFuture<'_, Result<()>>;
    fn planned_changes(&self) -> LocalBoxFuture<'_, Result<Vec<PlannedChange>>>;
    fn forget_history(&self) -> LocalBoxFuture<'_, Result<()>>;
    fn backup_spool(&self) -> Option<Arc<dyn Spool>>;
    /// Returns the round of a new backup, and the function that writes it. With encrypted files, the admin must have chosen its encryption.
    fn begin_backup(&self, has_chosen: bool) -> LocalBoxFuture<'_, Result<(Round, WriteBackup)>>;
}

/// A temporary file for the part of a backup that its client has not read yet.
pub(crate) trait Spool: std::fmt::Debug + Send + Sync {
    fn file(&self) -> &RandomAccessFile;
    fn has_room(&self) -> bool;
}

pub(crate) type WriteBackup = Box<dyn FnOnce(&mut dyn Write) -> Result<(), String> + Send>;

/// Empty until the node has started, which is after its client server. Does not keep the node running.
pub(crate) type NodeSlot = Arc<OnceLock<Weak<dyn ManagedNode>>>;
