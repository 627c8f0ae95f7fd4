//! The rules as a function of the changes to one key that a copy has received.
//!
//! - The later change to a plain field wins. All words and marks count.
//! - Concurrent creations merge. One that follows a removal begins an *era*, and only the last era is shown.
//! - A removal ends the records that its copy has shown, unless it has missed a change that no later one has replaced.
//! - A restore is such a change.
//! - An undone update or removal does not count. An undone creation is removed.

use std::collections::{BTreeMap, BTreeSet};

/// The number of a change. It is also its title, its word or its mark.
pub(super) type Id = u64;

/// Times within this many milliseconds count as one.
const SAME_TIME_MS: i64 = 50;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Content {
    pub(super) title: Id,
    pub(super) rank: Id,
    /// Those of the text, sorted.
    pub(super) words: Vec<Id>,
    pub(super) marks: BTreeSet<Id>,
    /// Each mark adds itself to a counter.
    pub(super) sum: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Edit {
    pub(super) title: Option<Id>,
    pub(super) rank: Option<Id>,
    pub(super) words: Vec<Id>,
    pub(super) marks: BTreeSet<Id>,
    pub(super) erased: Option<Id>,
}

impl Edit {
    pub(super) fn of(content: &Content) -> Edit {
        let Content { title, rank, words, marks, .. } = content.clone();
        Edit { title: Some(title), rank: Some(rank), words, marks, erased: None }
    }

    fn is_plain(&self) -> bool {
        self.words.is_empty() && self.marks.is_empty() && self.erased.is_none()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Create,
    /// A creation from values that were read elsewhere.
    Copy,
    Put,
    Update,
    Restore,
    Remove,
    /// The removal of a move.
    Leave,
    /// The node has emptied its trash.
    Purge,
    /// It withdraws this update or removal.
    Undo(Id),
    /// The removal that undoes a creation.
    Retract,
}

#[derive(Clone, Debug)]
pub(super) struct Change {
    id: Id,
    pub(super) kind: Kind,
    pub(super) edit: Edit,
    time_ms: i64,
    era: u64,
    /// The creations of the record that it has changed.
    records: BTreeSet<Id>,
    seen: BTreeSet<Id>,
}

/// The plain fields, and the restores, of which the later one replaces the earlier one, too.
const REGISTERS: [fn(&Change) -> Option<Id>; 3] =
    [|it| it.edit.title, |it| it.edit.rank, |it| (it.kind == Kind::Restore).then_some(it.id)];

impl Change {
    fn is_creation(&self) -> bool {
        matches!(self.kind, Kind::Create | Kind::Copy)
    }

    fn is_removal(&self) -> bool {
        matches!(self.kind, Kind::Remove | Kind::Leave | Kind::Retract)
    }

    fn is_write(&self) -> bool {
        !self.is_removal() && self.kind != Kind::Purge
    }

    fn order(&self) -> (i64, Id) {
        (self.time_ms, self.id)
    }

    fn is_concurrent_with(&self, other: &Change) -> bool {
        self.id != other.id && !self.seen.contains(&other.id) && !other.seen.contains(&self.id)
    }

    fn touches(&self, records: &BTreeSet<Id>) -> bool {
        !self.records.is_disjoint(records)
    }
}

/// What a node does with the unsent changes of a device.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Decision {
    Accept,
    /// The app gets its record back.
    RefuseChange,
    /// The app gets its removal back.
    RefuseRemoval,
    /// The same, but the changes before it count.
    VoidRemoval,
    /// Both have removed the record, or the node has never had it.
    KeepOnlyRemovals,
}

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    changes: BTreeMap<Id, Change>,
    /// The creations that some copy has shown as one record.
    merged: BTreeSet<BTreeSet<Id>>,
}

impl History {
    /// Adds a call of this copy. Its time is that of the clock, but not before a change that the copy has seen.
    pub(super) fn add(&mut self, id: Id, kind: Kind, edit: Edit, clock_ms: i64, has_trash: bool) {
        let is_timed = |it: &&Change| {
            let it = self.undone_by(it).unwrap_or(it);
            REGISTERS.iter().any(|of| of(it).is_some()) || (!has_trash && it.is_removal())
        };
        let time_ms = self.changes.values().filter(is_timed).map(|it| it.time_ms).fold(clock_ms, i64::max);
        let (era, records) = match kind {
            Kind::Create | Kind::Copy => (self.era().map_or(0, |era| era + 1), [id].into()),
            Kind::Restore | Kind::Purge => (self.era().unwrap_or(0), self.removed_records()),
            Kind::Undo(undone) => (self.changes[&undone].era, self.changes[&undone].records.clone()),
            _ => (self.era().unwrap_or(0), self.live_records()),
        };
        let seen = self.changes.keys().copied().collect();
        self.changes.insert(id, Change { id, kind, edit, time_ms, era, records, seen });
    }

    pub(super) fn receive(&mut self, other: &History) {
        self.changes.extend(other.changes.clone());
        self.merged.extend(other.merged.clone());
        self.merged.insert(self.live_records());
    }

    pub(super) fn ids(&self) -> BTreeSet<Id> {
        self.changes.keys().copied().collect()
    }

    /// Removes the changes that the node lacks, apart from those that `is_kept`. Returns the removed ones.
    pub(super) fn take_unsent(&mut self, node: &History, is_kept: impl Fn(Kind) -> bool) -> Vec<Change> {
        let is_taken = |(id, change): &(Id, Change)| !node.changes.contains_key(id) && !is_kept(change.kind);
        let (taken, kept): (BTreeMap<_, _>, _) = std::mem::take(&mut self.changes).into_iter().partition(is_taken);
        self.changes = kept;
        taken.into_values().collect()
    }

    fn era(&self) -> Option<u64> {
        self.changes.values().filter(|it| it.is_creation()).map(|it| it.era).max()
    }

    fn current(&self) -> impl Iterator<Item = &Change> {
        let era = self.era();
        self.counting().filter(move |it| Some(it.era) == era)
    }

    fn counting(&self) -> impl Iterator<Item = &Change> {
        self.changes.values().filter(|change| !self.changes.values().any(|it| it.kind == Kind::Undo(change.id)))
    }

    fn undone_by(&self, change: &Change) -> Option<&Change> {
        if let Kind::Undo(undone) = change.kind { self.changes.get(&undone) } else { None }
    }

    /// Returns the change that the undo of this one makes, if any. Fails if the rules leave that open.
    pub(super) fn undo_of(&self, id: Id, has_trash: bool) -> Result<Option<Kind>, &'static str> {
        let change = self.changes.get(&id).ok_or("a member has refused the write, and its retry may count")?;
        if self.changes.values().any(|other| self.is_rival(other, change)) {
            return Err("the undone write has met a concurrent one");
        }

        let content = self.shown().filter(|_| change.touches(&self.live_records()));
        let is_later = |other: &&Change| other.seen.contains(&id);
        let is_renewed = |it: &Change| it.is_creation() || it.kind == Kind::Restore;
        if !has_trash && self.changes.values().filter(is_later).any(is_renewed) {
            return Err("the record was stored again from its values");
        }
        Ok(match (change.kind, content) {
            (Kind::Remove, None) => {
                let is_last = self.last_removal().is_some_and(|last| last.id == id);
                if self.is_purged() || !is_last {
                    return Err("the removal is no longer the one that keeps the record away");
                }
                Some(Kind::Undo(id))
            }
            (Kind::Create, Some(shown)) => {
                let Content { title, rank, words, marks, .. } = shown;
                let Edit { title: first_title, rank: first_rank, words: first_words, .. } = &change.edit;
                let is_same = (Some(title), Some(rank), &words) == (*first_title, *first_rank, first_words);
                (is_same && marks.is_empty()).then_some(Kind::Retract)
            }
            (Kind::Update, Some(shown)) => {
                let is_shown = change.edit.title == Some(shown.title) || change.edit.rank == Some(shown.rank);
                (is_shown || !change.edit.is_plain()).then_some(Kind::Undo(id))
            }
            _ => None,
        })
    }

    /// Returns whether two concurrent changes do more than merge.
    fn is_rival(&self, one: &Change, other: &Change) -> bool {
        let [ours, theirs] = [one, other].map(|it| self.undone_by(it).unwrap_or(it));
        let share_register = REGISTERS.iter().any(|of| of(ours).is_some() && of(theirs).is_some());
        one.is_concurrent_with(other) && (share_register || ours.kind != Kind::Update || theirs.kind != Kind::Update)
    }

    fn has_missed(&self, removal: &Change, change: &Change) -> bool {
        let seen = || self.changes.values().filter(|it| removal.seen.contains(&it.id) && it.touches(&removal.records));
        let is_replaced = |of: &fn(&Change) -> Option<Id>| {
            of(change).is_none() || seen().any(|later| of(later).is_some() && later.order() > change.order())
        };
        let is_unseen = change.is_write() && change.touches(&removal.records) && !removal.seen.contains(&change.id);
        is_unseen && !(change.edit.is_plain() && REGISTERS.iter().all(is_replaced))
    }

    fn stands(&self, removal: &Change) -> bool {
        !self.changes.values().any(|change| self.has_missed(removal, change))
    }

    fn has_ended(&self, record: Id) -> bool {
        self.counting().any(|it| it.is_removal() && it.records.contains(&record) && self.stands(it))
    }

    pub(super) fn live_records(&self) -> BTreeSet<Id> {
        self.current().filter(|it| it.is_creation() && !self.has_ended(it.id)).map(|it| it.id).collect()
    }

    fn last_removal(&self) -> Option<&Change> {
        let standing = self.current().filter(|it| it.is_removal() && self.stands(it));
        standing.max_by_key(|it| it.order()).filter(|_| self.live_records().is_empty())
    }

    fn removed_records(&self) -> BTreeSet<Id> {
        self.last_removal().map(|removal| removal.records.clone()).unwrap_or_default()
    }

    fn is_purged(&self) -> bool {
        self.last_removal()
            .is_some_and(|removal| self.current().any(|it| it.kind == Kind::Purge && it.touches(&removal.records)))
    }

    /// Returns the creations of the removed record that a restore would bring back.
    pub(super) fn restorable_records(&self) -> BTreeSet<Id> {
        if self.is_purged() { BTreeSet::new() } else { self.removed_records() }
    }

    pub(super) fn shown(&self) -> Option<Content> {
        self.content_of(&self.live_records())
    }

    pub(super) fn in_trash(&self) -> Option<Content> {
        self.last_removal().filter(|it| it.kind == Kind::Remove).and(self.content_of(&self.restorable_records()))
    }

    fn content_of(&self, records: &BTreeSet<Id>) -> Option<Content> {
        let changes = || self.current().filter(|it| it.touches(records));
        let last =
            |of: fn(&Change) -> Option<Id>| of(changes().filter(|it| of(it).is_some()).max_by_key(|it| it.order())?);

        let erased = BTreeSet::from_iter(changes().filter_map(|it| it.edit.erased));
        let words = BTreeSet::from_iter(changes().flat_map(|it| it.edit.words.clone()));
        let marks = BTreeSet::from_iter(changes().flat_map(|it| it.edit.marks.clone()));
        Some(Content {
            title: last(REGISTERS[0])?,
            rank: last(REGISTERS[1])?,
            words: words.difference(&erased).copied().collect(),
            sum: marks.iter().sum::<Id>() as i64,
            marks,
        })
    }

    /// Returns whether a later era would end the shown record, although no removal has seen it as it is here.
    pub(super) fn is_overruled_by(&self, other: &History) -> bool {
        let mut with_removals = self.clone();
        let removals = other.changes.iter().filter(|(_, change)| change.is_removal());
        with_removals.changes.extend(removals.map(|(id, change)| (*id, change.clone())));

        let mut unseen = Vec::from_iter(self.live_records());
        unseen.retain(|record| !with_removals.has_ended(*record));

        // The other copy may know the later changes that have replaced those of this one.
        let seen = |id: &Id| with_removals.changes.values().any(|it| it.is_removal() && it.seen.contains(id));
        let replacing = other.changes.iter().filter(|(id, change)| change.era <= self.era().unwrap_or(0) && seen(id));
        let replacing = Vec::from_iter(replacing.map(|(id, change)| (*id, change.clone())));
        with_removals.changes.extend(replacing);
        other.era() > self.era() && unseen.iter().any(|record| !with_removals.has_ended(*record))
    }

    /// Decides as the node with this history.
    pub(super) fn decide(&self, device: &History, has_trash: bool) -> Decision {
        let unsent = Vec::from_iter(device.changes.values().filter(|it| !self.changes.contains_key(&it.id)));
        if unsent.is_empty() {
            return Decision::Accept;
        }
        let mut both = self.clone();
        both.receive(device);

        if has_trash && self.is_overruled_by(device) {
            return if device.shown().is_some() { Decision::RefuseChange } else { Decision::RefuseRemoval };
        }
        let has_created = unsent.iter().any(|it| it.is_creation() && Some(it.era) == device.era());
        if device.shown().is_none() {
            return match (self.shown(), both.shown()) {
                (Some(_), Some(_)) if has_created && has_trash => Decision::Accept,
                (Some(_), Some(_)) if has_trash && device.era() == self.era() => Decision::VoidRemoval,
                (Some(_), Some(_)) if !has_trash => Decision::RefuseRemoval,
                (Some(_), None) => Decision::Accept,
                _ if has_created && has_trash && device.era() >= self.era() => Decision::Accept,
                _ => Decision::KeepOnlyRemovals,
            };
        }

        let is_restore = unsent.iter().any(|it| it.kind == Kind::Restore && self.is_missed_by_all(it, &both))
            || unsent.iter().filter_map(|it| self.undone_by(it)).any(Change::is_removal);
        let has_put = !has_trash && unsent.iter().any(|it| it.kind == Kind::Put);
        let is_removed = device.live_records().iter().any(|record| self.has_ended(*record));
        let is_over = is_removed && ((self.is_purged() && has_trash) || !(is_restore || has_put));
        // Without a trash, a new record leaves no trace of what the removal has seen.
        let is_replaced = !has_trash && device.era() < self.era();
        let is_missed = |change: &&Change| self.is_missed_by_all(change, &both) || (is_replaced && change.is_write());
        if (is_over || device.era() < self.era()) && unsent.iter().any(is_missed) {
            return Decision::RefuseChange;
        }
        Decision::Accept
    }

    fn is_missed_by_all(&self, change: &Change, both: &History) -> bool {
        let mut removals = self.counting().filter(|it| it.is_removal() && it.touches(&change.records));
        change.is_write() && removals.all(|removal| both.has_missed(removal, change))
    }

    /// Returns why the rules allow several results, if they do.
    pub(super) fn open_question(&self, has_trash: bool) -> Option<&'static str> {
        let all = || self.changes.values();
        let pairs = || all().flat_map(|one| all().map(move |other| (one, other)));
        let concurrent = || pairs().filter(|(one, other)| one.is_concurrent_with(other));
        let is_close = |one: &Change, other: &Change| (one.time_ms - other.time_ms).abs() < SAME_TIME_MS;

        let share_register = |one, other| REGISTERS.iter().any(|of| of(one).is_some() && of(other).is_some());
        if concurrent().any(|(one, other)| one.era == other.era && share_register(one, other) && is_close(one, other)) {
            return Some("two changes to a field have the same time");
        }
        // The simulation `undo_steps` has the results that the rules demand of these.
        let undos = all().filter(|it| matches!(it.kind, Kind::Undo(_) | Kind::Retract));
        let mut with_undone = undos.flat_map(|undo| self.undone_by(undo).into_iter().chain([undo]));
        if with_undone.any(|change| all().any(|other| self.is_rival(change, other))) {
            return Some("an undone write, or its undo, has met a concurrent one");
        }
        if concurrent().any(|(one, other)| one.kind == Kind::Leave && other.kind == Kind::Remove) {
            return Some("either a move or a removal is the last one");
        }
        if concurrent().any(|(one, other)| one.kind == Kind::Copy && other.kind == Kind::Copy && one.era == other.era) {
            return Some("two copies of one record can have a word twice");
        }
        let is_late =
            |one: &Change, other: &Change| one.kind == Kind::Purge && other.is_write() && !other.is_creation();
        if concurrent().any(|(one, other)| is_late(one, other)) {
            return Some("a purged record returns with what some copy still has");
        }

        let removals = || all().filter(|it| it.is_removal());
        let is_part = |removal: &Change, merged: &BTreeSet<Id>| {
            let has_empty = merged.iter().any(|id| self.changes.get(id).is_none_or(|it| it.edit.is_plain()));
            merged.len() > 1 && removal.touches(merged) && (has_empty || !merged.is_subset(&removal.records))
        };
        let are_apart = |one: &Change, other: &Change| one.era == other.era && !one.touches(&other.records);
        if removals().any(|removal| self.merged.iter().any(|merged| is_part(removal, merged)))
            || removals().any(|one| removals().any(|other| are_apart(one, other)))
        {
            return Some("a removal has seen only one of two creations");
        }
        if has_trash {
            return None;
        }

        // Without merged fields, a copy keeps no values of a removed record, and no identity.
        let sets_all = |it: &Change| it.is_creation() || it.kind == Kind::Put;
        let is_rival = |(one, other): (&Change, &Change)| sets_all(one) && sets_all(other);
        if removals().next().is_some() && concurrent().any(is_rival) {
            return Some("a put is concurrent with another one, and one of them was removed");
        }
        let is_new_or_replaced = |(put, removal): (&Change, &Change)| {
            put.kind == Kind::Put && removal.is_removal() && !self.has_missed(removal, put)
        };
        if concurrent().any(is_new_or_replaced) {
            return Some("a removal has seen later changes than a put, which may also count as a new record");
        }
        let is_forgotten = |removal: &Change, kept: &Change| {
            all().any(|it| it.is_write() && removal.seen.contains(&it.id) && it.is_concurrent_with(kept))
        };
        let has_returned = |(removal, kept): (&Change, &Change)| removal.is_removal() && self.has_missed(removal, kept);
        if pairs().any(|(removal, kept)| has_returned((removal, kept)) && is_forgotten(removal, kept)) {
            return Some("a record returns as the copy with the missed change has it");
        }
        None
    }
}
