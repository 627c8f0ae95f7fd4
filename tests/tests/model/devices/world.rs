//! The members and the devices of one seed, and the events that happen to them.

use std::time::Duration;

use netabase::testing::{Cluster, Device, DirectoryCopy, Unsynced, note};
use netabase::{Error, Record as _, Result, ScopeAccess, ScopeState, Tuning};
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::programs::{HIDDEN, Program, READ_ONLY, Records, Restriction, Write, access, is_forbidden, new, old};
use crate::Checked;

pub(super) const DEVICES: usize = 3;
/// Most writes go to this many scopes, and to this many notes in each.
pub(super) const BUSY: u64 = 2;
/// A device waits for five minutes for the lost writes of others, and again after each change of its member.
const PATIENCE: Duration = Duration::from_secs(1_200);

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) members: usize,
    pub(super) scopes: u64,
    pub(super) has_rules: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Author {
    Device(usize),
    Member(usize),
}

/// A number is that of a device or of the host of a member.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Write(Author, Write),
    Pause(Duration),
    /// Of the only member.
    Backup,
    Restore,
    /// The member reaches only devices.
    Isolate(usize),
    LoseDisk(usize),
    RecoverAlone(usize),
    UpgradeMember(usize),
    UpgradeDevice(usize),
    CutPowerOfDevice(usize),
    TakeOffline(usize),
    SetRoundTrip(Duration),
    Heal,
    SetAccess {
        device: usize,
        team: u64,
        access: ScopeAccess,
    },
}

pub(super) struct World {
    has_rules: bool,
    cluster: Cluster<old::App>,
    /// The hosts that belong to the cluster.
    members: Vec<usize>,
    has_new_program: Vec<bool>,
    backup: Option<DirectoryCopy>,
    devices: Vec<(Device, Box<dyn Program>)>,
    round_trip: Duration,
    last_number: u64,
    ledger: Ledger,
}

impl World {
    pub(super) async fn start(shape: Shape) -> Checked<World> {
        note(format_args!("{shape:?}"));
        let Shape { members, scopes, has_rules } = shape;

        // Most of the virtual time is spent in waits, which cost less with few heartbeats.
        let tuning = Tuning::default().heartbeat(Duration::from_secs(1), Duration::from_secs(4));
        let setup = Cluster::<old::App>::start(members).tuning(tuning);
        let cluster = if has_rules { setup.client_rules(old::rules()) } else { setup }.await?;
        let limited = || [HIDDEN, READ_ONLY].into_iter().filter(|_| has_rules);
        for team in (0..BUSY).chain(limited()) {
            cluster.node(0).create_card((team, 0)).await?;
            // A member stores no removal under a key that has never had a write.
            for id in 0..BUSY {
                Program::write(&cluster.node(0), Write::PutNote((team, id)), 0).await?;
            }
        }

        let mut devices: Vec<(Device, Box<dyn Program>)> = Vec::new();
        for user in 0..DEVICES {
            let device = Device::default();
            let db = cluster.start_device(&device, &user.to_string()).await?;
            futures::future::try_join_all((0..scopes).chain(limited()).map(|team| db.subscribe(team))).await?;
            devices.push((device, Box::new(db)));
        }

        let world = World {
            has_rules,
            cluster,
            members: (0..members).collect(),
            has_new_program: vec![false; members],
            backup: None,
            devices,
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

    pub(super) fn members(&self) -> &[usize] {
        &self.members
    }

    pub(super) fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    pub(super) fn is_new(&self, author: Author) -> bool {
        match author {
            Author::Device(device) => self.devices[device].1.is_new(),
            Author::Member(host) => self.has_new_program[host],
        }
    }

    pub(super) async fn apply(&mut self, step: Step) -> Checked {
        if !matches!(step, Step::Write(..) | Step::Pause(_)) {
            note(format_args!("{step:?}"));
        }
        if matches!(step, Step::Restore | Step::LoseDisk(_) | Step::RecoverAlone(_)) {
            self.note_denials().await?;
            self.ledger.note_loss(matches!(step, Step::RecoverAlone(_)));
        }

        match step {
            Step::Write(author, write) => self.write(author, write).await?,
            Step::Pause(duration) => sleep(duration).await,
            Step::Backup => self.back_up(self.members[0]).await?,
            Step::Restore => self.restore(self.members[0]).await?,
            Step::Isolate(host) => self.isolate(host),
            Step::LoseDisk(host) => self.lose_disk(host).await?,
            Step::RecoverAlone(host) => self.recover_alone(host).await?,
            Step::UpgradeMember(host) => self.upgrade_member(host).await?,
            Step::UpgradeDevice(device) => self.restart_device(device, true).await?,
            Step::CutPowerOfDevice(device) => {
                self.devices[device].0.cut_power(Unsynced::Lost);
                self.restart_device(device, self.devices[device].1.is_new()).await?;
            }
            Step::TakeOffline(device) => self.cluster.take_offline(&self.devices[device].0),
            Step::SetRoundTrip(round_trip) => {
                self.round_trip = round_trip;
                self.delay_messages(round_trip);
            }
            Step::Heal => self.cluster.heal(),
            Step::SetAccess { device, team, access } => self.set_access(device as u64, team, access).await?,
        }
        Ok(())
    }

    async fn write(&mut self, author: Author, write: Write) -> Result<()> {
        let (device, app) = match author {
            Author::Device(device) => (Some(device), &self.devices[device].1),
            Author::Member(host) => (None, &self.node(host)),
        };

        // The clocks must order the writes like their numbers.
        sleep(Duration::from_millis(2)).await;
        self.last_number += 1;
        if device.is_none() && is_forbidden(self.last_number) {
            // No rule limits a member, so it would store this title.
            self.last_number += 1;
        }

        let result = app.write(write, self.last_number).await;
        note(format_args!("write {} of {author:?}: {write:?} -> {result:?}", self.last_number));
        match result {
            Ok(Some(record)) => self.ledger.add(self.last_number, device, write, record),
            Ok(None) => {}
            // A member with the old program has passed on a record that it cannot convert.
            Err(Error::Codec { reason, .. }) if !app.is_new() && reason.contains("update this program") => {}
            Err(Error::NotAuthorized { .. }) if self.has_rules => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The rights are agreed records, so several members need fast links for the change.
    async fn set_access(&mut self, user: u64, team: u64, access: ScopeAccess) -> Result<()> {
        if self.members.len() > 1 {
            self.cluster.calm();
        }
        self.note_denials().await?;

        let db = self.cluster.node(self.cluster.leader().await?);
        match access {
            ScopeAccess::Write => db.remove_record::<Restriction>((user, team)).await?,
            _ => db.put_record(Restriction { user, team, may_read: access == ScopeAccess::Read }).await?,
        };
        self.delay_messages(self.round_trip);
        Ok(())
    }

    async fn note_denials(&mut self) -> Result<()> {
        for &host in &self.members {
            for denial in self.cluster.node(host).query(Restriction::all()).await?.iter().filter(|it| !it.may_read) {
                self.ledger.note_denial(denial.user as usize, denial.team);
            }
        }
        Ok(())
    }

    async fn back_up(&mut self, host: usize) -> Result<()> {
        self.cluster.stop(host).await?;
        self.backup = Some(self.cluster.copy_directory(host));
        self.restart_member(host).await
    }

    async fn restore(&mut self, host: usize) -> Result<()> {
        self.cluster.stop(host).await?;
        self.cluster.put_back(host, self.backup.take().expect("a restore follows a backup"));
        self.restart_member(host).await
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
        match self.has_new_program[host] {
            _ if !self.has_rules => {}
            true => self.cluster.change_client_rules(new::rules()),
            false => self.cluster.change_client_rules(old::rules()),
        }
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
            true => Box::new(self.cluster.start_device_with::<new::App>(device, &at.to_string()).await?),
            false => Box::new(self.cluster.start_device_with::<old::App>(device, &at.to_string()).await?),
        };
        Ok(())
    }

    /// Lets all copies settle, and checks the fate of each write.
    pub(super) async fn finish(mut self) -> Checked {
        let records = Box::pin(self.settle()).await?;
        let mut handed_back = Vec::new();
        for (_, app) in &self.devices {
            app.assert_counts().await?;
            handed_back.push(app.handed_back().await?);
        }
        self.node(self.members[0]).assert_counts().await?;
        self.note_denials().await?;
        self.ledger.check(&records, &handed_back)
    }

    /// Lets all copies settle. The members must then have each write, even if its app has got it back.
    pub(super) async fn finish_without_refusals(mut self) -> Checked {
        let records = Box::pin(self.settle()).await?;
        let nothing: Vec<_> = self.devices.iter().map(|_| Default::default()).collect();
        self.ledger.check(&records, &nothing)
    }

    /// Checks what must hold at any time.
    pub(super) async fn check_rules(&self) -> Checked {
        if !self.has_rules {
            return Ok(());
        }
        for &host in &self.members {
            for (key, record) in self.node(host).records().await?.all() {
                if is_forbidden(record.title) || (key.0 == READ_ONLY && *record != Default::default()) {
                    return Err(format!("node {host} has accepted {record:?} under {key:?}").into());
                }
            }
        }
        for (device, (_, app)) in self.devices.iter().enumerate() {
            if app.records().await?.all().any(|(key, _)| key.0 == HIDDEN) {
                return Err(format!("device {device} has the hidden scope").into());
            }
        }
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
        // A refusal for lack of rights waits until a majority confirms them within three seconds.
        if self.has_rules && self.members.len() > 1 {
            self.delay_messages(self.round_trip.min(Duration::from_millis(600)));
        }

        let deadline = Instant::now() + PATIENCE;
        while let Some(difference) = self.difference().await? {
            if Instant::now() > deadline {
                return Err(difference.into());
            }
            sleep(Duration::from_secs(2)).await;
        }
        self.check_rules().await?;
        Ok(self.node(self.members[0]).records().await?)
    }

    async fn difference(&self) -> Result<Option<String>> {
        let member = self.cluster.node(self.members[0]);
        let mut denied = Vec::new();
        for (device, (_, app)) in self.devices.iter().enumerate() {
            for status in app.states().await? {
                let restriction = member.get_record::<Restriction>((device as u64, status.scope)).await?;
                let is_denied = access(status.scope, restriction.as_ref()) == ScopeAccess::None;
                if status.state != if is_denied { ScopeState::Denied } else { ScopeState::Synced } {
                    return Ok(Some(format!("device {device} reports {status:?}")));
                }
                denied.extend(is_denied.then_some((device, status.scope)));
            }
        }

        let all = self.node(self.members[0]).records().await?;
        let nodes: Vec<_> = self.members[1..].iter().map(|host| self.node(*host)).collect();
        for (at, app) in self.devices.iter().map(|(_, app)| app).chain(&nodes).enumerate() {
            let mut expected = if app.is_new() { all.clone() } else { all.clone().without_new_fields() };
            denied.iter().filter(|(device, _)| *device == at).for_each(|(_, team)| expected.remove_scope(*team));
            let found = app.records().await?;
            if found != expected {
                return Ok(Some(format!("copy {at} has {found:?}, and not {expected:?}")));
            }
        }
        Ok(None)
    }
}
