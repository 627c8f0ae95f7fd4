//! The run of one seed: makes each call on an app and on its history, and compares them.

mod syncs;
mod undos;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netabase::testing::{DirectoryCopy, Random, note, skew_clock};
use tokio::time::{Instant, sleep};

use self::undos::Step;
use super::app::{Key, Token, Way};
use super::history::{Content, Edit, History, Id, Kind};
use super::world::{Place, World};
use crate::Checked;
use crate::generate::pick;

const STEPS: u64 = 40;
const DAY_S: i64 = 86_400;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Insert,
    Put,
    Import,
    Edit,
    Remove,
    RemoveByQuery,
    Take,
    Restore,
    RestoreFromTrash,
    Move,
    InStep,
    Undo,
    Sync,
    CutPower,
    PassSixtyDays,
    ForgetHistory,
    BackUpOrRestore,
}

type Histories = BTreeMap<Key, History>;

struct Taken {
    key: Key,
    token: Token,
    content: Content,
    /// The history of the key before and after the removal.
    records: BTreeSet<Id>,
    changes: BTreeSet<Id>,
}

struct Run {
    world: World,
    random: Random,
    began: Instant,
    days: i64,
    /// The app with the wrong clock, and its error in seconds.
    wrong_clock: (usize, i64),
    last_id: Id,
    /// A client has those of the node.
    histories: Vec<Histories>,
    /// The keys about which the rules say too little.
    open_keys: BTreeSet<Key>,
    taken: BTreeMap<usize, Taken>,
    steps: Vec<Step>,
    backup: Option<(DirectoryCopy, Histories, Id)>,
    /// The words and marks that no user has removed, and that no app has got back. Each has whether only the node has stored it.
    typed: BTreeMap<Id, bool>,
}

pub(super) async fn run(mut random: Random) -> Checked {
    use Action::*;
    use Place::{Client, Copy, Device, Node};
    skew_clock(0);
    let places =
        pick(&mut random, &[[Node, Client, Device, Device], [Node, Copy, Device, Device], [Node, Copy, Copy, Device]]);
    let wrong_clock = (2 + random.index(2), pick(&mut random, &[0, 0, 25, -25, -DAY_S]));
    note(format_args!("{places:?}, wrong clock {wrong_clock:?}"));

    let mut actions = vec![Insert, Insert, Edit, Edit, Edit, Edit, Sync, Sync, Sync, Sync, Sync, Sync];
    let optional: [&[Action]; 11] = [
        &[Put],
        &[Import],
        &[Remove],
        &[RemoveByQuery],
        &[Take, Restore, Restore],
        &[Remove, RestoreFromTrash],
        &[Move],
        &[InStep, InStep, InStep, InStep, Undo, Undo, Undo, Undo],
        &[CutPower],
        &[pick(&mut random, &[PassSixtyDays, ForgetHistory])],
        &[BackUpOrRestore],
    ];
    actions.extend(optional.into_iter().filter(|_| random.happens(500)).flatten());

    let mut run = Run {
        world: Box::pin(World::start(&places)).await?,
        random,
        began: Instant::now(),
        days: 0,
        wrong_clock,
        last_id: 0,
        histories: vec![Histories::new(); places.len()],
        open_keys: BTreeSet::new(),
        taken: BTreeMap::new(),
        steps: Vec::new(),
        backup: None,
        typed: BTreeMap::new(),
    };

    // Most records have reached all apps before anyone changes them.
    let keys = [true, true, false].into_iter().zip(0..).map(|(is_note, id)| Key { is_note, id });
    let keys = Vec::from_iter(keys.skip(run.random.index(2)));
    if run.random.happens(800) {
        for key in &keys {
            run.call(0, Insert, *key).await?;
        }
        run.sync_all().await?;
    }

    for _ in 0..STEPS {
        let app = run.random.index(places.len());
        let action = pick(&mut run.random, &actions);
        let key = pick(&mut run.random, &keys);
        Box::pin(run.step(app, action, key)).await?;
    }
    Box::pin(run.finish()).await
}

impl Run {
    async fn step(&mut self, app: usize, action: Action, key: Key) -> Checked {
        note(format_args!("app {app}: {action:?}, {key:?}"));
        sleep(Duration::from_millis(1_300)).await;
        match action {
            Action::Sync | Action::CutPower if !self.world.has_copy(app) => {}
            Action::Sync => self.sync(app).await?,
            Action::CutPower => {
                self.steps.retain(|step| step.app != app);
                self.world.cut_power(app).await?;
            }
            Action::PassSixtyDays | Action::ForgetHistory if self.random.happens(500) => {}
            Action::PassSixtyDays => {
                self.days += 60;
                self.set_clock(0);
                self.restart_node(None).await?;
                sleep(Duration::from_secs(1)).await;
                self.purge(true);
            }
            Action::ForgetHistory => {
                self.world.apps[0].0.forget_history().await?;
                self.purge(false);
            }
            Action::BackUpOrRestore => self.back_up_or_restore().await?,
            _ => self.call(app, action, key).await?,
        }
        let is_on_node = matches!(action, Action::PassSixtyDays | Action::ForgetHistory | Action::BackUpOrRestore);
        self.compare(if is_on_node { 0 } else { app }).await
    }

    async fn restart_node(&mut self, backup: Option<DirectoryCopy>) -> netabase::Result<DirectoryCopy> {
        self.steps.retain(|step| self.world.has_copy(step.app));
        self.world.restart_node(backup).await
    }

    fn set_clock(&self, app: usize) -> i64 {
        let error_s = if app == self.wrong_clock.0 { self.wrong_clock.1 } else { 0 };
        let skew_s = self.days * DAY_S + error_s;
        skew_clock(skew_s);
        self.began.elapsed().as_millis() as i64 + 1_000 * skew_s
    }

    fn history(&mut self, app: usize, key: Key) -> &mut History {
        let copy = if self.world.has_copy(app) { app } else { 0 };
        self.histories[copy].entry(key).or_default()
    }

    fn next_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    fn add(&mut self, app: usize, key: Key, kind: Kind, edit: Edit) {
        let id = self.next_id();
        let clock_ms = self.set_clock(app);
        note(format_args!("  change {id} of app {app} at {clock_ms}: {kind:?} {edit:?}"));
        self.history(app, key).add(id, kind, edit, clock_ms, key.is_note);
    }

    fn expect(&self, key: Key, is_done: bool, is_expected: bool) -> Checked {
        if is_done != is_expected && !self.open_keys.contains(&key) {
            return Err(format!("the call on {key:?} has returned {is_done}").into());
        }
        Ok(())
    }

    /// Makes a call with the clock of its app.
    async fn call(&mut self, app: usize, action: Action, key: Key) -> Checked {
        self.set_clock(app);
        let shown = self.world.apps[app].get(key).await?;
        match action {
            Action::Insert | Action::Put | Action::Import => self.create(app, action, key, shown.is_some()).await?,
            Action::Edit => self.edit(app, key, shown).await?,
            Action::InStep => self.write_in_step(app, key, shown).await?,
            Action::Undo => self.undo(app).await?,
            Action::Restore => self.restore(app).await?,
            Action::RestoreFromTrash if key.is_note => {
                let is_restored = self.world.apps[app].restore_from_trash(key, self.random.happens(500)).await?;
                let is_in_trash = self.history(app, key).in_trash().is_some();
                self.expect(key, is_restored, is_in_trash)?;
                if is_restored {
                    self.add(app, key, Kind::Restore, Edit::default());
                }
            }
            Action::RestoreFromTrash => {}
            _ => self.remove(app, action, key, shown).await?,
        }
        self.set_clock(0);
        Ok(())
    }

    async fn create(&mut self, app: usize, action: Action, key: Key, has_record: bool) -> Checked {
        // An import syncs first.
        if action == Action::Import && self.world.has_copy(app) {
            return Ok(());
        }
        let id = self.next_id();
        let words = Vec::from_iter((key.is_note && self.random.happens(850)).then_some(id));
        let edit = Edit { title: Some(id), rank: Some(id), words, ..Edit::default() };

        let db = &self.world.apps[app];
        let is_stored = match action {
            Action::Import => db.import(key, &edit).await?,
            _ => db.create(key, &edit, action == Action::Put).await?,
        };
        assert_eq!(is_stored, !has_record || (action == Action::Put && !key.is_note));

        let is_restorable = key.is_note && !self.history(app, key).restorable_records().is_empty();
        if action == Action::Import && is_stored && is_restorable {
            self.add(app, key, Kind::Restore, Edit::default());
        } else if is_stored {
            if action != Action::Import || !self.open_keys.contains(&key) {
                self.note_typed(app, &edit);
            }
            self.add(app, key, if has_record { Kind::Put } else { Kind::Create }, edit);
        }
        Ok(())
    }

    fn random_edit(&mut self, key: Key, shown: Option<&Content>) -> Edit {
        let id = self.next_id();
        let mut edit = Edit::default();
        match self.random.below(if key.is_note { 7 } else { 2 }) {
            0 => edit.title = Some(id),
            1 => edit.rank = Some(id),
            2 => edit.marks = [id].into(),
            3 if shown.is_some_and(|it| !it.words.is_empty()) => {
                edit.erased = shown.map(|it| pick(&mut self.random, &it.words));
            }
            _ => edit.words = vec![id],
        }
        edit
    }

    async fn edit(&mut self, app: usize, key: Key, shown: Option<Content>) -> Checked {
        let edit = self.random_edit(key, shown.as_ref());
        let way = pick(&mut self.random, &[Way::Update, Way::Form, Way::Patch]);
        assert_eq!(self.world.apps[app].edit(key, &edit, way).await?, shown.is_some());
        if shown.is_some() {
            self.note_typed(app, &edit);
            self.add(app, key, Kind::Update, edit);
        }
        Ok(())
    }

    fn note_typed(&mut self, app: usize, edit: &Edit) {
        let is_on_node = !self.world.has_copy(app);
        self.typed.extend(edit.words.iter().chain(&edit.marks).map(|id| (*id, is_on_node)));
        edit.erased.inspect(|id| _ = self.typed.remove(id));
    }

    /// A user has seen this record, and has removed it or got it back.
    fn release(&mut self, content: &Content) {
        self.typed.retain(|id, _| !content.words.contains(id) && !content.marks.contains(id));
    }

    async fn remove(&mut self, app: usize, action: Action, key: Key, shown: Option<Content>) -> Checked {
        let db = self.world.apps[app].clone();
        let moved_to = Key { id: 100 + self.next_id(), ..key };
        let mut token = None;
        let is_removed = match action {
            Action::Move => db.move_to(key, moved_to.id).await?,
            Action::RemoveByQuery => db.remove_by_title(key, shown.as_ref().map_or(0, |it| it.title)).await? == 1,
            Action::Take => token.insert(db.take(key).await?).is_some(),
            _ => db.remove(key).await?,
        };
        assert_eq!(is_removed, shown.is_some());
        let Some(content) = shown else { return Ok(()) };

        self.release(&content);
        let records = self.history(app, key).live_records();
        self.add(app, key, if action == Action::Move { Kind::Leave } else { Kind::Remove }, Edit::default());
        if action == Action::Move {
            self.open_keys.extend(self.open_keys.contains(&key).then_some(moved_to));
            self.note_typed(app, &Edit::of(&content));
            self.add(app, moved_to, Kind::Copy, Edit::of(&content));
        }
        if let Some(token) = token.flatten() {
            let changes = self.history(app, key).ids();
            self.taken.insert(app, Taken { key, token, content, records, changes });
        }
        Ok(())
    }

    async fn restore(&mut self, app: usize) -> Checked {
        let Some(Taken { key, token, content, records, changes }) = self.taken.remove(&app) else { return Ok(()) };
        let is_restored = self.world.apps[app].restore(&token).await?;
        let history = self.history(app, key).clone();
        self.expect(key, is_restored, history.shown().is_none())?;
        if !is_restored {
            return Ok(());
        }

        if !key.is_note && history.ids() != changes {
            // The token is all that is left of such a record, and it may be outdated.
            self.open_keys.insert(key);
        } else if records.is_disjoint(&history.restorable_records()) {
            self.add(app, key, Kind::Copy, Edit::of(&content));
        } else {
            self.add(app, key, Kind::Restore, Edit::default());
        }
        Ok(())
    }

    /// The node has emptied its trash. After 30 days, it also drops what it knows of the other removed records.
    fn purge(&mut self, is_of_all_types: bool) {
        for (key, history) in self.histories[0].clone() {
            if (key.is_note || is_of_all_types) && !history.restorable_records().is_empty() {
                self.add(0, key, Kind::Purge, Edit::default());
            }
        }
    }

    async fn back_up_or_restore(&mut self) -> Checked {
        let Some((backup, histories, last_id)) = self.backup.take() else {
            let backup = self.restart_node(None).await?;
            self.backup = Some((backup, self.histories[0].clone(), self.last_id));
            return Ok(());
        };
        self.restart_node(Some(backup)).await?;
        sleep(Duration::from_secs(1)).await;

        // It depends on the apps what returns of the later changes.
        for (key, history) in &self.histories[0] {
            let is_removed = history.shown().is_none();
            if histories.get(key).map(History::ids) != Some(history.ids()) || (is_removed && self.days > 0) {
                self.open_keys.insert(*key);
            }
        }
        self.histories[0] = histories;
        self.typed.retain(|id, is_on_node| *id <= last_id || !*is_on_node);
        self.taken.retain(|app, _| self.world.has_copy(*app));
        Ok(())
    }

    async fn compare(&mut self, app: usize) -> Checked {
        let copy = if self.world.has_copy(app) { app } else { 0 };
        let is_exact = |key: &Key| !self.open_keys.contains(key);
        let histories = || self.histories[copy].iter().filter(|(key, _)| is_exact(key));
        let shown = histories().filter_map(|(key, history)| Some((*key, history.shown()?)));
        let trash = histories().filter(|(key, _)| key.is_note).filter_map(|(key, it)| Some((*key, it.in_trash()?)));
        let expected: [Vec<_>; 2] = [shown.collect(), trash.collect()];

        let mut actual = self.world.apps[app].all().await?;
        actual.iter_mut().for_each(|records| records.retain(|(key, _)| is_exact(key)));
        if actual != expected {
            return Err(format!("app {app} has the records and the trash\n{actual:?} instead of\n{expected:?}").into());
        }
        Ok(())
    }

    async fn sync_all(&mut self) -> Checked {
        for app in 0..self.world.places.len() {
            if self.world.has_copy(app) {
                note(format_args!("app {app}: Sync"));
                self.sync(app).await?;
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> Checked {
        // A retry needs a further round, and so does each app that has synced before it.
        let mut last_states = Vec::new();
        loop {
            self.sync_all().await?;
            let mut states = Vec::new();
            for app in &self.world.apps {
                states.push(app.all().await?);
            }
            if states == last_states && states.iter().all(|state| *state == states[0]) {
                break;
            }
            last_states = states;
        }

        let [shown, _] = self.world.apps[0].all().await?;
        shown.iter().for_each(|(_, content)| self.release(content));
        skew_clock(0);
        if !self.typed.is_empty() {
            return Err(format!("{:?} are lost: the node has {shown:?}", self.typed.keys()).into());
        }
        Ok(())
    }
}
