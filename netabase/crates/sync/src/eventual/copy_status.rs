//! How far the copy of a client is in sync, with or without scopes.

use std::collections::BTreeSet;

use super::local_copy::{load_vector, refused_after};
use super::scopes::{Device, ScopeId, ScopeState};
use super::store::ExchangedRecords;
use super::{EventualRecords, downloaded};
use crate::error::Result;

/// The state of a whole copy, as far as its exchange with the members shows it.
#[derive(Debug)]
pub struct CopyStatus {
    pub state: ScopeState,
    pub unsent: Option<u64>,
    pub refused: u64,
    pub is_downloaded: bool,
}

impl ExchangedRecords {
    pub async fn copy_status(&self) -> Result<CopyStatus> {
        if let Some(device) = self.clone().device() {
            return device_status(&device).await;
        }

        let known = self.peers.full_copy.as_ref().map(|copy| copy.known()).unwrap_or_default();
        let own = load_vector(&self.records.view())?;
        let unsent = known.fetched_at.map(|_| own.count() - own.count_common(&known.theirs));
        let state = match known.refusal {
            Some(reason) => ScopeState::Blocked { reason },
            None if unsent == Some(0) && !known.is_behind => ScopeState::Synced,
            None => ScopeState::Syncing,
        };
        let is_downloaded = are_downloaded(&self.records, vec![(ScopeId::of(&[]), unsent.is_some())]).await?;
        let refused = refused_after(&self.records.view(), 0)?.count() as u64;
        Ok(CopyStatus { state, unsent, refused, is_downloaded })
    }

    /// Lets any copy compare its records.
    pub fn compare_soon(&self) {
        self.wake();
        self.device_states.iter().for_each(|states| states.compare_now.notify_one());
    }

    /// Lets a resting copy of all records compare them within a second.
    pub fn wake(&self) {
        self.peers.full_copy.iter().for_each(|copy| copy.wake());
    }
}

async fn device_status(device: &Device) -> Result<CopyStatus> {
    let scopes = device.scopes()?;
    let unsent = Some(scopes.iter().map(|(.., unsent)| unsent).sum());
    let refused = refused_after(&device.records.view(), 0)?.count() as u64;
    let is_downloaded = are_downloaded(&device.records, device.downloads()?).await?;

    let gravity = |state: &ScopeState| (matches!(state, ScopeState::Blocked { .. }), *state != ScopeState::Synced);
    let states = scopes.into_iter().map(|(_, state, _)| state).filter(|state| *state != ScopeState::Denied);
    let state = states.max_by_key(gravity).unwrap_or(ScopeState::Synced);
    Ok(CopyStatus { state, unsent, refused, is_downloaded })
}

/// Gets each scope, and whether it is complete now. Remembers that for later starts.
async fn are_downloaded(records: &EventualRecords, scopes: Vec<(ScopeId, bool)>) -> Result<bool> {
    let before = downloaded::load(records)?;
    let now = BTreeSet::from_iter(
        scopes.iter().filter(|(id, is_complete)| *is_complete || before.contains(&id.0)).map(|(id, _)| id.0),
    );
    if now != before {
        downloaded::store(records, &now).await?;
    }
    Ok(now.len() == scopes.len())
}
