//! Fetches a few writes while a slow peer has the session. The pages stay in memory, and are stored in one batch.

use std::time::Duration;

use libp2p::PeerId;

use crate::entropy;
use crate::eventual::exchange::ExchangeParts;
use crate::eventual::fetch_error::FetchError;
use crate::eventual::fetch_vectors::FetchVectors;
use crate::eventual::fetcher::FirstPage;
use crate::eventual::local_copy::{load_dropped, load_vector};
use crate::eventual::message::Then;
use crate::eventual::row::{Row, Vector};
use crate::tasks::time::{self, Instant};

/// Beyond these, the fetch waits for the session. That may be bringing the same rows, and has checkpoints.
const BYTES_MAX: usize = 2 << 20;
const TIME_MAX: Duration = Duration::from_secs(2);

/// All rows of a peer that this node lacks, and the vector of the peer.
struct Difference {
    rows: Vec<Row>,
    vector: Vector,
}

impl ExchangeParts {
    /// Returns whether this node has stored all writes of the peer. If not, the fetch needs the session.
    pub(super) async fn overtake(&self, peer: PeerId) -> Result<bool, FetchError> {
        let difference = tokio::select! {
            biased;
            difference = self.fetch_difference(peer) => difference?,
            () = self.until_silent(peer) => None,
        };
        let Some(Difference { rows, vector }) = difference else { return Ok(false) };
        if rows.iter().any(|row| self.version_to_ask_for(row).is_some()) {
            return Ok(false);
        }

        let bytes = rows.iter().map(|row| row.bytes() as u64).sum();
        let adopted = vector.clone();
        let is_stored = self.records.change(move |batch| batch.overtake(&rows, &vector)).await?;
        if is_stored {
            self.report_progress(self.progress.on_last_page(&adopted, bytes));
        }
        Ok(is_stored)
    }

    async fn until_silent(&self, peer: PeerId) {
        let patience = self.round_trips.patience(peer);
        time::sleep(patience).await;
        while self.network.has_moved_within(peer, patience) {
            time::sleep(patience).await;
        }
    }

    /// Returns `None` if the difference is too large, or if this node lacks old removals.
    async fn fetch_difference(&self, peer: PeerId) -> Result<Option<Difference>, FetchError> {
        let began = Instant::now();
        let id = u64::from_be_bytes(entropy::bytes());
        let vectors = {
            let view = self.records.view();
            FetchVectors { above: load_vector(&view)?, dropped: load_dropped(&view)?.writes }
        };

        let FirstPage { mut page, vector, .. } = self.request_first_page(peer, id, &vectors, &[]).await?;
        if page.start.as_ref().is_none_or(|start| start.is_complete) {
            return Ok(None);
        }

        let mut rows = Vec::new();
        loop {
            rows.append(&mut page.rows);
            let Then::Continue(from) = page.then else { return Ok(Some(Difference { rows, vector })) };
            if began.elapsed() > TIME_MAX || rows.iter().map(Row::bytes).sum::<usize>() > BYTES_MAX {
                return Ok(None);
            }

            page = self.request_next_page(peer, id, from).await?;
        }
    }
}
