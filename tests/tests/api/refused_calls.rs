//! Each cause that ends a call, against each kind of call.
//!
//! The watch of a refused client once stayed silent, its calls waited for their timeout, and a removed node or a shutdown
//! blamed the disk. A slow transaction ran 64 times, and then blamed other writers.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netabase::coordination::{Lock, Sequence};
use netabase::testing::{Cluster, in_own_process, skew_clock};
use netabase::{Changes, ClientRules, Error, JsonQuery, Netabase, NetabaseSchema, Record, Result, Role, Tuning, Tx};
use netabase_tests::{Draft, HandleKind, Note, NoteV2, test_in_simulation, wait_until};
use tempfile::TempDir;
use tokio::sync::Notify;

test_in_simulation!(
    node and client:
    a_shutdown_interrupts_a_transaction,
    every_call_in_a_slow_transaction_names_the_time_limit
);

test_in_simulation!(
    every_call_of_a_client_names_its_refused_token,
    every_call_of_a_client_names_its_old_schema,
    every_call_of_a_node_names_why_it_has_stopped,
    a_transaction_names_the_limit_of_its_member
);

const HOUR: Duration = Duration::from_secs(3_600);
const ABOVE_THE_TIME_LIMIT: Duration = Duration::from_millis(5_200);

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Draft(Draft),
    Lock(Lock),
    Sequence(Sequence),
}

#[derive(NetabaseSchema)]
enum NextApp {
    Note(NoteV2),
    Draft(Draft),
    Lock(Lock),
    Sequence(Sequence),
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    ExpiredInvite,
    RevokedInvite,
    RefusedToken,
    Removed,
    ShutDown,
    OldSchema,
    TimeLimit,
}

impl Cause {
    fn is_named_by(self, error: &Error) -> bool {
        match (self, error) {
            (_, Error::Batch { source, .. }) => self.is_named_by(source),
            (Cause::ExpiredInvite, Error::NotAuthorized { reason }) => reason.contains("expired"),
            (Cause::RevokedInvite, Error::NotAuthorized { reason }) => reason.contains("revoked"),
            (Cause::RefusedToken, Error::NotAuthorized { reason }) => reason.contains("set_token"),
            (Cause::TimeLimit, Error::TransactionTooSlow { .. }) => error.to_string().contains("5s"),
            (Cause::Removed, Error::Removed)
            | (Cause::ShutDown, Error::ShutDown)
            | (Cause::OldSchema, Error::SchemaMismatch { .. }) => true,
            _ => false,
        }
    }

    /// Most clients of these tests have a timeout of an hour, so a call that waits for it fails here.
    async fn check<T>(self, name: &str, call: impl IntoFuture<Output = Result<T>>) {
        let returned = tokio::time::timeout(Duration::from_secs(30), call).await;
        let returned = returned.unwrap_or_else(|_| panic!("{self:?}: {name} is silent")).map(drop);
        assert!(returned.as_ref().is_err_and(|error| self.is_named_by(error)), "{self:?}: {name} returns {returned:?}");
    }

    async fn check_watch<R: Record>(self, mut changes: Changes<R>) {
        // A shutdown ends a watch without an error.
        let end = async { changes.next().await.ok_or(Error::ShutDown)? };
        self.check("a running watch", end).await;
        assert!(changes.next().await.is_none(), "{self:?}: the watch continues");
    }

    async fn check_writes(self, db: &Netabase<App>) {
        let json = async { db.json()?.remove_record("note", &1.into()).await };
        tokio::join!(
            self.check("put_record", db.put_record(Note::of(1))),
            self.check("put_records", db.put_records([Note::of(1)])),
            self.check("update_record", db.update_record::<Note>(1, |_| ())),
            self.check("a write with a request id", db.request_id([1; 16]).fingerprint("slow").put_record(Note::of(1))),
            self.check("a write in JSON", json),
            self.check("an eventually consistent write", db.put_record(Draft { id: 1 })),
            self.check("transaction", db.transaction(async |tx| tx.update_record::<Note>(1, |_| ()).await)),
            self.check("next_ids", db.next_ids("ids", 1)),
            self.check("lock", db.lock("job", "holder", HOUR)),
            self.check("a linearizable read", db.linearizable().get_record::<Note>(1)),
            self.check("watch", db.watch(Note::all())),
        );
    }

    async fn check_reads(self, db: &Netabase<App>) {
        tokio::join!(
            self.check("get_record", db.get_record::<Note>(1)),
            self.check("query", db.query(Note::all())),
            self.check("count", db.count(Note::all())),
            self.check("page", db.page(Note::all().limit(1), None)),
            self.check("stream", async { db.stream(Note::all()).next().await.transpose() }),
            self.check("a query in JSON", async { db.json()?.query("note", &JsonQuery::all()).await }),
            self.check("status", db.status()),
        );
    }
}

fn patient() -> Tuning {
    Tuning::default().request_timeout(HOUR)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_a_client_names_why_its_access_has_ended() -> Result<()> {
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
    }
    node.shutdown().await
}

/// These calls wait for their timeout, because the application may be renewing the token.
async fn every_call_of_a_client_names_its_refused_token() -> Result<()> {
    let is_valid = Arc::new(AtomicBool::new(true));
    let log_in = Arc::clone(&is_valid);
    let rules = ClientRules::<App, ()>::new(move |_| log_in.load(Ordering::Relaxed).then_some(()));
    let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
    let cluster =
        Cluster::<App>::start(1).tuning(tuning).client_rules(rules.allow_reads(|(): &(), _: &Note| true)).await?;
    let client = cluster.client().await?;
    let mut changes = client.watch(Note::all()).await?;
    is_valid.store(false, Ordering::Relaxed);
    Cause::RefusedToken.check("a running watch", async { changes.next().await.transpose() }).await;
    tokio::join!(Cause::RefusedToken.check_reads(&client), Cause::RefusedToken.check_writes(&client));

    cluster.node(0).put_record(Note::of(7)).await?;
    is_valid.store(true, Ordering::Relaxed);
    wait_until(async || client.status().await.is_ok()).await;
    assert_eq!(changes.next().await.expect("the watch continues")?.key().0, 7);
    cluster.shutdown().await
}

async fn every_call_of_a_client_names_its_old_schema() -> Result<()> {
    let mut cluster = Cluster::<App>::start(1).tuning(patient()).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    let client = cluster.client().await?;
    let changes = client.watch(Note::all()).await?;
    cluster.change_schema::<NextApp>()?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    Cause::OldSchema.check_watch(changes).await;
    Cause::OldSchema.check_reads(&client).await;
    Cause::OldSchema.check_writes(&client).await;
    cluster.shutdown().await
}

async fn every_call_of_a_node_names_why_it_has_stopped() -> Result<()> {
    let mut cluster = Cluster::<App>::start(1).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    let learner = cluster.join(0, Role::Learner).await?;
    cluster.converged().await?;
    let (first, removed) = (cluster.node(0), cluster.node(learner));

    let (notes, drafts) = (removed.watch(Note::all()).await?, removed.watch(Draft::all()).await?);
    first.remove_member(removed.peer_id()).await?;
    tokio::join!(Cause::Removed.check_watch(notes), Cause::Removed.check_watch(drafts));
    wait_until(async || removed.failure().is_some() && removed.put_record(Draft { id: 1 }).await.is_err()).await;
    // Its records stay readable.
    Cause::Removed.check_writes(&removed).await;

    let changes = first.watch(Note::all()).await?;
    first.clone().shutdown().await?;
    Cause::ShutDown.check_watch(changes).await;
    Cause::ShutDown.check_reads(&first).await;
    Cause::ShutDown.check_writes(&first).await;
    Ok(())
}

async fn every_call_in_a_slow_transaction_names_the_time_limit(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let slow = async |tx: Tx<App>, call: &str| {
        tx.get_record::<Note>(1).await?;
        tokio::time::sleep(ABOVE_THE_TIME_LIMIT).await;
        match call {
            "get_record" => tx.get_record::<Note>(2).await.map(drop),
            "query" => tx.query(Note::all()).await.map(drop),
            "next_ids" => tx.next_ids("ids", 1).await.map(drop),
            _ => tx.put_record(Note::of(1)),
        }
    };
    let check = |call| Cause::TimeLimit.check(call, db.transaction(move |tx| slow(tx, call)));
    let once = db.request_id([1; 16]).fingerprint("slow");
    tokio::join!(
        check("get_record"),
        check("query"),
        check("next_ids"),
        check("put_record"),
        Cause::TimeLimit.check("a transaction with a request id", once.transaction(|tx| slow(tx, "put_record"))),
    );
    cluster.shutdown().await
}

/// A node can commit after such a closure, since it still has the view. Only real time passes while a thread is blocked.
#[tokio::test(flavor = "multi_thread")]
async fn a_closure_that_blocks_on_a_client_names_the_time_limit() -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = cluster.client().await?;
    db.put_record(Note::of(9)).await?;

    let block = |note: &mut Note| {
        let sleep = || tokio::runtime::Handle::current().block_on(tokio::time::sleep(ABOVE_THE_TIME_LIMIT));
        tokio::task::block_in_place(sleep);
        note.text.clear();
    };
    let update = tokio::spawn(db.update_record::<Note>(9, block));
    Cause::TimeLimit.check("a closure that blocks", async { update.await.expect("it does not panic") }).await;
    cluster.shutdown().await
}

async fn a_shutdown_interrupts_a_transaction(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let (db, has_read) = (handle_kind.of(&cluster).await?, Notify::new());
    let transaction = db.transaction(async |tx| {
        tx.get_record::<Note>(1).await?;
        has_read.notify_one();
        pending::<Result<()>>().await
    });
    let shutdown = async {
        has_read.notified().await;
        db.clone().shutdown().await
    };
    tokio::join!(Cause::ShutDown.check("a running transaction", transaction), shutdown).1
}

/// Regression test: a member without room for another transaction caused conflicts, so the call blamed other writers.
async fn a_transaction_names_the_limit_of_its_member() -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = cluster.client().await?;
    let (refused, mut errors) = tokio::sync::mpsc::channel(1);
    let inner = async |tx: Tx<App>| {
        tx.get_record::<Note>(1).await?;
        pending::<Result<()>>().await
    };
    // Nested transactions do not wait for a place on the client.
    let outer = db.transaction(async |_| {
        let one = async || drop(refused.send(db.transaction(inner).await).await);
        futures::future::join_all((0..65).map(|_| one())).await;
        Ok(())
    });
    tokio::select! {
        biased;
        _ = outer => panic!("64 transactions never end"),
        refused = tokio::time::timeout(Duration::from_secs(30), errors.recv()) => {
            assert!(matches!(refused, Ok(Some(Err(Error::Overloaded { limit: 64, .. })))), "{refused:?}");
        }
    }
    cluster.shutdown().await
}
