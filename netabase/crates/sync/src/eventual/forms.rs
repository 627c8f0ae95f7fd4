//! Lets a full copy with an old app read the records of a newer one: it asks a peer to convert them before it stores them.
//!
//! `local_copy/device/later_writes.rs` keeps these forms, and `local_copy/versions/old_edits.rs` lets the app edit them.
//! A node of a cluster asks for no forms: its rules for clients need the whole records.

use std::sync::atomic::Ordering;

use libp2p::PeerId;

use super::exchange::{ExchangeParts, SILENCE_MAX};
use super::fetch_error::FetchError;
use super::local_copy::rows_without_form;
use super::message::{Answer, Request};
use super::row::Row;
use super::scopes::{EarlierForms, earlier_forms};
use crate::schema::ValueVersion;

impl ExchangeParts {
    /// Returns the version of this program, if the row has a later one and this copy shows earlier forms.
    pub(super) fn version_to_ask_for(&self, row: &Row) -> Option<u8> {
        let ours = self.records.catalog().record(row.record)?.version;
        (!self.peers.is_cluster() && ValueVersion::of(row.content.value()?) > ours).then_some(ours)
    }

    pub(super) fn answer_forms(&self, rows: &[(Row, u8)]) -> Answer {
        let with_reader = rows.iter().map(|(row, reader)| (row, *reader));
        Answer::Forms(earlier_forms(self.records.catalog(), with_reader, |_| None))
    }

    /// Returns the forms that a peer has for these rows.
    pub(super) async fn ask_for_forms(&self, peer: PeerId, rows: &[Row]) -> Result<EarlierForms, FetchError> {
        let wanted = Vec::from_iter(
            rows.iter().filter_map(|row| self.version_to_ask_for(row).map(|version| (row.clone(), version))),
        );
        let positions = Vec::from_iter(wanted.iter().map(|(row, _)| row.position()));
        let mut forms = EarlierForms::new();
        if !wanted.is_empty() {
            let answer = self.request(peer, &self.encode(Request::Forms(wanted))?, SILENCE_MAX).await?;
            let Answer::Forms(answered) = answer else { return Err(FetchError::Invalid) };
            forms = answered;
        }

        self.may_lack_forms.fetch_or(positions.iter().any(|position| !forms.contains_key(position)), Ordering::Relaxed);
        Ok(forms)
    }

    /// Checks the stored forms at a peer. Returns whether it has answered.
    pub(super) async fn check_forms_at(&self, peer: PeerId) -> bool {
        self.records.check_forms(async |rows| self.ask_for_forms(peer, &rows).await).await.is_ok()
    }

    /// Asks for the forms of stored rows. These have come without one, or were converted for the previous app.
    pub(super) async fn fetch_missing_forms(&self, peer: PeerId) -> Result<(), FetchError> {
        // One row shows whether the peer has the new program.
        let mut rows_max = 1;
        while self.may_lack_forms.load(Ordering::Relaxed) {
            let rows = rows_without_form(&self.records.view(), rows_max)?;
            self.may_lack_forms.store(!rows.is_empty(), Ordering::Relaxed);

            let forms = self.ask_for_forms(peer, &rows).await?;
            if !rows.iter().any(|row| forms.contains_key(&row.position())) {
                break;
            }
            self.records.change(move |batch| batch.show_forms(&rows, &forms)).await?;
            rows_max = usize::MAX;
        }
        Ok(())
    }
}
