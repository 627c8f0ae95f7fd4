//! Each cause that ends the access of a handle, against each kind of call.
//!
//! The watch of a refused client once stayed silent, its calls waited for their timeout, and a removed node or a shutdown
//! blamed the disk.

use std::future::pending;
use std::time::Duration;

use netabase::testing::{Cluster, in_own_process, skew_clock};
use netabase::{Changes, Error, Netabase, NetabaseSchema, Record as _, RecordOf, Role, Schema, Tuning};
use netabase_tests::{HandleKind, Note, NoteV2, test_with_node_and_client, wait_until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::sync::Notify;

test_with_node_and_client!(a_shutdown_interrupts_a_transaction);

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    id: u64,
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Draft(Draft),
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    ExpiredInvite,
    RevokedInvite,
    Removed,
    ShutDown,
    OldSchema,
}

impl Cause {
    fn is_named_by(self, error: &Error) -> bool {
        match (self, error) {
            (_, Error::Batch { source, .. }) => self.is_named_by(source),
            (Cause::ExpiredInvite, Error::NotAuthorized { reason }) => reason.contains("expired"),
            (Cause::RevokedInvite, Error::NotAuthorized { reason }) => reason.contains("revoked"),
            (Cause::Removed, Error::Removed)
            | (Cause::ShutDown, Error::ShutDown)
            | (Cause::OldSchema, Error::SchemaMismatch { .. }) => true,
            _ => false,
        }
    }

    /// The clients of these tests have a timeout of an hour, so a call that waits for it fails here.
    async fn check<T>(self, name: &str, call: impl IntoFuture<Output = netabase::Result<T>>) {
        let returned = tokio::time::timeout(Duration::from_secs(20), call).await;
        let returned = returned.unwrap_or_else(|_| panic!("{self:?}: {name} is silent")).map(drop);
        assert!(returned.as_ref().is_err_and(|error| self.is_named_by(error)), "{self:?}: {name} returns {returned:?}");
    }

    async fn check_watch(self, mut changes: Changes<Note>) {
        // A shutdown ends a watch without an error.
        let end = async { changes.next().await.ok_or(Error::ShutDown)? };
        self.check("a running watch", end).await;
        assert!(changes.next().await.is_none(), "{self:?}: the watch continues");
    }

    async fn check_writes<S: Schema>(self, db: &Netabase<S>)
    where
        Note: RecordOf<S>,
    {
        self.check("put_record", db.put_record(Note::of(1))).await;
        self.check("put_records", db.put_records([Note::of(1)])).await;
        self.check("update_record", db.update_record::<Note>(1, |_| ())).await;
        self.check("transaction", db.transaction(async |tx| tx.update_record::<Note>(1, |_| ()).await)).await;
        self.check("a linearizable read", db.linearizable().get_record::<Note>(1)).await;
        self.check("watch", db.watch(Note::all())).await;
    }

    async fn check_reads<S: Schema>(self, db: &Netabase<S>)
    where
        Note: RecordOf<S>,
    {
        self.check("get_record", db.get_record::<Note>(1)).await;
        self.check("query", db.query(Note::all())).await;
        self.check("count", db.count(Note::all())).await;
        self.check("stream", async { db.stream(Note::all()).next().await.transpose() }).await;
        self.check("status", db.status()).await;
    }
}

fn patient() -> Tuning {
    Tuning::default().request_timeout(HOUR)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_a_client_names_why_its_access_has_ended() -> netabase::Result<()> {
    if !in_own_process() {
        return Ok(());
    }
    let directory = TempDir::new().expect("a temporary directory can be created");
    let node = Netabase::<App>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    for cause in [Cause::RevokedInvite, Cause::Removed, Cause::ShutDown, Cause::ExpiredInvite] {
        let invite = match cause {
            Cause::Removed => node.invite(Role::Client).await?,
            _ => node.shared_invite(Role::Client, HOUR).await?,
        };
        let client = Netabase::<App>::connect(invite.clone()).tuning(patient()).await?;
        let changes = client.watch(Note::all()).await?;
        let end_access = async {
            match cause {
                Cause::RevokedInvite => node.revoke(&invite).await?,
                Cause::Removed => node.remove_member(client.peer_id()).await?,
                Cause::ShutDown => client.clone().shutdown().await?,
                _ => skew_clock(2 * 3_600),
            }
            // The watch, which already waits at the member, must not report this.
            node.put_record(Note::of(1)).await
        };
        tokio::join!(cause.check_watch(changes), end_access).1?;
        cause.check_reads(&client).await;
        cause.check_writes(&client).await;
        cause.check("an eventually consistent write", client.put_record(Draft { id: 1 })).await;
    }
    node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_a_client_names_its_old_schema() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).tuning(patient()).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    let client = cluster.client().await?;
    let changes = client.watch(Note::all()).await?;
    cluster.change_schema::<NoteV2>()?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    Cause::OldSchema.check_watch(changes).await;
    Cause::OldSchema.check_reads(&client).await;
    Cause::OldSchema.check_writes(&client).await;
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_a_node_names_why_it_has_stopped() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    let learner = cluster.join(0, Role::Learner).await?;
    cluster.converged().await?;
    let (first, removed) = (cluster.node(0), cluster.node(learner));

    let changes = removed.watch(Note::all()).await?;
    first.remove_member(removed.peer_id()).await?;
    Cause::Removed.check_watch(changes).await;
    wait_until(async || removed.failure().is_some()).await;
    // Its records stay readable.
    Cause::Removed.check_writes(&removed).await;

    let changes = first.watch(Note::all()).await?;
    first.clone().shutdown().await?;
    Cause::ShutDown.check_watch(changes).await;
    Cause::ShutDown.check_reads(&first).await;
    Cause::ShutDown.check_writes(&first).await;
    Ok(())
}

async fn a_shutdown_interrupts_a_transaction(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let (db, has_read) = (handle_kind.of(&cluster).await?, Notify::new());
    let transaction = db.transaction(async |tx| {
        tx.get_record::<Note>(1).await?;
        has_read.notify_one();
        pending::<netabase::Result<()>>().await
    });
    let shutdown = async {
        has_read.notified().await;
        db.clone().shutdown().await
    };
    tokio::join!(Cause::ShutDown.check("a running transaction", transaction), shutdown).1
}
