//! References, cascades of any size, and removals by query.

use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Change, Error, NetabaseSchema, Record as _, Result, StoreKind};
use netabase_tests::tracker::{Issue, Project, Tracker, User};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};

use super::{ids, issue, tracker};

test_in_simulation!(node and client:
    a_large_cascade_never_shows_a_missing_record,
    a_long_chain_and_a_large_cycle_are_removed,
    a_transaction_removes_a_small_cascade_at_once_and_refuses_a_large_one,
    a_refusal_counts_as_a_read_of_its_cause,
    a_removal_spares_records_that_leave_the_query,
    a_cascade_counts_as_a_read_of_its_records,
    a_refused_removal_keeps_its_large_cascade,
);

async fn a_large_cascade_never_shows_a_missing_record(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    // Issue 0 has most of the others as children, so its own cascade is too large as well.
    db.import_records(
        (0..700).map(|id| Issue { parent: (id > 100).then_some(0), ..issue(id, 1 + u64::from(id == 50)) }),
    )
    .await?;
    let mut changes = db.watch(Issue::all()).await?;
    let once = db.request_id(*b"remove project 1");
    assert!(once.remove_record::<Project>(1).await?.existed());
    assert!(once.remove_record::<Project>(1).await?.existed(), "a repetition returns the first outcome");
    assert_eq!(ids(&db.query(Issue::all()).await?), [50]);
    let mut removed = Vec::new();
    while removed.len() < 699 {
        let Change::Remove { key, .. } = changes.next().await.expect("the node runs")? else { panic!("a put") };
        removed.push(key.0);
    }
    let position = |id| removed.iter().position(|removed| *removed == id).expect("it was removed");
    assert!((101..700).all(|child| position(child) < position(0)), "children go before their parent");
    cluster.shutdown().await
}

async fn a_long_chain_and_a_large_cycle_are_removed(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    for parent_of_first in [0, 269] {
        db.import_records((0..270_u64).map(|id| Issue { parent: id.checked_sub(1), ..issue(id, 1) })).await?;
        db.put_record(Issue { parent: Some(parent_of_first), ..issue(0, 1) }).await?;
        assert!(db.remove_record::<Issue>(0).await?.existed());
        assert_eq!(db.count(Issue::all()).await?, 0);
    }
    cluster.shutdown().await
}

async fn a_transaction_removes_a_small_cascade_at_once_and_refuses_a_large_one(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records((1..=300).map(|id| issue(id, 1 + id % 2))).await?;
    let both = db.transaction(async |tx| tx.remove_records(Project::all()).await).await;
    assert!(matches!(both, Err(Error::CascadeTooLarge { .. })), "{both:?}");
    let one = db.transaction(async |tx| {
        tx.remove_record::<Project>(1)?;
        tx.count(Issue::all()).await
    });
    assert_eq!((one.await?.1, db.count(Issue::all()).await?), (150, 150));
    cluster.shutdown().await
}

async fn a_refusal_counts_as_a_read_of_its_cause(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let user = User { id: 1, tenant: 0, email: String::new() };
    let is_assigned = db.transaction(async |tx| {
        let is_assigned = tx.put_record(Issue { assignee: Some(1), ..issue(1, 1) }).is_ok();
        tx.put_record(issue(2, 1))?;
        // A client learns of the refusal with this read.
        tx.get_record::<Project>(1).await?;
        db.put_record(user.clone()).await?;
        Ok(is_assigned)
    });
    assert!(is_assigned.await?.1, "the user existed at the commit");
    let is_removed = db.transaction(async |tx| {
        let is_removed = tx.remove_record::<User>(1).is_ok();
        tx.put_record(issue(2, 1))?;
        tx.get_record::<Project>(1).await?;
        db.remove_record::<Issue>(1).await?;
        Ok(is_removed)
    });
    assert!(is_removed.await?.1, "no issue was assigned at the commit");
    cluster.shutdown().await
}

async fn a_removal_spares_records_that_leave_the_query(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.import_records((0..200).map(|id| issue(id, 1))).await?;
    let rescue = async {
        let mut rescued = Vec::new();
        for id in (0..200).step_by(16) {
            rescued.extend(db.update_record::<Issue>(id, |issue| issue.priority = 1).await?.map(|_| id));
        }
        Ok::<_, Error>(rescued)
    };
    let (rescued, removed) = tokio::join!(biased; rescue, db.remove_records(Issue::by_priority(0)));
    let rescued = rescued?;
    assert!(!rescued.is_empty());
    assert_eq!((removed?, ids(&db.query(Issue::all()).await?)), (200 - rescued.len() as u64, rescued.clone()));
    db.put_records((200..300).map(|id| issue(id, 2))).await?;
    assert_eq!(db.remove_records(Issue::by_project(2).reverse().limit(70)).await?, 70);
    assert_eq!(ids(&db.query(Issue::by_project(2)).await?), Vec::from_iter(200..230));
    cluster.shutdown().await
}

async fn a_cascade_counts_as_a_read_of_its_records(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records([issue(1, 1), Issue { parent: Some(1), ..issue(2, 2) }]).await?;
    let is_gone = db.transaction(async |tx| {
        tx.remove_record::<Project>(1)?;
        let is_gone = tx.get_record::<Issue>(2).await?.is_none();
        if is_gone {
            db.put_record(issue(1, 2)).await?;
        }
        Ok(is_gone)
    });
    assert_eq!((is_gone.await?.1, db.count(Issue::all()).await?), (false, 2));
    cluster.shutdown().await
}

async fn a_refused_removal_keeps_its_large_cascade(kind: HandleKind) -> Result<()> {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    struct Mail {
        #[netabase(key)]
        id: u64,
        #[netabase(references(User, cascade))]
        user: u64,
    }
    #[derive(NetabaseSchema)]
    enum Office {
        Project(Project),
        User(User),
        Issue(Issue),
        Mail(Mail),
    }

    let cluster = Cluster::<Office>::start(1).await?;
    let db = kind.of(&cluster).await?;
    db.put_record(Project { id: 1 }).await?;
    db.put_record(User { id: 1, tenant: 0, email: String::new() }).await?;
    db.put_record(Issue { assignee: Some(1), ..issue(1, 1) }).await?;
    db.put_records((0..300).map(|id| Mail { id, user: 1 })).await?;
    assert!(matches!(db.remove_record::<User>(1).await, Err(Error::StillReferenced { .. })));
    assert_eq!(db.count(Mail::all()).await?, 300);
    cluster.shutdown().await
}

#[test]
fn a_store_checks_references_and_removes_at_any_size() -> Result<()> {
    let store = Store::<Tracker>::open("", StoreKind::Memory)?;
    assert!(matches!(store.put_record(issue(1, 1)), Err(Error::MissingReference { .. })));
    let project = store.create_record(Project { id: 0 })?.id;
    store.put_records((1..=5_000).map(|id| Issue { priority: (id % 10 == 0).into(), ..issue(id, project) }))?;
    assert_eq!(store.remove_records(Issue::by_priority(0))?, 4_500);
    assert_eq!(store.count_by(Issue::by_project(..))?, [(project, 500)]);
    store.remove_record::<Project>(project)?;
    assert_eq!((store.first(Issue::all())?, store.verify()?.records), (None, 0));
    Ok(())
}

#[test]
fn a_schema_without_the_target_is_refused() {
    let error = Store::<Issue>::open("", StoreKind::Memory).unwrap_err().to_string();
    assert!(error.contains("`project` of `issue` refers to `project`, which is not in the schema"), "{error}");
}

#[test]
fn a_reference_can_be_added_to_stored_records() {
    mod before {
        use super::*;

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        pub(super) struct Task {
            #[netabase(key)]
            pub(super) id: u64,
            pub(super) next: Option<u64>,
        }
    }
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    struct Task {
        #[netabase(key)]
        id: u64,
        #[netabase(references(Self, since = 2))]
        next: Option<u64>,
    }

    netabase::testing::Simulation::seeds(1).run(async |_| -> Result<()> {
        let mut cluster = Cluster::<before::Task>::start(1).await?;
        cluster.node(0).put_records([(1, 2), (2, 3)].map(|(id, next)| before::Task { id, next: Some(next) })).await?;
        cluster.stop(0).await?;
        cluster.change_schema::<Task>()?;
        let refused = cluster.restart(0).await.unwrap_err().to_string();
        assert!(refused.contains("its `next` refers to a record that does not exist"), "{refused}");

        let old = netabase_tests::deploy::<before::Task>(&mut cluster, 0).await?;
        old.put_record(before::Task { id: 2, next: None }).await?;
        let db = netabase_tests::deploy::<Task>(&mut cluster, 0).await?;
        assert!(matches!(db.remove_record::<Task>(2).await, Err(Error::StillReferenced { .. })));
        cluster.shutdown().await
    });
}
