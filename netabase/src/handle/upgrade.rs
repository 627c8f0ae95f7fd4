//! The calls that maintain a cluster: schema upgrades, and the erasure of its history.

use super::{Answer, Netabase};
#[cfg(doc)]
use crate::Error;
use crate::machine::PlannedChange;
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Returns what the upgrade to this program adds, converts and erases, and the records that prevent it. Changes nothing.
    ///
    /// It works as soon as this node runs the new program. A change stays in the list after the switch, until all its records are converted.
    ///
    /// # Errors
    /// [`Error::NotAuthorized`] on a client, and [`Error::NoQuorum`].
    pub fn upgrade_plan(&self) -> Answer<Vec<PlannedChange>> {
        let node = self.origin.node("upgrade_plan");
        Answer::pending(async move { node?.planned_changes().await })
    }

    /// Checks that every record fits the schema of this program, and changes none. It also names a stuck record of an earlier upgrade.
    /// See [Try it first](crate::docs::migrations#try-it-first).
    ///
    /// Instead of correcting a record, you can roll out a corrected program under the same version number,
    /// for example without the unique index, one node at a time.
    /// Correct a `From` only in a trial, and finish that after the last node: the nodes cannot tell the two programs apart.
    ///
    /// After the switch, a corrected `From` must give the same results for all other records: some are converted already, and the unique values of
    /// the rest are reserved. To change those results, add another version.
    ///
    /// # Errors
    /// - [`Error::ConversionStuck`] names a record that prevents the upgrade.
    /// - [`Error::MigrationFailed`] names a migration step that has begun and failed.
    /// - [`Error::InvalidCall`] if a node still runs the old program.
    /// - [`Error::NotAuthorized`] on a client, and [`Error::NoQuorum`].
    pub fn check_upgrade(&self) -> Answer<()> {
        let node = self.origin.node("check_upgrade");
        Answer::pending(async move { node?.upgrade(false).await })
    }

    /// Ends a [trial](crate::Tuning::upgrade_trial), and returns when the new schema is in use. The old program cannot return
    /// after that. If a `ttl` may have changed, this also waits for the conversion of those records. It is safe to repeat the call.
    ///
    /// It also waits for the [migration steps](crate::Migrations).
    ///
    /// # Errors
    /// As for [`check_upgrade`](Self::check_upgrade). After [`Error::NoQuorum`] or [`Error::Timeout`], the upgrade may still finish.
    pub fn finish_upgrade(&self) -> Answer<()> {
        let node = self.origin.node("finish_upgrade");
        Answer::pending(async move { node?.upgrade(true).await })
    }

    /// Returns when all [migration steps](crate::Start::migrations) of this program are done, and local reads return their writes.
    ///
    /// This has no time limit: it also waits for the other nodes to run this program, and for the end of a trial. So a rollout must
    /// not wait for this call before it restarts the next node. A step that has failed is tried once more.
    ///
    /// # Errors
    /// - [`Error::MigrationFailed`] names a step that has failed, or a record that prevents the switch.
    /// - [`Error::Storage`] if the disk is full.
    /// - [`Error::NotAuthorized`] on a client, and [`Error::NoQuorum`] or [`Error::Timeout`] if no new attempt can be made.
    pub fn wait_for_migrations(&self) -> Answer<()> {
        let node = self.origin.node("wait_for_migrations");
        Answer::pending(async move { node?.wait_for_migrations().await })
    }

    /// Erases all values that were removed or replaced so far from the files of every node, and returns when that is done.
    /// See [Erase removed records](crate::docs::recovery#erase-removed-records) for what remains elsewhere.
    ///
    /// Reads and writes continue. A watch can no longer resume from before the call. The merged fields of removed records are erased,
    /// too, so a put of such a record stores a copy instead of undoing its removal.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`] names the nodes that are down, or not done after five minutes. They continue by themselves.
    ///   It also names the nodes on fjall, sled or a store in memory, whose files keep removed values.
    /// - [`Error::NotAuthorized`] on a client, and [`Error::NoQuorum`].
    pub fn forget_history(&self) -> Answer<()> {
        let node = self.origin.node("forget_history");
        Answer::pending(async move { node?.forget_history().await })
    }
}
