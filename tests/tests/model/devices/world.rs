//! The members and the devices of one seed, and the events that happen to them.

use std::time::Duration;

use netabase::testing::{Cluster, Device, DirectoryCopy, Random, Unsynced, fault, note};
use netabase::{Error, Result, ScopeState, Tuning};
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::programs::{Program, Records, Write, new, old};
use crate::Checked;
use crate::generate::pick;

const STEPS: usize = 60;
const DEVICES: usize = 3;
/// Most writes go to this many scopes, and to this many notes in each.
const BUSY: u64 = 2;
/// A device waits for five minutes for the lost writes of others, and again after each change of its member.
const PATIENCE: Duration = Duration::from_secs(1_200);

struct World {
    random: Random,
    cluster: Cluster<old::App>,
    /// The hosts that belong to the cluster.
    members: Vec<usize>,
    has_new_program: Vec<bool>,
    backup: Option<DirectoryCopy>,
    devices: Vec<(Device, Box<dyn Program>)>,
    scopes: u64,
    round_trip: Duration,
    last_number: u64,
    ledger: Ledger,
}

pub(super) async fn run(random: Random) -> Checked {
    let mut world = Box::pin(World::start(random)).await?;
    for _ in 0..STEPS {
        if world.random.happens(300) {
            Box::pin(world.disturb()).await?;
        } else {
            world.write().await?;
        }
        let pause_max = Duration::from_millis(pick(&mut world.random, &[1, 100, 4_000]));
        sleep(world.random.duration(Duration::ZERO..pause_max)).await;
    }

    let records = Box::pin(world.settle()).await?;
    let mut handed_back = Vec::new();
    for (_, app) in &world.devices {
        handed_back.push(app.handed_back().await?);
    }
    world.ledger.check(&records, &handed_back)
}

impl World {
    async fn start(mut random: Random) -> Result<World> {
        let members = pick(&mut random, &[1, 1, 3]);
        let scopes = pick(&mut random, &[BUSY, BUSY, 40]);
        note(format_args!("{members} members, {scopes} scopes"));

        // Most of the virtual time is spent in waits, which cost less with few heartbeats.
        let tuning = Tuning::default().heartbeat(Duration::from_secs(1), Duration::from_secs(4));
        let cluster = Cluster::<old::App>::start(members).tuning(tuning).await?;
        for team in 0..BUSY {
            cluster.node(0).create_card((team, 0)).await?;
            // A member stores no removal under a key that has never had a write.
            for id in 0..BUSY {
                Program::write(&cluster.node(0), Write::PutNote((team, id)), 0).await?;
            }
        }

        let mut devices: Vec<(Device, Box<dyn Program>)> = Vec::new();
        for _ in 0..DEVICES {
            let device = Device::default();
            let db = cluster.start_device(&device, "").await?;
            futures::future::try_join_all((0..scopes).map(|team| db.subscribe(team))).await?;
            devices.push((device, Box::new(db)));
        }

        let world = World {
            random,
            cluster,
            members: (0..members).collect(),
            has_new_program: vec![false; members],
            backup: None,
            devices,
            scopes,
            round_trip: Duration::ZERO,
            last_number: 0,
            ledger: Ledger::default(),
        };
        while world.difference().await?.is_some() {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(world)
    }

    fn node(&self, host: usize) -> Box<dyn Program> {
        if self.has_new_program[host] {
            Box::new(self.cluster.node_with::<new::App>(host))
        } else {
            Box::new(self.cluster.node(host))
        }
    }

    /// Makes a write on a device or a member. Now and then, it makes one in each scope.
    async fn write(&mut self) -> Result<()> {
        let device = self.random.happens(930).then(|| self.random.index(DEVICES));
        let host = pick(&mut self.random, &self.members);
        let node = self.node(host);
        let app = device.map_or(&node, |device| &self.devices[device].1);

        let key = (self.random.below(BUSY), self.random.below(BUSY));
        let card = (key.0, 0);
        let copy = (self.random.below(self.scopes), self.last_number + 1);
        let writes = match self.random.below(20) {
            0 => (0..self.scopes).map(|team| Write::PutNote((team, 0))).collect(),
            1..6 => vec![Write::PutNote(key)],
            6..8 => vec![Write::RemoveNote(key)],
            8..11 if app.is_new() => vec![Write::SetDue(card)],
            11..14 => vec![Write::SetTitle(card)],
            14 => vec![Write::CopyCard { from: card, to: copy, undo: self.random.happens(500) }],
            _ => vec![Write::Mark(card)],
        };

        for write in writes {
            // The clocks must order the writes like their numbers.
            sleep(Duration::from_millis(2)).await;
            self.last_number += 1;
            note(format_args!("write {} on device {device:?}: {write:?}", self.last_number));
            match app.write(write, self.last_number).await {
                Ok(Some(record)) => self.ledger.add(self.last_number, device, write, record),
                Ok(None) => {}
                // A member with the old program has passed on a record that it cannot convert.
                Err(Error::Codec { reason, .. }) if !app.is_new() && reason.contains("update this program") => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn disturb(&mut self) -> Result<()> {
        let device = self.random.index(DEVICES);
        let host = pick(&mut self.random, &self.members);
        let round_trip = Duration::from_millis(pick(&mut self.random, &[0, 50, 50, 600, 3_000]));
        let is_alone = self.members.len() == 1;

        match self.random.below(16) {
            0..4 if is_alone && self.backup.is_none() => {
                note("backup");
                self.cluster.stop(host).await?;
                self.backup = Some(self.cluster.copy_directory(host));
                self.restart_member(host).await?;
            }
            0..3 if is_alone && fault("restore") => {
                self.cluster.stop(host).await?;
                self.cluster.put_back(host, self.backup.take().expect("the first arm has made one"));
                self.restart_member(host).await?;
            }
            0 if !is_alone && fault(format_args!("node {host} reaches only devices")) => self.isolate(host),
            1 | 2 if !is_alone && fault(format_args!("node {host} loses its disk")) => self.lose_disk(host).await?,
            3 if !is_alone && fault(format_args!("node {host} recovers alone")) => self.recover_alone(host).await?,
            4 | 5 if !self.has_new_program[host] => self.upgrade_member(host).await?,
            6 | 7 if !self.devices[device].1.is_new() => {
                note(format_args!("device {device} gets the new app"));
                self.restart_device(device, true).await?;
            }
            8 if fault(format_args!("device {device} loses power")) => {
                self.devices[device].0.cut_power(Unsynced::Lost);
                self.restart_device(device, self.devices[device].1.is_new()).await?;
            }
            9 | 10 if fault(format_args!("device {device} goes offline")) => {
                self.cluster.take_offline(&self.devices[device].0);
            }
            11 | 12 if fault(format_args!("round trips of {round_trip:?}")) => {
                self.round_trip = round_trip;
                self.delay_messages(round_trip);
            }
            13 | 14 => {
                note("all links return");
                self.cluster.heal();
            }
            _ => {}
        }
        Ok(())
    }

    fn delay_messages(&self, round_trip: Duration) {
        self.cluster.delay_messages(round_trip..round_trip + Duration::from_millis(1));
    }

    fn isolate(&mut self, host: usize) {
        for &other in self.members.iter().filter(|other| **other != host) {
            self.cluster.cut(host, other);
            self.cluster.cut(other, host);
        }
    }

    /// Lets the next start of a member use its program.
    fn choose_program(&mut self, host: usize) -> Result<()> {
        if self.has_new_program[host] {
            self.cluster.change_schema::<new::App>()
        } else {
            self.cluster.change_schema::<old::App>()
        }
    }

    /// A member of several needs fast links to the others for its start.
    async fn restart_member(&mut self, host: usize) -> Result<()> {
        if self.members.len() > 1 {
            self.cluster.calm();
        }
        self.choose_program(host)?;
        self.cluster.restart(host).await?;
        self.cluster.leader().await?;
        self.delay_messages(self.round_trip);
        Ok(())
    }

    async fn upgrade_member(&mut self, host: usize) -> Result<()> {
        note(format_args!("node {host} gets the new program"));
        self.cluster.crash(host).await;
        self.has_new_program[host] = true;
        self.restart_member(host).await
    }

    async fn lose_disk(&mut self, host: usize) -> Result<()> {
        self.cluster.crash(host).await;
        self.cluster.lose_directory(host);
        self.restart_member(host).await?;

        // Otherwise the next loss could leave no majority.
        self.cluster.calm();
        while self.cluster.node(host).status().await?.role != netabase::Role::Voter {
            sleep(Duration::from_millis(200)).await;
        }
        self.delay_messages(self.round_trip);
        Ok(())
    }

    /// The devices follow the new cluster at their next start, which needs a connection.
    async fn recover_alone(&mut self, host: usize) -> Result<()> {
        for member in std::mem::replace(&mut self.members, vec![host]) {
            self.cluster.crash(member).await;
        }
        self.cluster.calm();
        self.choose_program(host)?;
        self.cluster.recover_alone(host).await?;
        for device in 0..DEVICES {
            self.restart_device(device, self.devices[device].1.is_new()).await?;
        }
        self.delay_messages(self.round_trip);
        Ok(())
    }

    async fn restart_device(&mut self, at: usize, is_new: bool) -> Result<()> {
        let (device, app) = &mut self.devices[at];
        app.stop().await?;
        *app = match is_new {
            true => Box::new(self.cluster.start_device_with::<new::App>(device, "").await?),
            false => Box::new(self.cluster.start_device_with::<old::App>(device, "").await?),
        };
        Ok(())
    }

    /// Upgrades all members, since some writes wait for that. Returns their records when all copies have them.
    async fn settle(&mut self) -> Checked<Records> {
        for host in self.members.clone() {
            if !self.has_new_program[host] {
                self.upgrade_member(host).await?;
            }
        }
        note("all links return");
        self.cluster.heal();

        let deadline = Instant::now() + PATIENCE;
        while let Some(difference) = self.difference().await? {
            if Instant::now() > deadline {
                return Err(difference.into());
            }
            sleep(Duration::from_secs(2)).await;
        }
        Ok(self.node(self.members[0]).records().await?)
    }

    async fn difference(&self) -> Result<Option<String>> {
        for (device, (_, app)) in self.devices.iter().enumerate() {
            let states = app.states().await?;
            if states.iter().any(|state| *state != ScopeState::Synced) {
                return Ok(Some(format!("device {device} reports {states:?}")));
            }
        }

        let all = self.node(self.members[0]).records().await?;
        let nodes: Vec<_> = self.members[1..].iter().map(|host| self.node(*host)).collect();
        for (at, app) in self.devices.iter().map(|(_, app)| app).chain(&nodes).enumerate() {
            let expected = if app.is_new() { all.clone() } else { all.clone().without_new_fields() };
            let found = app.records().await?;
            if found != expected {
                return Ok(Some(format!("copy {at} has {found:?}, and not {expected:?}")));
            }
        }
        Ok(None)
    }
}
