//! A single node drops a changed record type without records. It never drops one whose records are only in its log, on another
//! node or in a copy. Most runs end with a crash, as after Ctrl-C.

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{Result, Schema};
use netabase_tests::{record, test_in_simulation};
use serde::{Deserialize, Serialize};

test_in_simulation!(
    each_kind_of_change_keeps_the_other_records,
    a_record_in_the_log_prevents_the_change,
    a_refusal_names_only_the_types_with_records,
    a_retired_name_is_free_and_has_no_history,
    a_cluster_refuses_the_change_and_advises_no_deletion,
    an_eventual_type_is_never_dropped,
    a_short_run_converts_its_records,
);

const START_OVER: &str = "to start over. That erases all records";

record!(User(name = "user") {});
record!(AgedUser(name = "user") { #[netabase(since = 2)] age: u8 });
record!(TidyUser(name = "user", version = 2, oldest) { age: u8 });
record!(EventualLogin(name = "login", consistency = "eventual") {});

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Login {
    #[netabase(key)]
    token: [u8; 8],
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "login")]
struct NumberedLogin {
    #[netabase(key, generated)]
    id: u64,
}

macro_rules! schema {
    ($name:ident: $user:ty, $(#[$attribute:meta])? $login:ty) => {
        #[derive(NetabaseSchema)]
        enum $name { User($user), $(#[$attribute])? Login($login) }
    };
}

schema!(First: User, Login);
schema!(OtherKey: User, NumberedLogin);
schema!(Retiring: User, #[netabase(retired)] Login);
schema!(Eventual: User, EventualLogin);
schema!(BothChanged: TidyUser, NumberedLogin);

const LOGIN: Login = Login { token: *b"password" };

async fn run<T: Schema>(cluster: &mut Cluster<impl Schema>) -> Result<Netabase<T>> {
    if cluster.is_running(0) {
        cluster.crash(0).await;
    }
    cluster.change_schema::<T>()?;
    cluster.restart(0).await?;
    Ok(cluster.node_with(0))
}

async fn refusal<T: Schema>(cluster: &mut Cluster<impl Schema>) -> String {
    match run::<T>(cluster).await {
        Err(error @ Error::SchemaMismatch { .. }) => error.to_string(),
        other => panic!("not refused for its schema: {:?}", other.map(drop)),
    }
}

async fn each_kind_of_change_keeps_the_other_records() -> Result<()> {
    let mut cluster = Cluster::<BothChanged>::start(1).await?;
    run::<First>(&mut cluster).await?.put_record(User { id: 1 }).await?;
    run::<OtherKey>(&mut cluster).await?.put_record(User { id: 2 }).await?;
    run::<User>(&mut cluster).await?.put_record(User { id: 3 }).await?;

    // The replay of this transaction reads the type that changes.
    let db = run::<First>(&mut cluster).await?;
    db.transaction(async |tx| tx.put_record(User { id: 4 + tx.count(Login::all()).await? })).await?;
    let db = run::<Eventual>(&mut cluster).await?;
    db.put_record(EventualLogin { id: 1 }).await?;
    assert!(db.watch(User::all()).from_round(1).await.is_ok(), "the history of the users stays");

    let joined = cluster.join(0, Role::Voter).await?;
    cluster.converged().await?;
    assert_eq!(cluster.node_with::<Eventual>(joined).query(User::all()).await?, [1, 2, 3, 4].map(|id| User { id }));
    cluster.shutdown().await
}

async fn a_record_in_the_log_prevents_the_change() -> Result<()> {
    let mut cluster = Cluster::<First>::start(1).await?;
    cluster.node(0).put_record(LOGIN).await?;
    assert!(refusal::<OtherKey>(&mut cluster).await.ends_with(START_OVER));
    assert!(refusal::<User>(&mut cluster).await.ends_with(START_OVER));
    assert_eq!(run::<First>(&mut cluster).await?.query(Login::all()).await?, [LOGIN]);
    cluster.shutdown().await
}

async fn a_refusal_names_only_the_types_with_records() -> Result<()> {
    let mut cluster = Cluster::<First>::start(1).await?;
    cluster.node(0).put_record(User { id: 1 }).await?;
    let error = refusal::<BothChanged>(&mut cluster).await;
    assert!(error.contains("`user`") && !error.contains("`login`") && error.ends_with(START_OVER), "{error}");
    Ok(())
}

async fn a_retired_name_is_free_and_has_no_history() -> Result<()> {
    let mut cluster = Cluster::<First>::start(1).await?;
    cluster.node(0).put_record(User { id: 1 }).await?;
    cluster.node(0).put_record(LOGIN).await?;
    run::<Retiring>(&mut cluster).await?;

    let db = run::<OtherKey>(&mut cluster).await?;
    db.create_record(NumberedLogin { id: 0 }).await?;
    assert_eq!(db.query(NumberedLogin::all()).await?, [NumberedLogin { id: 1 }]);

    // The log had a put that this program would read with another key.
    let joined = cluster.join(0, Role::Learner).await?;
    cluster.converged().await?;

    for db in [db, cluster.node_with(joined)] {
        let old_changes = db.watch(NumberedLogin::all()).from_round(1).await.map(drop);
        assert!(matches!(old_changes, Err(Error::Compacted { .. })), "{old_changes:?}");
        assert_eq!(db.json()?.history("login", None, 9).await?.len(), 1);

        let of_user = db.watch(User::all()).from_round(1).await?.next().await;
        assert!(matches!(of_user, Some(Ok(Change::Put { record: User { id: 1 }, .. }))), "{of_user:?}");
    }
    cluster.shutdown().await
}

async fn a_cluster_refuses_the_change_and_advises_no_deletion() -> Result<()> {
    for is_flushed in [false, true] {
        let mut cluster = Cluster::<First>::start(1).await?;
        cluster.join(0, Role::Learner).await?;
        if is_flushed {
            cluster.stop(0).await?;
        }
        assert!(!refusal::<OtherKey>(&mut cluster).await.contains(START_OVER));
    }
    Ok(())
}

async fn an_eventual_type_is_never_dropped() -> Result<()> {
    let mut cluster = Cluster::<Eventual>::start(1).await?;
    refusal::<First>(&mut cluster).await;
    refusal::<User>(&mut cluster).await;
    Ok(())
}

/// Regression: a tool exited before its conversion began, so a release without the old version could never start.
async fn a_short_run_converts_its_records() -> Result<()> {
    let mut cluster = Cluster::<User>::start(1).await?;
    cluster.node(0).put_records((0..300).map(|id| User { id })).await?;
    run::<AgedUser>(&mut cluster).await?;
    assert_eq!(run::<TidyUser>(&mut cluster).await?.count(TidyUser::all()).await?, 300);
    cluster.shutdown().await
}
