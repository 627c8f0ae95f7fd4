//! The relation of a node's series to the others in its place: which ones it continues, and which ones compete with it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use super::{BackedUpNode, BackupPlan, now};
use crate::backup::place::{Inventory, Kind, NOTES, Name, Note, Origin, Place, Series};
use crate::error::Result;
use crate::sync::lock;

/// A predecessor may in truth still run, and have a longer interval. So its series stays at least this long after its last object.
const PREDECESSOR_TIME_MIN: Duration = Duration::from_secs(2 * 86_400);

#[derive(Debug)]
pub(super) struct Lineage {
    pub(super) series: String,
    place: Place,
    cluster: String,
    origin: Option<Origin>,
    /// Such a node has the place for itself, and begins a new series at each start. So it also deletes those of its predecessors.
    pub(super) restores_itself: bool,
    /// The series from which this start has restored the records.
    pub(super) predecessor: Option<String>,
    /// Why those records may lack writes.
    doubts: Mutex<Vec<String>>,
    /// By series, as they were last read.
    notes: Mutex<BTreeMap<String, Note>>,
}

impl Lineage {
    pub(super) fn new(plan: &BackupPlan, node: &BackedUpNode) -> Result<Self> {
        let cluster = node.label()?;
        let origin = node.recovered_from()?.map(Origin::of_cluster).or_else(|| plan.origin());
        Ok(Lineage {
            series: node.series()?,
            place: plan.place.clone(),
            // A restored node may have returned to its old cluster.
            origin: origin.filter(|origin| origin.cluster != cluster),
            cluster,
            restores_itself: plan.restores_itself,
            predecessor: plan.restored.as_ref().and_then(|restored| restored.series.clone()),
            doubts: Mutex::new(plan.restored.iter().flat_map(|restored| restored.warnings.clone()).collect()),
            notes: Mutex::default(),
        })
    }

    /// Names an object of this series. Call it after its rows were taken.
    pub(super) fn name(&self, number: u64, kind: Kind) -> Name {
        Name { series: self.series.clone(), number, time: now(), kind }
    }

    /// Writes the note of this series if the place lacks it, and adds it to the inventory.
    pub(super) async fn write_note(&self, inventory: &mut Inventory) -> Result<()> {
        if inventory.entry(&self.series).note.is_none() {
            let note = self.new_note(inventory);
            let series = self.series.clone();
            let note = self.place.run(move |objects| note.write(objects, &series).map(|()| note)).await?;
            inventory.entry(&self.series).note = Some(note);
        }

        let notes = inventory.series.values().filter_map(|series| Some((series.id.clone(), series.note.clone()?)));
        self.set_notes(notes.collect());
        Ok(())
    }

    fn new_note(&self, inventory: &Inventory) -> Note {
        let Some(mut origin) = self.origin.clone() else {
            let is_other = |series: &Series| series.id != self.series && series.cluster() != self.cluster;
            if inventory.series.values().any(is_other) && inventory.of_cluster(&self.cluster).next().is_none() {
                tracing::warn!(
                    place = %self.place.path("").display(),
                    "this node continues none of the earlier backups there: if it has lost its disk, stop it and restore them"
                );
            }
            return Note::new(self.cluster.clone(), None);
        };

        // The restore of a single file has not seen the place.
        if origin.replaces.is_empty() {
            let is_related = |series: &&Series| inventory.ancestry(series.cluster()).contains(&origin.cluster.as_str());
            let related = inventory.series.values().filter(is_related);
            origin.replaces = related.map(|series| (series.id.clone(), series.last_number())).collect();
        }
        Note::new(self.cluster.clone(), Some(origin))
    }

    /// Reads the notes that are new. Returns whether that of this series still exists.
    pub(super) async fn read_notes(&self) -> Result<bool> {
        let mut known = lock(&self.notes).clone();
        let notes = self.place.run(move |objects| {
            let mut notes = BTreeMap::new();
            for listed in objects.list(NOTES)? {
                let Some(series) = Note::series_of(&listed.name) else { continue };
                let note = known.remove(series).map_or_else(|| Note::read(objects, series), |note| Ok(Some(note)))?;
                notes.extend(note.map(|note| (series.to_owned(), note)));
            }
            Ok(notes)
        });

        let notes = notes.await?;
        let has_own = notes.contains_key(&self.series);
        self.set_notes(notes);
        Ok(has_own)
    }

    /// Finds the writes that the predecessor has made after this node was restored, as in a rolling deployment.
    pub(super) async fn check_predecessor(&self) -> Result<()> {
        let Some(series) = &self.predecessor else { return Ok(()) };
        let Some(number) = self.origin.as_ref().and_then(|origin| origin.replaces.get(series)) else { return Ok(()) };
        if self.place.names_from(series, number + 1).await?.iter().all(Name::is_idle) {
            return Ok(());
        }

        let doubt = format!(
            "the previous node has kept running, and its last writes are only in series {series}. `--series` restores them"
        );
        let mut doubts = lock(&self.doubts);
        if !doubts.contains(&doubt) {
            tracing::error!(doubt, "this node may lack writes");
            doubts.push(doubt);
        }
        Ok(())
    }

    /// Returns why the records of this node, or of the next restore, may be the wrong ones.
    pub(super) fn failure(&self) -> Option<String> {
        let doubts = lock(&self.doubts).join("; ");
        let doubts = (!doubts.is_empty()).then(|| {
            format!("this node has restored itself, and may lack writes: {doubts}. Check its records. A restart ends this report")
        });
        self.rival().or(doubts)
    }

    fn set_notes(&self, notes: BTreeMap<String, Note>) {
        let before = self.rival();
        *lock(&self.notes) = notes;
        if let Some(reason) = self.rival().filter(|rival| Some(rival) != before.as_ref()) {
            tracing::error!(reason, "two nodes continue the same backups");
        }
    }

    /// Returns the problem and its remedy, if another cluster claims to be the successor of these backups.
    pub(super) fn rival(&self) -> Option<String> {
        let notes = lock(&self.notes);
        let of_cluster = Vec::from_iter(notes.values().filter(|note| note.cluster == self.cluster));
        let continued = of_cluster.iter().find_map(|note| note.continues());
        let is_rival = |(series, note): &(&String, &Note)| {
            let is_ours = note.cluster == self.cluster || Some(note.cluster.as_str()) == continued;
            let is_replaced = of_cluster.iter().any(|ours| ours.replaced_number(series).is_some());
            let is_related = note.continues().is_some_and(|theirs| theirs == self.cluster || Some(theirs) == continued);
            !of_cluster.is_empty() && !is_ours && !is_replaced && (is_related || self.restores_itself)
        };

        let rivals = Vec::from_iter(notes.iter().filter(is_rival).map(|(series, _)| format!("`{series}`")));
        (!rivals.is_empty()).then(|| {
            format!(
                "another node was restored or started from `{}` and has written its own backups there, so a restore may choose its \
                 records. If it still runs, stop one of the two. If this one continues, move all files with {} in their names away, \
                 also in `{NOTES}`",
                self.place.path("").display(),
                rivals.join(" or ")
            )
        })
    }

    /// Returns the series whose objects this node deletes, the oldest one first.
    fn owned<'i>(&'i self, inventory: &'i Inventory) -> Vec<&'i Series> {
        let mut owned = Vec::new();
        if self.restores_itself {
            let ancestors = inventory.ancestry(&self.cluster).into_iter().skip(1).rev();
            owned.extend(ancestors.flat_map(|cluster| inventory.of_cluster(cluster)));
        }
        owned.extend(inventory.series.get(&self.series));
        owned
    }

    /// Returns the backups that count as kept, the oldest one first.
    pub(super) fn scheduled<'i>(&'i self, inventory: &'i Inventory) -> Vec<&'i Name> {
        let objects = self.owned(inventory).into_iter().flat_map(|series| &series.objects);
        objects.map(|object| &object.name).filter(|name| name.kind == Kind::Scheduled).collect()
    }

    /// Returns the names that no kept backup needs, in steps. A note is deleted only after its series, or that would look unrelated.
    pub(super) fn expired(&self, inventory: &Inventory, keep: usize) -> Vec<Vec<String>> {
        let Some(oldest_kept) = self.scheduled(inventory).into_iter().rev().nth(keep - 1) else { return Vec::new() };
        let is_expired = |name: &Name| {
            name.time <= oldest_kept.time && now().duration_since(name.time).is_ok_and(|age| age > PREDECESSOR_TIME_MIN)
        };

        let mut steps = Vec::new();
        if oldest_kept.series == self.series {
            let own = inventory.series[&self.series].objects.iter().map(|object| &object.name);
            steps.push(own.filter(|name| name.number < oldest_kept.number).map(Name::to_string).collect());
        }
        for series in self.owned(inventory).into_iter().take_while(|series| series.id != oldest_kept.series) {
            let names = series.objects.iter().map(|object| &object.name);
            if !names.clone().all(is_expired) {
                break;
            }
            // No later series has the writes that it has made after it was replaced.
            let replaced_numbers =
                inventory.series.values().filter_map(|other| other.note.as_ref()?.replaced_number(&series.id));
            if replaced_numbers.min().is_none_or(|number| series.has_written_after(number)) {
                continue;
            }
            steps.push(names.map(Name::to_string).chain(series.unfinished(|_| true)).collect());
            steps.push(vec![Note::name(&series.id)]);
        }
        steps
    }
}
