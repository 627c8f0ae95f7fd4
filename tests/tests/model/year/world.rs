//! The server, the devices and the course of the year.

use std::time::Duration;

use netabase::testing::{Cluster, Device, DirectoryCopy, Random, Unsynced, note, skew_clock};
use netabase::{Result, Tuning};
use tokio::time::{Instant, sleep};

use super::app::{App, Note, OldNote, Window};
use super::ledger::{Ledger, line_at};
use crate::Checked;

const DAYS: u64 = 365;
const OFFLINE_DAYS_MAX: u64 = 25;
/// A device waits for five minutes for the lost writes of others.
const PATIENCE: Duration = Duration::from_secs(1_800);

struct Machine {
    device: Device,
    app: App,
    window: Option<Window>,
    offline_until: u64,
    /// The day from which a start runs the new app.
    updated_on: u64,
}

struct World {
    cluster: Cluster<OldNote>,
    server: App,
    machines: Vec<Machine>,
    backup: Option<DirectoryCopy>,
    /// That of the server, at the end of the last day.
    trash: Vec<OldNote>,
    ledger: Ledger,
    day: u64,
    random: Random,
}

pub(super) async fn play_year(mut random: Random) -> Checked {
    let update_day = 60 + random.below(200);
    let restore_day = 30 + random.below(300);
    let backup_day = restore_day - 1 - random.below(14);
    let mut world = World::start(random, update_day).await?;

    while world.day < DAYS {
        let next = world.day + 1 + world.random.below(5);
        let has_come = |day| (world.day..next).contains(&day);
        let [updates, backs_up, restores] = [update_day, backup_day, restore_day].map(has_come);
        world.begin_day(next);
        if updates {
            world.cluster.change_schema::<Note>()?;
        }
        if updates || backs_up || world.random.happens(100) {
            world.restart_server(updates, None, backs_up).await?;
        }
        if restores {
            let backup = world.backup.take();
            world.restart_server(false, backup, false).await?;
        }
        world.play_day().await?;
    }

    world.machines.iter_mut().for_each(|machine| machine.offline_until = 0);
    world.begin_day(world.day + 1);
    let mut notes = world.settle().await?;
    world.look_into_trash().await?;
    notes.extend(world.trash);
    skew_clock(0);
    world.ledger.check(&notes)
}

impl World {
    async fn start(mut random: Random, update_day: u64) -> Result<World> {
        skew_clock(0);
        let tuning = Tuning::default().heartbeat(Duration::from_secs(1), Duration::from_secs(4));
        let cluster = Cluster::<OldNote>::start(1).tuning(tuning).await?;
        let mut machines = Vec::new();
        for _ in 0..4 {
            let device = Device::default();
            let app = App::Old(cluster.start_device(&device, "").await?);
            app.subscribe().await?;
            machines.push(Machine {
                device,
                app,
                window: None,
                offline_until: 0,
                updated_on: update_day + 6 + random.below(60),
            });
        }

        cluster.delay_messages(Duration::ZERO..Duration::from_millis(1 + random.below(150)));
        let server = App::Old(cluster.node(0));
        Ok(World {
            cluster,
            server,
            machines,
            backup: None,
            trash: Vec::new(),
            ledger: Ledger::default(),
            day: 0,
            random,
        })
    }

    fn begin_day(&mut self, day: u64) {
        self.day = day;
        skew_clock(day as i64 * 86_400);
        self.cluster.heal();
        for (index, machine) in self.machines.iter_mut().enumerate() {
            // A device stays online for some days, so that it syncs between two spells.
            if machine.offline_until + 6 < day && day < DAYS && self.random.happens(150) {
                machine.offline_until = day + self.random.below(OFFLINE_DAYS_MAX - 5);
                note(format_args!("day {day}: device {index} is offline until day {}", machine.offline_until));
            }
            if day <= machine.offline_until {
                self.cluster.take_offline(&machine.device);
            }
        }
    }

    async fn restart_server(&mut self, updates: bool, backup: Option<DirectoryCopy>, backs_up: bool) -> Result<()> {
        note(format_args!(
            "day {}: restart, update {updates}, backup {backs_up}, restore {}",
            self.day,
            backup.is_some()
        ));
        self.cluster.stop(0).await?;
        if backs_up {
            self.backup = Some(self.cluster.copy_directory(0));
        }
        let is_restored = backup.map(|backup| self.cluster.put_back(0, backup)).is_some();
        self.cluster.restart(0).await?;

        let is_new = updates || matches!(self.server, App::New(_));
        self.server = if is_new { App::New(self.cluster.node_with(0)) } else { App::Old(self.cluster.node(0)) };
        if is_restored && self.random.happens(500) {
            sleep(Duration::from_secs(400)).await;
        }
        Ok(())
    }

    async fn play_day(&mut self) -> Checked {
        // The devices that have returned connect again.
        sleep(Duration::from_secs(20)).await;
        for _ in 0..1 + self.random.below(4) {
            let index = self.random.index(self.machines.len());
            self.use_device(index).await?;
        }
        sleep(Duration::from_secs(if self.random.happens(200) { 100 } else { 2 })).await;

        Ok(self.look_into_trash().await?)
    }

    async fn look_into_trash(&mut self) -> Result<()> {
        let earlier = std::mem::replace(&mut self.trash, self.server.trash().await?);
        let notes = self.server.notes().await?;
        for emptied in earlier.iter().filter(|old| self.trash.iter().chain(&notes).all(|it| it.id != old.id)) {
            note(format_args!("day {}: the trash has dropped {emptied:?}", self.day));
            self.ledger.on_emptied(emptied);
        }
        Ok(())
    }

    async fn use_device(&mut self, index: usize) -> Checked {
        let day = self.day;
        let machine = &mut self.machines[index];
        let app = machine.app.clone();
        let retried = app.retry_refused_writes().await?;
        let notes = app.notes().await?;
        let action = self.random.below(20);
        note(format_args!("day {day}: device {index} has retried {retried} writes, and takes action {action}"));

        if notes.len() < 2 || (action == 0 && notes.len() < 4) {
            let id = self.random.below(u64::MAX);
            let line = self.ledger.new_line();
            app.create(id, &format!("[ ] {line}\n")).await?;
            self.ledger.on_saved(id, line);
            return Ok(());
        }

        let chosen = &notes[self.random.index(notes.len())];
        match action {
            0 | 1 => match app.trash().await?.first() {
                Some(removed) if self.random.happens(500) => app.restore(removed.id).await?,
                _ => {
                    self.ledger.on_removed(chosen);
                    app.remove(chosen.id, self.random.happens(300)).await?;
                }
            },
            2 => app.rename(chosen.id, &format!("day {day}"), sleep(Duration::from_secs(1))).await?,
            3 | 4 => self.restart_app(index, false).await?,
            _ => {
                // An editor may have been open for weeks.
                if machine.window.as_ref().is_none_or(|window| !window.has_record) || self.random.happens(400) {
                    machine.window = app.open(chosen.id).await?.map(|editor| Window::new(chosen.id, editor));
                }
                self.edit(index, action == 5).await?;
            }
        }
        Ok(())
    }

    async fn edit(&mut self, index: usize, loses_power: bool) -> Checked {
        let World { machines, ledger, random, .. } = self;
        let Some(window) = &mut machines[index].window else { return Ok(()) };
        if random.happens(800) {
            window.draw()?;
        }
        let text = window.editor.text().to_owned();
        let word_ends = Vec::from_iter(text.match_indices([':', ';']).map(|(at, _)| at + 1));
        let Some(&end) = word_ends.get(random.index(word_ends.len().max(1))) else { return Ok(()) };
        let line = line_at(&text, end).ok_or_else(|| format!("a word has no line in {text:?}"))?.to_owned();
        let line_start = text[..end].rfind('\n').map_or(0, |at| at + 1);

        let mut typed = None;
        let mut deleted = None;
        let mut is_ticked = false;
        match random.below(10) {
            0 | 1 => {
                window.editor.set_cursor(end + text[end..].find('\n').ok_or("the last line has lost its break")?)?;
                let new_line = typed.insert(ledger.new_line());
                window.type_keys(&format!("\n[ ] {new_line}"), random).await?;
            }
            2 if text[line_start..].starts_with("[ ]") => {
                window.replace(line_start + 1..line_start + 2, "x")?;
                is_ticked = true;
            }
            3 | 4 if text[..end].ends_with(';') => {
                let start = text[..end].rfind(' ').ok_or("a word has lost its space")?;
                window.replace(start..end, "")?;
                deleted = Some(text[start + 1..end].to_owned());
            }
            kind => {
                window.editor.set_cursor(end)?;
                let word = typed.insert(ledger.new_word(&line)).clone();
                window.type_keys(&format!(" {word}"), random).await?;
                if kind == 5 {
                    window.undo()?;
                    deleted = Some(word);
                }
            }
        }
        note(format_args!("  in {} at {line}: typed {typed:?}, deleted {deleted:?}, ticked {is_ticked}", window.id));

        // The user has seen the error, or has not waited for the save.
        let is_saved = !loses_power && window.editor.saved().await.is_ok() && window.not_saved.drain(..).count() == 0;
        let ticked = is_ticked.then_some(line);
        if is_saved {
            typed.into_iter().for_each(|word| ledger.on_saved(window.id, word));
            deleted.into_iter().for_each(|word| ledger.on_deleted(word));
            ticked.into_iter().for_each(|line| ledger.on_ticked(line));
        } else {
            typed.into_iter().chain(deleted).chain(ticked).for_each(|word| ledger.excuse(word));
        }

        if loses_power {
            self.restart_app(index, true).await?;
        }
        Ok(())
    }

    async fn restart_app(&mut self, index: usize, loses_power: bool) -> Result<()> {
        let machine = &mut self.machines[index];
        if loses_power {
            machine.device.cut_power(Unsynced::Lost);
        }
        machine.window = None;
        let stopped = machine.app.clone().shutdown().await;
        if !loses_power {
            stopped?;
        }

        machine.app = if self.day >= machine.updated_on {
            App::New(self.cluster.start_device_with(&machine.device, "").await?)
        } else {
            App::Old(self.cluster.start_device_with(&machine.device, "").await?)
        };
        Ok(())
    }

    /// Returns the notes once all devices and all open editors show those of the server.
    async fn settle(&mut self) -> Checked<Vec<OldNote>> {
        let began = Instant::now();
        loop {
            sleep(Duration::from_secs(30)).await;
            let notes = self.server.notes().await?;
            let mut differences = Vec::new();
            for (index, Machine { app, window, .. }) in self.machines.iter_mut().enumerate() {
                let mut is_settled = app.retry_refused_writes().await? == 0 && app.is_synced().await?;
                if let Some(window) = window {
                    window.draw()?;
                    let stored = notes.iter().find(|note| note.id == window.id).map(|note| note.body.as_str());
                    is_settled &= stored == window.has_record.then(|| window.editor.text());
                }
                let shown = app.notes().await?;
                if !is_settled || shown != notes {
                    differences.push((index, shown));
                }
            }

            if differences.is_empty() {
                return Ok(notes);
            }
            if began.elapsed() > PATIENCE {
                return Err(format!("the server has {notes:?}, and these devices differ: {differences:?}").into());
            }
        }
    }
}
