//! Keeps the scopes of a device equal to those of its member.
//!
//! One comparison always waits at the member. Meanwhile a request for pages and one with uploads take turns. Each begins with
//! the scope after the last one that was served, so a large scope delays no other one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::OptionFuture;

use super::comparisons::Comparisons;
use super::contact::{Contacts, Turn, Undecided};
use super::device::Reports;
use super::downloads::Downloads;
use super::member::{Member, MemberLink};
use super::message::Request;
use super::uploads::Uploads;
use super::{ScopeId, States};
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The pause after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Runs until the client or the committer ends.
pub(in crate::eventual) async fn follow<L: MemberLink>(link: &L, records: &EventualRecords, states: &States) {
    let mut undecided = BTreeMap::new();
    let mut rounds = records.durable_rounds();
    loop {
        if rounds.borrow_and_update().has_changed() {
            link.dial_soon();
        }
        let ended = async {
            let member = link.member().await?;
            tokio::select! {
                biased;
                () = link.left(member) => Ok(()),
                ended = sync_with(Member::new(link, member), records, states, &mut undecided) => ended,
            }
        };
        match ended.await {
            Err(Error::ShutDown | Error::Removed) => return states.set(Reports::Offline),
            Ok(()) | Err(Error::ConnectionLost) => states.set(Reports::Offline),
            Err(error) => states.set(Reports::Blocked(error.to_string())),
        }
        time::sleep(RETRY_DELAY).await;
    }
}

/// Works with one member until a request fails.
async fn sync_with<L: MemberLink>(
    mut member: Member<'_, L>,
    records: &EventualRecords,
    states: &States,
    undecided: &mut BTreeMap<ScopeId, Undecided>,
) -> Result<()> {
    let cluster = member.cluster();
    records.change(move |batch| batch.note_cluster(cluster)).await?;
    // An earlier member may have had the old program.
    records.change(|batch| batch.fetch_unknown_forms()).await?;
    records.check_forms(|rows| member.ask(&Request::Forms(rows), Duration::ZERO)).await?;

    let mut contacts = Contacts::default();
    let mut comparisons = Comparisons::new(records);
    let mut downloads = Downloads::new(records);
    let mut uploads = Uploads::new(records, &states.goals, undecided);
    let mut rounds = records.durable_rounds();
    loop {
        rounds.mark_unchanged();
        let now = Instant::now();
        contacts.load(&records.durable_view())?;
        downloads.report_progress(member.peer_id(), &contacts, states);
        states.set(Reports::Answered(contacts.reports(now, comparisons.answered)));
        *lock(&states.compared_at) = comparisons.answered;
        comparisons.renew(&member, &contacts);

        let turn = [
            uploads.end_doubts(&contacts).await?,
            downloads.fetch(&member, &mut contacts).await?,
            downloads.compare_names(&member, &mut contacts).await?,
            uploads.recover(&mut contacts).await?,
            uploads.send(&mut member, &mut contacts).await?,
        ];
        if turn.contains(&Turn::Unavailable) {
            comparisons.cancel();
        }

        let has_asked = turn.iter().any(|turn| *turn != Turn::Idle);
        let answer = tokio::select! {
            biased;
            answer = comparisons.answer() => answer?,
            () = states.compare_now.notified() => {
                comparisons.hurry();
                continue;
            }
            () = std::future::ready(()), if has_asked => continue,
            Some(()) = OptionFuture::from(contacts.due_after(now).map(time::sleep_until)) => continue,
            changed = rounds.changed() => if changed.is_ok() { continue } else { return Err(Error::ShutDown) },
        };
        comparisons.on_answer(&mut member, &mut contacts, answer).await?;
    }
}
