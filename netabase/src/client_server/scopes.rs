//! Passes the requests of devices to the eventually consistent records, with the rights and the limits of their users.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::client::Client;
use super::greeting::Clients;
use super::parts::ClientServerParts;
use super::quota::Quota;
use super::write::write_error;
use crate::cluster::client_message::ServerError;
use crate::eventual::{DeviceUser, Rights, ScopeAccess, ScopeId, UploadRules};
use crate::rights::{Access, ScopeUsage};
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};

/// How long a request waits for a majority that confirms the rights of its user.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a device keeps an upload that waits for migration steps, before it asks again.
const MIGRATION_PAUSE: Duration = Duration::from_secs(2);
/// How many requests about scopes a client may have in progress. A device has two, and those whose end it has not awaited. Each can make
/// the member call the rule for thousands of scopes, every second.
const REQUESTS_MAX: usize = 8;

pub(super) struct Devices {
    parts: Rc<ClientServerParts>,
    clients: Rc<Clients>,
    scope_usage: RefCell<ScopeUsage>,
    requests: Quota<PeerId>,
}

impl Devices {
    pub(super) fn new(parts: &Rc<ClientServerParts>, clients: &Rc<Clients>) -> Self {
        Devices {
            parts: Rc::clone(parts),
            clients: Rc::clone(clients),
            scope_usage: RefCell::new(ScopeUsage::new(parts.gate.scope_limits())),
            requests: Quota::new(REQUESTS_MAX),
        }
    }

    pub(super) fn expire(&self, now: Instant) {
        self.scope_usage.borrow_mut().expire(now);
    }

    pub(super) async fn scopes(&self, client: &Client, request: Bytes) -> Result<Bytes, ServerError> {
        let catalog = self.parts.gate.eventual_catalog().filter(|catalog| catalog.scope().is_some());
        let catalog = catalog.ok_or_else(|| ServerError::SchemaMismatch {
            member: "no record with `scope`".to_owned(),
            client: "with `scope`".to_owned(),
        })?;
        // An upload of an older device must not be taken for a complete record.
        catalog.records().try_for_each(|(record, vtable)| client.older_version(record, vtable).map(drop))?;
        let _in_progress = self.requests.take(client.peer, 1)?;
        let user = User { devices: self, client, uploader: RefCell::new(client.access.clone()) };
        let answer = self.parts.gate.serve_device(&user, &request).await.map_err(write_error)?;
        self.parts.check_still_admitted(client)?;
        answer.ok_or_else(|| ServerError::malformed("not a request about scopes"))
    }
}

struct User<'u> {
    devices: &'u Devices,
    client: &'u Client,
    /// The rights of the request when a scope was last checked. The commit uses them, since a login that fails there would refuse
    /// the upload for good.
    uploader: RefCell<Access>,
}

impl DeviceUser for User<'_> {
    fn device(&self) -> PeerId {
        self.client.peer
    }

    fn access(&self, scope: &[u8]) -> Result<ScopeAccess, String> {
        let (&Client { peer, permission, .. }, now) = (self.client, Instant::now());
        // The token may have changed while the request waited.
        let access = self.devices.clients.logins.borrow().access(now, peer, permission);
        let access = access.map_err(|_| "this client is not logged in: renew its token with `set_token`")?;
        let current = |access: &Access| access.current().map_err(|error| error.to_string());
        self.uploader.replace(current(&self.client.access)?);

        let access = current(&access)?.in_scope(scope)?;
        if let Some(token) = self.devices.clients.logins.borrow().token(peer).filter(|_| access != ScopeAccess::None) {
            self.devices.scope_usage.borrow_mut().count_scope(now, token, ScopeId::of(scope))?;
        }
        Ok(if permission.check_write().is_ok() { access } else { access.min(ScopeAccess::Read) })
    }

    async fn confirm(&self) -> bool {
        matches!(time::timeout(CONFIRM_TIMEOUT, self.devices.parts.confirm()).await, Ok(Ok(_)))
    }

    fn count_upload(&self, bytes: usize) -> Result<(), (Duration, String)> {
        self.client.access.check_uploads_settled().map_err(|error| (MIGRATION_PAUSE, error.to_string()))?;
        let token = self.devices.clients.logins.borrow().token(self.client.peer);
        token.map_or(Ok(()), |token| self.devices.scope_usage.borrow_mut().count_upload(Instant::now(), token, bytes))
    }

    fn login_reads(&self) -> bool {
        self.client.access.login_reads()
    }

    fn write_rule_reads(&self, record: RecordId) -> bool {
        self.client.access.write_rule_reads(record)
    }

    fn older_version(&self, record: RecordId) -> Option<u8> {
        self.client.older_versions.as_ref()?.get(&record).copied()
    }

    fn active_version(&self, record: RecordId) -> Option<u8> {
        self.devices.parts.replica.versions().active(record)
    }

    fn rights(&self) -> Rights {
        self.uploader.borrow().rights()
    }

    fn upload_rules(&self, in_scope: ScopeAccess) -> UploadRules {
        let parts = &self.devices.parts;
        let limits = self.client.access.scope_limits();
        let accepted_versions = if parts.is_trial {
            parts.replica.versions().all_active()
        } else {
            parts.catalog.records().map(|(record, vtable)| (record, vtable.version)).collect()
        };
        UploadRules {
            accepted_versions,
            older_versions: self.client.older_versions.as_deref().cloned().unwrap_or_default(),
            is_read_only: in_scope != ScopeAccess::Write,
            record_bytes_max: parts.record_bytes_max,
            scope_bytes_max: limits.map(|limits| limits.scope_bytes_max),
        }
    }
}
