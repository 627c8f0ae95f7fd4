//! The run of one seed: the calls of the apps, and the faults between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::testing::{DirectoryCopy, Random, fault, note};
use netabase::{Error, Netabase, RefusedWrite, RemovedRecord, Result};
use tokio::time::{sleep, timeout};

use super::card::{Card, HEADING, TEAM, TEMPLATE, word};
use super::ledger::{Call, Ledger};
use super::world::{Kind, World};
use crate::Checked;
use crate::generate::pick;

/// The number of a step is also that of its edit. Each typist adds a multiple of 100.
const STEPS: u64 = 60;
const STEPS_WITH_TYPISTS: u64 = 44;
pub(super) const FIRST_MOVED: u64 = 100;

#[derive(Clone, Copy, Debug)]
enum Action {
    CreateIfMissing,
    CopyTemplate,
    Edit,
    Erase,
    SetTitle,
    OpenForm,
    SaveForm,
    TypeTogether,
    Remove,
    RemoveAndUndo,
    Undo,
    Move,
    /// Plans the next steps: an edit that is concurrent with a removal or a move, and a check.
    PlanRace,
    Retry,
    Disconnect,
    Heal,
    Restart,
    Sync,
    BackUpOrRestore,
    ForgetHistory,
}

struct Run {
    world: World,
    ledger: Ledger,
    /// Whether each edit also changes a plain field.
    sets_changed_at: bool,
    /// The record that has filled the form of each app.
    forms: BTreeMap<usize, Card>,
    /// The result of the last `take_record` of each app.
    taken: BTreeMap<usize, RemovedRecord<Card>>,
    /// With its step.
    backup: Option<(u64, DirectoryCopy)>,
}

pub(super) async fn run_with_typists(random: Random) -> Checked {
    run_with(random, STEPS_WITH_TYPISTS, &[Action::TypeTogether, Action::PlanRace]).await
}

pub(super) async fn run_with_erasures(random: Random) -> Checked {
    run_with(random, STEPS, &[Action::Remove, Action::ForgetHistory, Action::ForgetHistory]).await
}

async fn run_with(mut random: Random, steps: u64, more_actions: &[Action]) -> Checked {
    use Action::*;
    use Kind::{Client, Device, Node};
    let kinds = [
        [Node(0), Client, Device, Device],
        [Node(0), Device, Device, Device],
        [Node(0), Kind::Copy, Device, Device],
        [Node(0), Node(1), Kind::Copy, Device],
    ];
    let delay_max = Duration::from_millis(pick(&mut random, &[0, 20, 300]));
    let world = Box::pin(World::start(&pick(&mut random, &kinds), delay_max)).await?;
    let mut run = Run {
        world,
        ledger: Ledger::default(),
        sets_changed_at: random.happens(500),
        forms: BTreeMap::new(),
        taken: BTreeMap::new(),
        backup: None,
    };
    run.world.apps[0].db.put_record(Card { body: HEADING.into(), ..Card::new(TEMPLATE) }).await?;
    run.world.settle().await?;

    // Each seed leaves some actions out. Otherwise a removal would excuse most edits, and an undo each return.
    let optional: [&[Action]; 9] = [
        &[CopyTemplate],
        &[Erase],
        &[OpenForm, SaveForm, SaveForm, SaveForm],
        &[Remove],
        &[Remove, Undo, Undo, Undo],
        &[RemoveAndUndo],
        &[Move],
        &[Retry],
        &[BackUpOrRestore],
    ];
    let mut actions = vec![
        CreateIfMissing,
        CreateIfMissing,
        Edit,
        Edit,
        Edit,
        SetTitle,
        Disconnect,
        Disconnect,
        Disconnect,
        Heal,
        Restart,
        Sync,
    ];
    actions.extend(optional.into_iter().filter(|_| random.happens(600)).flatten());
    actions.extend(more_actions);

    let cards = pick(&mut random, &[1, 1, 2]);
    let mut planned = VecDeque::new();
    for step in 0..steps {
        let app = random.index(run.world.apps.len());
        let action = if step < 2 { Disconnect } else { pick(&mut random, &actions) };
        let id = random.below(cards);
        if matches!(action, PlanRace) && planned.is_empty() {
            let other = (app + 1) % run.world.apps.len();
            let offline = app.max(other);
            let removal = pick(&mut random, &[Remove, Move]);
            planned.extend([(offline, Disconnect, id), (other, removal, id), (app, Edit, id), (app, Sync, id)]);
        }
        let (app, action, id) = planned.pop_front().unwrap_or((app, action, id));
        let call = run.call(step, app);
        let gap = random.index(100);
        let pause = Duration::from_millis(pick(&mut random, &[2, 2, 100, 1_500]));
        if fault(format_args!("step {step}: app {app}, {action:?}, card {id}")) {
            Box::pin(run.perform(call, action, id, gap)).await?;
        }
        sleep(pause).await;
    }
    Box::pin(run.finish()).await
}

impl Run {
    fn call(&self, step: u64, app: usize) -> Call {
        let kind = self.world.apps[app].kind;
        Call {
            step,
            app,
            is_on_member: matches!(kind, Kind::Node(_) | Kind::Client),
            is_on_client: kind == Kind::Client,
        }
    }

    async fn perform(&mut self, call: Call, action: Action, id: u64, gap: usize) -> Checked {
        let Call { step, app, .. } = call;
        let db = &self.world.apps[app].db.clone();
        let shown = db.get_record::<Card>((TEAM, id)).await?;
        note(format_args!("  it shows {:?}", shown.as_ref().map(|card| &card.body)));

        match (action, shown) {
            (Action::CreateIfMissing, None) => self.create(call, db, Card::new(id), gap).await?,
            (Action::CopyTemplate, None) => {
                let template = db.get_record::<Card>((TEAM, TEMPLATE)).await?.ok_or("the template is missing")?;
                self.ledger.note_stored_again(id);
                self.create(call, db, Card { id, ..template }, gap).await?;
            }
            (Action::Edit, Some(_)) => self.update(call, db, id, gap).await?,
            (Action::Erase, Some(card)) if !card.edits.is_empty() => {
                let edit = *card.edits.iter().cycle().nth(gap).expect("there is an edit");
                db.update_record::<Card>((TEAM, id), move |card| card.erase(edit)).await?;
                self.ledger.note_erasure(edit);
                self.ledger.note_change(call, id);
            }
            (Action::SetTitle, Some(_)) => {
                db.update_record::<Card>((TEAM, id), move |card| card.title = step).await?;
                self.ledger.note_change(call, id);
            }
            (Action::OpenForm, Some(card)) => drop(self.forms.insert(app, card)),
            (Action::SaveForm, _) => self.save_form(call, db).await?,
            (Action::TypeTogether, _) => self.type_together(call, id, gap).await?,
            (Action::Remove, Some(_)) => self.remove(call, db, id).await?,
            (Action::RemoveAndUndo, Some(_)) => {
                self.remove(call, db, id).await?;
                sleep(Duration::from_millis([0, 10, 200, 2_000][gap % 4])).await;
                self.undo(call, db).await?;
            }
            (Action::Undo, _) => self.undo(call, db).await?,
            (Action::Move, Some(card)) if card.counts_each_edit_once() => self.move_card(call, db, id).await?,
            (Action::ForgetHistory, _) => {
                self.ledger.note_forgetting();
                // While the nodes are separated, the call waits or fails, and they may continue later.
                let _ = timeout(Duration::from_secs(4), self.world.apps[0].db.forget_history()).await;
            }
            (Action::Retry, _) => self.retry(app).await?,
            (Action::Disconnect, _) => self.world.disconnect(app),
            (Action::Heal, _) => self.world.heal(),
            (Action::Restart, _) if !call.is_on_member => self.world.restart(app).await?,
            (Action::Sync, _) => {
                let stored = self.check().await?;
                self.ledger.note_sync(step, &stored);
            }
            (Action::BackUpOrRestore, _) if self.world.has_one_node() => match self.backup.take() {
                None => self.backup = Some((step, self.world.restart_node(None).await?)),
                Some((made_at, backup)) => {
                    self.world.restart_node(Some(backup)).await?;
                    // The apps on the node have restarted with it.
                    self.forms.retain(|app, _| matches!(self.world.apps[*app].kind, Kind::Copy | Kind::Device));
                    self.ledger.note_restore(made_at, step);
                }
            },
            _ => {}
        }
        Ok(())
    }

    async fn create(&mut self, call: Call, db: &Netabase<Card>, mut card: Card, gap: usize) -> Result<()> {
        card.edit(call.step, gap);
        match db.insert_record(card.clone()).await {
            Ok(_) => self.ledger.note_creation(call, card.id),
            Err(Error::AlreadyExists { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn update(&mut self, call: Call, db: &Netabase<Card>, id: u64, gap: usize) -> Result<()> {
        let sets_changed_at = self.sets_changed_at;
        let edit = move |card: &mut Card| {
            card.edit(call.step, gap);
            card.changed_at += u64::from(sets_changed_at);
        };
        let Some((_, card)) = db.update_record::<Card>((TEAM, id), edit).await? else { return Ok(()) };
        self.ledger.note_edit(call, &card, call.step);
        self.ledger.note_change(call, id);
        Ok(())
    }

    /// A form has no text, so its edit counts as erased.
    async fn save_form(&mut self, call: Call, db: &Netabase<Card>) -> Result<()> {
        let Some(opened) = self.forms.remove(&call.app) else { return Ok(()) };
        let mut edited = Card { title: call.step, ..opened.clone() };
        edited.count(call.step);
        match db.save_changes(&opened, &edited).await {
            Ok(_) => {}
            Err(Error::InvalidCall { call: "save_changes", .. }) => return Ok(()),
            Err(error) => return Err(error),
        }

        self.ledger.note_edit(call, &Card::new(opened.id), call.step);
        self.ledger.note_erasure(call.step);
        self.ledger.note_change(call, opened.id);
        self.forms.insert(call.app, edited);
        Ok(())
    }

    /// Up to three people each add a word at the same time, often at the same place.
    async fn type_together(&mut self, call: Call, id: u64, gap: usize) -> Result<()> {
        let mut random = Random::new(call.step * 100 + gap as u64);
        let apps = &self.world.apps;
        let typists = BTreeSet::from([call.app, random.index(apps.len()), random.index(apps.len())]);
        let gap = pick(&mut random, &[0, gap]);

        let type_word = async |app: usize| -> Result<Option<(usize, u64, Card, bool)>> {
            let (db, edit) = (&apps[app].db, call.step + 100 * (app as u64 + 1));
            let Some(mut editor) = db.open_text::<Card>((TEAM, id), |card| &card.body).await? else { return Ok(None) };
            let counted = db.update_record::<Card>((TEAM, id), move |card| card.count(edit)).await?;
            let Some((_, card)) = counted else { return Ok(None) };

            let shown = Card { body: editor.text().into(), ..Card::default() };
            editor.insert(shown.position(gap), &word(edit))?;
            Ok(Some((app, edit, card, editor.close().await.is_ok())))
        };
        let typed = try_join_all(typists.into_iter().map(type_word)).await?;

        for (app, edit, card, is_saved) in typed.into_iter().flatten() {
            self.ledger.note_edit(self.call(call.step, app), &card, edit);
            self.ledger.note_change(call, id);
            if !is_saved {
                self.ledger.note_erasure(edit);
            }
        }
        Ok(())
    }

    async fn remove(&mut self, call: Call, db: &Netabase<Card>, id: u64) -> Result<()> {
        let Some(taken) = db.take_record::<Card>((TEAM, id)).await? else { return Ok(()) };
        self.ledger.note_removal(call, taken.record().clone());
        self.taken.insert(call.app, taken);
        Ok(())
    }

    async fn move_card(&mut self, call: Call, db: &Netabase<Card>, id: u64) -> Result<()> {
        let moved = db.move_record::<Card>((TEAM, id), move |card| card.id = FIRST_MOVED + call.step).await?;
        let Some((_, moved)) = moved else { return Ok(()) };

        // Among three peers, the write of one can arrive before that of another on which it builds.
        if moved.edits.is_empty() && !self.world.has_one_node() {
            self.ledger.note_early_move(moved.id);
        }
        for edit in moved.edits.iter().filter(|edit| moved.has_word(**edit)) {
            self.ledger.note_edit(call, &moved, *edit);
        }
        self.ledger.note_removal(call, Card { id, ..moved });
        self.taken.remove(&call.app);
        Ok(())
    }

    async fn undo(&mut self, call: Call, db: &Netabase<Card>) -> Result<()> {
        let Some(taken) = self.taken.remove(&call.app).filter(|_| self.ledger.is_undoable(call.app)) else {
            return Ok(());
        };
        note(format_args!("  it restores {taken:?}"));
        self.ledger.note_stored_again(taken.record().id);
        match db.restore_record(&taken).await {
            Ok(_) => self.ledger.note_undo(call),
            Err(Error::AlreadyExists { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn refused(&self, app: usize) -> Result<Vec<RefusedWrite<Card>>> {
        let app = &self.world.apps[app];
        if app.kind == Kind::Device { app.db.refused_writes().await } else { Ok(Vec::new()) }
    }

    async fn retry(&mut self, app: usize) -> Result<()> {
        // The user keeps a card that someone else has changed.
        for write in self.refused(app).await?.into_iter().filter(|write| write.record.is_some()) {
            note(format_args!("  app {app} retries {write:?}"));
            self.ledger.note_stored_again(write.key.id);
            match self.world.apps[app].db.retry_refused_write(write.id).await {
                // The key has another record, so the app keeps this one.
                Ok(()) | Err(Error::InvalidCall { call: "retry_refused_write", .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn check(&mut self) -> Checked<Vec<Card>> {
        let stored = self.world.settle().await?;
        let mut handed_back = Vec::new();
        for app in 0..self.world.apps.len() {
            handed_back.extend(self.refused(app).await?.into_iter().filter_map(|write| write.record));
        }
        self.ledger.check(&stored, &handed_back).map(|()| stored)
    }

    async fn finish(mut self) -> Checked {
        self.check().await?;
        for app in 0..self.world.apps.len() {
            self.retry(app).await?;
        }
        self.check().await.map(drop)
    }
}
