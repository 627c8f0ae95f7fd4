//! The limits for the devices of a user, and what each user has used of them at this member.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::client_message::TokenHash;
use crate::eventual::ScopeId;
use crate::tasks::time::Instant;

/// For how long a scope counts after its last use. A connected device uses all its scopes every second.
const SCOPE_USE_TIME: Duration = Duration::from_secs(10);
/// How far a user may be ahead of their upload rate.
const BURST_TIME: Duration = Duration::from_secs(1);

/// The limits for devices, for [`ClientRules::scope_limits`](crate::ClientRules::scope_limits). Each member counts for itself, and
/// takes all devices with the same token as one user.
///
/// ```
/// let limits = netabase::ScopeLimits::default().scopes_max(50).scope_bytes_max(10 << 20);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct ScopeLimits {
    scopes_max: usize,
    upload_bytes_per_second_max: u64,
    pub(crate) scope_bytes_max: u64,
}

impl Default for ScopeLimits {
    fn default() -> Self {
        ScopeLimits { scopes_max: 1_000, upload_bytes_per_second_max: 4 << 20, scope_bytes_max: 256 << 20 }
    }
}

impl ScopeLimits {
    /// Sets how many scopes a user may sync at a time. Further ones are [blocked](crate::ScopeState::Blocked). The default is
    /// 1,000.
    pub fn scopes_max(self, scopes_max: usize) -> Self {
        ScopeLimits { scopes_max, ..self }
    }

    /// Sets how fast a user may upload. Faster writes wait on the device. The default is 4 MiB per second.
    pub fn upload_bytes_per_second_max(self, bytes: u64) -> Self {
        ScopeLimits { upload_bytes_per_second_max: bytes.max(1), ..self }
    }

    /// Sets the size of a scope above which devices can only remove its records. Other writes are
    /// [refused](crate::WriteRefusal::ScopeFull). It includes the changes to merged fields, but no indexes. The default is
    /// 256 MiB. What remains of removed records stays for 30 days, and may take four times as much in addition.
    pub fn scope_bytes_max(self, scope_bytes_max: u64) -> Self {
        ScopeLimits { scope_bytes_max, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct ScopeUsage {
    limits: ScopeLimits,
    /// When each scope of a user was last used.
    scopes: BTreeMap<TokenHash, BTreeMap<ScopeId, Instant>>,
    /// When the uploads of a user so far would have ended at the allowed rate.
    uploaded_at: BTreeMap<TokenHash, Instant>,
}

impl ScopeUsage {
    pub(crate) fn new(limits: ScopeLimits) -> Self {
        ScopeUsage { limits, scopes: BTreeMap::new(), uploaded_at: BTreeMap::new() }
    }

    /// Counts a scope, unless the user has too many others.
    pub(crate) fn count_scope(&mut self, now: Instant, user: TokenHash, scope: ScopeId) -> Result<(), String> {
        let (scopes, limit) = (self.scopes.entry(user).or_default(), self.limits.scopes_max);
        if scopes.len() >= limit && !scopes.contains_key(&scope) {
            return Err(format!(
                "this user syncs {limit} scopes: unsubscribe from one, or raise `ScopeLimits::scopes_max`"
            ));
        }
        scopes.insert(scope, now);
        Ok(())
    }

    /// Counts an upload, unless the user must wait. Then returns for how long, and why.
    pub(crate) fn count_upload(
        &mut self,
        now: Instant,
        user: TokenHash,
        bytes: usize,
    ) -> Result<(), (Duration, String)> {
        let (uploaded_at, rate) =
            (self.uploaded_at.entry(user).or_insert(now), self.limits.upload_bytes_per_second_max);
        let ahead = uploaded_at.saturating_duration_since(now);
        if ahead > BURST_TIME {
            let reason = format!(
                "this user uploads more than {rate} bytes per second: wait, or raise `ScopeLimits::upload_bytes_per_second_max`"
            );
            return Err((ahead - BURST_TIME / 2, reason));
        }
        *uploaded_at = now + ahead + Duration::from_secs_f64(bytes as f64 / rate as f64);
        Ok(())
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.uploaded_at.retain(|_, at| *at > now);
        self.scopes.retain(|_, scopes| {
            scopes.retain(|_, used_at| now - *used_at < SCOPE_USE_TIME);
            !scopes.is_empty()
        });
    }
}
