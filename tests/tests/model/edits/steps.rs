//! The run of one seed: the calls of the apps, and the faults between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::testing::{DirectoryCopy, Random, fault, note};
use netabase::{Error, Netabase, RefusedWrite, RemovedRecord, Result};
use tokio::time::{sleep, timeout};

use super::card::{Card, HEADING, TEAM, TEMPLATE};
use super::editor::{Editor, Habits};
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
    OpenEditor,
    EditAndSave,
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
    habits: Habits,
    editors: BTreeMap<usize, Editor>,
    /// The result of the last `take_record` of each app.
    taken: BTreeMap<usize, RemovedRecord<Card>>,
    /// With its step.
    backup: Option<(u64, DirectoryCopy)>,
}

pub(super) async fn run(random: Random) -> Checked {
    run_with(random, STEPS, Habits::default(), &[]).await
}

pub(super) async fn run_with_typists(mut random: Random) -> Checked {
    let habits = Habits::draw(&mut random);
    run_with(random, STEPS_WITH_TYPISTS, habits, &[Action::TypeTogether, Action::PlanRace]).await
}

pub(super) async fn run_with_erasures(mut random: Random) -> Checked {
    let habits = Habits::draw(&mut random);
    run_with(random, STEPS, habits, &[Action::Remove, Action::ForgetHistory, Action::ForgetHistory]).await
}

async fn run_with(mut random: Random, steps: u64, habits: Habits, more_actions: &[Action]) -> Checked {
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
    note(format_args!("{habits:?}"));
    let mut run = Run {
        world,
        ledger: Ledger::default(),
        habits,
        editors: BTreeMap::new(),
        taken: BTreeMap::new(),
        backup: None,
    };
    run.world.apps[0].db.put_record(Card { body: HEADING.into(), ..Card::new(TEMPLATE) }).await?;
    run.world.settle().await?;

    // Each seed leaves some actions out. Otherwise a removal would excuse most edits, and an undo each return.
    let optional: [&[Action]; 9] = [
        &[CopyTemplate],
        &[Erase],
        &[OpenEditor, EditAndSave, EditAndSave, EditAndSave],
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
            }
            (Action::SetTitle, Some(_)) => {
                db.update_record::<Card>((TEAM, id), move |card| card.title = step).await?;
                self.ledger.note_plain_write(call, id);
            }
            (Action::OpenEditor, Some(card)) => drop(self.editors.insert(app, Editor::open(card, self.habits))),
            (Action::EditAndSave, _) => self.edit_and_save(call, db, gap).await?,
            (Action::TypeTogether, _) => self.type_together(call, id, gap).await?,
            (Action::Remove, Some(card)) => self.remove(call, db, card, action).await?,
            (Action::RemoveAndUndo, Some(card)) => {
                self.remove(call, db, card, action).await?;
                sleep(Duration::from_millis([0, 10, 200, 2_000][gap % 4])).await;
                self.undo(call, db).await?;
            }
            (Action::Undo, _) => self.undo(call, db).await?,
            // While the last keys of a typist are under way, a move would rightly copy half a word.
            (Action::Move, Some(card)) if card.counts_each_edit_once() => {
                let moved = Card { id: FIRST_MOVED + step, ..card.clone() };
                db.insert_record(moved.clone()).await?;
                // Among three peers, the write of one can arrive before that of another on which it builds.
                if moved.edits.is_empty() && !self.world.has_one_node() {
                    self.ledger.note_early_move(moved.id);
                }
                for edit in moved.edits.iter().filter(|edit| moved.has_word(**edit)) {
                    self.ledger.note_edit(call, &moved, *edit);
                }
                self.remove(call, db, card, action).await?;
            }
            (Action::ForgetHistory, _) => {
                self.ledger.note_forgetting();
                // While the nodes are separated, the call waits or fails, and they may continue later.
                let _ = timeout(Duration::from_secs(4), self.world.apps[0].db.forget_history()).await;
            }
            (Action::Retry, _) => self.retry(app).await?,
            (Action::Disconnect, _) => self.world.disconnect(app),
            (Action::Heal, _) => self.world.heal(),
            (Action::Restart, _) if !call.is_on_member => {
                self.world.restart(app).await?;
                self.note_restart(|it| it.app == app);
            }
            (Action::Sync, _) => {
                let stored = self.check().await?;
                self.ledger.note_sync(step, &stored);
            }
            (Action::BackUpOrRestore, _) if self.world.has_one_node() => match self.backup.take() {
                None => {
                    self.backup = Some((step, self.world.restart_node(None).await?));
                    self.note_restart(|it| it.is_on_member);
                }
                Some((made_at, backup)) => {
                    self.world.restart_node(Some(backup)).await?;
                    // The apps on the node have restarted with it.
                    self.editors.retain(|app, _| matches!(self.world.apps[*app].kind, Kind::Copy | Kind::Device));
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

    fn note_restart(&mut self, has_restarted: impl Fn(Call) -> bool) {
        for app in 0..self.world.apps.len() {
            if has_restarted(self.call(0, app)) {
                self.editors.entry(app).and_modify(|editor| editor.has_seen_restart = true);
            }
        }
    }

    async fn update(&mut self, call: Call, db: &Netabase<Card>, id: u64, gap: usize) -> Result<()> {
        let habits = self.habits;
        let edit = move |card: &mut Card| {
            card.edit(call.step, gap);
            habits.touch(card);
        };
        let Some((_, card)) = db.update_record::<Card>((TEAM, id), edit).await? else { return Ok(()) };
        self.ledger.note_edit(call, &card, call.step);
        if habits.sets_changed_at {
            self.ledger.note_plain_write(call, id);
        }
        Ok(())
    }

    async fn edit_and_save(&mut self, call: Call, db: &Netabase<Card>, gap: usize) -> Result<()> {
        let Some(editor) = self.editors.get_mut(&call.app) else { return Ok(()) };
        editor.card.edit(call.step, gap);
        note(format_args!("  it saves {:?}", editor.card));
        editor.save(db).await?;
        self.ledger.note_edit(call, &editor.card, call.step);
        self.ledger.note_stored_again(editor.card.id);
        Ok(())
    }

    /// Up to three people each type a word at the same time, often at the same place.
    async fn type_together(&mut self, call: Call, id: u64, gap: usize) -> Result<()> {
        let mut random = Random::new(call.step * 100 + gap as u64);
        let apps = &self.world.apps;
        let typists = BTreeSet::from([call.app, random.index(apps.len()), random.index(apps.len())]);
        let gap = pick(&mut random, &[0, gap]);

        let mut typing = Vec::new();
        for app in typists {
            let db = &apps[app].db;
            let kept = self.editors.remove(&app).filter(|editor| !editor.has_seen_restart);
            let opened = db.get_record::<Card>((TEAM, id)).await?.map(|card| Editor::open(card, self.habits));
            let Some(mut editor) = kept.or(opened) else { continue };
            let edit = call.step + 100 * (app as u64 + 1);
            let random = Random::new(random.next_number());
            typing.push(async move { editor.type_word(db, edit, gap, random).await.map(|()| (app, edit, editor)) });
        }

        for (app, edit, editor) in try_join_all(typing).await? {
            self.ledger.note_edit(self.call(call.step, app), &editor.card, edit);
            self.ledger.note_stored_again(editor.card.id);
            self.editors.insert(app, editor);
        }
        // Most often, the last keys arrive in this time.
        sleep(Duration::from_secs(3)).await;
        Ok(())
    }

    async fn remove(&mut self, call: Call, db: &Netabase<Card>, card: Card, action: Action) -> Result<()> {
        if self.habits.takes_records {
            let Some(taken) = db.take_record::<Card>((TEAM, card.id)).await? else { return Ok(()) };
            self.taken.insert(call.app, taken);
        } else if !db.remove_record::<Card>((TEAM, card.id)).await?.existed() {
            return Ok(());
        }
        self.ledger.note_removal(call, card, matches!(action, Action::Move));
        Ok(())
    }

    /// The put is an undo if it reports that the key had no record.
    async fn undo(&mut self, call: Call, db: &Netabase<Card>) -> Result<()> {
        let Some(card) = self.ledger.undoable(call.app) else { return Ok(()) };
        note(format_args!("  it puts {card:?}"));
        self.ledger.note_stored_again(card.id);
        let outcome = match self.taken.remove(&call.app) {
            Some(taken) => db.restore_record(&taken).await,
            None => db.put_record(card).await,
        };
        match outcome {
            Ok(receipt) if !receipt.existed() => self.ledger.note_undo(call),
            Ok(_) | Err(Error::AlreadyExists { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn refused(&self, app: usize) -> Result<Vec<RefusedWrite<Card>>> {
        let app = &self.world.apps[app];
        if app.kind == Kind::Device { app.db.refused_writes().await } else { Ok(Vec::new()) }
    }

    async fn retry(&mut self, app: usize) -> Result<()> {
        for write in self.refused(app).await? {
            note(format_args!("  app {app} retries {write:?}"));
            self.ledger.note_stored_again(write.key.id);
            self.world.apps[app].db.retry_refused_write(write.id).await?;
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
        self.ledger.check(&self.world.settle().await?, &[])
    }
}
