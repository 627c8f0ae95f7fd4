//! The run of one seed: the calls of the apps, and the faults between them.

use std::collections::BTreeMap;
use std::time::Duration;

use netabase::testing::{DirectoryCopy, Random, fault, note, set_protocol_level};
use netabase::{Error, Netabase, RefusedWrite, Result};
use netabase_tests::LEVEL;
use tokio::time::{sleep, timeout};

use super::card::{Card, HEADING, TEAM};
use super::ledger::{Call, Ledger};
use super::world::{Kind, World};
use crate::Checked;
use crate::generate::pick;

/// The number of a step is also that of its edit.
const STEPS: u64 = 60;
const TEMPLATE: u64 = 99;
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
    Remove,
    RemoveAndUndo,
    Undo,
    Move,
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
    /// The record that the editor of each app keeps.
    editors: BTreeMap<usize, Card>,
    /// With its step.
    backup: Option<(u64, DirectoryCopy)>,
}

pub(super) async fn run(random: Random) -> Checked {
    run_with(random, &[]).await
}

pub(super) async fn run_with_erasures(random: Random) -> Checked {
    run_with(random, &[Action::Remove, Action::ForgetHistory, Action::ForgetHistory]).await
}

async fn run_with(mut random: Random, more_actions: &[Action]) -> Checked {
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
    let mut run = Run { world, ledger: Ledger::default(), editors: BTreeMap::new(), backup: None };
    run.world.apps[0].db.put_record(Card { body: HEADING.into(), ..Card::new(TEMPLATE) }).await?;
    run.world.settle().await?;
    // Each restart now upgrades Netabase.
    set_protocol_level(LEVEL);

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
    for step in 0..STEPS {
        let app = random.index(run.world.apps.len());
        let call = Call { step, app, is_on_member: matches!(run.world.apps[app].kind, Node(_) | Client) };
        let action = if step < 2 { Disconnect } else { pick(&mut random, &actions) };
        let id = random.below(cards);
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
            (Action::Edit, Some(_)) => {
                let updated = db.update_record::<Card>((TEAM, id), move |card| card.edit(step, gap)).await?;
                updated.into_iter().for_each(|_| self.ledger.note_edit(call, id, step));
            }
            (Action::Erase, Some(card)) if !card.edits.is_empty() => {
                let edit = *card.edits.iter().cycle().nth(gap).expect("there is an edit");
                db.update_record::<Card>((TEAM, id), move |card| card.erase(edit)).await?;
                self.ledger.note_erasure(edit);
            }
            (Action::SetTitle, Some(_)) => {
                drop(db.update_record::<Card>((TEAM, id), move |card| card.title = step).await?)
            }
            (Action::OpenEditor, Some(card)) => drop(self.editors.insert(app, card)),
            (Action::EditAndSave, _) => self.edit_and_save(call, db, gap).await?,
            (Action::Remove, Some(card)) => self.remove(call, db, card).await?,
            (Action::RemoveAndUndo, Some(card)) => {
                self.remove(call, db, card).await?;
                sleep(Duration::from_millis([0, 10, 200, 2_000][gap % 4])).await;
                self.undo(call, db).await?;
            }
            (Action::Undo, _) => self.undo(call, db).await?,
            (Action::Move, Some(card)) => {
                db.insert_record(Card { id: FIRST_MOVED + step, ..card.clone() }).await?;
                card.edits
                    .iter()
                    .filter(|edit| card.has_word(**edit))
                    .for_each(|edit| self.ledger.note_edit(call, FIRST_MOVED + step, *edit));
                self.remove(call, db, card).await?;
            }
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
                self.check().await?;
                self.ledger.note_sync(step);
            }
            (Action::BackUpOrRestore, _) if self.world.has_one_node() => match self.backup.take() {
                None => self.backup = Some((step, self.world.restart_node(None).await?)),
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

    async fn edit_and_save(&mut self, call: Call, db: &Netabase<Card>, gap: usize) -> Result<()> {
        let Some(card) = self.editors.get_mut(&call.app) else { return Ok(()) };
        card.edit(call.step, gap);
        note(format_args!("  it saves {card:?}"));
        db.put_record(card.clone()).await?;
        self.ledger.note_edit(call, card.id, call.step);
        self.ledger.note_stored_again(card.id);
        Ok(())
    }

    async fn remove(&mut self, call: Call, db: &Netabase<Card>, card: Card) -> Result<()> {
        if db.remove_record::<Card>((TEAM, card.id)).await?.existed() {
            self.ledger.note_removal(call, card);
        }
        Ok(())
    }

    /// The put is an undo if it reports that the key had no record.
    async fn undo(&mut self, call: Call, db: &Netabase<Card>) -> Result<()> {
        let Some(card) = self.ledger.undoable(call.app) else { return Ok(()) };
        note(format_args!("  it puts {card:?}"));
        self.ledger.note_stored_again(card.id);
        if !db.put_record(card).await?.existed() {
            self.ledger.note_undo(call);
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

    async fn check(&mut self) -> Checked {
        let stored = self.world.settle().await?;
        let mut handed_back = Vec::new();
        for app in 0..self.world.apps.len() {
            handed_back.extend(self.refused(app).await?.into_iter().filter_map(|write| write.record));
        }
        self.ledger.check(&stored, &handed_back)
    }

    async fn finish(mut self) -> Checked {
        self.check().await?;
        for app in 0..self.world.apps.len() {
            self.retry(app).await?;
        }
        self.ledger.check(&self.world.settle().await?, &[])
    }
}
