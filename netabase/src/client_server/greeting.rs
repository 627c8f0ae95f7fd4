//! Answers the greeting of a client: compares the schemas, logs it in, and reports the state of the cluster.

use libp2p::PeerId;

use super::serve::ClientRequestHandler;
use crate::cluster::client_message::{Hello, Permission, ServerError, Welcome};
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
        let catalog = &self.parts.catalog;
        let versions = self.parts.replica.versions();
        if let Some((member, client)) = catalog.unreadable_for(&hello.schema, &versions.stored(), level >= Level::THIRD)
        {
            return Err(ServerError::SchemaMismatch { member, client });
        }
        if let Some(name) = hello.schema.first_missing_in(&catalog.summary()) {
            let (member, client) = (format!("no `{name}`"), format!("with `{name}`"));
            return Err(ServerError::SchemaMismatch { member, client });
        }
        let older = self.older_clients.borrow_mut().greet(Instant::now(), (peer, level), catalog, &hello.schema);
        let eventual = catalog.records().filter(|(_, known)| known.eventual);
        let eventual = eventual.map(|(id, known)| (id, older.get(&id).copied().unwrap_or(known.version))).collect();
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
