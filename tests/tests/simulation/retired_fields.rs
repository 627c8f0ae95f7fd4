//! An old app reads a retired field as its default, and must not remove records because of that.

use netabase::testing::{Cluster, Device, Simulation};
use netabase_tests::{deploy, open_app, scoped, wait_until};

scoped!(Old() { #[netabase(index)] seen: u8, fax: u8, #[netabase(index)] edits: u8 });
scoped!(New() {
    #[netabase(index, retired = 2)] #[serde(skip)] seen: u8,
    #[netabase(retired = 2)] #[serde(skip)] fax: u8,
    #[netabase(index)] edits: u8,
});

fn is_refused<T>(result: netabase::Result<T>) -> bool {
    result.is_err_and(|error| error.to_string().contains("the field `seen`"))
}

#[test]
fn an_old_device_removes_nothing_by_a_default_after_an_edit() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let device = Device::default();
        let old = cluster.start_device(&device, "ada").await?;
        old.subscribe(1_u64).await?;
        old.put_record(Old { id: 1, seen: 9, fax: 9, edits: 0 }).await?;
        old.synced().await?;
        let mut watch = old.watch(Old::by_seen(..5)).await?;

        let node = deploy::<New>(&mut cluster, 0).await?;
        node.finish_upgrade().await?;
        node.update_record::<New>(1, |task| task.edits += 1).await?;
        wait_until(async || is_refused(old.count(Old::by_seen(0)).await)).await;
        assert!(is_refused(watch.next().await.unwrap()));

        for fax in 0..2 {
            assert!(is_refused(old.remove_records(Old::by_seen(..5)).await));
            old.update_record::<Old>(1, move |task| (task.edits, task.fax) = (task.edits + 1, fax)).await?;
            old.synced().await?;
        }
        assert_eq!(node.get_record::<New>(1).await?.map(|task| task.edits), Some(3));

        let second = open_app::<Old>(&cluster, &Device::default()).await?;
        for app in [&second, &cluster.client_with::<Old>().await?] {
            assert_eq!(app.get_record::<Old>(1).await?.map(|task| task.fax), Some(1));
            assert!(is_refused(app.remove_records(Old::by_seen(..5)).await));
        }
        assert_eq!(old.remove_records(Old::by_edits(3)).await?, 1);
        second.shutdown().await?;
        old.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn an_old_watch_by_a_retired_field_fails_after_the_switch() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let old = cluster.client().await?;
        let mut watch = old.watch(Old::by_seen(..5)).await?;

        deploy::<New>(&mut cluster, 0).await?;
        let next = tokio::time::timeout(std::time::Duration::from_secs(60), watch.next()).await.unwrap();
        assert!(next.unwrap().is_err_and(|error| error.to_string().contains("the field `seen`")));
        assert!(watch.next().await.is_none());
        cluster.shutdown().await
    });
}

#[test]
fn an_old_client_sets_a_retired_field_next_to_a_merged_one() {
    scoped!(WithFax() { fax: u8, #[netabase(merge)] calls: netabase::Counter });
    scoped!(WithoutFax() { #[netabase(retired = 2)] #[serde(skip)] fax: u8, #[netabase(merge)] calls: netabase::Counter });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<WithFax>::start(1).await?;
        let node = deploy::<WithoutFax>(&mut cluster, 0).await?;
        node.put_record(WithoutFax { id: 1, fax: 0, calls: Default::default() }).await?;

        let old = cluster.client_with::<WithFax>().await?;
        old.update_record::<WithFax>(1, |contact| contact.fax = 5).await?;
        assert_eq!(old.get_record::<WithFax>(1).await?.map(|contact| contact.fax), Some(5));
        cluster.shutdown().await
    });
}

#[test]
fn an_old_device_selects_by_a_retired_field_again_after_a_rollback() {
    scoped!(Before() { #[netabase(index)] seen: u8 });
    scoped!(After() { #[netabase(index, retired = 2)] #[serde(skip)] seen: u8, #[netabase(since = 2)] due: u8 });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Before>::start(3).await?;
        deploy::<After>(&mut cluster, 0).await?;
        let node = deploy::<After>(&mut cluster, 1).await?;
        cluster.stop(2).await?;
        node.put_record(After { id: 1, seen: 9, due: 7 }).await?;
        let old = open_app::<Before>(&cluster, &Device::default()).await?;
        wait_until(async || is_refused(old.count(Before::by_seen(9)).await)).await;

        node.put_record(After { id: 1, seen: 9, due: 0 }).await?;
        for host in 0..2 {
            deploy::<Before>(&mut cluster, host).await?;
        }
        wait_until(async || old.remove_records(Before::by_seen(9)).await.is_ok_and(|removed| removed == 1)).await;
        old.shutdown().await?;
        cluster.shutdown().await
    });
}
