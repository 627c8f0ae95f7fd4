//! The series in a place, and the states to which their objects lead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use super::name::{Kind, Name};
use super::note::{NOTES, Note};
use super::objects::{Listed, Objects};
use crate::error::Result;

const UNFINISHED: &str = ".unfinished";

#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// By their ids.
    pub(crate) series: BTreeMap<String, Series>,
}

/// The backups of one directory.
#[derive(Debug, Default)]
pub(crate) struct Series {
    pub(crate) id: String,
    /// 0.1.5 has written none.
    pub(crate) note: Option<Note>,
    /// By their numbers.
    pub(crate) objects: Vec<Object>,
    /// The files that are being written, or that a killed process has left.
    unfinished: Vec<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Object {
    pub(crate) name: Name,
    pub(crate) bytes: u64,
}

impl Inventory {
    pub(crate) fn load(objects: &dyn Objects) -> Result<Inventory> {
        let mut inventory = Inventory::of(objects.list("")?);
        for Listed { name, .. } in objects.list(NOTES)? {
            if let Some(id) = Note::series_of(&name) {
                inventory.entry(id).note = Note::read(objects, id)?;
            }
        }
        Ok(inventory)
    }

    pub(super) fn of(listing: Vec<Listed>) -> Inventory {
        let mut inventory = Inventory::default();
        for Listed { name, bytes } in listing {
            if let Some(name) = Name::parse(&name) {
                inventory.entry(&name.series).objects.push(Object { name, bytes });
            } else if let Some(name) = name.strip_suffix(UNFINISHED).and_then(Name::parse) {
                inventory.entry(&name.series).unfinished.push(name);
            }
        }
        inventory.series.values_mut().for_each(|series| series.objects.sort_unstable());
        inventory
    }

    /// Adds the series if it is missing.
    pub(crate) fn entry(&mut self, id: &str) -> &mut Series {
        self.series.entry(id.to_owned()).or_insert_with(|| Series { id: id.to_owned(), ..Series::default() })
    }

    pub(crate) fn has_objects(&self) -> bool {
        self.series.values().any(|series| !series.objects.is_empty())
    }

    /// Returns the last number of each series.
    pub(crate) fn last_numbers(&self) -> BTreeMap<String, u64> {
        self.series.values().map(|series| (series.id.clone(), series.last_number())).collect()
    }

    pub(crate) fn of_cluster<'i>(&'i self, cluster: &'i str) -> impl Iterator<Item = &'i Series> {
        self.series.values().filter(move |series| series.cluster() == cluster)
    }

    /// Returns this cluster, the one that it continues, and so on. The last one may have no series here.
    pub(crate) fn ancestry<'i>(&'i self, cluster: &'i str) -> Vec<&'i str> {
        let continued = |cluster| self.of_cluster(cluster).find_map(|series| series.note.as_ref()?.continues());
        let mut clusters = vec![cluster];
        while let Some(earlier) = continued(clusters[clusters.len() - 1]).filter(|earlier| !clusters.contains(earlier))
        {
            clusters.push(earlier);
        }
        clusters
    }
}

impl Series {
    /// A series without a note counts as a cluster of its own.
    pub(crate) fn cluster(&self) -> &str {
        self.note.as_ref().map_or(&self.id, |note| &note.cluster)
    }

    pub(crate) fn last_number(&self) -> u64 {
        self.objects.last().map_or(0, |object| object.name.number)
    }

    pub(crate) fn full_backups(&self) -> impl DoubleEndedIterator<Item = &Object> {
        self.objects.iter().filter(|object| object.name.is_full())
    }

    /// Returns the objects that a restore can reach: the full backups, and the increments that follow one without a gap.
    pub(crate) fn points(&self) -> Vec<&Object> {
        let mut last_full = None;
        let mut reached = BTreeSet::new();
        let mut points = Vec::new();
        for object in &self.objects {
            let number = object.name.number;
            if let Kind::Increment { after, .. } = object.name.kind {
                if !reached.contains(&after) && !last_full.is_some_and(|full| (after..number).contains(&full)) {
                    continue;
                }
                reached.insert(number);
            } else {
                last_full = Some(number);
            }
            points.push(object);
        }
        points
    }

    /// Returns the last point that has no write from this time on.
    pub(crate) fn last_point(&self, before: Option<SystemTime>) -> Option<&Object> {
        self.points().into_iter().rfind(|point| before.is_none_or(|before| point.name.end() <= before))
    }

    /// Returns whether a point after this number may have writes of users.
    pub(crate) fn has_written_after(&self, number: u64) -> bool {
        self.points().iter().any(|point| point.name.number > number && !point.name.is_idle())
    }

    /// Returns the increments that follow a full backup without a gap, up to a number.
    pub(crate) fn increments_after(&self, full: &Name, last_number: u64) -> Vec<&Object> {
        let mut chain: Vec<&Object> = Vec::new();
        for object in self.objects.iter().filter(|object| (full.number + 1..=last_number).contains(&object.name.number))
        {
            let Kind::Increment { after, .. } = object.name.kind else { continue };
            if chain.last().map_or(after <= full.number, |previous| after == previous.name.number) {
                chain.push(object);
            }
        }
        chain
    }

    /// Returns the names of the unfinished files that match.
    pub(crate) fn unfinished(&self, is_wanted: impl Fn(&Name) -> bool) -> Vec<String> {
        self.unfinished.iter().filter(|name| is_wanted(name)).map(|name| format!("{name}{UNFINISHED}")).collect()
    }
}
