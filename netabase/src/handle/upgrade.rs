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
    /// [`Error::InvalidCall`] on a client, and [`Error::NoQuorum`].
    pub fn upgrade_plan(&self) -> Answer<Vec<PlannedChange>> {
        let node = self.origin.node("upgrade_plan");
        Answer::pending(async move { node?.upgrades().planned_changes().await })
    }

    /// Checks that every record fits the schema of this program, rehearses the migration steps, and changes no record. It also names a stuck record of an earlier upgrade.
    /// See [Try it first](crate::docs::migrations#try-it-first).
    ///
    /// ```rust,no_run
    /// use netabase::prelude::*;
    /// use netabase::Tuning;
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// struct User {
    ///     #[netabase(key)]               id: u64,
    ///     #[netabase(unique(since = 2))] email: String,
    /// }
    ///
    /// #[tokio::main]
    /// async fn main() -> netabase::Result<()> {
    ///     let trial = Tuning::default().upgrade_trial(true);
    ///     let db = Netabase::<User>::start().data_dir("users").tuning(trial).await?;
    ///     println!("{:#?}", db.upgrade_plan().await?);
    ///     db.check_upgrade().await?;  // names two users with the same email
    ///     db.finish_upgrade().await?; // the point of no return
    ///     db.shutdown().await
    /// }
    /// ```
    ///
    /// A test can run the check on real data: restore a backup into a temporary directory, start it in this way, and
    /// call `check_upgrade`.
    ///
    /// # During a trial
    /// - New record types cannot be written, and retired ones stay.
    /// - A default that shows the present time counts as a value, so a write with it fails with
    ///   `Error::UpgradePending`.
    /// - `netabase status` shows the new version as pending. `status().records` and `doctor` show a violating write
    ///   within about 30 seconds, and this call at once.
    ///
    /// # Records that prevent the switch
    /// A record prevents the switch if it duplicates a value of a new unique index, if a new reference of it leads
    /// nowhere, if your `From` panics for it or changes its key, or if it grows beyond a [limit](crate::docs::limits).
    /// The [plan](Self::upgrade_plan) counts these records, and names the first 100.
    ///
    /// All record types wait for them, so the old program can return. A `Store`, and a single node without a trial, refuse to start.
    ///
    /// Correct that record, or remove it. A cluster then continues by itself, and a trial when you finish it. A program with `from`
    /// and without `into` cannot write that type yet: correct the record with `netabase put`, which writes the old version.
    /// A new field cannot be set before the switch, so fill a new required reference or unique field in a
    /// [step](crate::Migrations).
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
    /// - [`Error::MigrationFailed`] names a migration step that has failed, in its rehearsal or after the switch.
    /// - [`Error::InvalidCall`] if a node still runs the old program.
    /// - [`Error::InvalidCall`] on a client, and [`Error::NoQuorum`].
    pub fn check_upgrade(&self) -> Answer<()> {
        let node = self.origin.node("check_upgrade");
        Answer::pending(async move { node?.upgrades().upgrade(false).await })
    }

    /// Ends a [trial](crate::Tuning::upgrade_trial), and returns when the new schema is in use. The old program cannot return
    /// after that. If a `ttl` may have changed, this also waits for the conversion of those records. It is safe to repeat the call.
    ///
    /// It also waits for the [migration steps](crate::Migrations).
    ///
    /// # The switch
    /// The following also holds for an upgrade without this call. The [guide](crate::docs::rollouts#during-a-schema-upgrade) has its
    /// steps.
    ///
    /// A `Store` has no trial, and `Store::open` returns after the conversion.
    /// Without a trial, each start of a single node waits for the switch, and then up to
    /// 2 s for the conversion. A client writes the old version for up to half a second after the switch, unless it calls `caught_up`.
    /// A new leader starts the check over.
    ///
    /// An expired record gives up its key and its unique values for all programs. So **the old `ttl` holds until the
    /// switch**, also throughout a trial. From then on, each record expires at the time that its new version gives it.
    ///
    /// # Queries during an upgrade
    /// Typed queries, watches and removals by query follow the schema of the program that asks, also for records that
    /// are not converted yet.
    ///
    /// Queries and records in JSON follow the version that the cluster writes, and a live query in JSON runs again after the switch.
    /// A watch in JSON reports no change for the switch. `netabase --dir` cannot run your `From`, so it shows and selects each record
    /// as it is stored.
    ///
    /// | The index | Until all records are converted |
    /// | --- | --- |
    /// | is unchanged or renamed | Queries read it as usual. |
    /// | keeps its name across a `From` | The first query on each node converts all records in memory, and compares their keys. Later queries compare only the records that were written since. |
    /// | is new, or turns out to have other keys | The node computes the keys in the same way, and keeps them in memory. Above [a limit](crate::docs::consensus#limits-of-an-upgrade), queries fail with `Error::IndexNotReady`, and live queries wait. `wait_for_index` waits until it is built. |
    ///
    /// - **A transaction** that queries a new index or one across a `From` conflicts with each write to the type, since any of them
    ///   could store other keys. It usually runs twice. Other writes wait briefly for its second run, and such transactions take
    ///   turns. These conflicts never fail the call. They stop when all records are converted. If your `From` changes no key of that
    ///   index, they already stop when the conversion starts.
    ///   So keep a trial short if you have many such transactions.
    /// - **A record for which `From` panics** keeps its old place in the index. A query that reaches it fails with `Error::Codec`.
    /// - **A page token** is valid in both programs. Across a `From`, the next page starts after the last record itself, like
    ///   `after(key)`. It fails if that record was removed.
    ///
    /// # A new client at an old node
    /// A node refuses a client with a record type that it lacks, so a new client with a new type needs one upgraded
    /// node first.
    ///
    /// A query on a new index fails with `Error::IndexNotReady`. With a `From`, such a client reads all records once to compare their
    /// keys, and makes one more request for each query. Its watches receive all changes of the type. If the keys differ, each query
    /// reads all records, and [some calls fail](crate::docs::consensus#limits-of-an-upgrade). That is why [the procedure](crate::docs::migrations) upgrades
    /// the nodes first.
    ///
    /// # An old client after the switch
    /// Suppose that the cluster has switched and stores `{ title: "Buy", due: 7 }`, and that a client lacks `due`:
    ///
    /// | The old client | Result |
    /// | --- | --- |
    /// | reads, queries or watches the record | it gets `{ title: "Buy" }` |
    /// | stores `{ title: "Sell" }`, also in a transaction | the cluster has `{ title: "Sell", due: 7 }`. The new constraints and the rules for clients apply to that record |
    /// | reads a retired field | it gets the default value. The cluster no longer stores what it writes there |
    /// | reads or replaces a record with a new variant | the call fails with `Error::Codec`, and so does each query on a changed or retired index. A watch reports that error, and continues. The client can count and remove the record |
    /// | removes a record, and stores it again | the new fields have their defaults |
    /// | writes to a retired type | the call fails |
    /// | queries an index that was changed or retired | the node keeps the old keys [in memory](crate::docs::consensus#limits-of-an-upgrade). A transaction with such a query conflicts with each write to the type |
    /// | queries a `filter` that the new program lacks | the call fails. So keep the attribute, or replace it by an index with the same name |
    /// | selects or sorts by a retired field | the call fails with `Error::Codec` once records have lost it. So does one with a retired computed index, which might read that field |
    ///
    /// Migration steps do not run for later writes. A query or a watch fails if it selects or sorts by a field that is
    /// no longer stored.
    ///
    /// A script can still write its old JSON: a new field gets its default, an old name counts as the new one, and a
    /// retired field is ignored, or refused if it has `moved_by`. Its put replaces the whole record, and so resets the
    /// new field. A patch keeps it.
    ///
    /// A put that keeps the newer fields costs as much as an update, and waits while other writers change the record without a pause.
    /// The fields that it keeps count for the size of a transaction. New fields of nested structs stay [with their
    /// elements](crate::docs::old_apps).
    ///
    /// # Errors
    /// As for [`check_upgrade`](Self::check_upgrade). After [`Error::NoQuorum`] or [`Error::Timeout`], the upgrade may still finish.
    pub fn finish_upgrade(&self) -> Answer<()> {
        let node = self.origin.node("finish_upgrade");
        Answer::pending(async move { node?.upgrades().upgrade(true).await })
    }

    /// Returns when all [migration steps](crate::Start::migrations) of this program are done, and local reads return their writes.
    ///
    /// This has no time limit: it also waits for the other nodes to run this program, and for the end of a trial. So a rollout must
    /// not wait for this call before it restarts the next node. A step that has failed is tried once more.
    ///
    /// # Errors
    /// - [`Error::MigrationFailed`] names a step that has failed, or a record that prevents the switch.
    /// - [`Error::Storage`] if the disk is full.
    /// - [`Error::InvalidCall`] on a client, and [`Error::NoQuorum`] or [`Error::Timeout`] if no new attempt can be made.
    pub fn wait_for_migrations(&self) -> Answer<()> {
        let node = self.origin.node("wait_for_migrations");
        Answer::pending(async move { node?.upgrades().wait_for_migrations().await })
    }

    /// Erases all values that were removed or replaced so far from the files of every node, and returns when that is done.
    /// See [Erase removed records](crate::docs::recovery#erase-removed-records) for what remains elsewhere.
    ///
    /// Reads and writes continue. A watch can no longer resume from before the call. The merged fields of removed records are erased,
    /// too, so `restore_record` then stores a copy instead of undoing a removal.
    ///
    /// A device that has changed such fields while it was offline gets that write back, and a retry uploads the erased values again.
    ///
    /// A watch that is not being read gets `Lagged`. A repeated call with an earlier request id is still not executed, but fails if
    /// it would return a value. If the node that got the call cannot erase, the call fails early, with the cause.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`] names the nodes that are down, or not done after five minutes. They continue by themselves.
    ///   It also names the nodes on fjall, sled or a store in memory, whose files keep removed values.
    /// - [`Error::InvalidCall`] on a client, and [`Error::NoQuorum`].
    pub fn forget_history(&self) -> Answer<()> {
        let node = self.origin.node("forget_history");
        Answer::pending(async move { node?.forget_history().await })
    }
}
