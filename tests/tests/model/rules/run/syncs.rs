//! The sync of one app with the node, and the writes that it gets back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netabase::testing::note;
use tokio::time::sleep;

use super::Run;
use crate::Checked;
use crate::rules::app::HandedBack;
use crate::rules::history::{Change, Decision, Edit, Id, Kind};
use crate::rules::world::Place;

impl Run {
    pub(super) async fn sync(&mut self, app: usize) -> Checked {
        self.world.sync(app).await?;

        let mut expected = BTreeSet::new();
        let mut refused = BTreeMap::new();
        for key in BTreeSet::from_iter(self.histories[0].keys().chain(self.histories[app].keys()).copied()) {
            let mut node = self.history(0, key).clone();
            let mut own = self.history(app, key).clone();
            let mut both = node.clone();
            both.receive(&own);
            if let Some(question) = both.open_question(key.is_note).filter(|_| self.open_keys.insert(key)) {
                note(format_args!("  {key:?} is open: {question}"));
            }

            if self.world.places[app] == Place::Device {
                let records = own.live_records();
                let decision = node.decide(&own, key.is_note);
                let taken = own.take_unsent(&node, |kind| match decision {
                    Decision::Accept | Decision::VoidRemoval => true,
                    Decision::RefuseChange | Decision::RefuseRemoval => false,
                    Decision::KeepOnlyRemovals => matches!(kind, Kind::Remove | Kind::Leave | Kind::Retract),
                });
                if !matches!(decision, Decision::Accept | Decision::KeepOnlyRemovals) {
                    note(format_args!("  {key:?}: {decision:?}"));
                    expected.insert((app, key, decision == Decision::RefuseChange));
                    refused.insert(key, (records, taken));
                }
            } else if key.is_note {
                expected.extend(node.is_overruled_by(&own).then_some((0, key, true)));
                expected.extend(own.is_overruled_by(&node).then_some((app, key, true)));
            }
            node.receive(&own);
            *self.history(app, key) = node.clone();
            *self.history(0, key) = node;
        }
        self.compare(0).await?;

        let mut found = Vec::new();
        for holder in [0, app] {
            found.extend(self.world.apps[holder].handed_back().await?.into_iter().map(|write| (holder, write)));
        }
        let mut actual = Vec::from_iter(found.iter().map(|(holder, it)| (*holder, it.key, it.content.is_some())));
        actual.retain(|(_, key, _)| !self.open_keys.contains(key));
        actual.sort();
        if !actual.iter().eq(expected.iter().filter(|(_, key, _)| !self.open_keys.contains(key))) {
            return Err(format!("the apps have got back {found:?} instead of {expected:?}").into());
        }

        for (holder, write) in found {
            let (records, changes) = refused.remove(&write.key).unwrap_or_default();
            self.retry_or_dismiss(holder, write, &records, changes).await?;
        }
        Ok(())
    }

    async fn retry_or_dismiss(
        &mut self,
        app: usize,
        write: HandedBack,
        records: &BTreeSet<Id>,
        changes: Vec<Change>,
    ) -> Checked {
        note(format_args!("  app {app} has got back {write:?}"));
        let HandedBack { id, key, content } = write;
        let db = self.world.apps[app].clone();
        content.iter().for_each(|content| self.release(content));
        if self.random.happens(400) {
            return Ok(db.0.dismiss_refused_write(id).await?);
        }

        sleep(Duration::from_millis(1_300)).await;
        self.set_clock(app);
        let shown = db.get(key).await?;
        let is_retried = db.retry(id).await?;
        let history = self.history(app, key).clone();
        // A removal is only repeated on its own record, which `devices::trash` checks.
        if content.is_some() || shown.is_none() {
            self.expect(key, is_retried, shown.is_none())?;
        }
        match content {
            _ if !is_retried => {}
            None => {
                if let Some(shown) = &shown {
                    self.release(shown);
                    self.add(app, key, Kind::Remove, Edit::default());
                }
            }
            // The write has the only values that are left of such a record.
            Some(_) if !key.is_note => _ = self.open_keys.insert(key),
            Some(content) if records.is_disjoint(&history.restorable_records()) => {
                self.add(app, key, Kind::Copy, Edit::of(&content));
            }
            Some(_) => {
                self.add(app, key, Kind::Restore, Edit::default());
                for change in changes.into_iter().filter(|change| change.kind == Kind::Update) {
                    self.add(app, key, Kind::Update, change.edit);
                }
            }
        }
        self.set_clock(0);
        self.compare(app).await
    }
}
