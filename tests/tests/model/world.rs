//! What one seed runs on: a `Store`, or a cluster of one or three nodes with its clients, with or without rules.

mod site;

use std::time::Duration;

use netabase::testing::{Cluster, Random, limit_batches, note};
use netabase::{Result, ScopeState, StoreKind};
use netabase_tests::draw_encryption;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::site::Site;
use crate::Checked;
use crate::call::{Call, Outcome, Refusal, Table};
use crate::coverage::covered;
use crate::generate::pick;
use crate::reference::{Caller, Model, NewField};
use crate::schema::{Release, first, mistaken, with_release};
use crate::ways::{Interface, Place, Way};

/// How long the cluster may take to switch to the next release.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(60);

/// How far the next release has come.
#[derive(Clone, Copy, PartialEq)]
enum Rollout {
    /// This seed stays with the first release.
    Never,
    ReplacesPrograms,
    /// The cluster has switched. Clients may still have the first release.
    UsesNewField,
}

pub(crate) struct World {
    cluster: Option<Cluster<first::App>>,
    /// The store or the nodes come first, in the order of the cluster.
    sites: Vec<Site>,
    /// The site of the leader, or of the store.
    leader: usize,
    has_rules: bool,
    batch_size: usize,
    rollout: Rollout,
}

impl World {
    pub(crate) async fn start(random: &mut Random) -> Result<World> {
        let batch_size = pick(random, &[2, 2, 2, 3, 3, 4, 6, 256]);
        let nodes = pick(random, &[0, 1, 1, 1, 1, 1, 3, 3]);
        let has_rules = nodes > 0 && random.happens(550);
        note(format_args!("{nodes} nodes, batches of {batch_size}, rules: {has_rules}"));
        limit_batches(batch_size);

        let rollout = if nodes > 0 && random.happens(500) { Rollout::ReplacesPrograms } else { Rollout::Never };
        draw_encryption(random);
        let mut world = World { cluster: None, sites: Vec::new(), leader: 0, has_rules, batch_size, rollout };
        if nodes == 0 {
            world.sites.push(Site::of_store()?);
            return Ok(world);
        }

        let setup = Cluster::start(nodes).store(if random.happens(250) { StoreKind::Redb } else { StoreKind::Memory });
        let setup = if batch_size == 3 { setup.memory_bytes(64 << 20) } else { setup };
        let cluster = if has_rules { setup.client_rules(first::rules()) } else { setup }.await?;
        for node in 0..nodes {
            world.sites.push(Site::new(Place::Follower, None));
            world.sites[node].attach(&cluster, node, has_rules)?;
        }
        for mut client in world.draw_clients(random) {
            client.connect(&cluster).await?;
            world.sites.push(client);
        }

        world.set_leader(cluster.leader().await?);
        if random.happens(400) {
            cluster.delay_messages(Duration::ZERO..Duration::from_millis(3));
        }
        world.cluster = Some(cluster);
        Ok(world)
    }

    fn draw_clients(&self, random: &mut Random) -> [Site; 3] {
        let third = match random.happens(600) {
            true => Site::new(Place::Device, self.has_rules.then_some(1)),
            false => Site::new(Place::Tool, None),
        };
        match self.has_rules {
            true => [Site::new(Place::User, Some(1)), Site::new(Place::User, Some(2)), third],
            false => [Site::new(Place::Client, None), Site::new(Place::Copy, None), third],
        }
    }

    pub(crate) fn move_leader(&self, to: usize) -> impl Future<Output = Result<()>> + use<> {
        note(format_args!("the leadership moves to node {to}"));
        let db = self.cluster.as_ref().expect("a node has a cluster").node(to);
        async move { db.move_leader(db.peer_id()).await }
    }

    pub(crate) fn set_leader(&mut self, leader: usize) {
        self.sites[self.leader].place = Place::Follower;
        self.sites[leader].place = Place::Leader;
        self.leader = leader;
    }

    pub(crate) fn nodes(&self) -> usize {
        self.cluster.as_ref().map_or(0, Cluster::len)
    }

    /// Cuts the power of a node, and starts it again.
    pub(crate) async fn crash(&mut self, node: usize) -> Result<()> {
        self.cluster.as_mut().expect("a node has a cluster").crash(node).await;
        self.start_node(node).await
    }

    async fn start_node(&mut self, node: usize) -> Result<()> {
        let cluster = self.cluster.as_mut().expect("a node has a cluster");
        with_release!(self.sites[node].release, (), {
            cluster.change_schema::<release::App>()?;
            if self.has_rules {
                cluster.change_client_rules(release::rules());
            }
        });
        cluster.restart(node).await?;
        self.sites[node].attach(cluster, node, self.has_rules)?;

        let leader = cluster.leader().await?;
        self.set_leader(leader);
        Ok(())
    }

    pub(crate) fn is_in_rollout(&self) -> bool {
        self.rollout != Rollout::Never
    }

    /// Chooses the programs to replace next. Clients lag, so that old ones often outlive the switch.
    pub(crate) fn draw_old_sites(&self, random: &mut Random) -> Vec<usize> {
        let is_due = |site: &usize| match self.sites[*site].place {
            _ if self.sites[*site].release == Release::NEXT => false,
            Place::Leader | Place::Follower => random.happens(700),
            // An old copy cannot replace the records that a new program writes after the switch.
            Place::Copy => true,
            // It takes its schema from the cluster.
            Place::Tool => false,
            _ => random.happens(200),
        };
        (0..self.sites.len()).filter(is_due).collect()
    }

    pub(crate) fn has_only_old_programs(&self) -> bool {
        self.sites.iter().all(|site| site.release == Release::FIRST)
    }

    /// Rolls out a program whose check fails, and then the next release, each one node at a time.
    pub(crate) async fn upgrade_after_mistake(&mut self, issues: u64) -> Result<()> {
        note("the nodes get a mistaken release");
        let cluster = self.cluster.as_mut().expect("a rollout has a cluster");
        cluster.change_schema::<mistaken::App>()?;
        if self.has_rules {
            cluster.change_client_rules(mistaken::rules());
        }
        if cluster.len() == 1 {
            cluster.stop(0).await?;
            let refused = cluster.restart(0).await;
            assert!(
                matches!(refused, Err(netabase::Error::ConversionStuck { records, .. }) if records == issues - 1),
                "{refused:?}"
            );
            return self.upgrade(0).await;
        }
        for node in 0..cluster.len() {
            cluster.stop(node).await?;
            cluster.restart(node).await?;
            cluster.leader().await?;
        }

        let db = cluster.node_with::<mistaken::App>(0);
        let checked = db.check_upgrade().await;
        assert!(matches!(checked, Err(netabase::Error::ConversionStuck { .. })), "{checked:?}");
        assert_eq!(db.upgrade_plan().await?.iter().map(|change| change.violating_records).sum::<u64>(), issues - 1);
        for node in 0..self.nodes() {
            self.upgrade(node).await?;
        }
        Ok(())
    }

    /// Restarts a node or a client with the next release.
    pub(crate) async fn upgrade(&mut self, site: usize) -> Result<()> {
        note(format_args!("{:?} {site} gets the next release", self.sites[site].place));
        self.sites[site].release = Release::NEXT;
        let cluster = self.cluster.as_mut().expect("a rollout has a cluster");
        if site >= cluster.len() {
            return self.sites[site].connect(cluster).await;
        }
        cluster.stop(site).await?;
        self.start_node(site).await
    }

    pub(crate) fn is_ready_for_new_field(&self) -> bool {
        self.rollout == Rollout::ReplacesPrograms
            && self.sites[..self.nodes()].iter().all(|node| node.release == Release::NEXT)
    }

    /// Waits until each handle has the switch. Returns the tools, which must start again: they read the schema only once.
    pub(crate) async fn await_switch(&mut self) -> Checked<Vec<usize>> {
        let deadline = Instant::now() + SWITCH_TIMEOUT;
        let leader = self.sites[self.leader].handle().expect("a rollout has a cluster");
        while with_release!(leader, db, db.status().await?)
            .records
            .iter()
            .any(|it| it.active.is_some_and(|active| active < it.newest))
        {
            if Instant::now() > deadline {
                return Err("the cluster does not switch".into());
            }
            sleep(Duration::from_millis(100)).await;
        }
        for handle in self.sites.iter().filter_map(Site::handle) {
            with_release!(handle, db, db.caught_up().await?);
        }

        self.rollout = Rollout::UsesNewField;
        Ok((0..self.sites.len()).filter(|site| self.sites[*site].place == Place::Tool).collect())
    }

    pub(crate) fn has(&self, place: Place) -> bool {
        self.sites.iter().any(|site| site.place == place)
    }

    pub(crate) fn eventual_tables(&self) -> &'static [Table] {
        if self.has(Place::Store) { &[Table::Task] } else { &[Table::Task, Table::Note] }
    }

    /// Returns the typed way through the leader or the store.
    pub(crate) fn direct_way(&self) -> Way {
        self.way(self.leader, self.sites[self.leader].interfaces[0].clone())
    }

    pub(crate) fn random_way(&self, random: &mut Random) -> Way {
        let site = random.index(self.sites.len());
        let mut way = self.way(site, pick(random, &self.sites[site].interfaces));
        if self.has_rules && matches!(way.interface, Interface::Http(_)) && way.place != Place::Tool {
            way.caller.user = pick(random, &[None, Some(1), Some(2)]);
        }
        way.request_id = random.happens(250).then(|| u128::from(random.next_number()).to_le_bytes());
        way
    }

    fn way(&self, site: usize, interface: Interface) -> Way {
        let Site { place, user, release, .. } = self.sites[site];
        let caller = Caller {
            user,
            uses_json: matches!(interface, Interface::Json(_) | Interface::Http(_)),
            is_device: place == Place::Device,
            cascade_max: (place != Place::Store).then_some(self.batch_size),
            new_field: match self.rollout {
                _ if release == Release::FIRST => NewField::Lacking,
                Rollout::UsesNewField => NewField::Usable,
                _ => NewField::Pending,
            },
        };
        Way { site, place, interface, caller, request_id: None }
    }

    /// Returns whether two ways certainly write to the same copy of a table.
    pub(crate) fn share_copy(&self, first: &Way, second: &Way, table: Table) -> bool {
        let uses_only_node = |way: &Way| {
            !self.has(Place::Follower) && (way.place == Place::Leader || !self.sites[way.site].stores(table))
        };
        first.site == second.site || (uses_only_node(first) && uses_only_node(second))
    }

    pub(crate) fn set_user(&mut self, site: usize, user: u64) {
        self.sites[site].user = Some(user);
        let handle = self.sites[site].handle().expect("a user has a client");
        with_release!(handle, db, db.set_token(user.to_string())).expect("it is a client");
    }

    /// Drops the messages from the leader to a follower, until [`heal`](Self::heal).
    pub(crate) fn cut_off(&mut self, follower: usize) {
        self.cluster.as_mut().expect("a follower has a cluster").cut(self.leader, follower);
    }

    pub(crate) fn heal(&mut self) {
        self.cluster.iter_mut().for_each(Cluster::heal);
    }

    /// Returns the number of rounds that the leader has applied.
    pub(crate) async fn rounds(&self) -> Result<u64> {
        let Some(leader) = self.sites[self.leader].handle() else { return Ok(0) };
        Ok(with_release!(leader, db, db.status().await?).applied_round)
    }

    /// Makes a call. On a device, also waits for the decision of the nodes, and returns their refusal.
    pub(crate) async fn run(&self, way: &Way, call: &Call) -> Result<Outcome> {
        let mut outcome = way.run(call).await;
        if way.place == Place::Device && call.table == Table::Note && call.op.writes() {
            with_release!(self.sites[way.site].handle().expect("a device has a handle"), device, {
                while device.scopes::<u64>().await?.iter().any(|scope| scope.unsent > 0) {
                    sleep(Duration::from_millis(10)).await;
                }
                for refused in device.refused_writes::<release::Note>().await? {
                    device.dismiss_refused_write(refused.id).await?;
                    outcome = Outcome::Refused(Refusal::NotAllowed);
                }
            });
        }
        Ok(outcome)
    }

    /// Waits until each node has all acknowledged writes to agreed records.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        for node in self.sites.iter().filter(|site| site.stores(Table::Issue)).filter_map(Site::handle) {
            with_release!(node, db, db.caught_up().await?);
        }
        Ok(())
    }

    /// Compares the agreed records of the leader. [`shut_down`](Self::shut_down) compares the nodes with each other.
    pub(crate) async fn compare_agreed(&self, model: &Model) -> Checked {
        for table in Table::AGREED {
            self.sites[self.leader].compare(model, table).await?;
        }
        Ok(())
    }

    /// Compares every copy of an eventually consistent table.
    pub(crate) async fn compare_copies(&self, model: &Model, table: Table) -> Checked {
        for site in self.sites.iter().rev().filter(|site| site.stores(table)) {
            if let Some(device) = site.handle().filter(|_| site.place == Place::Device) {
                for status in with_release!(device, db, db.scopes::<u64>().await?) {
                    let may_read = model.may_read(site.user, table, &json!({"team": status.scope}));
                    if status.state != if may_read { ScopeState::Synced } else { ScopeState::Denied } {
                        return Err(format!("the device reports {status:?}").into());
                    }
                }
            }
            site.compare(model, table).await?;
        }
        Ok(())
    }

    pub(crate) async fn shut_down(self) -> Result<()> {
        if let Interface::Store(store) = &self.sites[0].interfaces[0] {
            covered!(Place::Store, store.verify())?;
        }
        let Some(cluster) = self.cluster else { return Ok(()) };
        cluster.converged().await?;
        drop(self.sites);
        cluster.shutdown().await
    }
}
