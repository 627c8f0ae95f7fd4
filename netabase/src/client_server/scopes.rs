//! Passes the requests of devices to the eventually consistent records, with the rights and the limits of their users.

use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::access::Client;
use super::serve::ClientRequestHandler;
use super::write::write_error;
use crate::cluster::client_message::ServerError;
use crate::eventual::{DeviceUser, Rights, ScopeAccess, ScopeId, UploadRules, serve_device};
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};

/// How long a request waits for a majority that confirms the rights of its user.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

impl ClientRequestHandler {
    pub(super) async fn scopes(&self, client: &Client, request: &[u8]) -> Result<Bytes, ServerError> {
        let records = self.parts.eventual.as_ref().filter(|records| records.catalog().scope().is_some());
        let records = records.ok_or_else(|| ServerError::SchemaMismatch {
            member: "no record with `scope`".to_owned(),
            client: "with `scope`".to_owned(),
        })?;
        // An upload of an older device must not be taken for a complete record.
        records.catalog().records().try_for_each(|(record, vtable)| client.older_version(record, vtable).map(drop))?;
        let _in_progress = self.begin_scope_request(client.peer)?;
        let answer = serve_device(records, &User { handler: self, client }, request).await.map_err(write_error)?;
        self.check_still_admitted(client)?;
        answer.ok_or_else(|| ServerError::malformed("not a request about scopes"))
    }
}

struct User<'u> {
    handler: &'u ClientRequestHandler,
    client: &'u Client,
}

impl DeviceUser for User<'_> {
    fn device(&self) -> PeerId {
        self.client.peer
    }

    fn access(&self, scope: &[u8]) -> Result<ScopeAccess, String> {
        let (&Client { peer, permission, .. }, now) = (self.client, Instant::now());
        // The token may have changed while the request waited.
        let access = self.handler.logins.borrow().access(now, peer, permission);
        let access =
            access.map_err(|_| "this client is not logged in: renew its token with `set_token`")?.in_scope(scope)?;
        if let Some(token) = self.handler.logins.borrow().token(peer).filter(|_| access != ScopeAccess::None) {
            self.handler.scope_usage.borrow_mut().count_scope(now, token, ScopeId::of(scope))?;
        }
        Ok(if permission.check_write().is_ok() { access } else { access.min(ScopeAccess::Read) })
    }

    async fn confirm(&self) -> bool {
        matches!(time::timeout(CONFIRM_TIMEOUT, self.handler.confirm()).await, Ok(Ok(_)))
    }

    fn count_upload(&self, bytes: usize) -> Result<(), (Duration, String)> {
        let token = self.handler.logins.borrow().token(self.client.peer);
        token.map_or(Ok(()), |token| self.handler.scope_usage.borrow_mut().count_upload(Instant::now(), token, bytes))
    }

    fn write_rule_reads(&self, record: RecordId) -> bool {
        self.client.access.write_rule_reads(record)
    }

    fn older_version(&self, record: RecordId) -> Option<u8> {
        self.client.older_versions.as_ref()?.get(&record).copied()
    }

    fn rights(&self) -> Rights {
        self.client.access.rights()
    }

    fn upload_rules(&self, in_scope: ScopeAccess) -> UploadRules {
        let parts = &self.handler.parts;
        let limits =
            parts.rules.as_ref().filter(|_| !self.client.access.is_unlimited()).map(|rules| rules.scope_limits);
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
