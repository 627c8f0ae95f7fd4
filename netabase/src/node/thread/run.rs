//! Starts the member and its tasks on the thread of the node, and ends them in order.

use std::sync::{Arc, OnceLock};

use tokio::sync::{mpsc, oneshot, watch};

use super::Started;
use crate::client_server::{self, ClientServer, NodeSlot};
use crate::cluster::Event;
use crate::consensus::Control;
use crate::directory::CLOSE_TIMEOUT;
use crate::error::{Error, NodeFailure, Result};
use crate::event::EventBus;
use crate::eventual::{EventualParts, EventualStore, Peers, StopOnDrop};
use crate::network::Channel;
use crate::node::assemble::{BuiltNode, NodeParts, SharedParts};
use crate::node::bootstrap_options::BootstrapResult;
use crate::node::damage::{DamageHandler, scrub_eventual, watch_files};
use crate::node::first_sync::{FirstSyncTask, ServedMembers};
use crate::node::recall::Recaller;
use crate::node::require_rules::require_rules;
use crate::node::retire::Retirement;
use crate::node::{node_events, recover_alone, space};
use crate::rights::{Gate, LargeRemovals, MissingRules};
use crate::storage::Engine;
use crate::tasks;

/// Resolves when a test kills the node; never resolves when the sender is dropped.
async fn killed(kill: &mut watch::Receiver<bool>) {
    if kill.wait_for(|killed| *killed).await.is_err() {
        std::future::pending().await
    }
}

/// Completes an interrupted recovery and finds the cluster, before the directory is opened.
async fn find_cluster(node_parts: &mut NodeParts) -> Result<Option<BootstrapResult>> {
    recover_alone::complete(&*node_parts.volume, node_parts.store).await?;
    node_parts.bootstrap().await
}

pub(super) async fn run(
    mut node_parts: NodeParts,
    ready: oneshot::Sender<Result<Started>>,
    control_requests: mpsc::Receiver<Control>,
    mut kill: watch::Receiver<bool>,
    event_bus: &Arc<EventBus<Event>>,
    failure: &OnceLock<NodeFailure>,
    damage: DamageHandler,
) {
    let scrub_interval = node_parts.tuning.scrub_interval;
    let catalog = node_parts.catalog.clone();
    let steps = node_parts.steps.clone();
    let recalled = node_parts.announces_recall_secret.then(|| node_parts.identity.clone());
    let is_trial = node_parts.tuning.upgrade_trial;
    let history = node_parts.tuning.history;
    let me = crate::consensus::member_id(&node_parts.identity.peer_id());
    let store_kind = node_parts.store;
    let observer = node_parts.observers.eventual.clone();
    let (limits, rules) = (node_parts.limits, node_parts.client_rules.clone());
    let is_open_to_clients = node_parts.is_open_to_clients;
    let opened = match find_cluster(&mut node_parts).await {
        Ok(arrival) => node_parts.open(arrival, &damage.reports).await,
        Err(error) => Err(error),
    };
    let rehearsals = node_parts.rehearsals;
    let built = match opened {
        Ok(opened) => {
            let log_closed = opened.log.closed();
            let built = node_parts.member(opened, &damage.reports).await;
            if built.is_err() {
                // Its writer still has to commit, and the caller may start again as soon as it receives the error.
                let _ = tasks::time::timeout(CLOSE_TIMEOUT, log_closed).await;
            }
            built
        }
        Err(error) => {
            // Close the directory first: the caller may try again as soon as it receives the error.
            drop(node_parts);
            Err(error)
        }
    };
    let BuiltNode { member, hub, inbox, events, temporary_networks, eventual_engine, shared } = match built {
        Ok(built) => built,
        Err(error) => return drop(ready.send(Err(error))),
    };
    let SharedParts { local_status, submitter, replica, views, network, volume, genesis, addresses, .. } = &shared;
    let (stopping, cluster) = (Arc::clone(submitter), genesis.cluster);
    let recaller = Recaller {
        local_status: local_status.clone(),
        replica: Arc::clone(replica),
        network: network.clone(),
        addresses: addresses.clone(),
        genesis: genesis.clone(),
        admitted: shared.admitted,
        temporary_networks,
    };
    tasks::spawn_local(recaller.run());
    if let Some(identity) = recalled {
        tasks::spawn_local(crate::node::recall::announce_secret(identity, Arc::clone(replica), Arc::clone(submitter)));
    }
    if rules.is_some() {
        tasks::spawn_local(require_rules(Arc::downgrade(replica), Arc::clone(submitter)));
    }
    let missing_rules =
        if rules.is_some() || is_open_to_clients { MissingRules::NEVER } else { MissingRules::following(replica) };
    tasks::spawn_local(missing_rules.clone().report());
    let upgrader = crate::node::upgrader::Upgrader {
        steps,
        catalog: catalog.clone(),
        record_bytes_max: limits.record_bytes(),
        is_trial,
        rehearsals,
        volume: Arc::clone(volume),
        replica: Arc::downgrade(replica),
        submitter: Arc::clone(submitter),
        local_status: local_status.clone(),
    };
    tasks::spawn_local(upgrader.run());
    #[cfg(feature = "dht")]
    if !genesis.has_incarnations() {
        let status = local_status.clone();
        tasks::spawn_local(crate::node::format_5::agree_on_publisher(
            status,
            Arc::clone(replica),
            Arc::clone(submitter),
        ));
    }
    tasks::spawn_local(space::watch(
        volume.clone(),
        crate::node::upkeep::follow_space(replica, submitter, volume),
        Arc::clone(event_bus),
    ));
    tasks::spawn_local(crate::node::upkeep::Upkeep { replica: Arc::downgrade(replica), volume: volume.clone() }.run());
    tasks::spawn_local(node_events::publish_events(local_status.clone(), Arc::clone(event_bus)));
    tasks::spawn_local(node_events::publish_refusals(network.clone(), Arc::clone(event_bus)));
    let open_eventual = |(catalog, engine): (_, Arc<dyn Engine>)| {
        crate::eventual::reset_pending_versions(Arc::clone(&engine), &catalog, &replica.versions(), is_trial)?;
        let history_room = replica.machine().store().history_room().other_side();
        let members = ServedMembers {
            replica: Arc::clone(replica),
            first_sync: shared.first_sync.clone(),
            missing_rules: missing_rules.clone(),
        };
        let eventual = EventualStore::open(EventualParts {
            cluster,
            catalog,
            record_bytes_max: limits.passed_on_bytes(),
            engine,
            history,
            history_room,
            observer,
            memory: volume.memory().clone(),
            disk: volume.clone(),
            network: network.clone(),
            peers: Peers::of_cluster(Arc::new(members), rules.is_none()),
            event_bus: Arc::clone(event_bus) as _,
        })?;
        Ok((eventual.exchanged()?, StopOnDrop(eventual)))
    };
    let opened = catalog.only_eventual().and_then(|only| only.zip(eventual_engine).map(open_eventual).transpose());
    let (exchanged, eventual) = match opened {
        Ok(opened) => opened.unzip(),
        Err(error) => return drop(ready.send(Err(error))),
    };
    let eventual_records = exchanged.as_ref().map(|exchanged| exchanged.records.clone());
    if let Some(records) = &eventual_records {
        crate::node::upgrade::follow_rollout(records, replica, is_trial, limits.record_bytes());
        scrub_eventual(records, scrub_interval, Arc::clone(&damage.reports));
        for (record, _) in records.catalog().records().filter(|(_, vtable)| vtable.retired) {
            let retirement = Retirement {
                record,
                records: records.clone(),
                replica: Arc::clone(replica),
                reads: shared.reads.clone(),
            };
            tasks::spawn_local(retirement.run());
        }
    }
    if let Some(eventual) = &exchanged
        && !shared.first_sync.is_complete()
    {
        let task = FirstSyncTask {
            first_sync: shared.first_sync.clone(),
            eventual: eventual.clone(),
            replica: Arc::clone(replica),
            network: network.clone(),
            local_status: local_status.clone(),
            admitted: shared.admitted,
        };
        tasks::spawn_local(task.run());
    }
    let eraser = crate::node::eraser::Eraser {
        me,
        replica: Arc::downgrade(replica),
        volume: volume.clone(),
        submitter: Arc::clone(submitter),
        eventual: exchanged,
        network: network.clone(),
        failure: Arc::clone(&shared.erasure_failure),
        store: store_kind,
        has_agreed_types: catalog.records().any(|(_, vtable)| !vtable.eventual),
    };
    tasks::spawn_local(eraser.run());
    watch_files(&**volume, scrub_interval, Arc::clone(&damage.reports));
    tasks::spawn_local(damage.scrub_replicated(Arc::downgrade(replica), scrub_interval));
    let slot = NodeSlot::default();
    let agreed = views.clone();
    let removals = LargeRemovals::new(
        catalog.clone(),
        limits.record_bytes(),
        Arc::new(move || Ok(agreed.view())),
        Arc::clone(submitter),
        shared.reads.clone(),
        Arc::clone(&shared.removal_turns),
    );
    let parts = client_server::ClientServerParts {
        is_trial,
        rehearsals,
        cluster,
        write_rules: crate::machine::WriteRules::new(&catalog),
        removals,
        catalog: catalog.clone(),
        record_bytes_max: limits.record_bytes(),
        addresses: addresses.clone(),
        network: network.clone(),
        gate: Gate::new(rules, catalog, views.clone(), Arc::clone(&hub), eventual_records, shared.first_sync.clone()),
        missing_rules,
        replica: client_server::ReplicaStatus::new(Arc::clone(replica)),
        submitter: Arc::clone(submitter),
        reads: shared.reads.clone(),
        local_status: local_status.clone(),
        node: Arc::clone(&slot),
    };
    let client_server = match ClientServer::open(parts, network.serve(Channel::Client)) {
        Ok(client_server) => client_server,
        Err(error) => return drop(ready.send(Err(error))),
    };
    let store = eventual.as_ref().map(|eventual| Arc::clone(&eventual.0));
    let _ = ready.send(Ok((shared, Arc::clone(&hub), store, slot)));
    let failed = tokio::select! {
        biased;
        () = killed(&mut kill) => {
            stopping.close(|| Error::ShutDown);
            None
        }
        ended = member.run(inbox, events, control_requests) => ended.err(),
    };
    if let Some(error) = &failed {
        let failure = failure.get_or_init(|| NodeFailure::of(error)).clone();
        tracing::error!(%error, "the node stopped");
        stopping.close(move || failure.to_error());
        if let Error::Quarantined { round } = error {
            event_bus.publish(&Event::Quarantined { round: *round });
        }
        event_bus.publish(&Event::Failed { reason: error.to_string() });
    }
    // The client server first: it reads from the store for clients.
    client_server.close();
    if let Some(StopOnDrop(eventual)) = &eventual {
        eventual.changes().0.close(failed.as_ref());
        eventual.stop().await;
    }
    hub.close(failed.as_ref());
}
