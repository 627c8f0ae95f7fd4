//! Answers the greeting of a client: compares the schemas, logs it in, and reports the state of the cluster.

use libp2p::PeerId;

use super::serve::ClientRequestHandler;
use crate::cluster::client_message::{Hello, Permission, ServerError, Welcome};
use crate::collections::SortedMap;
use crate::level::Level;
use crate::schema::RecordId;
use crate::tasks::time::Instant;

impl ClientRequestHandler {
    pub(super) fn hello(
        &self,
        (peer, level): (PeerId, Level),
        permission: Permission,
        delayed_requests: u64,
        hello: &Hello,
    ) -> Result<Welcome, ServerError> {
        if hello.cluster != self.parts.cluster {
            return Err(ServerError::OtherCluster { cluster: self.parts.cluster });
        }
        let ours = self.parts.catalog.summary();
        let versions = self.parts.replica.versions();
        if let Some((member, client)) = ours.difference(&hello.schema) {
            return Err(ServerError::SchemaMismatch { member, client });
        }
        let eventual = self.parts.catalog.records().filter(|(_, known)| known.eventual);
        let older =
            self.older_clients.borrow_mut().greet(Instant::now(), (peer, level), &self.parts.catalog, &hello.schema);
        let eventual: SortedMap<_, _> =
            eventual.map(|(id, known)| (id, older.get(&id).copied().unwrap_or(known.version))).collect();
        let returned = eventual.iter().map(|(record, version)| (*record, (*version, *version)));
        let agreed = versions.stored().into_iter().map(|(record, (oldest, active))| {
            let converted_to = older.get(&record).copied().filter(|version| self.converts_for(record, *version));
            let converted_to = converted_to.unwrap_or(active);
            (record, (oldest.min(converted_to), active.min(converted_to)))
        });
        let stored = agreed.chain(returned).collect();
        // A client may have fewer record types, but it must support every stored version of those that it has.
        if let Some((member, client)) = ours.intersection(&hello.schema).first_unsupported(&hello.schema, &stored) {
            return Err(ServerError::SchemaMismatch { member, client });
        }
        if let Some(name) = hello.schema.first_missing_in(&ours) {
            let (member, client) = (format!("no `{name}`"), format!("with `{name}`"));
            return Err(ServerError::SchemaMismatch { member, client });
        }
        if permission != Permission::Admin {
            self.logins.borrow_mut().log_in(Instant::now(), peer, &hello.token)?;
        }

        let mut active = versions.all_active();
        if self.parts.is_trial {
            active.insert(RecordId::TRIAL, 1);
        }
        let local_status = self.parts.local_status.borrow().clone();
        Ok(Welcome {
            permission,
            may_copy: permission == Permission::Write && !self.logins.borrow().has_rules(),
            record_bytes_max: self.parts.record_bytes_max as u64,
            members: self.parts.addresses.nodes_from(&self.parts.network, &self.parts.replica.roster()),
            epoch: local_status.epoch.0,
            voters: local_status.voters.iter().copied().collect(),
            leader: local_status.working_leader(),
            applied: self.parts.replica.applied(),
            durable: local_status.durable,
            active,
            eventual,
            known: local_status.known,
            delayed_requests,
        })
    }
}
