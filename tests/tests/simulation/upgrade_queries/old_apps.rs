//! Devices and copies run another version than their members.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Change, ClientRules, Error, Record, Schema, ScopeAccess, ScopeState};
use netabase_tests::{deploy, impl_from, next_change, record, wait_until};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::single_node;

/// Declares one version of the record type `task`, with further fields.
macro_rules! task {
    ($name:ident { $($fields:tt)* }) => {
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(name = "task", consistency = "eventual")]
        struct $name { #[netabase(key, scope)] team: u64, #[netabase(key)] id: u64, title: String, $($fields)* }
    };
}

task! { OldTask { legacy: u64 } }
task! { Task { #[netabase(retired = 2)] #[serde(skip)] legacy: u64, #[netabase(since = 2)] due: Option<u64> } }
task! { DueTask { legacy: u64, #[netabase(since = 2)] due: Option<u64> } }
task! { ColouredTask { legacy: u64, #[netabase(since = 2)] due: Option<u64>, #[netabase(since = 3)] colour: u8 } }

fn old_task(id: u64, title: &str) -> OldTask {
    OldTask { team: 1, id, title: title.into(), legacy: 7 }
}

async fn wait_for_count<R: Record + Schema + netabase::RecordOf<R>>(db: &Netabase<R>, count: u64) {
    wait_until(async || db.count(R::all()).await.is_ok_and(|found| found == count)).await;
}

/// Regression: the member refused the write, so it vanished from the device. In a trial, it hid the record from the old program.
#[test]
fn the_write_of_a_new_app_waits_for_the_switch() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<OldTask>().await?;
        let phone = cluster.start_device_with::<DueTask>(&Device::default(), "").await?;
        phone.subscribe(1_u64).await?;
        phone.put_record(DueTask { team: 1, id: 1, due: Some(9), ..DueTask::default() }).await?;
        phone.put_record(DueTask { team: 1, id: 2, ..DueTask::default() }).await?;
        wait_for_count(&cluster.node(0), 1).await;

        let db = deploy::<DueTask>(&mut cluster, 0).await?;
        sleep(Duration::from_secs(30)).await;
        assert_eq!((db.count(DueTask::all()).await?, phone.count(DueTask::all()).await?), (1, 2));

        db.finish_upgrade().await?;
        wait_for_count(&db, 2).await;
        assert!(phone.refused_writes::<DueTask>().await?.is_empty());
        cluster.shutdown().await
    });
}

/// Regression: a member with a new field refused all old apps.
#[test]
fn an_old_app_keeps_writing_and_leaves_the_new_field() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<OldTask>().await?;
        let device = Device::default();
        let phone = cluster.start_device(&device, "").await?;
        phone.subscribe(1_u64).await?;
        phone.put_record(old_task(1, "buy")).await?;
        wait_for_count(&cluster.node(0), 1).await;

        cluster.take_offline(&device);
        let db = deploy::<Task>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        db.update_record::<Task>((1, 1), |task| task.due = Some(9)).await?;
        sleep(Duration::from_secs(1)).await;
        phone.put_records([old_task(1, "sell"), old_task(2, "rest")]).await?;
        cluster.heal();

        wait_for_count(&db, 2).await;
        let task = db.get_record::<Task>((1, 1)).await?.expect("it exists");
        assert_eq!((&*task.title, task.due), ("sell", Some(9)));
        cluster.shutdown().await
    });
}

/// Regression: a record vanished from an old app when it got a value in a new field.
#[test]
fn an_old_app_reads_and_changes_a_record_with_a_new_field() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<DueTask>::start(1).await?;
        let db = cluster.node(0);
        let due_task = |id, title: &str| DueTask { team: 1, id, title: title.into(), legacy: 7, due: Some(9) };
        db.put_records([due_task(1, "buy"), due_task(2, "buy"), due_task(3, "buy")]).await?;
        let device = Device::default();
        let phone = cluster.start_device_with::<OldTask>(&device, "").await?;
        phone.subscribe(1_u64).await?;
        wait_for_count(&phone, 3).await;

        let mut changes = phone.watch(OldTask::all()).await?;
        phone.update_record::<OldTask>((1, 1), |task| task.title = "sell".into()).await?;
        wait_until(async || db.get_record((1, 1)).await.is_ok_and(|task| task == Some(due_task(1, "sell")))).await;
        db.put_record(due_task(4, "rest")).await?;
        let mut shown = Vec::new();
        while shown.last() != Some(&Some(old_task(4, "rest"))) {
            shown.push(match next_change(&mut changes).await? {
                Change::Put { record, .. } => Some(record),
                Change::Remove { .. } => None,
            });
        }
        assert!(!shown.contains(&None), "the record must stay during its upload: {shown:?}");

        // The app is updated before it has sent this write.
        cluster.take_offline(&device);
        phone.put_record(old_task(2, "lend")).await?;
        phone.shutdown().await?;
        let phone = cluster.start_device_with::<DueTask>(&device, "").await?;
        let expected = [due_task(1, "sell"), due_task(2, "lend"), due_task(3, "buy"), due_task(4, "rest")];
        assert_eq!(phone.query(DueTask::all()).await?, expected);

        cluster.heal();
        wait_until(async || db.query(DueTask::all()).await.is_ok_and(|tasks| tasks == expected)).await;
        cluster.shutdown().await
    });
}

/// Regression: both writes reset `due`.
#[test]
fn the_unsent_and_refused_writes_of_an_old_app_keep_a_field_that_its_update_has() {
    Simulation::seeds(1).run(async |_| {
        let rules = ClientRules::new(|token: &str| Some(token == "admin"))
            .allow_scopes(|_: &bool, _: &u64, _: &_| Ok(ScopeAccess::Write))
            .allow_writes(|is_admin: &bool, _, _: Option<&ColouredTask>| *is_admin);
        let mut cluster = Cluster::<ColouredTask>::start(1).client_rules(rules).await?;
        let db = cluster.node(0);
        let task =
            |id, title: &str| ColouredTask { team: 1, id, title: title.into(), legacy: 7, due: Some(9), colour: 3 };
        db.put_records([task(1, "buy"), task(2, "buy")]).await?;

        let device = Device::default();
        let phone = cluster.start_device_with::<OldTask>(&device, "guest").await?;
        phone.subscribe(1_u64).await?;
        wait_for_count(&phone, 2).await;
        phone.put_record(old_task(1, "refused")).await?;
        wait_until(async || phone.refused_writes::<OldTask>().await.is_ok_and(|writes| writes.len() == 1)).await;
        cluster.take_offline(&device);
        phone.put_record(old_task(2, "unsent")).await?;
        phone.shutdown().await?;

        cluster.heal();
        let phone = cluster.start_device_with::<DueTask>(&device, "admin").await?;
        wait_for_count(&phone, 2).await;
        phone.retry_refused_write(phone.refused_writes::<DueTask>().await?[0].id).await?;
        wait_until(async || phone.scopes::<u64>().await.is_ok_and(|it| it[0].unsent == 0)).await;
        assert_eq!(db.query(ColouredTask::all()).await?, [task(1, "refused"), task(2, "unsent")]);
        cluster.shutdown().await
    });
}

/// Regression: the scope was `Synced` without the record.
#[test]
fn an_old_app_at_an_old_member_reports_the_records_that_it_lacks() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<OldTask>::start(3).await?;
        cluster.change_schema::<DueTask>()?;
        cluster.stop(0).await?;
        cluster.restart(0).await?;
        let db = cluster.node_with::<DueTask>(0);
        db.put_record(DueTask { team: 1, id: 1, due: Some(9), ..DueTask::default() }).await?;
        for host in [1, 2] {
            wait_until(async || cluster.node(host).status().await.is_ok_and(|it| it.unread_records == 1)).await;
        }
        cluster.stop(0).await?;

        let phone = cluster.start_device_with::<OldTask>(&Device::default(), "").await?;
        phone.subscribe(1_u64).await?;
        let state = async || phone.scopes::<u64>().await.expect("the device runs").remove(0).state;
        wait_until(async || matches!(state().await, ScopeState::Blocked { reason } if reason.contains("update"))).await;

        for host in [1, 2] {
            cluster.stop(host).await?;
            cluster.restart(host).await?;
        }
        wait_until(async || state().await == ScopeState::Synced).await;
        assert_eq!(phone.count(OldTask::all()).await?, 1);
        cluster.shutdown().await
    });
}

/// Regression: a change to an agreed type, such as that of the rights, ended the sync of all old apps.
#[test]
fn an_old_app_keeps_its_scopes_after_the_switch_of_an_agreed_type() {
    record!(OldRight(name = "right") {});
    record!(Right(version = 2, from = OldRight) { is_admin: bool });
    impl_from!(OldRight => Right, |OldRight { id }| Right { id, is_admin: false });

    #[derive(NetabaseSchema)]
    enum Old {
        Task(OldTask),
        Right(OldRight),
    }

    #[derive(NetabaseSchema)]
    enum New {
        Task(OldTask),
        Right(Right),
    }

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Old>().await?;
        let device = Device::default();
        let phone = cluster.start_device(&device, "").await?;
        phone.subscribe(1_u64).await?;
        let has_state = async |state| phone.scopes::<u64>().await.is_ok_and(|scopes| scopes[0].state == state);

        let db = deploy::<New>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        db.put_record(Right { id: 1, is_admin: true }).await?;
        wait_until(async || phone.count(OldRight::all()).await.is_err()).await;
        let read = phone.get_record::<OldRight>(1).await.map(drop);
        for refused in [read, phone.put_record(OldRight { id: 1 }).await.map(drop)] {
            assert!(matches!(refused, Err(Error::SchemaMismatch { .. })), "{refused:?}");
        }

        phone.put_record(old_task(1, "buy")).await?;
        wait_until(async || has_state(ScopeState::Synced).await).await;
        assert_eq!(db.count(OldTask::all()).await?, 1);

        cluster.take_offline(&device);
        wait_until(async || has_state(ScopeState::Offline).await).await;
        cluster.shutdown().await
    });
}
