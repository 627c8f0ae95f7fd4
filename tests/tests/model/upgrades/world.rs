//! The cluster and its clients next to the model. Each call goes to both.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use netabase::testing::{Cluster, note};
use netabase::{Error, RecordStatus};
use netabase_tests::chain::{App, By, Call, LiveUsers, MistakenRelease3, Release1, Release2Client, Reply, Table, User};
use netabase_tests::with_release;
use tokio::time::timeout;

use super::reference::{Model, Refusal};
use crate::Checked;

/// A client with one open live query.
struct Client {
    app: Arc<dyn App>,
    by: By,
    live: LiveUsers,
    shown: Option<Vec<User>>,
}

pub(super) struct World {
    pub(super) cluster: Cluster<Release1>,
    /// The release that each node runs.
    pub(super) releases: Vec<u8>,
    /// The nodes that run the mistaken form of their release.
    pub(super) mistaken: Vec<usize>,
    /// The newest release to which the operator allows a switch.
    pub(super) approved: u8,
    clients: Vec<Client>,
    model: Model,
}

impl World {
    pub(super) fn new(cluster: Cluster<Release1>, approved: u8) -> World {
        let releases = vec![1; cluster.len()];
        World { cluster, releases, mistaken: Vec::new(), approved, clients: Vec::new(), model: Model::new() }
    }

    pub(super) fn model(&self) -> &Model {
        &self.model
    }

    /// Returns the number of nodes and clients. The nodes come first.
    pub(super) fn callers(&self) -> usize {
        self.releases.len() + self.clients.len()
    }

    pub(super) fn app(&self, caller: usize) -> Arc<dyn App> {
        match self.releases.get(caller) {
            Some(_) if self.mistaken.contains(&caller) => Arc::new(self.cluster.node_with::<MistakenRelease3>(caller)),
            Some(release) => with_release!(*release, S => Arc::new(self.cluster.node_with::<S>(caller))),
            None => Arc::clone(&self.clients[caller - self.releases.len()].app),
        }
    }

    pub(super) async fn status_of(&self, host: usize, record: &str) -> Checked<RecordStatus> {
        let records = self.app(host).current_status().await?.records;
        Ok(records.into_iter().find(|it| it.name == record).ok_or("the status lacks a record type")?)
    }

    /// Returns whether the programs and the operator allow the next switch.
    pub(super) fn may_switch(&self) -> bool {
        self.mistaken.is_empty()
            && self.releases.iter().chain([&self.approved]).all(|release| *release > self.model.active)
    }

    pub(super) async fn connect(&mut self, release: u8, by: By) -> Checked {
        note(format!("a client of release {release} connects, with a live query for {by:?}"));
        let app: Arc<dyn App> = match release {
            2 => Arc::new(self.cluster.client_with::<Release2Client>().await?),
            _ => with_release!(release, S => Arc::new(self.cluster.client_with::<S>().await?)),
        };
        let live = app.live(&by).await?;
        self.clients.push(Client { app, by, live, shown: None });
        Ok(())
    }

    pub(super) async fn disconnect_all(&mut self) -> Checked {
        self.disconnect(|_| true).await
    }

    /// Stops the clients that the switch to this release ends.
    pub(super) async fn disconnect_ended(&mut self, active: u8) -> Checked {
        self.disconnect(|release| !Model::serves(release, active)).await
    }

    async fn disconnect(&mut self, is_over: impl Fn(u8) -> bool) -> Checked {
        while let Some(position) = self.clients.iter().position(|client| is_over(client.app.release())) {
            self.clients.remove(position).app.stop().await?;
        }
        Ok(())
    }

    /// Makes a call, and compares its result and all stored users with the model.
    pub(super) async fn call(&mut self, caller: usize, call: Call) -> Checked {
        let app = self.app(caller);
        let release = app.release();
        let mut result = app.call(call.clone()).await;
        if matches!(result, Err(Error::UpgradePending { .. })) {
            // A handle refuses by its own copy of the versions, which lags like its reads.
            app.current_status().await.ok();
            result = app.call(call.clone()).await;
        }
        note(format!("caller {caller} of release {release}: {call:?} -> {result:?}"));

        let host = caller % self.releases.len();
        let mut stored = self.stored_users(host).await?;
        let records = self.cluster.node(host).status().await?.records;
        let active = records
            .iter()
            .find(|it| it.name == "user")
            .and_then(|it| it.active)
            .ok_or("no version of `user` is active")?;
        if active != self.model.active {
            note(format!("release {active} is active"));
            assert!(active == self.model.active + 1 && self.may_switch(), "the cluster must not switch now");
        }

        // After the switch to release 4, an old client sees any stage of the removal of the faxes.
        let is_retired = active >= 4 && matches!(call, Call::PutKey(Table::Fax, _) | Call::CountKeys(Table::Fax));
        let is_ended = !Model::serves(release, active);
        let is_excused = is_retired || result.as_ref().is_err_and(|error| self.excuses(caller, &call, error, is_ended));

        // A switch since the last call has happened either before this one or after it.
        let explain = |active_in_call, stored: &[User]| {
            let mut model = self.model.switched_to(active_in_call)?;
            let expected = (!is_excused).then(|| model.call(release, &call));
            let model = model.switched_to(active)?;
            let is_right = match (&expected, &result) {
                (None, _) => true,
                (Some(Ok(Reply::Users(expected))), Ok(Reply::Users(found))) => model.are_equal(expected, found),
                (Some(Ok(expected)), Ok(found)) => expected == found,
                (Some(Err(reasons)), Err(error)) => Refusal::of(error).is_some_and(|it| reasons.contains(&it)),
                _ => false,
            };
            (is_right && model.are_equal(&model.select(active, &By::ALL), stored)).then_some(model)
        };
        let explain = |stored: &[User]| explain(self.model.active, stored).or_else(|| explain(active, stored));

        // If the large removal of a client is decided when the switch ends it, the call returns before the leader has finished it.
        let is_removal = matches!(call, Call::RemoveTeam(_) | Call::RemoveAll(_));
        if is_removal && result.is_ok() && is_ended && explain(&stored).is_none() {
            let status = app.current_status().await;
            assert!(status.is_err(), "a client that still runs must wait for the end of its removal");
            tokio::time::sleep(Duration::from_secs(1)).await;
            stored = self.stored_users(host).await?;
        }

        let Some(model) = explain(&stored) else {
            let model = &self.model;
            let expected = model.clone().call(release, &call);
            return Err(format!(
                "release {release}: {call:?} returned {result:?}\nexpected: {expected:?}\nstored: {stored:?}\nbefore: {model:?}"
            )
            .into());
        };
        self.model = model;

        if is_ended {
            self.disconnect_ended(active).await?;
        }
        Ok(())
    }

    async fn stored_users(&self, host: usize) -> Checked<Vec<User>> {
        let Reply::Users(stored) = self.app(host).call(Call::Query(By::ALL)).await? else { unreachable!() };
        Ok(stored)
    }

    /// Returns whether a call may fail in this way, without an effect.
    fn excuses(&self, caller: usize, call: &Call, error: &Error, is_outdated: bool) -> bool {
        match (error, call) {
            (Error::SchemaMismatch { .. }, _) => is_outdated,
            (Error::InvalidCall { reason, .. }, _) => is_outdated && reason.contains("update the program"),
            (Error::Codec { reason, .. }, _) => is_outdated && reason.contains("which this program cannot read"),
            // Only a client can reach a node that lacks its index.
            (
                Error::IndexNotReady { .. } | Error::ConversionStuck { .. },
                Call::RemoveAll(by)
                | Call::Query(by)
                | Call::QueryInTransaction(by)
                | Call::Pages(by)
                | Call::Count(by),
            ) => {
                let is_lacking = by.since() > self.model.active && matches!(error, Error::IndexNotReady { .. });
                caller >= self.releases.len() && is_lacking
            }
            _ => false,
        }
    }

    /// Waits until each live query shows the records of the model. One on a new index waits at an old node.
    pub(super) async fn check_live_queries(&mut self) -> Checked {
        let newest_possible = self.model.active + u8::from(self.may_switch());
        let model = self.model.switched_to(newest_possible).unwrap_or_else(|| self.model.clone());
        for Client { app, by, live, shown } in
            self.clients.iter_mut().filter(|it| Model::serves(it.app.release(), model.active))
        {
            let expected = model.select(app.release(), by);
            loop {
                let is_right = self.releases.iter().any(|release| *release < by.since())
                    || shown.as_ref().is_some_and(|it| model.are_equal(it, &expected));
                let patience = Duration::from_secs(if is_right { 0 } else { 20 });
                match timeout(patience, live.next()).await {
                    Ok(Some(Ok(users))) => *shown = Some(users),
                    Err(_) if is_right => break,
                    next => {
                        let query = format!("the live query of release {} for {by:?}", app.release());
                        return Err(
                            format!("{query} returned {next:?}\nshown: {shown:?}\nexpected: {expected:?}").into()
                        );
                    }
                }
            }
        }
        Ok(())
    }
}
